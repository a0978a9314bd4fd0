"""Counts the instructions of the requests of `production`, for `instructions`.

One node of the secured cluster runs under callgrind. It gets one request at a time, and the next
only when all nodes sleep, so that each request has the same effects on a busy machine.
"""

import base64
import contextlib
import os
import re
import subprocess
import time
import uuid
from collections.abc import Callable
from pathlib import Path

import bench  # noqa: F401 (This puts the harness on the path.)
import harness
from secured_client import Consumer, Member, Producer, Topic
from secured_nodes import SecuredNodes

CONTROLLER, OTHER, COUNTED = 1, 2, 3
PARTITIONS = 6
#: The replicas of each topic, with the leader first.
REPLICAS = {
    "alone": [COUNTED],
    "led": [COUNTED, OTHER, CONTROLLER],
    "followed": [OTHER, COUNTED, CONTROLLER],
}
#: The runs and their requests, by whether it is a debug build. Some run must fit between two checks
#: of the node's certificates, which are five seconds apart.
SIZES = {False: (4, 8 * PARTITIONS), True: (6, 2 * PARTITIONS)}
IDLE_RUNS = 4


class CountedNodes(SecuredNodes):
    """`glibc_tunables` applies to the node under callgrind, which is no controller."""

    def __init__(self, suite: harness.Suite, glibc_tunables: str) -> None:
        self.glibc_tunables = glibc_tunables
        self.dump = Path(suite.work, "secured-counts")
        self.dumps, self.run_ended = 0, time.monotonic()
        self.threads: list[int] = []
        super().__init__(suite, "ottla", suite, applications=1)

    def properties(self, node: int) -> dict[str, object]:
        properties = super().properties(node) | {
            "controller.quorum.voters": f"{CONTROLLER}@127.0.0.1:{self.ports[CONTROLLER] + 1}",
            "min.insync.replicas": 1,
            "offsets.topic.num.partitions": 1,
            # An idle node should have little to do.
            "metadata.max.idle.interval.ms": 0,
            "replica.fetch.wait.max.ms": 3000,
            "replica.high.watermark.checkpoint.interval.ms": 600_000,
            # A node that is slow under callgrind must keep its partitions.
            "broker.session.timeout.ms": 600_000,
            "replica.lag.time.max.ms": 600_000,
        }
        if node != CONTROLLER:
            properties |= {"process.roles": "broker", "listeners": f"SASL_SSL://127.0.0.1:{self.ports[node]}"}
        return properties

    def start(self, node: int, *words: str) -> subprocess.Popen[bytes]:
        if node == COUNTED and "serve" in words:
            options = ["-q", "--tool=callgrind", "--instr-atstart=no", f"--callgrind-out-file={self.dump}"]
            words = ("env", f"GLIBC_TUNABLES={self.glibc_tunables}", "valgrind", *options, *words)
        return super().start(node, *words)

    def create_on(self, name: str, replicas: list[int], partitions: int) -> Topic:
        assignment = ",".join([":".join(map(str, replicas))] * partitions)
        self.tool("topics", "--create", "--topic", name, "--replica-assignment", assignment)

        def has_logs() -> bool:
            return all((self.path(node, "") / f"{name}-{partitions - 1}").exists() for node in replicas)

        harness.wait_for(has_logs, f"the replicas of {name}", pause=0.05)
        (encoded,) = re.findall(r"TopicId: (\S+)", self.tool("topics", "--describe", "--topic", name))
        return Topic(name, uuid.UUID(bytes=base64.urlsafe_b64decode(encoded + "==")), [0] * partitions)

    def tell_callgrind(self, *words: str) -> None:
        harness.sh("vgdb", f"--pid={self.processes[COUNTED].pid}", *words)

    def instructions(self) -> int:
        """Returns the instructions since the last call."""
        self.tell_callgrind("dump")
        self.dumps += 1
        return int(Path(f"{self.dump}.{self.dumps}").read_text().rpartition("totals:")[2])

    def watch_threads(self) -> None:
        """Opens the status of each thread, so that a check costs little CPU time."""
        for pid in self.pids():
            for path in Path(f"/proc/{pid}/task").glob("*/stat"):
                with contextlib.suppress(OSError):  # The thread has ended.
                    self.threads.append(os.open(path, os.O_RDONLY))

    def end(self) -> None:
        super().end()
        for stat in self.threads:
            os.close(stat)

    def is_asleep(self) -> bool:
        for stat in self.threads:
            with contextlib.suppress(ProcessLookupError):  # The thread has ended.
                if b") R " in os.pread(stat, 64, 0):
                    return False
        return True

    def wait_until_asleep(self) -> None:
        # One pass can miss a request that goes to a node which it has already checked.
        harness.wait_for(lambda: self.is_asleep() and self.is_asleep(), "idle nodes", 600)

    def run(self, step: Callable[[], None], steps: int) -> tuple[int, float]:
        """Returns the instructions and the seconds since the last run."""
        for _ in range(steps):
            step()
            self.wait_until_asleep()

        instructions = self.instructions()
        began, self.run_ended = self.run_ended, time.monotonic()
        return instructions, self.run_ended - began

    def idle_rate(self) -> float:
        """Returns the instructions per second of the node's timers, without the rare ones."""
        runs = [self.run(lambda: time.sleep(1), steps=1) for _ in range(IDLE_RUNS)]
        return min(instructions / seconds for instructions, seconds in runs)


