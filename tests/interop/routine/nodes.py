"""Three nodes of ottla or of Apache Kafka, with the same properties and default log levels."""

import json
import os
import signal
import subprocess
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient
from harness import KAFKA, Broker, Suite, free_port, sh, wait_for

CLUSTER_ID = "cm91dGluZS1vcGVyYXRpbw"
#: Only a cluster that is stuck reaches this, also on a busy machine.
WAIT_SECONDS = 240
#: After this long a service manager kills a node. Apache Kafka waits minutes for a lost quorum.
STOP_SECONDS = 30

SETTINGS = {
    "process.roles": "broker,controller",
    "controller.listener.names": "CONTROLLER",
    "min.insync.replicas": 2,
    "offsets.topic.num.partitions": 2,
    "transaction.state.log.num.partitions": 2,
    # These shorten waits, and change no retry.
    "log.cleaner.backoff.ms": 1000,
    "transaction.abort.timed.out.transaction.cleanup.interval.ms": 2000,
    "group.consumer.min.session.timeout.ms": 10_000,
    "group.consumer.session.timeout.ms": 10_000,
}

#: tests/interop/kafka logs only warnings. Apache's own configuration has these loggers at INFO.
APACHE_LOG_LEVELS = " ".join(
    f"-Dorg.slf4j.simpleLogger.log.{logger}=info" for logger in ("kafka", "org.apache.kafka")
)


def wait_until(condition: Callable[[], object], what: str) -> None:
    """Waits for a condition whose requests may fail meanwhile."""

    def holds() -> object:
        with suppress(KafkaException):
            return condition()
        return False

    wait_for(holds, what, WAIT_SECONDS, pause=0.3)


class Node(Broker):
    def __init__(self, suite: Suite, folder: Path, node_id: int, is_apache: bool) -> None:
        super().__init__(suite, str(folder / f"node-{node_id}"), free_port())
        self.id = node_id
        self.is_apache = is_apache
        self.controller_address = f"localhost:{self.port + 1}"
        self.properties = Path(f"{self.dir}.properties")

    def format(self, voters: list[Node]) -> None:
        addresses = [f"{voter.id}@{voter.controller_address}" for voter in voters]
        settings = {
            **SETTINGS,
            "node.id": self.id,
            "listeners": f"PLAINTEXT://{self.bootstrap},CONTROLLER://{self.controller_address}",
            "controller.quorum.voters": ",".join(addresses),
            "log.dirs": self.dir,
        }
        self.properties.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))

        storage = [KAFKA, "storage"] if self.is_apache else [self.suite.tool("kafka-storage")]
        sh(*storage, "format", "--cluster-id", CLUSTER_ID, "--config", self.properties)

    def start(self) -> None:
        if self.is_apache:
            env = {**os.environ, "JAVA_TOOL_OPTIONS": APACHE_LOG_LEVELS, "KAFKA_QUICK": "1"}
            self.launch([KAFKA, "serve", str(self.properties)], env)
        else:
            self.launch([self.suite.tool("ottla"), "serve", "--config", str(self.properties)])

    def segment_bytes(self, pattern: str) -> int:
        """Returns the size of the segments in the directories that match a pattern."""
        total = 0
        for segment in Path(self.dir).glob(f"{pattern}/*.log"):
            with suppress(FileNotFoundError):
                total += segment.stat().st_size
        return total


class Cluster:
    def __init__(self, suite: Suite, program: str) -> None:
        self.suite = suite
        self.folder = Path(suite.folder(program))
        self.folder.mkdir()
        self.nodes = [Node(suite, self.folder, number, program == "apache") for number in (1, 2, 3)]
        self.bootstrap = ",".join(node.bootstrap for node in self.nodes)
        self.client_settings = {"bootstrap.servers": self.bootstrap, "log_level": 0}

        for node in self.nodes:
            node.format(self.nodes)

    def start(self, nodes: list[Node]) -> None:
        for node in nodes:
            node.start()
        for node in nodes:
            node.wait_until_listening()

    def stop(self, nodes: list[Node]) -> None:
        """Sends SIGTERM to the nodes together."""
        for node in nodes:
            node.process.terminate()

        deadline = time.monotonic() + STOP_SECONDS
        for node in nodes:
            try:
                node.process.wait(max(0, deadline - time.monotonic()))
            except subprocess.TimeoutExpired:
                node.stop(signal.SIGKILL)

    def wait_until_in_sync(self) -> None:
        admin = AdminClient(self.client_settings)

        def is_in_sync() -> bool:
            metadata = admin.list_topics(timeout=10)
            return len(metadata.brokers) == len(self.nodes) and all(
                partition.leader >= 0 and len(partition.isrs) == len(partition.replicas)
                for topic in metadata.topics.values()
                for partition in topic.partitions.values()
            )

        wait_until(is_in_sync, "all replicas to be in sync")

    def run(self, tool: str, *arguments: str) -> str:
        return sh(self.suite.tool(tool), "--bootstrap-server", self.bootstrap, *arguments)

    def create(self, topic: str, assignment: str, *configs: str) -> None:
        options = [word for config in configs for word in ("--config", config)]
        self.run("kafka-topics", "--create", "--topic", topic, "--replica-assignment", assignment, *options)

    def move(self, topic: str, replicas: list[int], bytes_per_second: int) -> None:
        """Starts to move a topic's first partition, or changes the throttle of that move."""
        plan = self.folder / "plan.json"
        partitions = [{"topic": topic, "partition": 0, "replicas": replicas}]
        plan.write_text(json.dumps({"version": 1, "partitions": partitions}))

        options = ["--execute", "--additional", "--throttle", str(bytes_per_second)]
        self.run("kafka-reassign-partitions", "--reassignment-json-file", str(plan), *options)
