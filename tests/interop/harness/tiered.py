"""A cluster with tiered storage, in which each node can be Apache's or ours."""

from __future__ import annotations

import base64
import json
import os
import re
import shutil
import signal
import subprocess
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, Self

from .brokers import Broker
from .moto import without_aws
from .processes import KAFKA_VERSION, sh, wait_for
from .stores import Directory, Proxied, Settings
from .suite import Suite

METADATA_TOPIC = "__remote_log_metadata"
METADATA_PARTITIONS = 3


def soon(condition: Callable[[], object], what: str, seconds: float = 120) -> None:
    """Waits for a condition that may also fail meanwhile, as tools do while leaders change."""
    failure = ""

    def holds() -> object:
        nonlocal failure
        try:
            failure = ""
            return condition()
        except AssertionError as error:
            failure = f": {error}"
            return False

    try:
        wait_for(holds, what, seconds, pause=0.5)
    except AssertionError as error:
        raise AssertionError(f"{error}{failure}") from None


def random_id() -> str:
    return base64.b64encode(os.urandom(16), b"__").decode().rstrip("=")


class Node(Broker):
    """One server.properties and its directory, on which the programs take turns."""

    def __init__(self, suite: Suite, directory: str, id: int, kind: str) -> None:
        super().__init__(suite, directory)
        self.id, self.kind = id, kind
        self.settings: Settings = {}

    def config(self) -> str:
        """Writes the settings, and returns their file."""
        file = Path(f"{self.dir}.properties")
        file.write_text("".join(f"{name}={value}\n" for name, value in self.settings.items()))
        return str(file)

    def start(self) -> None:
        is_ours = self.kind == "ottla"
        program = [self.suite.tool("ottla")] if is_ours else self.suite.kafka(KAFKA_VERSION)
        with open(self.log_path, "a") as log:
            log.write(f"---- {self.kind}\n")
        self.launch([*program, "serve", self.config()], without_aws(self.dir))

    def restart(self, kind: str | None = None, with_signal: int = signal.SIGTERM) -> None:
        self.stop(with_signal)
        self.kind = kind or self.kind
        self.start()
        self.wait_until_listening()

    def kill(self) -> None:
        if hasattr(self, "process"):
            self.stop(signal.SIGKILL)


