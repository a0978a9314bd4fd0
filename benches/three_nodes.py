"""Starts three nodes of ottla or of Apache Kafka on this machine, with the same properties."""

import struct
import subprocess
from pathlib import Path

import bench  # This puts the harness on the path.
import harness
from bench import Connection, Reader, string

NODES = (1, 2, 3)
CLUSTER_ID = "Mk3OEYBSD34fcwNTJENDM2"


class Cluster:
    """Nodes that are each a broker and a controller."""

    def __init__(self, suite: harness.Suite, kind: str, nodes: tuple[int, ...] = NODES) -> None:
        self.suite, self.kind, self.nodes, self.topics = suite, kind, nodes, 0
        self.ports: dict[int, int] = {node: harness.free_port() for node in nodes}
        if kind == "apache":
            suite.need_java()
            storage, serve = [harness.KAFKA, "storage"], [harness.KAFKA, "serve"]
        else:
            storage, serve = [suite.tool("kafka-storage")], [suite.tool("ottla"), "serve"]
        files = {node: self.write_properties(node) for node in nodes}
        formatting = [*storage, "format", "-t", CLUSTER_ID, *self.format_options()]
        for node, process in [(node, self.start(node, *formatting, "-c", files[node])) for node in nodes]:
            if process.wait() != 0:
                raise self.failure(node, "could not be formatted")
        self.processes = {node: self.start(node, *serve, files[node]) for node in nodes}
        harness.wait_for(self.is_ready, f"the brokers of {kind}", 120)

    def path(self, node: int, suffix: str) -> Path:
        return Path(self.suite.work, f"{self.kind}-{node}{suffix}")

    def format_options(self) -> list[str]:
        return []

    def properties(self, node: int) -> dict[str, object]:
        port = self.ports[node]
        return {
            "process.roles": "broker,controller",
            "node.id": node,
            "controller.quorum.voters": ",".join(f"{voter}@127.0.0.1:{self.ports[voter] + 1}" for voter in self.nodes),
            "listeners": f"PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{port + 1}",
            "controller.listener.names": "CONTROLLER",
            "inter.broker.listener.name": "PLAINTEXT",
            "log.dirs": self.path(node, ""),
            "min.insync.replicas": 2,
            "auto.create.topics.enable": "false",
            # With 0, Apache Kafka would look for deleted logs every millisecond.
            "log.segment.delete.delay.ms": 100,
            "log.initial.task.delay.ms": 0,
        }

    def write_properties(self, node: int) -> str:
        file = self.path(node, ".properties")
        file.write_text("".join(f"{name}={value}\n" for name, value in self.properties(node).items()))
        return str(file)

    def start(self, node: int, *words: str) -> subprocess.Popen[bytes]:
        return self.suite.start(words, str(self.path(node, ".log")))

    def failure(self, node: int, what: str) -> SystemExit:
        return SystemExit(f"node {node} of {self.kind} {what}:\n{self.path(node, '.log').read_text()[-1500:]}")

    def check_running(self) -> None:
        for node, process in self.processes.items():
            if process.poll() is not None:
                raise self.failure(node, "has ended")

    def is_ready(self) -> bool:
        self.check_running()
        try:
            # Metadata of no topics begins with the throttle time and the number of brokers.
            answers = [Connection(port, 5).call(3, 4, bytes(5)) for port in self.ports.values()]
        except OSError:
            return False
        return all(int.from_bytes(answer[4:8], "big") == len(self.nodes) for answer in answers)

    def cpu_seconds(self) -> float:
        return float(sum(bench.cpu_seconds(process.pid) for process in self.processes.values()))

    def stored_bytes(self, topic: str) -> list[int]:
        """Returns the size of the topic's logs on each node."""
        return [sum(file.stat().st_size for file in self.path(node, "").glob(f"{topic}-*/*.log")) for node in self.nodes]

    def new_topic_name(self) -> str:
        self.topics += 1
        return f"load-{self.topics}"

    @property
    def port(self) -> int:
        return self.ports[self.nodes[0]]

    def create(self, partitions: int) -> str:
        """Creates a topic on all nodes, of which the first leads every partition."""
        topic = self.new_topic_name()
        replicas = struct.pack(f">i{len(self.nodes)}i", len(self.nodes), *self.nodes)
        assignments = b"".join(struct.pack(">i", partition) + replicas for partition in range(partitions))
        # A leader that has lost a follower must refuse the load, because it would do less work.
        configs = struct.pack(">i", 1) + string("min.insync.replicas") + string(str(len(self.nodes)))
        creatable = string(topic) + struct.pack(">ihi", -1, -1, partitions) + assignments + configs
        connection = Connection(self.port)
        response = Reader(connection.call(19, 4, struct.pack(">i", 1) + creatable + struct.pack(">ib", 60_000, 0)))
        response.skip(8)
        _, error, message = response.string(), response.int16(), response.string()
        assert error == 0, f"{topic}: error {error} {message}"

        def takes_a_write(partition: int) -> bool:
            connection.produce(topic, bench.whole(200), partition=partition)
            return bool(connection.produced(topic))

        harness.wait_for(lambda: all(map(takes_a_write, range(partitions))), f"the replicas of {topic}")
        return topic

    def end(self) -> None:
        # The data is not needed again, and the last nodes of a cluster wait long for a quorum before they stop.
        for process in self.processes.values():
            process.kill()
            process.wait()
