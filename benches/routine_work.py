"""The cases of disk-latency in which a broker does routine work on other topics.

Each case prepares its data, and returns the work, which ends when the brokers have finished it.
ottla's tools send the requests to both kinds of broker, because a JVM's start would add load.
"""

import contextlib
import functools
import json
import struct
import subprocess
import time
import urllib.request
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import bench
from bench import Connection, Reader, string
from disk_brokers import Brokers

MANY_PARTITIONS = 500
COMPACTED_RECORDS, COMPACTED_RECORD_BYTES, COMPACTED_SEGMENT_BYTES = 200_000, 1000, 16 << 20
MOVED_PARTITIONS, MOVED_GIGABYTES, THROTTLE_BYTES_PER_SECOND = 20, 0.06, 5_000_000
GROUPS, PARTITIONS_PER_GROUP, GROUP_CLIENTS = 13_000, 50, 16
TIMEOUT_SECONDS = 300

Work = Callable[[], None]


def wait_until(is_done: Callable[[], bool], what: str) -> None:
    """Polls slowly, because the polling shares the CPUs with what is measured."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not is_done():
        if time.monotonic() > deadline:
            raise SystemExit(f"{what} did not finish within {TIMEOUT_SECONDS} s")
        time.sleep(0.5)


class RoutineWork:
    def __init__(self, brokers: Brokers) -> None:
        self.brokers = brokers
        self.wide_topic = ""

    def cases(self) -> dict[str, Callable[[], Work]]:
        """Returns the cases in the order in which they must run. The first six share one topic."""
        has_peers = len(self.brokers.nodes) > 1
        return {
            "creating 500 partitions": lambda: self.create,
            "DeleteRecords on 500 partitions": self.delete_records,
            "a segment roll on 500 partitions": self.roll,
            "retention on 500 partitions": self.retention,
            **({"a leader change on 500 partitions": self.leader_change} if has_peers else {}),
            "deleting 500 partitions": lambda: self.delete,
            "compaction": self.compaction,
            **({"a throttled move": self.throttled_move} if has_peers else {}),
            "a scrape of 13,000 groups": self.scrape,
        }

    def tool(self, name: str, *words: str, stdin: bytes = b"") -> str:
        command = [self.brokers.suite.tool(f"kafka-{name}"), "--bootstrap-server", f"127.0.0.1:{self.brokers.port}", *words]
        result = subprocess.run(command, input=stdin, capture_output=True, timeout=TIMEOUT_SECONDS, check=False)
        if result.returncode != 0:
            raise SystemExit(f"kafka-{name} failed: {(result.stderr or result.stdout).decode()[-500:]}")
        return result.stdout.decode()

    def json_file(self, topic: str, partitions: list[dict[str, object]]) -> str:
        entries = [{"topic": topic, "partition": index, **fields} for index, fields in enumerate(partitions)]
        file = Path(self.brokers.suite.work, "partitions.json")
        file.write_text(json.dumps({"version": 1, "partitions": entries}))
        return str(file)

    def configure(self, topic: str, configs: str) -> None:
        self.tool("configs", "--alter", "--topic", topic, "--add-config", configs)

    def write_to_all(self, port: int) -> bool:
        """Sends one request with a record for each partition of the wide topic."""
        batch = bench.whole(200)
        partitions = b"".join(struct.pack(">ii", index, len(batch)) + batch for index in range(MANY_PARTITIONS))
        request = struct.pack(">hhii", -1, -1, 60_000, 1) + string(self.wide_topic) + struct.pack(">i", MANY_PARTITIONS)
        response = Connection(port).call(0, 3, request + partitions)
        first = len(string(self.wide_topic)) + 8
        return not any(struct.unpack_from(">ih", response, first + 22 * n)[1] for n in range(MANY_PARTITIONS))

    def offsets(self, which: str) -> list[str]:
        return self.tool("get-offsets", "--topic", self.wide_topic, "--time", which).split()

    def create(self) -> None:
        self.wide_topic = self.brokers.new_topic_name()
        assignment = ",".join([":".join(map(str, self.brokers.nodes))] * MANY_PARTITIONS)
        self.tool("topics", "--create", "--topic", self.wide_topic, "--replica-assignment", assignment)
        wait_until(lambda: self.write_to_all(self.brokers.port), "the creation")

    def delete_records(self) -> Work:
        wait_until(lambda: self.write_to_all(self.brokers.port), "a write")
        file = self.json_file(self.wide_topic, [{"offset": 1}] * MANY_PARTITIONS)

        def work() -> None:
            output = self.tool("delete-records", "--offset-json-file", file)
            assert output.count("low_watermark: 1") == MANY_PARTITIONS, output[-500:]

        return work

    def roll(self) -> Work:
        self.configure(self.wide_topic, "segment.ms=1000")
        replicas = MANY_PARTITIONS * len(self.brokers.nodes)

        def work() -> None:
            wait_until(lambda: self.write_to_all(self.brokers.port), "a write")
            wait_until(lambda: len(self.brokers.files(self.wide_topic, "*.log")) >= 2 * replicas, "the roll")

        return work

    def retention(self) -> Work:
        end_offsets = self.offsets("latest")

        def work() -> None:
            self.configure(self.wide_topic, "retention.ms=1000")
            wait_until(lambda: self.offsets("earliest") == end_offsets, "retention")

        return work

    def leader_change(self) -> Work:
        first, second, *others = self.brokers.nodes
        self.configure(self.wide_topic, "retention.ms=-1,segment.ms=604800000")
        file = self.json_file(self.wide_topic, [{"replicas": [second, first, *others]}] * MANY_PARTITIONS)
        self.tool("reassign-partitions", "--execute", "--reassignment-json-file", file)
        wait_until(lambda: self.write_to_all(self.brokers.port), "a write")

        def work() -> None:
            self.tool("leader-election", "--election-type", "preferred", "--all-topic-partitions")
            wait_until(lambda: self.write_to_all(self.brokers.ports[second]), "the leader change")

        return work

    def delete(self) -> None:
        Connection(self.brokers.port).delete([self.wide_topic])
        folders = [self.brokers.path(node, "") for node in self.brokers.nodes]
        wait_until(lambda: not any(any(folder.glob(f"{self.wide_topic}-*")) for folder in folders), "the deletion")

    def log_bytes(self, topic: str) -> int:
        total = 0
        for file in self.brokers.files(topic, "*.log"):
            with contextlib.suppress(FileNotFoundError):
                total += file.stat().st_size
        return total

    def compaction(self) -> Work:
        """Every key occurs twice, so the cleaner reads the whole log from the disk and writes half of it."""
        topic, value = self.brokers.new_topic_name(), b"x" * COMPACTED_RECORD_BYTES
        assignment, config = ":".join(map(str, self.brokers.nodes)), f"segment.bytes={COMPACTED_SEGMENT_BYTES}"
        self.tool("topics", "--create", "--topic", topic, "--replica-assignment", assignment, "--config", config)
        lines = b"".join(b"%d\t%s\n" % (n // 2, value) for n in range(COMPACTED_RECORDS))
        options = ("--reader-property", "parse.key=true", "--command-property", "batch.size=250000")
        self.tool("console-producer", "--topic", topic, *options, stdin=lines)
        self.brokers.evict(topic)
        before = self.log_bytes(topic)

        def work() -> None:
            self.configure(topic, "cleanup.policy=compact")
            wait_until(lambda: self.log_bytes(topic) < 0.6 * before, "the compaction")

        return work

    def throttled_move(self) -> Work:
        topic, (first, *others) = self.brokers.new_topic_name(), self.brokers.nodes
        self.tool("topics", "--create", "--topic", topic, "--replica-assignment", ",".join([str(first)] * MOVED_PARTITIONS))
        wait_until(lambda: len(self.brokers.files(topic, "partition.metadata")) == MOVED_PARTITIONS, "the creation")
        self.brokers.load("produce", topic, partitions=MOVED_PARTITIONS, gigabytes=MOVED_GIGABYTES)
        file = self.json_file(topic, [{"replicas": [others[n % len(others)]]} for n in range(MOVED_PARTITIONS)])

        def work() -> None:
            self.tool("reassign-partitions", "--execute", "--reassignment-json-file", file, "--throttle", str(THROTTLE_BYTES_PER_SECOND))
            wait_until(lambda: topic not in self.tool("reassign-partitions", "--list"), "the move")

        return work

    def commit(self, groups: list[str], topic: str) -> dict[str, int]:
        """Commits an offset of each partition for each group, and returns the ports of their coordinators."""
        partitions = b"".join(struct.pack(">iqh", index, 0, 0) for index in range(PARTITIONS_PER_GROUP))
        offsets = struct.pack(">i", 1) + string(topic) + struct.pack(">i", PARTITIONS_PER_GROUP) + partitions
        connections, coordinators = {port: Connection(port) for port in self.brokers.ports.values()}, {}

        def is_committed(group: str) -> bool:
            found = connections[self.brokers.port].call(10, 0, string(group))
            if any(found[:2]):
                return False
            coordinators[group] = int.from_bytes(found[-4:], "big")
            request = string(group) + struct.pack(">i", -1) + string("") + struct.pack(">q", -1) + offsets
            return not any(connections[coordinators[group]].call(8, 2, request)[-2:])

        for group in groups:
            wait_until(functools.partial(is_committed, group), "a commit")
        return coordinators

    def scrape(self) -> Work:
        """Apache Kafka has no metrics of groups, so there it asks for each group's offsets, as an exporter does."""
        topic, groups = self.brokers.create(PARTITIONS_PER_GROUP), [f"group-{n}" for n in range(GROUPS)]
        with ThreadPoolExecutor(GROUP_CLIENTS) as threads:
            parts = threads.map(lambda n: self.commit(groups[n::GROUP_CLIENTS], topic), range(GROUP_CLIENTS))
            coordinators = {group: port for part in parts for group, port in part.items()}

        def get_metrics() -> None:
            direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
            for port in self.brokers.metrics_ports.values():
                with direct.open(f"http://127.0.0.1:{port}/metrics", timeout=TIMEOUT_SECONDS) as response:
                    assert b"group" in response.read(), "the scrape has no groups"

        def fetch_offsets() -> None:
            connections = {port: Connection(port) for port in self.brokers.ports.values()}
            for connection in connections.values():
                connection.call(16, 0, b"")
            for group, port in coordinators.items():
                response = Reader(connections[port].call(9, 2, string(group) + struct.pack(">i", -1)))
                assert response.int32() == 1, f"{group} has no offsets"

        return get_metrics if self.brokers.kind == "ottla" else fetch_offsets
