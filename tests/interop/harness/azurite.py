"""Runs Azurite, Microsoft's emulator of Azure Blob Storage, on loopback."""

from __future__ import annotations

import base64
import email.utils
import hmac
import os
from pathlib import Path

from .processes import connects, free_port, wait_for
from .suite import Suite
from .web import Request, fetch

ACCOUNT, SECRET = "tester", b"azurite-secret"


class Azurite:
    """One account with the empty container `records`."""

    def __init__(self, suite: Suite, name: str) -> None:
        self.port, folder = free_port(), suite.folder(name)
        key, url = base64.b64encode(SECRET).decode(), f"http://127.0.0.1:{self.port}/{ACCOUNT}"
        login = f"AccountName={ACCOUNT};AccountKey={key};BlobEndpoint={url}"
        #: The environment in which `az://records` means this server.
        self.env = os.environ | {"AZURE_STORAGE_CONNECTION_STRING": login}
        words = [f"{suite.node_packages('azurite')}/node_modules/.bin/azurite-blob"]
        words += ["--blobHost", "127.0.0.1", "--blobPort", str(self.port)]
        words += ["--inMemoryPersistence", "--disableTelemetry"]
        accounts = {"AZURITE_ACCOUNTS": f"{ACCOUNT}:{key}"}
        self.process = suite.start(words, f"{folder}.log", os.environ | accounts)
        wait_for(lambda: self.process.poll() is not None or connects(self.port), name, 180, 0.1)
        assert self.process.poll() is None, Path(f"{folder}.log").read_text()[-1500:]
        self.call("PUT")

    def call(self, method: str, *query: str) -> str:
        """Sends a request about the container. The parameters must sort before `restype`."""
        path, query = f"/{ACCOUNT}/records", (*query, "restype=container")
        headers = {"x-ms-date": email.utils.formatdate(usegmt=True), "x-ms-version": "2023-11-03"}
        lines = [method, *[""] * 11, *map(":".join, headers.items()), f"/{ACCOUNT}{path}"]
        lines += [parameter.replace("=", ":") for parameter in query]
        signature = base64.b64encode(hmac.digest(SECRET, "\n".join(lines).encode(), "sha256"))
        headers["authorization"] = f"SharedKey {ACCOUNT}:{signature.decode()}"
        response = fetch(self.port, Request(method, f"{path}?{'&'.join(query)}", headers, b""))
        assert response.status < 300, response
        return str(response.body.decode())

    def keys(self) -> list[str]:
        return [rest.split("<")[0] for rest in self.call("GET", "comp=list").split("<Name>")[1:]]

    def stop(self) -> None:
        self.process.kill()
        self.process.wait(60)
