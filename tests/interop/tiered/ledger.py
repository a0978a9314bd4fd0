"""Writes a tiered partition, remembers what was acknowledged, and judges by one rule.

The rule: every acknowledged record within retention is read at its offset, aborted ones never, and
in the end the bucket holds nothing else.
"""

import base64
import collections
import json
import random
import re
import struct
import subprocess
import time
from pathlib import Path
from typing import Any

from harness import HERE
from harness.stores import Settings
from harness.tiered import (
    METADATA_PARTITIONS,
    METADATA_TOPIC,
    Cluster,
    Node,
    Partition,
    soon,
)

#: With these a cluster does in seconds what takes it minutes or days. Apache ignores the last three.
QUICK: Settings = {
    "log.initial.task.delay.ms": 0,
    "log.retention.check.interval.ms": 300,
    "log.segment.delete.delay.ms": 500,
    "remote.log.manager.task.interval.ms": 300,
    "remote.log.delete.delay.ms": 0,
    "remote.log.deleted.topic.retention.ms": 0,
    "remote.log.sweep.interval.ms": 2000,
}
#: A batch is larger than such a chunk.
SMALL_CHUNKS: Settings = {"rsm.config.chunk.size": 4096}
TIERED = "remote.storage.enable=true,local.retention.bytes=1"
SEGMENT_BYTES = 16_384
#: The name of a segment's object in either layout: first offset, id and suffix.
OBJECT = re.compile(r"/(\d{20})-([\w-]{22})\.([\w-]+)")
COPY_STARTED, COPY_FINISHED = 0, 1

#: The offset, the timestamp and the checksum of the value.
Record = list[int]


