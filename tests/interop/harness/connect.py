"""Starts a worker of Kafka Connect, ours or Apache's, and calls its REST API."""

import http.client
import json
import signal
import subprocess
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any
from urllib.parse import quote

from .brokers import Broker
from .processes import KAFKA, free_port, wait_for
from .suite import Suite

STRINGS = "org.apache.kafka.connect.storage.StringConverter"


class Worker:
    """A port and a file of properties, and the worker that runs there. It starts at once.

    With a `group` it is distributed, and shares that group's topics with the other workers of that
    name. Without one it is standalone, and forgets its connectors, but not their offsets, when it
    ends. `properties` are `KEY=VALUE`, and replace the defaults: strings as keys and values, and
    offsets that are stored five times a second.
    """

    #: The process that was launched last.
    process: subprocess.Popen[bytes]

    def __init__(
        self,
        suite: Suite,
        name: str,
        broker: Broker,
        *properties: str,
        group: str | None = None,
        env: Mapping[str, str] | None = None,
    ) -> None:
        self.suite, self.group, self.env, self.port = suite, group, env, free_port()
        self.url = f"http://127.0.0.1:{self.port}"
        self.dir = Path(suite.folder(name))
        self.dir.mkdir()
        self.file, self.log_path = self.dir / "worker.properties", f"{self.dir}.log"
        lines = [f"bootstrap.servers={broker.bootstrap}", f"listeners={self.url}"]
        lines += [f"key.converter={STRINGS}", f"value.converter={STRINGS}"]
        lines += ["offset.flush.interval.ms=200"]
        if group is None:
            lines += [f"offset.storage.file.filename={self.dir / 'offsets'}"]
        else:
            lines += [f"group.id={group}", "scheduled.rebalance.max.delay.ms=0"]
            lines += ["session.timeout.ms=6000", "heartbeat.interval.ms=500"]
            lines += ["offset.storage.partitions=2", "status.storage.partitions=2"]
            for kind in ("config", "offset", "status"):
                lines += [f"{kind}.storage.topic={group}-{kind}"]
                lines += [f"{kind}.storage.replication.factor=1"]
        settings = dict(line.split("=", 1) for line in [*lines, *properties])
        self.file.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
        self.start()

    # The process

    def words(self) -> list[str]:
        return [self.suite.tool("ottla"), "connect", str(self.file)]

    def start(self) -> None:
        """Starts the worker, also after `stop` or `kill`, and waits until it takes requests."""
        self.process = self.suite.start(self.words(), self.log_path, self.env)
        what = f"the worker of {self.log_path}"
        wait_for(lambda: self.attempt("GET", "/connectors") is not None, what, 180, pause=0.01)

    def stop(self, with_signal: int = signal.SIGTERM, seconds: float = 120) -> int:
        """Returns the exit code."""
        self.process.send_signal(with_signal)
        return self.process.wait(seconds)

    def kill(self) -> None:
        self.stop(signal.SIGKILL)

    def said(self) -> str:
        """Returns the output of all processes so far."""
        return Path(self.log_path).read_text(errors="replace")

    def check_alive(self) -> None:
        if self.process.poll() is not None:
            raise AssertionError(f"the worker of {self.log_path} has ended\n{self.said()[-1500:]}")

    def peak_memory_mb(self) -> float:
        status = Path(f"/proc/{self.process.pid}/status").read_text()
        return int(status.split("VmHWM:")[1].split()[0]) / 1024

    # Requests

    def call(
        self, method: str, path: str, body: object = None, seconds: float = 120
    ) -> tuple[int, Any]:
        """Returns the status and the JSON of the answer, or None for an empty one."""
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=seconds)
        try:
            data = None if body is None else json.dumps(body).encode()
            connection.request(method, path, data, {"Content-Type": "application/json"})
            answer = connection.getresponse()
            return answer.status, json.loads(answer.read() or "null")
        finally:
            connection.close()

    def ask(self, method: str, path: str, body: object = None) -> Any:
        """Returns the answer to a request that must succeed. It waits for a rebalance to end."""
        answers: list[tuple[int, Any]] = []

        def is_answered() -> bool:
            answers.append(self.call(method, path, body))
            status, answer = answers[-1]
            return status != 409 or "already exists" in str(answer)

        wait_for(is_answered, f"the end of a rebalance before {method} {path}", pause=0.05)
        status, answer = answers[-1]
        assert 200 <= status < 300, f"{method} {path}: {status} {answer}"
        return answer

    def attempt(self, method: str, path: str, body: object = None, seconds: float = 15) -> Any:
        """Returns None if the request fails. The worker must be alive."""
        self.check_alive()
        try:
            status, answer = self.call(method, path, body, seconds)
        except (OSError, ValueError, http.client.HTTPException):
            return None
        return answer if 200 <= status < 300 else None

    # Connectors

    def put(self, name: str, config: Mapping[str, object]) -> None:
        """Creates or changes a connector."""
        self.ask("PUT", path_of(name, "config"), config)

    def run(self, name: str, config: Mapping[str, object], tasks: int = 1) -> None:
        """Creates or changes a connector, and waits until its tasks run."""
        self.put(name, config)
        self.wait_for_state(name, "RUNNING", tasks)

    def delete(self, name: str) -> None:
        self.ask("DELETE", path_of(name))

    def refusal(self, name: str, config: Mapping[str, object]) -> str:
        """Returns the message with which the worker refuses a config."""
        status, answer = self.call("PUT", path_of(name, "config"), config)
        assert status == 400, f"{name} is not refused: {status} {answer}"
        return str(answer["message"])

    def status(self, name: str) -> Any:
        """Returns None while the connector has no status."""
        return self.attempt("GET", path_of(name, "status"))

    def offsets(self, name: str) -> Any:
        """Returns a list of objects with the keys `partition` and `offset`."""
        return self.ask("GET", path_of(name, "offsets"))["offsets"]

    def wait_for_state(self, name: str, state: str, tasks: int = 1, seconds: float = 60) -> None:
        """Waits until a connector and at least so many tasks, and all that it has, are in a state.

        A connector that is STOPPED has no tasks.
        """

        def is_reached(status: Any) -> bool:
            states = {part["state"] for part in [status["connector"], *status["tasks"]]}
            count = len(status["tasks"])
            return states == {state} and (count == 0 if state == "STOPPED" else count >= tasks)

        self.wait_for_status(name, is_reached, state, seconds)

    def wait_for_failure(self, name: str, seconds: float = 60) -> str:
        """Waits until the connector or a task has failed, and returns its trace."""

        def trace(status: Any) -> str | None:
            parts = [status["connector"], *status["tasks"]]
            return next((str(it["trace"]) for it in parts if it["state"] == "FAILED"), None)

        return str(trace(self.wait_for_status(name, trace, "FAILED", seconds)))

    def wait_for_status(
        self, name: str, condition: Callable[[Any], object], what: str, seconds: float = 60
    ) -> Any:
        """Returns the first status for which `condition` is true. A failure shows the last one."""
        last: list[Any] = [None]

        def is_met() -> bool:
            last[0] = self.status(name)
            return bool(last[0] and condition(last[0]))

        try:
            wait_for(is_met, f"{name} to be {what}", seconds, pause=0.02)
        except AssertionError as error:
            raise AssertionError(f"{error}; its status is {last[0]}") from None
        return last[0]


class ApacheWorker(Worker):
    """Apache Kafka's worker. Further plugins come from `plugin.path` in `properties`."""

    def words(self) -> list[str]:
        self.suite.need_java()
        return [KAFKA, "connect" if self.group else "connect-standalone", str(self.file)]


def path_of(connector: str, *below: str) -> str:
    return "/".join(["/connectors", quote(connector, safe=""), *below])
