"""A Kafka broker for tests, in milliseconds and without containers.

    with ottla.Broker() as broker:
        producer = KafkaProducer(bootstrap_servers=broker.bootstrap_servers)

The broker keeps its data in a temporary directory and ends with the block, or with this process.
`program()` is the path of the program, `tools()` a directory with every kafka-* tool.
"""

from __future__ import annotations

import functools
import os
import subprocess
import sys
import tempfile
from collections.abc import Mapping
from pathlib import Path
from typing import TypeVar

__all__ = ["Broker", "program", "tools"]

# typing.Self needs Python 3.11.
_Self = TypeVar("_Self", bound="Broker")


def program() -> Path:
    """Returns the path of the program, which is the broker and every tool."""
    return Path(__file__).parent / "bin" / "ottla"


def tools() -> Path:
    """Returns a directory with kafka-topics, kafka-console-producer and so on.

    Only this user can enter it. It holds links, and stays after this process has ended.
    """
    return _link_tools()


@functools.lru_cache(maxsize=1)
def _link_tools() -> Path:
    # With a name that can be guessed, another user could create it first and put programs there.
    directory = Path(tempfile.mkdtemp(prefix="ottla-tools-"))
    subprocess.run([program(), "links", directory], check=True, capture_output=True)
    return directory


class Broker:
    """A broker on a free port. `properties` are those of Kafka's server.properties, such as
    `{"num.partitions": 3}`; `data` is a directory to keep the data in."""

    def __init__(
        self, properties: Mapping[str, object] | None = None, data: str | os.PathLike[str] | None = None
    ) -> None:
        command: list[str | os.PathLike[str]] = [program(), "serve", "--listen", "localhost:0", "--until-stdin-ends"]
        command += ["--data", data] if data else ["--ephemeral"]
        for name, value in (properties or {}).items():
            text = str(value).lower() if isinstance(value, bool) else str(value)
            command += ["--override", f"{name}={text}"]
        environment = {"KAFKA_LOG": "warn", **os.environ}
        self._log = tempfile.TemporaryFile()  # noqa: SIM115 - log() reads it after stop() too
        # Its standard input ends with this process, however that ends.
        self._process = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=self._log, env=environment
        )
        assert self._process.stdout is not None
        ready = self._process.stdout.readline().decode()
        if not ready:
            self.stop()
            raise RuntimeError(self.log().strip() or "the broker did not start")
        #: The address for clients, as HOST:PORT.
        self.bootstrap_servers: str = ready.split()[3]

    def log(self) -> str:
        """Returns what the broker has written to its log."""
        self._log.seek(0)
        return self._log.read().decode(errors="replace")

    def stop(self) -> None:
        """Ends the broker and waits for it."""
        self._process.communicate()

    def __enter__(self: _Self) -> _Self:  # noqa: PYI019
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()


def main() -> None:
    """Runs the program with the arguments of this process."""
    os.execv(program(), ["ottla", *sys.argv[1:]])
