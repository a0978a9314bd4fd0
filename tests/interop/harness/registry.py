"""Starts a Schema Registry, and calls its REST API."""

import http.client
import json
import subprocess
from pathlib import Path
from typing import Any

from .brokers import Broker
from .processes import free_port, wait_for
from .suite import Suite

MEDIA_TYPE = "application/vnd.schemaregistry.v1+json"


class Registry:
    """A port and a file of properties, and the registry that runs there."""

    #: The process that was launched last.
    process: subprocess.Popen[bytes]

    def __init__(self, suite: Suite, name: str) -> None:
        self.suite, self.port = suite, free_port()
        self.url = f"http://127.0.0.1:{self.port}"
        folder = Path(suite.folder(name))
        folder.mkdir()
        self.file, self.log_path = folder / "schema-registry.properties", f"{folder}.log"

    def configure(self, broker: Broker, *properties: str) -> None:
        lines = [f"listeners={self.url}", "host.name=127.0.0.1"]
        lines += [f"kafkastore.bootstrap.servers=PLAINTEXT://{broker.bootstrap}", *properties]
        self.file.write_text("".join(f"{line}\n" for line in lines))

    def launch(self) -> None:
        words = [self.suite.tool("ottla"), "schema-registry", str(self.file)]
        self.process = self.suite.start(words, self.log_path)

    def wait_until_ready(self) -> None:
        def is_ready() -> bool:
            self.check_alive()
            return self.attempt("GET", "/subjects") is not None

        wait_for(is_ready, f"the registry of {self.log_path}", 120)

    def check_alive(self) -> None:
        if self.process.poll() is not None:
            said = Path(self.log_path).read_text(errors="replace")
            raise AssertionError(f"the registry of {self.log_path} has ended\n{said[-1500:]}")

    def call(
        self, method: str, path: str, body: object = None, seconds: float = 60
    ) -> tuple[int, Any]:
        """Returns the status and the JSON of the answer."""
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=seconds)
        try:
            data = None if body is None else json.dumps(body).encode()
            connection.request(method, path, data, {"Content-Type": MEDIA_TYPE})
            answer = connection.getresponse()
            return answer.status, json.loads(answer.read())
        finally:
            connection.close()

    def ask(self, method: str, path: str, body: object = None) -> Any:
        """Returns the answer to a request that must succeed."""
        status, answer = self.call(method, path, body)
        assert status == 200, f"{method} {path}: {status} {answer}"
        return answer

    def attempt(self, method: str, path: str, body: object = None, seconds: float = 5) -> Any:
        """Returns None if the registry cannot serve now. It must not blame the request."""
        try:
            status, answer = self.call(method, path, body, seconds)
        except (OSError, http.client.HTTPException):
            return None
        assert status == 200 or status >= 500, f"{method} {path}: {status} {answer}"
        return answer if status == 200 else None
