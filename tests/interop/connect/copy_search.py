"""The search sink behind change capture, on a mock that keeps mappings and documents."""

import json

from harness import Suite
from harness.web import PLAIN_JSON, Response, Rig, Scripted, run_tests

from connect.jdbc import INT, TEXT, struct
from connect.search import CONFLUENT

DATE = INT | {"name": "io.debezium.time.Date"}
UNAVAILABLE = "__debezium_unavailable_value"


class IndexRig(Rig):
    def __init__(self, suite):
        self.fields, self.documents = {}, {}
        self.server = Scripted(self.answer)
        super().__init__(suite, "copy-search")

    def answer(self, request):
        if request.path.endswith("/_mapping"):
            self.fields |= json.loads(request.body)["properties"] if request.body else {}
            return Response(200, {"books": {"mappings": {"properties": self.fields}}})
        if "/_doc/" in request.path:
            stored = self.documents.get(request.path.rpartition("/")[2])
            return Response(200, {"_source": stored}) if stored else Response(404, {})
        lines = [json.loads(line) for line in request.body.splitlines()]
        for action, document in zip(lines[::2], lines[1::2]):
            self.documents[action["index"]["_id"]] = document
        return Response(200, {"items": [{"index": {"status": 200}} for _ in lines[::2]]})

    def ledger(self):
        entries = self.worker.status("books")["connector"].get("ledger", [])
        return {(it["kind"], it["column"], it["first"]["offset"]) for it in entries}

    def stop(self):
        super().stop()
        self.server.stop()


def older_index(rig):
    """The index has a date as an integer, and then meets a new column and placeholders."""
    rig.fields["printed"] = {"type": "integer"}
    rig.documents["stored"] = {"body": "kept"}

    def book(body, *more):
        return struct(("printed", DATE, 1), ("body", TEXT, body), *more)

    records = [("new", book("long")), ("new", book(UNAVAILABLE, ("sold", DATE, 2)))]
    records += [("stored", book(UNAVAILABLE)), ("lost", book(UNAVAILABLE))]
    rig.produce("books", [*records, ("new", None), (None, book("no key"))])
    config = {"connector.class": CONFLUENT, "topics": "books", "connection.url": rig.server.url}
    config |= PLAIN_JSON | {"value.converter.schemas.enable": "true"}
    config |= {"behavior.on.null.values": "ignore", "drop.invalid.message": "true"}
    rig.worker.run("books", config)
    rig.expect_committed("books", 6)
    assert rig.documents == {
        "new": {"printed": 1, "body": "long", "sold": "1970-01-03"},
        "stored": {"printed": 1, "body": "kept"},
        "lost": {"printed": 1, "body": None},
    }, rig.documents
    assert rig.fields == {"printed": {"type": "integer"}, "sold": {"type": "date"}}, rig.fields
    rig.expect_log("does not take printed as dates")
    told = {("unavailable-value", "body", "books-0@3"), ("skipped-tombstone", None, "books-0@4")}
    rig.expect(rig.ledger, told | {("skipped-record", None, "books-0@5")})


def connect_copy_search(suite: Suite) -> None:
    run_tests(suite, "connect-copy-search", lambda: IndexRig(suite), older_index)