class Cluster:
    """Brokers with ids from 1, of which the first is also the controller."""

    def __init__(
        self,
        suite: Suite,
        name: str,
        store: Directory | Proxied,
        kinds: Sequence[str],
        settings: Settings,
    ) -> None:
        self.suite, self.store, self.folder = suite, store, Path(suite.folder(name))
        self.folder.mkdir()
        self.id = random_id()
        self.nodes: list[Node] = []
        #: These end with the cluster.
        self.clients: list[subprocess.Popen[str]] = []
        self.settings: Settings = {
            "controller.listener.names": "CONTROLLER",
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
            "initial.broker.registration.timeout.ms": 180_000,
            "auto.create.topics.enable": "false",
            "auto.leader.rebalance.enable": "false",
            "offsets.topic.num.partitions": 1,
            "offsets.topic.replication.factor": len(kinds),
            "transaction.state.log.num.partitions": 1,
            "transaction.state.log.replication.factor": len(kinds),
            "transaction.state.log.min.isr": 1,
            "remote.log.storage.system.enable": "true",
            "remote.log.metadata.manager.listener.name": "PLAINTEXT",
            "rlmm.config.remote.log.metadata.topic.num.partitions": METADATA_PARTITIONS,
            "rlmm.config.remote.log.metadata.topic.replication.factor": len(kinds),
            "rlmm.config.remote.log.metadata.topic.min.isr": 1,
            **settings,
        }
        for kind in kinds:
            self.add(kind)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        for client in self.clients:
            client.kill()
        for node in self.nodes:
            node.kill()
        self.store.close()

    def add(self, kind: str) -> Node:
        """Configures one more node, without starting it."""
        id = len(self.nodes) + 1
        node = Node(self.suite, str(self.folder / f"node-{id}"), id, kind)
        self.nodes.append(node)
        listener, voter = f"PLAINTEXT://127.0.0.1:{node.port}", f"127.0.0.1:{self.nodes[0].port + 1}"
        node.settings = {
            "node.id": id,
            "process.roles": "broker,controller" if id == 1 else "broker",
            "listeners": f"{listener},CONTROLLER://{voter}" if id == 1 else listener,
            "controller.quorum.voters": f"1@{voter}",
            "log.dirs": node.dir,
            **self.store.settings(id),
            **self.settings,
        }
        return node

    def format(self, node: Node) -> None:
        words = ["-t", self.id, "-c", node.config(), "--release-version", "4.3"]
        sh(self.suite.tool("kafka-storage"), "format", "--ignore-formatted", *words)

    def start(self, *nodes: Node) -> None:
        """Starts these nodes or all, after formatting those that are new."""
        for node in nodes or self.nodes:
            self.format(node)
            node.start()
        for node in nodes or self.nodes:
            node.wait_until_listening()

    def lose_disks(self) -> None:
        """Kills all nodes and deletes their data. What is restored then has another id."""
        for node in self.nodes:
            node.kill()
        for node in self.nodes:
            shutil.rmtree(node.dir)
        self.id = random_id()

    def restore(self, node: Node, is_dry: bool = False) -> Any:
        """Runs `ottla restore`, and returns its report."""
        assert isinstance(self.store, Proxied)
        words = ["restore", "--from", self.store.url, "--config", node.config(), "--output", "json"]
        words += ["--dry-run"] if is_dry else ["--cluster-id", self.id, "--yes"]
        env = self.store.minio.env | {"AWS_ENDPOINT_URL": self.store.endpoint(node.id)}
        return json.loads(sh(self.suite.tool("ottla"), *words, env=env, input=b""))

    def tool(self, name: str, line: str) -> str:
        server = ["--bootstrap-server", self.nodes[0].bootstrap]
        return sh(self.suite.tool("ottla"), name, *server, *line.split(), timeout=180)

    def metadata_partitions(self) -> list[Partition]:
        return [Partition(self, METADATA_TOPIC, index) for index in range(METADATA_PARTITIONS)]

    def json_file(self, content: object) -> Path:
        file = self.folder / "request.json"
        file.write_text(json.dumps(content))
        return file


class Partition:
    """What an operator asks of a partition, and does with it."""

    def __init__(self, cluster: Cluster, topic: str, index: int) -> None:
        self.cluster, self.topic, self.index = cluster, topic, index

    def offset(self, time: str | int) -> int:
        """Returns what kafka-get-offsets says, or -1."""
        line = f"--topic-partitions {self.topic}:{self.index} --time {time}"
        return int(self.cluster.tool("get-offsets", line).rpartition(":")[2] or -1)

    def ids(self, column: str) -> list[int]:
        """Returns the brokers that kafka-topics lists as Leader, Replicas or Isr."""
        table = self.cluster.tool("topics", f"--describe --topic {self.topic}")
        found = re.search(rf"Partition: {self.index}\b.*?\t{column}: ([\d,]*)", table)
        assert found, table
        return [int(id) for id in found[1].split(",") if id]

    def configure(self, configs: str) -> None:
        self.cluster.tool("configs", f"--alter --topic {self.topic} --add-config {configs} --yes")

    def assign(self, *nodes: Node, **more: object) -> None:
        """Begins a reassignment."""
        entry = {"topic": self.topic, "partition": self.index, "replicas": [it.id for it in nodes]}
        file = self.cluster.json_file({"version": 1, "partitions": [entry | more]})
        line = f"--execute --additional --reassignment-json-file {file}"
        self.cluster.tool("reassign-partitions", line)

    def wait_for_isr(self, *nodes: Node) -> None:
        ids = {node.id for node in nodes}
        soon(lambda: set(self.ids("Isr")) == ids, f"the ISR {ids} of {self.topic}")

    def elect(self, node: Node, how: str = "preferred") -> None:
        def leads() -> bool:
            line = f"--election-type {how} --topic {self.topic} --partition {self.index}"
            self.cluster.tool("leader-election", f"{line} --yes")
            return self.ids("Leader") == [node.id] and self.offset("latest") >= 0

        soon(leads, f"node {node.id} to lead {self.topic}")

    def move(self, *nodes: Node) -> None:
        """Returns when these nodes are the replicas, all are in sync, and the first one leads."""
        self.assign(*nodes)
        self.wait_for_isr(*nodes)
        self.elect(nodes[0])
