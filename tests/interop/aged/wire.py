"""Sends single requests about partition 0 of a topic.

A client library would choose the batches, the producer ids and the fetches itself, and so could not
give two brokers the same history.
"""

import io
import socket
import struct
from typing import Any, NamedTuple

from .batches import Batch, decode, read_unsigned

LATEST, EARLIEST, MAX_TIMESTAMP = -1, -2, -3
TIMEOUT_MS = 60_000
TOPIC_RESOURCE = 2


class Fetched(NamedTuple):
    error: int
    high_watermark: int
    last_stable_offset: int
    log_start_offset: int
    #: The producer id and the first offset of each aborted transaction.
    aborted: list[tuple[int, int]]
    batches: list[Batch]


def pack(layout: str, *values: int) -> bytes:
    return struct.pack(f">{layout}", *values)


def string(text: str) -> bytes:
    return pack("h", len(text)) + text.encode()


def partition(topic: str) -> bytes:
    """Begins a list of one topic with one partition. Responses repeat these bytes."""
    return pack("i", 1) + string(topic) + pack("ii", 1, 0)


def flexible_partition(topic: str) -> bytes:
    return bytes([2, len(topic) + 1]) + topic.encode() + pack("bi", 2, 0)


class Response(io.BytesIO):
    def take(self, layout: str) -> tuple[Any, ...]:
        return struct.unpack(f">{layout}", self.read(struct.calcsize(f">{layout}")))

    def after(self, known: bytes) -> Response:
        self.seek(self.getvalue().index(known, self.tell()) + len(known))
        return self

    def expect_no_error(self, what: str) -> None:
        (error,) = self.take("h")
        assert error == 0, f"{what}: error {error} in {self.getvalue()!r}"


class Connection:
    def __init__(self, port: int) -> None:
        with socket.create_connection(("127.0.0.1", port), TIMEOUT_MS / 1000) as connected:
            self.stream = connected.makefile("rwb")

    def call(self, api_key: int, version: int, body: bytes, is_flexible: bool = False) -> Response:
        tags = b"\0" if is_flexible else b""
        request = pack("hhi", api_key, version, 0) + string("aged") + tags + body + tags
        self.stream.write(pack("i", len(request)) + request)
        self.stream.flush()

        (size,) = struct.unpack(">i", self.stream.read(4))
        return Response(self.stream.read(size)[4 + len(tags) :])

    def create_topic(self, topic: str, configs: dict[str, object]) -> None:
        body = pack("i", 1) + string(topic) + pack("ihii", 1, 1, 0, len(configs))
        body += b"".join(string(name) + string(str(value)) for name, value in configs.items())
        response = self.call(19, 4, body + pack("ib", TIMEOUT_MS, 0))
        response.after(string(topic)).expect_no_error("CreateTopics")

    def set_config(self, topic: str, name: str, value: str) -> None:
        resource = pack("ib", 1, TOPIC_RESOURCE) + string(topic)
        response = self.call(44, 0, resource + pack("i", 1) + string(name) + b"\0" + string(value) + b"\0")
        response.take("ii")
        response.expect_no_error("IncrementalAlterConfigs")

    def config(self, topic: str, name: str) -> str:
        resource = pack("ib", 1, TOPIC_RESOURCE) + string(topic)
        response = self.call(32, 1, resource + pack("i", 1) + string(name) + b"\0").after(string(name))
        return response.read(*response.take("h")).decode()

    def produce(self, topic: str, batch: bytes, is_transactional: bool = False) -> None:
        body = (string("aged") if is_transactional else pack("h", -1)) + pack("hi", -1, TIMEOUT_MS)
        response = self.call(0, 7, body + partition(topic) + pack("i", len(batch)) + batch)
        response.after(partition(topic)).expect_no_error("Produce")

    def write_marker(self, topic: str, producer_id: int, epoch: int, commits: bool) -> None:
        body = pack("bqhb", 2, producer_id, epoch, commits) + flexible_partition(topic) + pack("xix", 0)
        response = self.call(27, 1, body, is_flexible=True)
        response.after(flexible_partition(topic)).expect_no_error("WriteTxnMarkers")

    def delete_records(self, topic: str, offset: int) -> None:
        response = self.call(21, 1, partition(topic) + pack("qi", offset, TIMEOUT_MS))
        response.after(partition(topic)).take("q")
        response.expect_no_error("DeleteRecords")

    def list_offset(self, topic: str, timestamp: int, isolation: int = 0) -> tuple[int, int]:
        """Returns the error code and the offset."""
        body = pack("ib", -1, isolation) + flexible_partition(topic) + pack("iqxx", -1, timestamp)
        response = self.call(2, 7, body, is_flexible=True).after(flexible_partition(topic))
        return response.take("h8xq")

    def producers(self, topic: str) -> list[tuple[int, int, int, int]]:
        """Returns each producer's id, epoch, last sequence, and the start of its transaction."""
        response = self.call(61, 0, flexible_partition(topic) + b"\0", is_flexible=True)
        response.after(flexible_partition(topic)).expect_no_error("DescribeProducers")
        response.read(max(read_unsigned(response) - 1, 0))
        return sorted(response.take("qii12xqx") for _ in range(read_unsigned(response) - 1))

    def fetch(self, topic: str, offset: int, max_bytes: int, isolation: int, min_bytes: int = 0) -> Fetched:
        """A fetch that waits for `min_bytes` fails, because its wait exceeds the socket's timeout."""
        body = pack("iiiibii", -1, 10 * TIMEOUT_MS, min_bytes, 50 << 20, isolation, 0, -1)
        body += partition(topic) + pack("iqqii", -1, offset, -1, max_bytes, 0) + string("")
        response = self.call(1, 11, body).after(partition(topic))

        *offsets, aborted_count = response.take("hqqqi")
        aborted = [response.take("qq") for _ in range(aborted_count)]
        (size,) = response.take("4xi")
        return Fetched(*offsets, aborted, decode(response.read(max(size, 0))))
