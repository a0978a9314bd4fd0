"""MinIO behind a relay that delays and notes each request, as the store of benches/tiered.

The relay streams through one buffer for each connection. The proxy of the tests holds whole bodies,
which costs more than the broker's own work.
"""

import contextlib
import os
import re
import socket
import socketserver
import ssl
import threading
import time
from dataclasses import dataclass
from io import BufferedIOBase
from pathlib import Path

import bench  # noqa: F401 This puts the harness on the path.
from harness import Suite, sh
from harness.stores import Proxied, Settings, shared_minio

DELAY_SECONDS = 0.03


@dataclass
class Exchange:
    """A request to the store."""

    method: str
    path: str
    range: str
    start: float
    #: When the response began.
    end: float = float("inf")


def give_way(thread: int = 0) -> None:
    """Leaves a thread, and those that it starts, only the time that no other one wants."""
    with contextlib.suppress(ProcessLookupError):
        os.sched_setscheduler(thread, os.SCHED_IDLE, os.sched_param(0))


def trusted_certificate(suite: Suite) -> ssl.SSLContext:
    """Makes a certificate for loopback, which is the only one that later programs trust."""
    suite.need("openssl")
    key, certificate = suite.folder("store.key"), suite.folder("store.pem")
    words = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=localhost"
    words += " -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=critical,CA:FALSE"
    sh("openssl", *words.split(), "-keyout", key, "-out", certificate)
    shared_minio(suite).env["SSL_CERT_FILE"] = certificate
    os.environ["SSL_CERT_FILE"] = certificate
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(certificate, key)
    return tls


def read_head(source: BufferedIOBase) -> bytes:
    head = b""
    while not head.endswith(b"\r\n\r\n"):
        if not (line := source.readline()):
            raise OSError("closed")
        head += line
    return head


def header(head: bytes, name: str) -> str:
    found = re.search(rf"(?im)^{name}: *(.*)\r$", head.decode())
    return found[1] if found else ""


def pass_body(head: bytes, source: BufferedIOBase, target: socket.socket, buffer: memoryview) -> None:
    def pass_bytes(left: int) -> None:
        while left:
            if not (size := source.readinto(buffer[:left])):
                raise OSError("closed")
            target.sendall(buffer[:size])
            left -= size

    pass_bytes(int(header(head, "content-length") or 0))
    has_chunks = header(head, "transfer-encoding") == "chunked"
    while has_chunks:
        target.sendall(line := source.readline())
        size = int(line or b"0", 16)
        pass_bytes(size + 2)
        has_chunks = size > 0


class SlowStore(Proxied):
    def __init__(self, suite: Suite, name: str, tls: ssl.SSLContext | None, gives_way: bool) -> None:
        super().__init__(suite, name)
        self.tls, self.gives_way = tls, gives_way
        self.exchanges: list[Exchange] = []
        owner = self

        class Relay(socketserver.ThreadingTCPServer):
            daemon_threads, request_queue_size = True, 1024

            def finish_request(self, request: object, client_address: object) -> None:
                assert isinstance(request, socket.socket)
                with contextlib.suppress(OSError):
                    owner.relay(request)

        self.server = Relay(("127.0.0.1", 0), socketserver.BaseRequestHandler)
        threading.Thread(target=self.server.serve_forever, daemon=True).start()
        if gives_way:
            for thread in Path(f"/proc/{self.minio.process.pid}/task").iterdir():
                give_way(int(thread.name))

    def relay(self, client: socket.socket) -> None:
        if self.gives_way:
            give_way()
        store, buffer = socket.create_connection(("127.0.0.1", self.minio.port)), memoryview(bytearray(256 << 10))
        for side in (client, store):
            side.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        client = self.tls.wrap_socket(client, server_side=True) if self.tls else client
        with client, store, client.makefile("rb") as requests, store.makefile("rb") as responses:
            while head := read_head(requests):
                method, path = head.decode().split()[:2]
                self.exchanges.append(exchange := Exchange(method, path, header(head, "range"), time.time()))
                time.sleep(DELAY_SECONDS)
                if header(head, "expect"):
                    client.sendall(b"HTTP/1.1 100 Continue\r\n\r\n")
                store.sendall(head)
                pass_body(head, requests, store, buffer)
                while (head := read_head(responses)).startswith(b"HTTP/1.1 100"):
                    pass
                exchange.end = time.time()
                client.sendall(head)
                if method != "HEAD":
                    pass_body(head, responses, client, buffer)

    def endpoint(self, node: int) -> str:
        return f"{'https' if self.tls else 'http'}://127.0.0.1:{self.server.server_address[1]}"

    def settings(self, node: int) -> Settings:
        """Leaves out what only the tests need: MD5 for deletions, and one size of chunks for both."""
        unwanted = ("rsm.config.storage.s3.legacy.md5.plugin.enabled", "rsm.config.chunk.size")
        return {name: value for name, value in super().settings(node).items() if name not in unwanted}

    def close(self) -> None:
        self.server.shutdown()
        self.server.server_close()
