"""Stores for tiered topics, each with the settings that both Apache Kafka and ottla take for it."""

from __future__ import annotations

import contextlib
import http.client
import os
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from .minio import KEY_ID, SECRET, Minio
from .processes import sh
from .suite import Skip, Suite, made_once
from .web import Request, Response, Scripted

#: Names a folder with the jars of Aiven's plug-in, which Maven Central does not have.
PLUGIN_VARIABLE = "AIVEN_TIERED_STORAGE"
AIVEN = "io.aiven.kafka.tieredstorage"
MANAGER = "remote.log.storage.manager"

Settings = dict[str, object]


def need_plugin() -> None:
    if not os.environ.get(PLUGIN_VARIABLE):
        raise Skip(f"{PLUGIN_VARIABLE} names no folder with the jars of Aiven's plug-in")


@made_once
def shared_minio(suite: Suite) -> Minio:
    return Minio(suite, "tiered-minio")


def encryption(suite: Suite, key: str) -> Settings:
    """Makes a key pair, and returns the settings that compress segments and encrypt with it."""
    suite.need("openssl")
    private = suite.folder(f"{key}.pem")
    sh("openssl", "genpkey", "-algorithm", "RSA", "-out", private)
    sh("openssl", "pkey", "-in", private, "-pubout", "-out", f"{private}.public")
    return {
        "rsm.config.compression.enabled": "true",
        "rsm.config.encryption.enabled": "true",
        "rsm.config.encryption.key.pair.id": key,
        "rsm.config.encryption.key.pairs": key,
        f"rsm.config.encryption.key.pairs.{key}.private.key.file": private,
        f"rsm.config.encryption.key.pairs.{key}.public.key.file": f"{private}.public",
    }


class Directory:
    """Apache's LocalTieredStorage."""

    #: The objects that every segment has.
    suffixes = frozenset({"log", "index", "timeindex", "snapshot", "leader_epoch_checkpoint"})

    def __init__(self, suite: Suite, name: str) -> None:
        self.root, self.jars = Path(suite.folder(f"{name}-store")), suite.jars("tiered")

    def settings(self, node: int) -> Settings:
        package = "org.apache.kafka.server.log.remote.storage"
        return {
            f"{MANAGER}.class.name": f"{package}.LocalTieredStorage",
            f"{MANAGER}.class.path": f"{self.jars}/*",
            "rsm.config.dir": self.root,
        }

    def objects(self) -> list[str]:
        return [f"{folder}/{file}" for folder, _, files in os.walk(self.root) for file in files]

    def close(self) -> None:
        pass


@dataclass
class Call:
    """A node's request on its way to MinIO."""

    node: int
    request: Request
    port: int

    def forward(self) -> Response:
        server, request = http.client.HTTPConnection("127.0.0.1", self.port, 120), self.request
        with contextlib.closing(server):
            server.request(request.method, request.path, request.body or None, request.headers)
            response = server.getresponse()
            headers = dict(response.getheaders())
            headers.pop("Transfer-Encoding", None)
            return Response(response.status, response.read(), headers)


class Proxied:
    """A prefix in MinIO with Aiven's layout. Each node reaches it through a proxy of its own."""

    suffixes = frozenset({"log", "indexes", "rsm-manifest"})

    def __init__(self, suite: Suite, name: str) -> None:
        self.minio, self.prefix = shared_minio(suite), f"{name}/"
        self.url = f"s3://{self.minio.bucket}/{name}"
        self.proxies: dict[int, Scripted] = {}
        #: Responds in the store's place. None closes the connection.
        self.answer: Callable[[Call], Response | None] = Call.forward

    def endpoint(self, node: int) -> str:
        if node not in self.proxies:
            self.proxies[node] = Scripted(partial(self.respond, node))
            # With Python's backlog of 5, parallel requests would wait a second to connect.
            self.proxies[node].server.socket.listen(1024)
        return self.proxies[node].url

    def respond(self, node: int, request: Request) -> Response | None:
        if len(request.body) < int(request.headers.get("content-length", 0)):
            return None
        return self.answer(Call(node, request, self.minio.port))

    def settings(self, node: int) -> Settings:
        return {
            f"{MANAGER}.class.name": f"{AIVEN}.RemoteStorageManager",
            f"{MANAGER}.class.path": f"{os.environ.get(PLUGIN_VARIABLE, 'plugin')}/*",
            "rsm.config.chunk.size": 4 << 20,
            "rsm.config.key.prefix": self.prefix,
            "rsm.config.storage.backend.class": f"{AIVEN}.storage.s3.S3Storage",
            "rsm.config.storage.s3.bucket.name": self.minio.bucket,
            "rsm.config.storage.s3.region": "us-east-1",
            "rsm.config.storage.s3.endpoint.url": self.endpoint(node),
            "rsm.config.storage.s3.path.style.access.enabled": "true",
            "rsm.config.storage.s3.legacy.md5.plugin.enabled": "true",
            "rsm.config.storage.aws.access.key.id": KEY_ID,
            "rsm.config.storage.aws.secret.access.key": SECRET,
        }

    def objects(self) -> list[str]:
        return self.minio.keys(self.prefix)

    def close(self) -> None:
        for proxy in self.proxies.values():
            proxy.stop()
