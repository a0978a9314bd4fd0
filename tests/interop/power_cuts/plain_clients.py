"""Runs a producer and a consumer without transactions, and checks what they were told.

The program prints `acknowledged OFFSET VALUE`, `read OFFSET VALUE` and `committed OFFSET -`. It
loses its power with the nodes, so that no retry can replace what the cut has lost.
"""

import signal
import sys
from pathlib import Path

from cluster import PLAIN_TOPIC, Cluster, wait_until
from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, TopicPartition
from readers import group_offset

PROGRAM = Path(__file__).with_name("plain_loop.py")


class PlainClients:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.runs = 0
        self.log_path = Path(cluster.suite.work, "plain.log")
        self.log_path.touch()

    def start(self) -> None:
        """Starts the program, and waits for its first commit."""
        self.runs += 1
        commits = len(self.reports("committed"))
        words = [sys.executable, str(PROGRAM), self.cluster.bootstrap, PLAIN_TOPIC, f"run{self.runs}"]
        self.process = self.cluster.suite.start(words, str(self.log_path))
        wait_until(lambda: len(self.reports("committed")) > commits, "a commit without a transaction")

    def kill(self) -> None:
        self.process.send_signal(signal.SIGKILL)
        self.process.wait()

    def reports(self, step: str) -> list[tuple[int, str]]:
        """Returns the offsets and values that all runs have reported for a step."""
        # The last line may be incomplete.
        lines = [line.split() for line in self.log_path.read_text().split("\n")[:-1]]
        return [(int(words[1]), words[2]) for words in lines if words[:1] == [step]]

    def check(self) -> None:
        """Checks that no cut so far has lost or moved what the clients have seen."""
        stored = self.read_topic()
        assert len(set(stored.values())) == len(stored), "a record is stored twice"
        for step in ("acknowledged", "read"):
            seen = self.reports(step)
            lost = [(offset, value) for offset, value in seen if stored.get(offset) != value]
            assert not lost, f"{len(lost)} of {len(seen)} {step} records are lost, first {lost[0]}"

        committed, _ = self.reports("committed")[-1]
        offset = group_offset(self.cluster, PLAIN_TOPIC, PLAIN_TOPIC, require_stable=False)
        assert offset >= committed, f"the committed offset {committed} went back to {offset}"

    def read_topic(self) -> dict[int, str]:
        settings = {"group.id": "reader", "enable.auto.commit": False, "enable.partition.eof": True}
        consumer = Consumer({**self.cluster.client_settings, **settings})
        consumer.assign([TopicPartition(PLAIN_TOPIC, 0, OFFSET_BEGINNING)])
        stored = {}

        def has_reached_end() -> bool:
            for message in consumer.consume(100_000, timeout=0.5):
                if error := message.error():
                    assert error.code() == KafkaError._PARTITION_EOF, error
                    return True
                stored[message.offset()] = message.value().decode()
            return False

        try:
            wait_until(has_reached_end, f"a consumer to read {PLAIN_TOPIC}")
        finally:
            consumer.close()
        return stored
