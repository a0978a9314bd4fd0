"""What the tests of connectors over HTTP share: a scripted server, and a worker with its broker."""

from __future__ import annotations

import contextlib
import http.client
import json
import socket
import ssl
import threading
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from functools import partial
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

from .brokers import Ottla
from .connect import Worker
from .processes import free_port, sh, wait_for
from .suite import Suite

JSON = "org.apache.kafka.connect.json.JsonConverter"
#: The keys with which a connector reads or writes JSON without schemas.
PLAIN_JSON = {"value.converter": JSON, "value.converter.schemas.enable": "false"}


@dataclass
class Request:
    method: str
    path: str
    #: The names are in lower case.
    headers: dict[str, str]
    body: bytes


@dataclass
class Response:
    status: int = 200
    #: Anything but bytes is sent as JSON.
    body: Any = b""
    headers: dict[str, str] = field(default_factory=dict)


def fetch(port: int, request: Request) -> Response:
    """Sends a request to a port on loopback. The response keeps the headers about an object."""
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=120)) as server:
        server.request(request.method, request.path, request.body or None, request.headers)
        response = server.getresponse()
        names = ["ETag", "Last-Modified", "Content-Range"]
        names += ["Content-Length"] if request.method == "HEAD" else []
        kept = {name: value for name in names if (value := response.getheader(name))}
        return Response(response.status, response.read(), kept)


class Scripted:
    """A server on loopback that asks `answer` for each response. None closes the connection."""

    def __init__(
        self, answer: Callable[[Request], Response | None], tls: ssl.SSLContext | None = None
    ) -> None:
        self.answer, self.tls, self.port = answer, tls, free_port()
        self.url = f"https://localhost:{self.port}" if tls else f"http://127.0.0.1:{self.port}"
        self.sockets: list[socket.socket] = []
        self.start()

    def start(self) -> None:
        owner = self

        class Handler(BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"
            disable_nagle_algorithm = True

            def handle(self) -> None:
                owner.sockets.append(self.connection)
                with contextlib.suppress(OSError):
                    super().handle()

            def do_GET(self) -> None:
                body = self.rfile.read(int(self.headers.get("content-length", 0)))
                headers = {name.lower(): value for name, value in self.headers.items()}
                response = owner.answer(Request(self.command, self.path, headers, body))
                if response is None:
                    self.close_connection = True
                    return
                data = response.body
                data = data if isinstance(data, bytes) else json.dumps(data).encode()
                self.send_response_only(response.status)
                for name, value in {"Content-Length": str(len(data)), **response.headers}.items():
                    self.send_header(name, value)
                self.end_headers()
                self.wfile.write(data)

            do_POST = do_PUT = do_PATCH = do_DELETE = do_HEAD = do_GET

        self.server = ThreadingHTTPServer(("127.0.0.1", self.port), Handler)
        if self.tls:
            self.server.socket = self.tls.wrap_socket(self.server.socket, server_side=True)
        threading.Thread(target=self.server.serve_forever, args=[0.05], daemon=True).start()

    def stop(self) -> None:
        """Closes the port and all connections."""
        self.server.shutdown()
        self.server.server_close()
        for connection in self.sockets:
            with contextlib.suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)


class Rig:
    """A broker and a standalone worker. A test names its topics and its connectors alike."""

    def __init__(self, suite: Suite, name: str, env: Mapping[str, str] | None = None) -> None:
        self.suite = suite
        self.broker = Ottla(suite, f"{name}-broker", "group.min.session.timeout.ms=100")
        quick = ["consumer.session.timeout.ms=3000", "consumer.heartbeat.interval.ms=300"]
        quick += ["errors.restart.delay.max.ms=1000"]
        self.worker = Worker(suite, f"{name}-worker", self.broker, *quick, env=env)

    def tool(self, *words: str, lines: str = "") -> str:
        ottla = self.suite.tool("ottla")
        return sh(ottla, *words, "--bootstrap-server", self.broker.bootstrap, input=lines.encode())

    def create(self, topic: str, partitions: int = 1) -> None:
        self.tool("topics", "--create", "--topic", topic, "--partitions", str(partitions))

    def produce(self, topic: str, records: Iterable[tuple[object, object]]) -> None:
        """Writes keys and values. None is a null, and a value that is not a string becomes JSON."""

        def text(value: object) -> str:
            return "-" if value is None else value if isinstance(value, str) else json.dumps(value)

        lines = "".join(f"{text(key)}\t{text(value)}\n" for key, value in records)
        reader = ["--reader-property", "parse.key=true", "--reader-property", "null.marker=-"]
        self.tool("console-producer", "--topic", topic, *reader, lines=lines)

    def consume(self, topic: str, count: int) -> list[str]:
        words = ["--topic", topic, "--from-beginning", "--isolation-level", "read_committed"]
        words += ["--max-messages", str(count), "--timeout-ms", "60000"]
        return self.tool("console-consumer", *words).splitlines()

    def expect(self, read: Callable[[], object], expected: object) -> None:
        """Waits until `read` returns what is expected."""
        try:
            wait_for(lambda: read() == expected, "a result", pause=0.1)
        except AssertionError:
            found, said = str(read())[:1000], self.worker.said()[-1500:]
            raise AssertionError(f"{found}\nis not\n{str(expected)[:1000]}\n{said}") from None

    def expect_committed(self, name: str, total: int) -> None:
        """Waits until the offsets of a sink's partitions add up to `total`."""
        offsets = partial(self.worker.offsets, name)
        self.expect(lambda: sum(it["offset"]["kafka_offset"] for it in offsets()), total)

    def expect_failure(self, name: str, words: str) -> None:
        """Waits until a task has failed with these words."""

        def has_failed(status: Any) -> bool:
            return any(it["state"] == "FAILED" and words in it["trace"] for it in status["tasks"])

        self.worker.wait_for_status(name, has_failed, f"FAILED with {words}")

    def expect_ledger(self, name: str, *kinds: str) -> None:
        def read() -> list[str]:
            return [it["kind"] for it in self.worker.status(name)["connector"].get("ledger", [])]

        self.expect(read, list(kinds))

    def expect_log(self, words: str) -> None:
        self.expect(lambda: words in self.worker.said(), True)

    def kill_and_start(self, name: str, config: Mapping[str, object]) -> None:
        self.worker.kill()
        self.worker.start()
        self.worker.put(name, config)

    def stop(self) -> None:
        self.worker.stop()
        self.broker.stop()


def run_tests[AnyRig: Rig](
    suite: Suite, prefix: str, make: Callable[[], AnyRig], *tests: Callable[[AnyRig], None]
) -> None:
    """Runs the selected tests on one rig, which starts with the first of them."""
    rigs: list[AnyRig] = []

    def run(test: Callable[[AnyRig], None]) -> None:
        rigs[:] = rigs or [make()]
        try:
            test(rigs[0])
        finally:
            for name in rigs[0].worker.ask("GET", "/connectors"):
                rigs[0].worker.delete(name)

    for test in tests:
        suite.test(f"{prefix}-{test.__name__.replace('_', '-')}", partial(run, test))
    for rig in rigs:
        rig.stop()


def dead_letters(topic: str) -> dict[str, str]:
    """Returns the keys that send bad records to the topic `TOPIC-dead`."""
    return {
        "errors.tolerance": "all",
        "errors.deadletterqueue.topic.name": f"{topic}-dead",
        "errors.deadletterqueue.topic.replication.factor": "1",
    }
