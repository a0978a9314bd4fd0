"""librdkafka for the tests of tiered storage: `client.py BOOTSTRAP`.

Each line of standard input is a JSON array with the name of a function and its arguments, and gets
a line with the result. A record is reported as its offset, its timestamp and its value's checksum.
"""

import functools
import json
import os
import struct
import sys
import time
import zlib
from typing import Any

from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    KafkaError,
    Producer,
    TopicPartition,
)

COMMON = {
    "bootstrap.servers": sys.argv[1],
    "log_level": 0,
    "reconnect.backoff.max.ms": 500,
    "topic.metadata.refresh.interval.ms": 1000,
}
LIMIT_SECONDS = 120
in_transaction: set[str] = set()


@functools.cache
def producer(transactional_id: str | None) -> Producer:
    settings = {**COMMON, "enable.idempotence": True, "batch.size": 6000}
    if not transactional_id:
        return Producer(settings)
    settings |= {"transactional.id": transactional_id, "transaction.timeout.ms": 900_000}
    made = Producer(settings)
    made.init_transactions(LIMIT_SECONDS)
    return made


def consumer() -> Consumer:
    # It checks no CRC, so damage that the broker lets through shows in the values.
    settings = {"group.id": "unused", "enable.auto.commit": False, "auto.offset.reset": "error"}
    return Consumer({**COMMON, **settings, "enable.partition.eof": True, "fetch.wait.max.ms": 50})


def summary(message: Any) -> list[int]:
    return [message.offset(), message.timestamp()[1], zlib.crc32(message.value())]


def send(topic: str, partition: int, transactional_id: str | None, timestamps: list[int]) -> Any:
    """Writes 1,000 bytes for each timestamp, and returns the records once they are acknowledged."""
    writer, reports = producer(transactional_id), []
    if transactional_id and transactional_id not in in_transaction:
        writer.begin_transaction()
        in_transaction.add(transactional_id)
    for timestamp in timestamps:
        place = {"partition": partition, "timestamp": timestamp}
        value = os.urandom(500).hex()
        writer.produce(topic, value, **place, on_delivery=lambda *it: reports.append(it))
    assert not writer.flush(LIMIT_SECONDS), "the records were not acknowledged"
    assert not any(error for error, _ in reports), reports
    return [summary(message) for _, message in reports]


def end(transactional_id: str, commits: bool) -> None:
    writer = producer(transactional_id)
    (writer.commit_transaction if commits else writer.abort_transaction)(LIMIT_SECONDS)
    in_transaction.remove(transactional_id)


def read(topic: str, partition: int, first: int, last: int, seconds: float) -> Any:
    """Returns the committed records up to an end that lies after `last`, and the errors."""
    reader, records, errors = consumer(), [], set()
    reader.assign([TopicPartition(topic, partition, first)])
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline and "_AUTO_OFFSET_RESET" not in errors:
        if (message := reader.poll(0.1)) is None:
            continue
        if not message.error():
            records.append(summary(message))
        elif message.error().code() != KafkaError._PARTITION_EOF:
            errors.add(message.error().name())
        elif message.offset() > last:
            break
    reader.close()
    return records, sorted(errors)


def values(topic: str, partitions: int) -> list[str]:
    """Returns all values of a topic, in hexadecimal."""
    reader, found, unread = consumer(), [], set(range(partitions))
    reader.assign([TopicPartition(topic, partition, OFFSET_BEGINNING) for partition in unread])
    while unread:
        message = reader.poll(LIMIT_SECONDS)
        assert message is not None, f"{topic} cannot be read"
        if not message.error():
            found.append(message.value().hex())
        elif message.error().code() == KafkaError._PARTITION_EOF:
            unread.discard(message.partition())
    reader.close()
    return found


def announce(topic: str, topic_id: str, count: int) -> None:
    """Lists a finished segment for each of a topic's first offsets, although the store has none."""
    writer = Producer({**COMMON, "enable.idempotence": True, "client.id": "__admin_client"})
    now = int(time.time() * 1000)
    partition = bytes([len(topic) + 1]) + topic.encode() + bytes.fromhex(topic_id) + bytes(5)
    finished = struct.pack(">iqbbx", 1, now, 0, 1)
    for offset in range(count):
        id = partition + os.urandom(16) + b"\0"
        started = struct.pack(">qqiqqbiqxibbx", offset, offset, 1, now, now, 2, 0, offset, 99, 0, 0)
        for value in (b"\1\0\0" + id + started, b"\1\1\0" + id + finished):
            writer.produce("__remote_log_metadata", value, partition=0)
        if offset % 20_000 == 0 or offset == count - 1:
            assert not writer.flush(LIMIT_SECONDS), "the records were not acknowledged"


for line in sys.stdin:
    name, *arguments = json.loads(line)
    print(json.dumps(globals()[name](*arguments)), flush=True)
