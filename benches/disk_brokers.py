"""The cluster of disk-latency and sole-replica, in which each node has a disk of its own."""

import contextlib
import json
import os
from pathlib import Path

import bench  # This puts the harness on the path.
import harness
from three_nodes import NODES, Cluster

SEGMENT_BYTES, PARTITIONS = 256 << 20, 6

Figures = dict[str, float]


class Brokers(Cluster):
    """One node for each disk, which holds its logs and its metadata.

    `flush_messages` is log.flush.interval.messages, which None leaves unset.
    """

    def __init__(self, suite: harness.Suite, kind: str, disks: list[Path], flush_messages: int | None = bench.NEVER_FLUSH) -> None:
        self.flush_messages = flush_messages
        self.disks = dict(zip(NODES, disks))
        self.metrics_ports: dict[int, int] = {node: harness.free_port() for node in self.disks}
        super().__init__(suite, kind, tuple(self.disks))

    def path(self, node: int, suffix: str) -> Path:
        return super().path(node, suffix) if suffix else self.disks[node] / "data"

    def write_properties(self, node: int) -> str:
        properties = {
            "log.segment.bytes": SEGMENT_BYTES,
            "offsets.topic.replication.factor": len(self.nodes),
            # Each kind of work must start when its case asks for it, and not at another time.
            "log.retention.check.interval.ms": 1000,
            "log.cleaner.backoff.ms": 1000,
            "auto.leader.rebalance.enable": "false",
            **({"log.flush.interval.messages": self.flush_messages} if self.flush_messages else {}),
            **({"metrics.listener": f"127.0.0.1:{self.metrics_ports[node]}"} if self.kind == "ottla" else {}),
        }
        path = super().write_properties(node)
        with open(path, "a") as file:
            file.writelines(f"{name}={value}\n" for name, value in properties.items())
        return path

    def load(self, what: str, topic: str, **settings: float) -> Figures:
        words = [f"{name}={value}" for name, value in settings.items()]
        program = self.suite.tool("examples/load")
        return dict(json.loads(harness.sh(program, what, f"127.0.0.1:{self.port}", f"topic={topic}", *words, timeout=3600)))

    def live_traffic(self, topic: str, seconds: float) -> Figures:
        return self.load("latency", topic, partitions=PARTITIONS, rate=1000, seconds=seconds)

    def files(self, topic: str, pattern: str = "*") -> list[Path]:
        """Returns the files of a topic on all nodes."""
        while True:
            # A broker may remove a directory while it is being listed.
            with contextlib.suppress(FileNotFoundError):
                return [file for node in self.nodes for file in self.path(node, "").glob(f"{topic}-*/{pattern}")]

    def evict(self, topic: str) -> None:
        for file in self.files(topic):
            with contextlib.suppress(FileNotFoundError), open(file, "rb") as opened:
                os.fsync(opened)
                os.posix_fadvise(opened.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
