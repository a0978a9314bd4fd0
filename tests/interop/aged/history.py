"""A seeded history that gives the same logs on any correct broker.

The cleaner is off during the writes, and then runs exactly one round. Before that round, the history
waits for everything else that a broker does in the background.
"""

import random
import signal
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path

from harness import Apache, Broker, wait_for

from .batches import GZIP, TRANSACTIONAL, Batch, Record, decode, encode
from .wire import EARLIEST, LATEST, Connection

HOUR_MS = 3_600_000
DAY_MS = 24 * HOUR_MS
SETTINGS = (
    "log.cleaner.backoff.ms=100",
    "log.cleaner.dedupe.buffer.size=2097152",
    # Crash recovery starts at this checkpoint, and would otherwise depend on how long the rounds took.
    "log.flush.offset.checkpoint.interval.ms=100",
    "log.initial.task.delay.ms=100",
    "log.retention.check.interval.ms=100",
    "producer.id.expiration.check.interval.ms=100",
    "offsets.topic.num.partitions=1",
    # The history writes the markers itself, so no coordinator knows its transactions.
    "transaction.partition.verification.enable=false",
    # For the same reason ottla would abort them as orphans, if a round takes two of these intervals.
    f"transaction.abort.timed.out.transaction.cleanup.interval.ms={DAY_MS}",
)
DIRTY_RATIO = "min.cleanable.dirty.ratio"
#: Producers from this id on write timestamps of a month ago, so their state expires.
FIRST_EXPIRING_ID = 1_000_000
BATCHES_PER_ROUND = 90


@dataclass
class Producer:
    id: int = -1
    epoch: int = -1
    sequence: int = -1
    is_transactional: bool = False
    is_in_transaction: bool = False


@dataclass
class Topic:
    name: str
    policy: str
    #: The kind of each of the producers that write at the same time.
    kinds: tuple[str, ...]
    codec: int = 0
    delete_retention_ms: int = 0
    retention_bytes: int = -1
    producers: dict[int, Producer] = field(default_factory=dict)

    @property
    def has_transactions(self) -> bool:
        return "transactional" in self.kinds


def topics() -> list[Topic]:
    every_kind = ("plain", "idempotent", "expiring", "transactional", "transactional")
    return [
        Topic("plain", "compact", ("plain",)),
        Topic("idempotent", "compact", ("idempotent", "idempotent", "expiring")),
        Topic("compressed", "compact", ("plain", "idempotent"), codec=GZIP),
        Topic("transactions", "compact", ("transactional",) * 3),
        Topic("tombstones", "compact", every_kind, delete_retention_ms=DAY_MS),
        Topic("trimmed", "compact,delete", ("plain", "idempotent")),
        Topic("trimmed-transactions", "compact,delete", every_kind),
        Topic("events", "delete", every_kind, retention_bytes=30_000),
    ]


