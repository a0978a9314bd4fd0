"""Encodes and decodes record batches, independently of both brokers."""

import gzip
import io
import struct
from typing import NamedTuple

GZIP, TRANSACTIONAL, CONTROL = 0x01, 0x10, 0x20
ABORT_KEY = bytes(4)
#: The header before and after the start of the checksummed bytes.
PREFIX, HEADER = struct.Struct(">qiibI"), struct.Struct(">hiqqqhii")


class Record(NamedTuple):
    offset: int
    timestamp: int
    key: bytes | None
    value: bytes | None


class Batch(NamedTuple):
    """The fields that do not depend on a broker's clock or its leader epochs."""

    base_offset: int
    last_offset: int
    attributes: int
    max_timestamp: int
    producer_id: int
    producer_epoch: int
    base_sequence: int
    records: tuple[Record, ...]


def crc_of_byte(crc: int) -> int:
    for _ in range(8):
        crc = (crc >> 1) ^ (0x82F63B78 if crc & 1 else 0)
    return crc


CRC_TABLE = [crc_of_byte(byte) for byte in range(256)]
#: Replaces the timestamp of a transaction marker, which each broker takes from its clock.
MARKER_TIME = 2**62


def crc32c(data: bytes) -> int:
    crc = 0xFFFFFFFF
    for byte in data:
        crc = CRC_TABLE[(crc ^ byte) & 0xFF] ^ (crc >> 8)
    return crc ^ 0xFFFFFFFF


def varint(number: int) -> bytes:
    rest, encoded = (number << 1) ^ (number >> 63), bytearray()
    while rest > 0x7F:
        encoded.append(rest & 0x7F | 0x80)
        rest >>= 7
    return bytes([*encoded, rest])


def read_unsigned(stream: io.BytesIO) -> int:
    byte = stream.read(1)[0]
    return byte if byte < 0x80 else byte & 0x7F | read_unsigned(stream) << 7


def read_varint(stream: io.BytesIO) -> int:
    number = read_unsigned(stream)
    return (number >> 1) ^ -(number & 1)


def sized(data: bytes | None) -> bytes:
    return varint(-1) if data is None else varint(len(data)) + data


def read_sized(stream: io.BytesIO) -> bytes | None:
    size = read_varint(stream)
    return None if size < 0 else stream.read(size)


def encode(records: list[Record], attributes: int, producer: tuple[int, int, int]) -> bytes:
    """`producer` is the id, the epoch and the base sequence. The offsets must count from 0."""
    times, body = [record.timestamp for record in records], b""
    for record in records:
        deltas = varint(record.timestamp - times[0]) + varint(record.offset)
        body += sized(b"\0" + deltas + sized(record.key) + sized(record.value) + b"\0")
    if attributes & GZIP:
        body = gzip.compress(body, mtime=0)

    count = len(records)
    checked = HEADER.pack(attributes, count - 1, times[0], max(times), *producer, count) + body
    return PREFIX.pack(0, len(checked) + 9, -1, 2, crc32c(checked)) + checked


def decode(data: bytes) -> list[Batch]:
    """Returns the whole batches. A fetch may cut off the last one."""
    batches, position = [], 0
    while position + PREFIX.size <= len(data):
        base_offset, length, *_ = PREFIX.unpack_from(data, position)
        end = position + 12 + length
        if end > len(data):
            break
        batches.append(decode_batch(base_offset, data[position + PREFIX.size : end]))
        position = end
    return batches


def decode_batch(base_offset: int, data: bytes) -> Batch:
    attributes, last_delta, base_time, max_time, *producer, count = HEADER.unpack_from(data)
    body = data[HEADER.size :]
    stream = io.BytesIO(gzip.decompress(body) if attributes & GZIP else body)
    is_marker = attributes & CONTROL

    records = []
    for _ in range(count):
        fields = io.BytesIO(stream.read(read_varint(stream))[1:])
        timestamp, offset = base_time + read_varint(fields), base_offset + read_varint(fields)
        key, value = read_sized(fields), read_sized(fields)
        records.append(Record(offset, MARKER_TIME if is_marker else timestamp, key, value))

    max_time = MARKER_TIME if is_marker else max_time
    return Batch(base_offset, base_offset + last_delta, attributes, max_time, *producer, tuple(records))