class Ledger(Partition):
    """The second partition of a new topic. A mistake with the index would not show in the first."""

    def __init__(self, cluster: Cluster, *replicas: Node, configs: str = TIERED) -> None:
        super().__init__(cluster, "orders", 1)
        self.committed: list[Record] = []
        self.aborted: list[Record] = []
        self.open: dict[str, list[Record]] = collections.defaultdict(list)
        #: The test has allowed the cluster to delete the records below this offset, and no others.
        self.start = 0
        self.last_offset = -1
        self.last_commit: list[Record] = []
        ids = ":".join(str(node.id) for node in replicas)
        line = f"--create --if-not-exists --topic {self.topic} --replica-assignment {ids},{ids}"
        for config in (f"internal.segment.bytes={SEGMENT_BYTES}", *configs.split(",")):
            line += f" --config {config}"
        soon(lambda: cluster.tool("topics", line) is not None, "the topic")
        self.connect()

    # Writing

    def connect(self) -> None:
        """Starts new clients, in place of the old ones."""
        self.disconnect()
        suite, pipe = self.cluster.suite, subprocess.PIPE
        words = [suite.python(), f"{HERE}/clients/tiered/client.py"]
        words.append(f"127.0.0.1:{self.cluster.nodes[0].port}")
        self.client = subprocess.Popen(words, stdin=pipe, stdout=pipe, stderr=pipe, text=True)
        suite.processes.append(self.client)
        self.cluster.clients.append(self.client)

    def disconnect(self) -> None:
        if hasattr(self, "client"):
            self.client.kill()

    def ask(self, *call: object) -> Any:
        print(json.dumps(call), file=self.client.stdin, flush=True)
        line = self.client.stdout.readline()
        assert line, f"the client has failed\n{self.client.stderr.read()[-1500:]}"
        return json.loads(line)

    def send(self, count: int, transaction: str | None = None) -> None:
        """Writes records whose timestamps are out of order."""
        now = int(time.time() * 1000)
        timestamps = [now - random.randrange(200) for _ in range(count)]
        records = self.ask("send", self.topic, self.index, transaction, timestamps)
        (self.open[transaction] if transaction else self.committed).extend(records)
        self.last_offset = records[-1][0]

    def end(self, transaction: str, commits: bool) -> None:
        self.ask("end", transaction, commits)
        records = self.open.pop(transaction)
        (self.committed if commits else self.aborted).extend(records)
        if commits:
            self.last_commit = records

    def write(self) -> None:
        """Writes a committed and an aborted transaction, which both span three segments."""
        for _ in range(3):
            for transaction in ("one", "two", None):
                self.send(5, transaction)
        commits = random.random() < 0.5
        self.end("one", commits)
        self.end("two", not commits)

    def offload(self) -> None:
        """Returns when the leader has none of the records so far on its disk."""
        last = self.last_offset
        self.send(20)
        soon(lambda: self.offset("earliest-local") > last, f"offset {last} to leave the disk")

    def fill(self) -> None:
        self.write()
        self.offload()

    def delete_before(self, offset: int) -> None:
        entry = {"topic": self.topic, "partition": self.index, "offset": offset}
        file = self.cluster.json_file({"version": 1, "partitions": [entry]})
        self.start = offset
        said = self.cluster.tool("delete-records", f"--offset-json-file {file}")
        assert f"low_watermark: {offset}" in said, said

    def abort_last_commit(self) -> None:
        """Accepts that a restore aborts the transaction in which the bucket ends."""
        self.committed = [record for record in self.committed if record not in self.last_commit]
        self.aborted.extend(self.last_commit)

    def forget_from(self, offset: int) -> None:
        """Accepts the loss that an unclean election or a restore brings."""
        self.committed = [record for record in self.committed if record[0] < offset]
        self.aborted = [record for record in self.aborted if record[0] < offset]
        self.last_offset = offset - 1
        self.connect()

    # Judging

    def expected(self, first: int) -> list[Record]:
        return sorted(record for record in self.committed if record[0] >= first)

    def read(self, first: int, seconds: float = 120) -> int:
        """Reads without a wrong record, a jump or a reset. Returns how many records did not come."""
        expected = self.expected(first)
        found, errors = self.ask("read", self.topic, self.index, first, expected[-1][0], seconds)
        for record, wanted in zip(found, [*expected, None]):
            what = "the aborted record" if record in self.aborted else "the record"
            assert record == wanted, f"read {what} {record} in place of {wanted}; {errors}"
        assert "_AUTO_OFFSET_RESET" not in errors, f"out of range after {found[-1:] or first}"
        return len(expected) - len(found)

    def check_records(self) -> None:
        expected = self.expected(self.start)
        for first in (self.start, random.choice(expected)[0]):
            missing = self.read(first)
            assert not missing, f"a read from {first} did not get the last {missing} records"
        start = self.offset("earliest")
        assert start == self.start, f"the log starts at {start}, and not at {self.start}"

    def check_times(self) -> None:
        records = sorted(it for it in self.committed + self.aborted if it[0] >= self.start)
        for _, timestamp, _ in random.sample(records, 3):
            wanted = next(offset for offset, its, _ in records if its >= timestamp)
            found = self.offset(timestamp)
            # A transaction's marker has a timestamp too, which no client is told.
            is_marker = self.start <= found < wanted and all(it[0] != found for it in records)
            assert found == wanted or is_marker, f"{timestamp} is at {wanted}, and not at {found}"

    def stored(self) -> dict[str, set[str]]:
        """Returns the suffixes that the store has for each segment's id."""
        segments = collections.defaultdict(set)
        for key in self.cluster.store.objects():
            if found := OBJECT.search(key):
                segments[found[2]].add(found[3])
        return segments

    def listed(self, wanted: int) -> dict[str, int]:
        """Returns the last offset of each segment that the metadata topic has in this state."""
        ends, states = {}, {}
        for value in map(bytes.fromhex, self.ask("values", METADATA_TOPIC, METADATA_PARTITIONS)):
            # The id follows three bytes, the topic's name and id, the partition, and a tag count.
            at = 3 + value[3] + 16 + 4 + 1
            id = base64.urlsafe_b64encode(value[at : at + 16]).decode().rstrip("=")
            if value[1] == 0:
                ends[id] = struct.unpack_from(">qq", value, at + 17)[1]
            else:
                states[id] = max(value[-2], states.get(id, 0))
        return {id: end for id, end in ends.items() if states.get(id, COPY_STARTED) == wanted}

    def check_store(self) -> None:
        def is_led_by_apache() -> bool:
            leaders = self.ids("Leader")
            return any(node.kind == "apache" and node.id in leaders for node in self.cluster.nodes)

        def is_tidy() -> bool:
            listed, stored = self.listed(COPY_FINISHED), self.stored()
            # Apache Kafka keeps an upload that a kill or an election has cut short, until it expires.
            kept = listed | (self.listed(COPY_STARTED) if is_led_by_apache() else {})
            extra = {id: has for id, has in stored.items() if kept.get(id, -1) < self.start}
            assert not extra, f"the store also has {extra}"
            lacking = [id for id in listed if not self.cluster.store.suffixes <= stored[id]]
            assert not lacking, f"the store lacks objects of {lacking}"
            return bool(listed)

        # A deposed leader's unfinished upload stays until its offsets are uploaded anew.
        self.send(20)
        soon(is_tidy, "a store that holds only the log")

    def judge(self) -> None:
        self.check_records()
        self.check_times()
        self.check_store()
        for node in self.cluster.nodes:
            assert "panicked" not in node.said(), f"node {node.id} has panicked"

    def expect_health(self, words: str) -> None:
        line = [self.cluster.suite.tool("ottla"), "health"]
        line += ["--bootstrap-server", self.cluster.nodes[0].bootstrap]

        def says_so() -> bool:
            done = subprocess.run(line, capture_output=True, text=True, check=False, timeout=180)
            assert words in done.stdout, done.stdout
            return True

        soon(says_so, f"ottla health to say {words}")

    def first_local_offset(self, node: Node) -> int:
        files = Path(node.dir).glob(f"{self.topic}-{self.index}/*.log")
        return min((int(file.stem) for file in files), default=-1)

    def delete_topic(self) -> None:
        self.disconnect()
        self.cluster.tool("topics", f"--delete --topic {self.topic}")