class History:
    def __init__(self, broker: Broker, seed: int, now_ms: int) -> None:
        self.broker, self.seed, self.random = broker, seed, random.Random(seed)
        self.time_ms = now_ms - 12 * HOUR_MS
        self.topics, self.round, self.producer_count = topics(), 0, 0
        self.connection = Connection(broker.port)

        for topic in self.topics:
            configs = {
                "cleanup.policy": topic.policy,
                "delete.retention.ms": topic.delete_retention_ms,
                "retention.bytes": topic.retention_bytes,
                "retention.ms": -1,
                "segment.ms": 365 * DAY_MS,
                "internal.segment.bytes": 1500,
                "index.interval.bytes": 300,
                DIRTY_RATIO: 1,
            }
            self.connection.create_topic(topic.name, configs)
            self.wait_for_leader(topic.name)

    def play_round(self, restart: str) -> None:
        self.round += 1
        for topic in self.topics:
            previous_end = self.offset(topic, LATEST, isolation=1)
            for _ in range(BATCHES_PER_ROUND):
                self.write(topic)
            if "delete" in topic.policy:
                self.trim(topic, self.random.randint(0, previous_end))
            self.wait_for_expiry(topic)

        if restart != "run":
            self.restart(signal.SIGKILL if restart == "kill" else signal.SIGTERM)
        self.compact()

    def finish(self) -> None:
        """Ends all transactions, and writes a last record at which a consumer can stop."""
        for topic in self.topics:
            for producer in topic.producers.values():
                self.end_transaction(topic, producer)
            last = Record(0, self.time_ms, b"last", b"record")
            self.connection.produce(topic.name, encode([last], 0, (-1, -1, -1)))
            self.wait_for_expiry(topic)

    # Writes

    def new_producer(self, kind: str) -> Producer:
        if kind == "plain":
            return Producer()
        self.producer_count += 1
        first_id = FIRST_EXPIRING_ID if kind == "expiring" else 0
        return Producer(first_id + self.producer_count, 0, 0, kind == "transactional")

    def write(self, topic: Topic) -> None:
        slot = self.random.randrange(len(topic.kinds))
        producer = topic.producers.get(slot)
        if producer is None or (not producer.is_in_transaction and self.random.random() < 0.08):
            producer = topic.producers[slot] = self.new_producer(topic.kinds[slot])

        age_ms = 30 * DAY_MS if producer.id >= FIRST_EXPIRING_ID else 0
        records = [self.record(delta, age_ms) for delta in range(self.random.randint(1, 5))]
        attributes = topic.codec | (TRANSACTIONAL if producer.is_transactional else 0)
        batch = encode(records, attributes, (producer.id, producer.epoch, producer.sequence))
        self.connection.produce(topic.name, batch, producer.is_transactional)

        if producer.id >= 0:
            producer.sequence += len(records)
        producer.is_in_transaction = producer.is_transactional
        if self.random.random() < 0.4:
            self.end_transaction(topic, producer)

    def record(self, offset_delta: int, age_ms: int) -> Record:
        # Timestamps grow, but not in order. Most keys are soon overwritten, and a few never are.
        self.time_ms += 100
        timestamp = self.time_ms - age_ms - self.random.randrange(2000)
        key_count = 12 if self.random.random() < 0.96 else 1000
        key = b"k%d" % self.random.randrange(key_count)
        value = self.random.randbytes(self.random.randint(1, 20)).hex().encode()
        return Record(offset_delta, timestamp, key, None if self.random.random() < 0.2 else value)

    def end_transaction(self, topic: Topic, producer: Producer) -> None:
        if not producer.is_in_transaction:
            return
        # A marker raises the epoch with transaction version 2, or if the producer is fenced.
        if self.random.random() < 0.5:
            producer.epoch, producer.sequence = producer.epoch + 1, 0
        commits = self.random.random() < 0.6
        self.connection.write_marker(topic.name, producer.id, producer.epoch, commits)
        producer.is_in_transaction = False

    def trim(self, topic: Topic, offset: int) -> None:
        # Apache Kafka's cleaner ignores aborts below the log start. No client can read those batches,
        # but they would change the segments' sizes, so this topic loses only whole segments.
        if topic.has_transactions and "compact" in topic.policy:
            offset = max((base for base in self.segments(topic) if base <= offset), default=0)
        self.connection.delete_records(topic.name, offset)

    # The broker's own work

    def restart(self, with_signal: int) -> None:
        # After a kill, Apache Kafka can load a producer snapshot from before a compaction. A transaction
        # whose marker was removed then stays open for ever, so only a clean stop gives the expected result.
        self.broker.stop(signal.SIGTERM if isinstance(self.broker, Apache) else with_signal)
        self.start(self.broker.process.args)

        for topic in self.topics:
            self.wait_for_expiry(topic)

    def start(self, words: Sequence[str]) -> None:
        self.broker.launch(words)
        self.broker.wait_until_listening()
        self.connection = Connection(self.broker.port)
        for topic in self.topics:
            self.wait_for_leader(topic.name)

    def wait_for_leader(self, name: str) -> None:
        wait_for(lambda: self.connection.list_offset(name, LATEST)[0] == 0, f"the leader of {name}", pause=0.02)

    def wait_for_expiry(self, topic: Topic) -> None:
        def is_done() -> bool:
            try:
                sizes = {offset: path.stat().st_size for offset, path in self.segments(topic).items()}
            except FileNotFoundError:
                return False
            later = list(sizes)[1:]
            is_too_large = 0 <= topic.retention_bytes <= sum(sizes[offset] for offset in later)
            is_before_start = later[0] <= self.offset(topic, EARLIEST)
            has_expiring = any(it[0] >= FIRST_EXPIRING_ID for it in self.connection.producers(topic.name))
            return not (is_too_large or is_before_start or has_expiring)

        wait_for(is_done, f"old segments and producers of {topic.name} to expire", pause=0.02)

    def compact(self) -> None:
        compacted = [topic for topic in self.topics if "compact" in topic.policy]
        expected = set()
        for topic in compacted:
            stable = self.offset(topic, LATEST, isolation=1)
            end = max(offset for offset in self.segments(topic) if offset <= stable)
            expected.add(f"{topic.name} 0 {end}")
            self.connection.set_config(topic.name, DIRTY_RATIO, "0")

        checkpoint = Path(self.broker.dir, "cleaner-offset-checkpoint")
        wait_for(
            lambda: checkpoint.exists() and expected <= set(checkpoint.read_text().splitlines()),
            f"{expected} in {checkpoint}",
            pause=0.02,
        )

        for topic in compacted:
            self.connection.set_config(topic.name, DIRTY_RATIO, "1")
        wait_for(lambda: float(self.connection.config(compacted[-1].name, DIRTY_RATIO)) == 1, "the config")
        # Apache Kafka describes a config before its logs have it, but applies changes in order.
        barrier = f"after-round-{self.round}"
        self.connection.create_topic(barrier, {})
        self.wait_for_leader(barrier)

    # The result

    def offset(self, topic: Topic, timestamp: int, isolation: int = 0) -> int:
        error, offset = self.connection.list_offset(topic.name, timestamp, isolation)
        assert error == 0, f"ListOffsets for {timestamp} in {topic.name}: error {error}"
        return offset

    def segments(self, topic: Topic) -> dict[int, Path]:
        return {int(path.stem): path for path in sorted(Path(self.broker.dir, f"{topic.name}-0").glob("*.log"))}

    def stored_batches(self, topic: Topic) -> list[Batch]:
        return [batch for path in self.segments(topic).values() for batch in decode(path.read_bytes())]
