"""Starts and stops a broker, ours or Apache's."""

from __future__ import annotations

import os
import signal
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path

from .processes import KAFKA_VERSION, connects, free_port, wait_for
from .suite import Suite

#: With these settings both brokers give the same answers, and give them at once.
DIFFERENTIAL_SETTINGS = [
    "offsets.topic.num.partitions=1",
    "offsets.topic.replication.factor=1",
    "transaction.state.log.num.partitions=1",
    "transaction.state.log.replication.factor=1",
    "transaction.state.log.min.isr=1",
    "share.coordinator.state.topic.num.partitions=1",
    "share.coordinator.state.topic.replication.factor=1",
    "share.coordinator.state.topic.min.isr=1",
    "log.retention.ms=-1",
    "group.streams.initial.rebalance.delay.ms=0",
    *(f"group.{kind}.assignment.interval.ms=0" for kind in ("consumer", "share", "streams")),
]


class Broker:
    """A directory and a port, and the broker that runs there. Both stay the same over restarts.

    The caller or a subclass supplies the command line.
    """

    #: The process that was launched last.
    process: subprocess.Popen[bytes]

    def __init__(self, suite: Suite, directory: str, port: int | None = None) -> None:
        self.suite, self.dir, self.port = suite, directory, port or free_port()
        self.log_path = f"{directory}.log"

    @property
    def bootstrap(self) -> str:
        return f"localhost:{self.port}"

    def launch(self, words: Sequence[str], env: Mapping[str, str] | None = None) -> None:
        self.process = self.suite.start(words, self.log_path, env)

    def wait_until_listening(self, port: int | None = None) -> None:
        """Waits for the broker's port, or for another one of its listeners."""
        what = f"the broker of {self.dir}"
        wait_for(lambda: connects(port or self.port) or self.process.poll() is not None, what, 180)
        assert self.process.poll() is None, f"{what} has ended\n{self.said()[-1500:]}"

    def said(self) -> str:
        """Returns the output of all processes so far."""
        return Path(self.log_path).read_text(errors="replace")

    def stop(self, with_signal: int = signal.SIGTERM, seconds: float = 120) -> None:
        self.process.send_signal(with_signal)
        self.process.wait(seconds)


class Ottla(Broker):
    """Our broker, started at once on a new directory."""

    # Groups begin at once, as on Apache's broker (tests/interop/kafka).
    defaults: tuple[str, ...] = ("group.initial.rebalance.delay.ms=0",)

    def __init__(self, suite: Suite, name: str, *overrides: str, port: int | None = None) -> None:
        super().__init__(suite, suite.folder(name), port)
        self.overrides = [*self.defaults, *overrides]
        self.start()

    def start(self) -> None:
        self.launch(self.words())
        self.wait_until_listening()

    def words(self) -> list[str]:
        serve = [self.suite.tool("ottla"), "serve", "--data", self.dir, "--listen", self.bootstrap]
        return serve + [word for override in self.overrides for word in ("--override", override)]


class Apache(Broker):
    """Apache Kafka's broker, started at once on NAME/data, which is formatted if it is new."""

    def __init__(
        self,
        suite: Suite,
        name: str,
        *overrides: str,
        port: int | None = None,
        version: str = KAFKA_VERSION,
    ) -> None:
        kafka = suite.kafka(version)
        home = os.path.join(suite.work, name)
        super().__init__(suite, os.path.join(home, "data"), port)
        self.log_path = f"{home}.log"
        self.launch([*kafka, "broker", home, str(self.port), *overrides])
        self.wait_until_listening()
