"""Compares what was consumed with what was produced."""

import collections
import hashlib
from collections.abc import Callable, Sequence

#: Splits a line that a consumer printed into partition, offset, key and value.
Split = Callable[[bytes], Sequence[bytes]]
#: For each key, a digest of its values in order.
Digests = dict[bytes, str]


def by_key(path: str) -> Digests:
    """Reads lines of the form `key<TAB>value`."""
    digests = collections.defaultdict[bytes, "hashlib._Hash"](hashlib.sha256)
    with open(path, "rb") as lines:
        for line in lines:
            key, value = line.rstrip(b"\n").split(b"\t", 1)
            digests[key].update(value + b"\n")
    return {key: digest.hexdigest() for key, digest in digests.items()}


def check_consumed(path: str, split: Split, expected: Digests, count: int) -> dict[bytes, int]:
    """Checks that all rows are there, in order for each key and with rising offsets.

    Returns the partition of each key.
    """
    digests = collections.defaultdict[bytes, "hashlib._Hash"](hashlib.sha256)
    offsets: dict[int, int] = {}
    places: dict[bytes, int] = {}
    rows = 0
    with open(path, "rb") as lines:
        for line in lines:
            partition_text, offset_text, key, value = split(line.rstrip(b"\n"))
            partition, offset = int(partition_text), int(offset_text)
            last, place = offsets.get(partition, -1), places.setdefault(key, partition)
            assert offset > last, f"offset {offset} after {last} in partition {partition}"
            assert place == partition, f"key {key!r} in partitions {place} and {partition}"
            offsets[partition] = offset
            digests[key].update(value + b"\n")
            rows += 1
    assert rows == count, f"{rows} rows of {count}"
    found = {key: digest.hexdigest() for key, digest in digests.items()}
    assert found == expected, "a key's values differ or changed their order"
    return places
