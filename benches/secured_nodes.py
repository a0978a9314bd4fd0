"""The cluster of production: three nodes with TLS, SCRAM and ACLs, and what its applications own."""

import contextlib
import http.client
import re
from collections.abc import Iterator
from pathlib import Path

import bench  # noqa: F401 (This puts the harness on the path.)
import harness
from three_nodes import NODES, Cluster

MECHANISM, PASSWORD = "SCRAM-SHA-512", "benchmark-secret"
#: The user of the nodes and of the tools.
ADMIN = "admin"
JAAS = f'org.apache.kafka.common.security.scram.ScramLoginModule required username="{ADMIN}" password="{PASSWORD}";'
FOLLOWER_FETCHES = r'(?m)^kafka_network_requestmetrics_requests_total\{[^}]*request="FetchFollower"[^}]*\} (\S+)'


def write_certificates(folder: Path) -> None:
    """Writes ca.pem, and node.pem with the key and the certificate of all nodes."""
    request = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]
    harness.sh(*request, "-subj", "/CN=ca", "-keyout", "ca.key", "-out", "ca.pem", cwd=folder)

    request += ["-subj", f"/CN={ADMIN}", "-CA", "ca.pem", "-CAkey", "ca.key", "-keyout", "node.pem"]
    request += ["-addext", "basicConstraints=CA:FALSE", "-addext", "subjectAltName=IP:127.0.0.1"]
    certificate = harness.sh(*request, cwd=folder)
    with open(folder / "node.pem", "a") as file:
        file.write(certificate)


class SecuredNodes(Cluster):
    """Each application has a user, a topic and a group of its name, and may use nothing else.

    `tools` is the suite whose programs administer the cluster.
    """

    def __init__(self, suite: harness.Suite, kind: str, tools: harness.Suite, applications: int) -> None:
        self.tools, self.partitions = tools, 0
        self.applications = [f"app-{index}" for index in range(applications)]
        self.metrics_ports = {node: harness.free_port() for node in NODES if kind == "ottla"}

        folder = Path(suite.work)
        write_certificates(folder)
        self.ca, self.keystore = folder / "ca.pem", folder / "node.pem"
        self.trust = {"ssl.truststore.type": "PEM", "ssl.truststore.location": self.ca}
        login = {"security.protocol": "SASL_SSL", "sasl.mechanism": MECHANISM, "sasl.jaas.config": JAAS}
        self.admin_file = folder / "admin.properties"
        self.admin_file.write_text("".join(f"{name}={value}\n" for name, value in (login | self.trust).items()))

        super().__init__(suite, kind)

    def format_options(self) -> list[str]:
        return [f"--add-scram={MECHANISM}=[name={user},password={PASSWORD}]" for user in (ADMIN, *self.applications)]

    def properties(self, node: int) -> dict[str, object]:
        port = self.ports[node]
        return {
            **super().properties(node),
            "listeners": f"SASL_SSL://127.0.0.1:{port},CONTROLLER://127.0.0.1:{port + 1}",
            "listener.security.protocol.map": "SASL_SSL:SASL_SSL,CONTROLLER:SSL",
            "inter.broker.listener.name": "SASL_SSL",
            "sasl.enabled.mechanisms": MECHANISM,
            "sasl.mechanism.inter.broker.protocol": MECHANISM,
            f"listener.name.sasl_ssl.{MECHANISM.lower()}.sasl.jaas.config": JAAS,
            "listener.name.controller.ssl.client.auth": "required",
            "ssl.keystore.type": "PEM",
            "ssl.keystore.location": self.keystore,
            **self.trust,
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users": f"User:{ADMIN};User:CN={ADMIN}",
            "group.initial.rebalance.delay.ms": 0,
            **({"metrics.listener": f"127.0.0.1:{self.metrics_ports[node]}"} if self.metrics_ports else {}),
        }

    def is_ready(self) -> bool:
        self.check_running()
        if not all(map(harness.connects, self.ports.values())):
            return False
        try:
            brokers = re.findall(r"\(id: \d", self.tool("broker-api-versions"))
        except AssertionError:  # A node may listen before it knows the users.
            return False
        return len(brokers) == len(self.nodes)

    def tool(self, name: str, *words: str) -> str:
        connection = ["--bootstrap-server", f"127.0.0.1:{self.port}", "--command-config", str(self.admin_file)]
        return harness.sh(self.tools.tool(f"kafka-{name}"), *connection, *words)

    def pids(self) -> list[int]:
        return [process.pid for process in self.processes.values()]

    def grow_topics(self, partitions: int) -> None:
        """Creates the topics with their ACLs, or adds partitions, and waits for all replicas."""
        if partitions == self.partitions:
            return

        for name in self.applications:
            topic = ["--topic", name, "--partitions", str(partitions)]
            if self.partitions:
                self.tool("topics", "--alter", *topic)
            else:
                rights = ["--producer", "--consumer", "--topic", name, "--group", name]
                self.tool("acls", "--add", "--allow-principal", f"User:{name}", *rights)
                self.tool("topics", "--create", *topic, "--replication-factor", str(len(self.nodes)))
        self.partitions = partitions

        def has_all_logs() -> bool:
            counts = (len(list(self.path(node, "").glob("app-*"))) for node in self.nodes)
            return all(count == partitions * len(self.applications) for count in counts)

        harness.wait_for(has_all_logs, f"the replicas of {self.kind}", 300, pause=0.5)

    @contextlib.contextmanager
    def temporary_topic(self, partitions: int) -> Iterator[str]:
        """Creates a topic that the first application may write to, and then frees its disk space."""
        topic = self.new_topic_name()
        self.tool("acls", "--add", "--allow-principal", f"User:{self.applications[0]}", "--producer", "--topic", topic)
        # A leader that has lost a follower must refuse the load, because it would do less work.
        replicas = ["--replication-factor", str(len(self.nodes)), "--config", f"min.insync.replicas={len(self.nodes)}"]
        self.tool("topics", "--create", "--topic", topic, "--partitions", str(partitions), *replicas)
        yield topic

        def is_deleted() -> bool:
            return not any(any(self.path(node, "").glob(f"{topic}-*")) for node in self.nodes)

        self.tool("topics", "--delete", "--topic", topic)
        harness.wait_for(is_deleted, f"the deletion of {topic}", pause=0.05)

    def lacks_replicas(self) -> bool:
        return "Partition:" in self.tool("topics", "--describe", "--under-replicated-partitions")

    def follower_fetches(self) -> int | None:
        """Returns how many requests the followers have sent. Apache Kafka tells that only by JMX."""
        if not self.metrics_ports:
            return None

        total = 0
        for port in self.metrics_ports.values():
            with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=60)) as connection:
                connection.request("GET", "/metrics")
                counts = re.findall(FOLLOWER_FETCHES, connection.getresponse().read().decode())
            assert counts, "the metrics lack the followers' fetches"
            total += sum(int(float(count)) for count in counts)
        return total
