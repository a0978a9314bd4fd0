"""Measures what an operation costs the clients, the disks and the logs."""

import statistics
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from load import Load
from nodes import Cluster, wait_until

#: The steady clients' steps, and their topics.
TOPICS = {"written": "numbers", "committed": "transactions"}
BASELINE_SECONDS = 10
SAMPLE_SECONDS = 0.05


@dataclass
class Cost:
    duplicates: int = 0
    #: By how much the median latency of an unaffected client has risen.
    slowdown_ms: float = 0
    #: The most that a node has stored at once, without the steady clients' records.
    peak_bytes: int = 0
    #: What a replica has got while it was throttled.
    throttled_bytes: int = 0
    #: Of the node that has logged the most.
    lines_per_second: float = 0


class Meter:
    """Runs the steady clients, from before an operation until `finish`."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.cost = Cost()
        self.load = Load(cluster, "steady")
        self.wait_for_progress()

        counts = self.counts()
        time.sleep(BASELINE_SECONDS)
        self.usual_ms = self.medians_since(counts)

    def wait_for_progress(self) -> None:
        for step in TOPICS:
            self.load.wait_for(step, 3)

    def counts(self) -> dict[str, int]:
        return {step: len(self.load.latencies_ms(step)) for step in TOPICS}

    def medians_since(self, counts: dict[str, int]) -> dict[str, float]:
        self.wait_for_progress()
        latencies = {step: self.load.latencies_ms(step)[count:] for step, count in counts.items()}
        return {step: statistics.median(values) for step, values in latencies.items()}

    def lines(self) -> list[int]:
        return [node.said().count("\n") for node in self.cluster.nodes]

    def sample_disks(self, is_over: threading.Event) -> None:
        while not is_over.wait(SAMPLE_SECONDS):
            for node in self.cluster.nodes:
                steady_bytes = sum(node.segment_bytes(f"{topic}-*") for topic in TOPICS.values())
                other_bytes = node.segment_bytes("*") - steady_bytes
                self.cost.peak_bytes = max(self.cost.peak_bytes, other_bytes)

    @contextmanager
    def operation(self, affects_clients: bool = False) -> Iterator[None]:
        """Measures the disks and the logs, and the clients' pace unless they must wait."""
        is_over = threading.Event()
        sampler = threading.Thread(target=self.sample_disks, args=(is_over,))
        counts = self.counts()
        lines = self.lines()
        started = time.monotonic()
        sampler.start()
        try:
            yield
            medians = self.medians_since(counts)
        finally:
            is_over.set()
            sampler.join()

        most_lines = max(now - before for now, before in zip(self.lines(), lines, strict=True))
        self.cost.lines_per_second = round(most_lines / (time.monotonic() - started), 1)
        if not affects_clients:
            self.cost.slowdown_ms = max(medians[step] - self.usual_ms[step] for step in TOPICS)

    def finish(self) -> Cost:
        """Ends the clients. Fails if one had an error, or if an acknowledged record is lost."""
        self.wait_for_progress()
        self.load.finish()
        for step, count in self.counts().items():
            self.cost.duplicates += len(self.read_all(TOPICS[step], count)) - count
        return self.cost

    def read_all(self, topic: str, count: int) -> list[str]:
        values: list[str] = []

        def has_all() -> bool:
            options = ["--from-beginning", "--exit-at-end", "--isolation-level", "read_committed"]
            values[:] = self.cluster.run("kafka-console-consumer", "--topic", topic, *options).split()
            return set(map(int, values)) == set(range(count))

        wait_until(has_all, f"the {count} acknowledged records of {topic}")
        return values
