"""Reads the aged topics with third-party consumers, from several offsets.

Each program in clients/aged takes a bootstrap server and any number of `TOPIC:OFFSET`. From each it
reads up to the key `last`, and prints `TOPIC:OFFSET offset key value` for each record.

All read committed records but KafkaJS, which cannot filter aborted transactions that overlap.
"""

import itertools
import os
import random
import subprocess

from harness import HERE, KAFKA, Suite, sh

from .batches import ABORT_KEY, CONTROL, TRANSACTIONAL, Batch, Record
from .history import History, Topic
from .wire import EARLIEST

READERS = ("java", "librdkafka", "kafka-python", "kafkajs", "franz-go", "sarama", "kafka-go")
PROGRAMS = os.path.join(HERE, "clients/aged")
TIMEOUT_SECONDS = 240


def command(suite: Suite, reader: str) -> list[str]:
    if reader == "java":
        suite.need_java()
        return [KAFKA, "program", f"{PROGRAMS}/AgedReader.java"]
    if reader == "kafkajs":
        return ["env", f"NODE_PATH={suite.node_modules()}/node_modules", "node", f"{PROGRAMS}/reader.mjs"]
    if reader in ("librdkafka", "kafka-python"):
        return [suite.python(), f"{PROGRAMS}/reader.py", reader]
    return [suite.go_program("aged/go"), reader]


def can_read(reader: str, topic: Topic) -> bool:
    """Returns false where a client gives a wrong result with Apache Kafka too."""
    # kafka-go returns markers, and stops at a compressed batch that has lost its last record.
    return not (reader == "kafka-go" and (topic.has_transactions or topic.codec))


def visible_records(batches: list[Batch], reads_uncommitted: bool) -> list[Record]:
    records, is_aborted = [], {}
    for batch in reversed([it for it in batches if it.records]):
        if batch.attributes & CONTROL:
            is_aborted[batch.producer_id] = batch.records[0].key == ABORT_KEY
        elif reads_uncommitted or not (batch.attributes & TRANSACTIONAL and is_aborted[batch.producer_id]):
            records += batch.records
    return sorted(records)


def check_reader(suite: Suite, reader: str, history: History) -> None:
    sampler, positions, expected = random.Random(history.seed), [], []
    for topic in (it for it in history.topics if can_read(reader, it)):
        batches, start = history.stored_batches(topic), history.offset(topic, EARLIEST)
        empty = [it.base_offset for it in batches if not it.records and it.base_offset >= start]
        offsets = {start, *empty[-1:], *sampler.sample(range(start, batches[-1].last_offset), 2)}
        for offset in sorted(offsets):
            position = f"{topic.name}:{offset}"
            records = [it for it in visible_records(batches, reader == "kafkajs") if it.offset >= offset]
            positions.append(position)
            expected += [f"{position} {it.offset} {it.key.decode()} {(it.value or b'').decode()}" for it in records]

    output = output_of(*command(suite, reader), history.broker.bootstrap, *positions)
    expect_lines(output.splitlines(), expected)


def output_of(*words: str) -> str:
    """Runs a reader, and returns what it has printed even if it hangs."""
    try:
        return sh(*words, timeout=TIMEOUT_SECONDS)
    except subprocess.TimeoutExpired as timeout:
        return (timeout.stdout or b"").decode() + f"nothing more in {TIMEOUT_SECONDS} s"


def expect_lines(lines: list[str], expected: list[str]) -> None:
    for line, wanted in itertools.zip_longest(lines, expected):
        assert line == wanted, f"expected {wanted!r}, but read {line!r}"
