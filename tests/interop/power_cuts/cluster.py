"""A cluster whose nodes each have a disk that can lose power. No flush setting is changed."""

import random
import signal
import subprocess
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient, NewTopic
from disks import Disk
from harness import Broker, Suite, free_port, sh

CLUSTER_ID = "cG93ZXItY3V0cy10ZXN0cw"
#: The partitions of each topic. The broker writes `busy` back long before the kernel would.
TOPICS = {"busy": 2, "quiet": 1}
#: The topic of the clients that use no transactions.
PLAIN_TOPIC = "plain"
#: Only a cluster that is stuck reaches this, also in a debug build on a busy machine.
WAIT_SECONDS = 180
MAX_BOOT_INTERVAL_SECONDS = 4


def wait_until[T](condition: Callable[[], T | None], what: str) -> T:
    """Returns the first true result of a condition. Its requests may fail meanwhile."""
    deadline = time.monotonic() + WAIT_SECONDS
    while time.monotonic() < deadline:
        with suppress(KafkaException):
            if result := condition():
                return result
        time.sleep(0.3)
    raise AssertionError(f"waited {WAIT_SECONDS} s for {what}")


class Node(Broker):
    """A broker and controller."""

    def __init__(self, suite: Suite, node_id: int, disk: Disk) -> None:
        super().__init__(suite, str(disk.path / "data"), free_port())
        self.id = node_id
        self.disk = disk
        self.controller_address = f"localhost:{self.port + 1}"
        self.log_path = f"{suite.work}/node-{node_id}.log"
        self.properties = Path(suite.work, f"node-{node_id}.properties")
        #: Unless it is formatted for a cluster, a node has no properties at all.
        self.options = ["--data", self.dir, "--listen", self.bootstrap]

    def format(self, voters: list[Node]) -> None:
        addresses = [f"{voter.id}@{voter.controller_address}" for voter in voters]
        settings = {
            "node.id": self.id,
            "process.roles": "broker,controller",
            "listeners": f"PLAINTEXT://{self.bootstrap},CONTROLLER://{self.controller_address}",
            "controller.listener.names": "CONTROLLER",
            "controller.quorum.voters": ",".join(addresses),
            "log.dirs": self.dir,
            "min.insync.replicas": 2,
            "offsets.topic.num.partitions": 3,
            "offsets.topic.replication.factor": len(voters),
            "transaction.state.log.num.partitions": 3,
            "transaction.state.log.replication.factor": len(voters),
            "transaction.state.log.min.isr": 2,
        }
        self.properties.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))

        storage = self.suite.tool("kafka-storage")
        sh(storage, "format", "--cluster-id", CLUSTER_ID, "--config", self.properties)
        self.options = ["--config", str(self.properties)]

    def start(self) -> None:
        self.launch([self.suite.tool("ottla"), "serve", *self.options])

    def segments(self) -> list[Path]:
        """Returns the segment files that have batches, without those of the metadata log."""
        topics = [*TOPICS, "__consumer_offsets", "__transaction_state"]
        files = [file for topic in topics for file in Path(self.dir).glob(f"{topic}-*/*.log")]
        return sorted(file for file in files if file.stat().st_size > 0)


class Cluster:
    def __init__(self, suite: Suite, disks: list[Disk]) -> None:
        self.suite = suite
        self.nodes = [Node(suite, node_id, disk) for node_id, disk in enumerate(disks, start=1)]
        self.bootstrap = ",".join(node.bootstrap for node in self.nodes)
        self.client_settings = {"bootstrap.servers": self.bootstrap, "log_level": 0}
        self.running: list[Node] = []

    def start(self) -> None:
        """Formats and starts the nodes, and creates the topics."""
        for node in self.nodes:
            if len(self.nodes) > 1:
                node.format(self.nodes)
            self.start_node(node)
        self.wait_until_in_sync()

        partitions = {**TOPICS, PLAIN_TOPIC: 1}
        topics = [NewTopic(name, count, len(self.nodes)) for name, count in partitions.items()]
        for created in self.admin.create_topics(topics).values():
            created.result()

    def start_node(self, node: Node) -> None:
        node.start()
        self.running.append(node)

    def kill(self) -> None:
        while self.running:
            self.running.pop().stop(signal.SIGKILL)

    def write_back_something(self, rng: random.Random) -> None:
        """Syncs a disk or one segment. Linux does so too, at times that depend on the machine."""
        node = rng.choice(self.nodes)
        if rng.random() < 0.2:
            sh("sync", "--file-system", node.disk.path)
        else:
            sh("sync", rng.choice(node.segments()))

    def cut_power(self) -> None:
        """Ends all nodes, and mounts their disks again with only what had been written."""
        # A node that kept running would see I/O errors, and tell the others.
        for node in self.nodes:
            assert node.process.poll() is None, f"node {node.id} has exited"
            node.process.send_signal(signal.SIGSTOP)
        for node in self.nodes:
            node.disk.shut_down()
        self.kill()

        for node in self.nodes:
            node.disk.unmount()
            node.disk.mount()

    def boot(self, rng: random.Random) -> None:
        """Starts the nodes in a random order, at random intervals."""
        for node in rng.sample(self.nodes, len(self.nodes)):
            if self.running:
                time.sleep(rng.uniform(0, MAX_BOOT_INTERVAL_SECONDS))
            self.start_node(node)

    def wait_until_in_sync(self) -> None:
        """Waits until every node serves, and all its replicas are in sync."""
        for node in self.nodes:
            node.wait_until_listening()
        # An earlier client could still be backing off.
        self.admin = AdminClient(self.client_settings)

        def is_in_sync() -> bool:
            metadata = self.admin.list_topics(timeout=10)
            return len(metadata.brokers) == len(self.nodes) and all(
                partition.leader >= 0 and len(partition.isrs) == len(self.nodes)
                for topic in metadata.topics.values()
                for partition in topic.partitions.values()
            )

        wait_until(is_in_sync, "all replicas to be in sync")

    def health(self) -> subprocess.CompletedProcess[str]:
        words = [self.suite.tool("ottla"), "health", "--bootstrap-server", self.bootstrap]
        words.append(f"--wait={WAIT_SECONDS}s")
        return subprocess.run(words, capture_output=True, text=True, check=False)