def count_requests(nodes: CountedNodes, runs: int, requests: int) -> dict[str, int]:
    (user,) = nodes.applications
    rights = ["--producer", "--consumer", "--group", user, *(f"--topic={name}" for name in REPLICAS)]
    nodes.tool("acls", "--add", "--allow-principal", f"User:{user}", *rights)
    # With replicas, the count of a commit would include the followers' fetches.
    nodes.create_on("__consumer_offsets", [COUNTED], partitions=1)
    topics = {name: nodes.create_on(name, replicas, PARTITIONS) for name, replicas in REPLICAS.items()}

    producers = {name: Producer(nodes, REPLICAS[name][0], user, topic) for name, topic in topics.items()}
    member = Member(nodes, COUNTED, user)
    consumer = Consumer(nodes, COUNTED, user, topics["alone"])

    def fetch_and_produce() -> None:
        consumer.send_fetch()
        nodes.wait_until_asleep()
        producers["alone"].produce()
        assert consumer.receive_fetch() == 1, "a fetch did not return the new record"

    nodes.watch_threads()
    nodes.tell_callgrind("instrumentation", "on")
    steps: dict[str, Callable[[], None]] = {
        "with consumer": fetch_and_produce,
        **{name: producer.produce for name, producer in producers.items()},
        "commit": lambda: member.commit(topics["alone"]),
    }
    # The lowest run has the least periodic work, and the first warms what is lazy.
    lowest = {name: min(nodes.run(step, requests) for _ in range(runs)) for name, step in steps.items()}
    idle_rate = nodes.idle_rate()
    cost = {name: round((total - idle_rate * seconds) / requests) for name, (total, seconds) in lowest.items()}

    # A fetch waits for a produce, so its cost is what it adds to a produce that nobody fetches.
    return {
        "secured: produce of 1 record with 3 replicas, with the followers' fetches": cost["led"],
        "secured: incremental fetch that waits for 1 record": cost["with consumer"] - cost["alone"],
        "secured: a follower's fetch of 1 record, on the leader": (cost["led"] - cost["alone"]) // 2,
        "secured: a follower's fetch of 1 record, on the follower": cost["followed"],
        "secured: offset commit of 6 partitions": cost["commit"],
    }


def counts(suite: harness.Suite, glibc_tunables: str, is_debug: bool) -> dict[str, int]:
    """Returns the instructions of each kind of request, by the name of its budget."""
    nodes = CountedNodes(suite, glibc_tunables)
    try:
        return count_requests(nodes, *SIZES[is_debug])
    finally:
        nodes.end()
