"""Reads the batches on a node's disk."""

import re
import subprocess
from pathlib import Path
from typing import NamedTuple

from cluster import Node

BATCH_LINE = re.compile(
    r"baseOffset: (\d+) lastOffset: (\d+) .* partitionLeaderEpoch: (\d+) .* crc: (\d+) isvalid: true"
)


class Batch(NamedTuple):
    """Of two logs, the one with the greater last batch is the more complete."""

    leader_epoch: int
    last_offset: int
    checksum: int


def read_logs(node: Node) -> dict[str, list[Batch]]:
    """Returns the batches of each partition, up to the first that is missing or incomplete."""
    logs: dict[str, list[Batch]] = {}
    for segment in node.segments():
        append_batches(node, segment, logs.setdefault(segment.parent.name, []))
    return logs


def append_batches(node: Node, segment: Path, log: list[Batch]) -> None:
    # After a cut a segment can end in zeros, at which the tool fails.
    words = [node.suite.tool("kafka-dump-log"), "--files", segment]
    dump = subprocess.run(words, capture_output=True, text=True, check=False)

    for line in BATCH_LINE.finditer(dump.stdout):
        base_offset, last_offset, leader_epoch, checksum = map(int, line.groups())
        next_offset = log[-1].last_offset + 1 if log else 0
        if base_offset != next_offset:
            return
        log.append(Batch(leader_epoch, last_offset, checksum))
