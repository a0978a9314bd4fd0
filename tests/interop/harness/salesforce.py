"""A mock of Salesforce, written from its public REST API reference. It has one object, Lead.

It knows the part of SOQL that the connector needs, and refuses any other query.
"""

from __future__ import annotations

import base64
import json
import re
import threading
import time
from collections.abc import Callable
from datetime import UTC, datetime
from email.utils import formatdate
from typing import Any
from urllib.parse import parse_qsl, urlsplit

from .web import Request, Response, Scripted

TIME = r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d{3})?Z"
QUERY = re.compile(
    rf"SELECT (?P<fields>\S+) FROM Lead WHERE (?:SystemModstamp >= (?P<since>{TIME}) AND "
    r"(?:\(SystemModstamp > (?P=since) OR Id > '(?P<id>\w+)'\) AND )?)?"
    rf"SystemModstamp < (?P<before>{TIME}) ORDER BY SystemModstamp,Id LIMIT (?P<limit>\d+)"
)


def error(status: int, code: str, message: str) -> Response:
    return Response(status, [{"errorCode": code, "message": message}])


class Salesforce:
    """An org whose clock stands a day behind, and moves only when `now` is changed."""

    def __init__(self) -> None:
        self.now, self.lock = int(time.time()) - 86_400, threading.RLock()
        self.fields = {"Id": "id", "IsDeleted": "boolean", "SystemModstamp": "datetime"}
        self.fields |= {"Name": "string", "Address": "address"}
        self.rows: dict[str, dict[str, Any]] = {}
        self.sessions: list[str] = []
        self.grants: list[str] = []
        #: Each of these answers one request to the API.
        self.faults: list[Callable[[], Response | None]] = []
        self.used, self.limit, self.page = 0, 1_000_000, 250
        #: How many responses without rows come before those of a query.
        self.empty_pages = 0
        self.cursors: dict[str, dict[str, Any]] = {}
        #: Returns whether a signature of some bytes is that of the connected app.
        self.is_signed: Callable[[bytes, bytes], bool] = lambda data, signature: False
        #: A query that matches more rows times out.
        self.max_scanned = 1_000_000
        self.login, self.org = Scripted(self.log_in), Scripted(self.serve)

    def change(self, number: int, age: int = 0, **values: object) -> None:
        """Makes or changes a row, as a transaction would that began `age` seconds ago."""
        with self.lock:
            name = f"00Q{number:015}"
            row = self.rows.setdefault(name, {"Id": name, "IsDeleted": False})
            row |= {**values, "SystemModstamp": self.now - age}

    def log_in(self, request: Request) -> Response:
        form = dict(parse_qsl(request.body.decode()))
        grant, app = form.pop("grant_type"), {"client_id": "key", "client_secret": "s3cret"}
        if grant == "urn:ietf:params:oauth:grant-type:jwt-bearer":
            signed, signature = form["assertion"].rsplit(".", 1)
            claims = json.loads(base64.urlsafe_b64decode(signed.split(".")[1] + "=="))
            expected = {"iss": "key", "sub": "u@example.com", "aud": "https://login.salesforce.com"}
            is_valid = claims.pop("exp") > self.now and claims == expected
            is_valid &= self.is_signed(signed.encode(), base64.urlsafe_b64decode(signature + "=="))
        else:
            user = {"username": "u@example.com", "password": "pa&ssTOKEN"}
            is_valid = form == {"password": app | user, "client_credentials": app}[grant]
        if request.path != "/services/oauth2/token" or not is_valid:
            refusal = {"error": "invalid_grant", "error_description": "authentication failure"}
            return Response(400, refusal)
        self.grants.append(grant)
        self.sessions.append(f"00D!t0ken{len(self.grants)}")
        return Response(200, {"access_token": self.sessions[-1], "instance_url": self.org.url})

    def serve(self, request: Request) -> Response | None:
        if self.faults:
            return self.faults.pop(0)()
        with self.lock:
            response = self.resource(request)
            response.headers["Date"] = formatdate(self.now, usegmt=True)
            response.headers["Sforce-Limit-Info"] = f"api-usage={self.used}/{self.limit}"
            return response

    def resource(self, request: Request) -> Response:
        url = urlsplit(request.path)
        if request.headers.get("authorization", "").removeprefix("Bearer ") not in self.sessions:
            return error(401, "INVALID_SESSION_ID", "Session expired or invalid")
        if len(request.path) > 16_384:
            return Response(414)
        if self.used >= self.limit:
            return error(403, "REQUEST_LIMIT_EXCEEDED", "TotalRequests Limit exceeded.")
        self.used += 1
        if url.path == "/services/data/v62.0/sobjects/Lead/describe":
            fields = [{"name": name, "type": kind} for name, kind in self.fields.items()]
            return Response(200, {"name": "Lead", "queryable": True, "fields": fields})
        if url.path == "/services/data/v62.0/queryAll":
            return self.query(dict(parse_qsl(url.query))["q"])
        if url.path in self.cursors:
            return Response(200, self.cursors.pop(url.path))
        return error(404, "NOT_FOUND", "The requested resource does not exist")

    def query(self, text: str) -> Response:
        query = QUERY.fullmatch(text)
        if not query or (query["fields"] == "FIELDS(ALL)" and int(query["limit"]) > 200):
            return error(400, "MALFORMED_QUERY", text)
        names = self.fields if query["fields"] == "FIELDS(ALL)" else query["fields"].split(",")
        if missing := [name for name in names if name not in self.fields]:
            return error(400, "INVALID_FIELD", f"{text}\n^\nNo such column '{missing[0]}'")
        since, before = (
            datetime.fromisoformat(query[it]).timestamp() if query[it] else 0
            for it in ("since", "before")
        )
        places = sorted((row["SystemModstamp"], row["Id"]) for row in self.rows.values())
        found = [it for it in places if it > (since, query["id"] or "") and it[0] < before]
        if len(found) > self.max_scanned:
            if len(found) > 2 * self.max_scanned:
                return error(400, "OPERATION_TOO_LARGE", "exceeded 100000 distinct ids")
            return error(400, "QUERY_TIMEOUT", "Your query request was running for too long.")
        found = found[: int(query["limit"])]

        def record(stamp: int, name: str) -> dict[str, Any]:
            values = {field: self.rows[name].get(field) for field in names}
            values["SystemModstamp"] = f"{datetime.fromtimestamp(stamp, UTC):%FT%T.000%z}"
            return {"attributes": {"type": "Lead"}, **values}

        records = [record(*place) for place in found[: self.page]]
        done = len(found) <= self.page
        body = {"totalSize": len(found), "done": done, "records": records}
        for number in range(self.empty_pages):
            path = f"/services/data/v62.0/query/01g{self.used}-{number}"
            self.cursors[path] = body
            body = {"totalSize": len(found), "done": False, "records": [], "nextRecordsUrl": path}
        return Response(200, body)

    def stop(self) -> None:
        self.login.stop()
        self.org.stop()
