"""Dead letter queues of share groups in a cluster of ottla and Apache Kafka 4.4.

Both write the same letters, to their own queues and to each other's, and each finishes the records
that the other has left archiving.
"""

import os
import signal
import subprocess
from pathlib import Path

from harness import KAFKA, Suite, free_port, sh, wait_for

OURS, APACHES, SPARE = 1, 2, 3
ROWS = b"".join(b"trace:%d\tkey %d\tvalue %d\n" % (n, n, n) for n in range(3))


class Cluster:
    """Our node is the controller. Each scenario has a group, a topic and a queue of one name."""

    def __init__(self, suite: Suite) -> None:
        self.suite = suite
        self.home = Path(suite.work, "dead-letters")
        self.home.mkdir(exist_ok=True)
        self.ports = {node: free_port() for node in (OURS, APACHES, SPARE)}
        self.processes: dict[int, subprocess.Popen[bytes]] = {}

    def start(self, node: int) -> None:
        controller = f"127.0.0.1:{self.ports[OURS] + 1}"
        roles, listeners = "broker", f"PLAINTEXT://127.0.0.1:{self.ports[node]}"
        if node == OURS:
            roles, listeners = "broker,controller", f"{listeners},CONTROLLER://{controller}"
        file = self.home / f"{node}.properties"
        file.write_text(f"""
            node.id={node}
            process.roles={roles}
            listeners={listeners}
            controller.listener.names=CONTROLLER
            controller.quorum.voters={OURS}@{controller}
            log.dirs={self.home}/{node}
            offsets.topic.num.partitions=2
            offsets.topic.replication.factor=2
            share.coordinator.state.topic.num.partitions=2
            share.coordinator.state.topic.replication.factor=2
            share.coordinator.state.topic.min.isr=1
            group.share.min.heartbeat.interval.ms=500
            group.share.heartbeat.interval.ms=500
        """)
        sh(self.suite.tool("kafka-storage"), "format", "-g", "-t", "A" * 21 + "w", "-c", file)
        ours = [self.suite.tool("ottla"), "serve", "--config"]
        words = [KAFKA, "serve"] if node == APACHES else ours
        env = {**os.environ, "KAFKA_VERSION": "4.4.0"}
        with (self.home / f"{node}.log").open("ab") as log:
            self.processes[node] = subprocess.Popen([*words, file], stdout=log, stderr=log, env=env)
        self.suite.processes.append(self.processes[node])
        wait_for(lambda: self.serves(node), f"broker {node}", 300, 1)

    def serves(self, node: int) -> bool:
        try:
            return f"(id: {node} " in self.run("broker-api-versions")
        except AssertionError:
            return False

    def kill(self, *nodes: int) -> None:
        for node in nodes:
            self.processes[node].kill()
            self.processes[node].wait(60)

    def run(self, line: str, rows: bytes = b"") -> str:
        tool, *words = line.split()
        server = ("--bootstrap-server", f"127.0.0.1:{self.ports[OURS]}")
        return sh(self.suite.tool(f"kafka-{tool}"), *server, *words, input=rows)

    def create_queue(self, name: str, node: int) -> None:
        self.run(
            f"topics --create --topic dlq.{name} --replica-assignment {node},{node}"
            " --config errors.deadletterqueue.group.enable=true"
        )

    def prepare(self, name: str, assignment: str, *, copies: bool = True) -> None:
        self.run(
            f"configs --alter --group {name} --add-config share.auto.offset.reset=earliest,"
            f"share.delivery.count.limit=2,errors.deadletterqueue.topic.name=dlq.{name},"
            f"errors.deadletterqueue.copy.record.enable={copies}"
        )
        self.run(f"topics --create --topic {name} --replica-assignment {assignment}")

    def fail(self, name: str, verdict: str) -> None:
        """Writes three records, and rejects them or releases them twice."""
        parse = "--reader-property parse.key=true --reader-property parse.headers=true"
        self.run(f"console-producer --topic {name} {parse}", ROWS)
        self.run(
            f"verifiable-share-consumer --topic {name} --group-id {name} --ack-pattern {verdict}"
            f" --acknowledgement-mode sync --max-messages {6 if verdict == 'release' else 3}"
        )

    def letters(self, name: str, count: int) -> list[str]:
        fields = ("partition", "headers", "key")
        text = self.run(
            f"console-consumer --topic dlq.{name} --from-beginning --max-messages {count}"
            " --timeout-ms 120000"
            + "".join(f" --formatter-property print.{field}=true" for field in fields)
        )
        letters = sorted(set(text.replace(name, "NAME").splitlines()))
        assert len(letters) == count, f"{name}: {text}"
        return letters


def same_letters(cluster: Cluster) -> None:
    for verdict, copies, queue in (("reject", True, APACHES), ("release", False, OURS)):
        letters = {}
        for leader in (OURS, APACHES):
            name = f"{verdict}-at-{leader}"
            cluster.create_queue(name, queue)
            cluster.prepare(name, ",".join([str(leader)] * 5), copies=copies)
            cluster.fail(name, verdict)
            letters[leader] = cluster.letters(name, 3)
        assert letters[OURS] == letters[APACHES], letters


def apache_finishes_ours(cluster: Cluster) -> list[str]:
    name = "left-by-ours"
    cluster.prepare(name, f"{SPARE}:{APACHES}")
    cluster.fail(name, "reject")
    cluster.kill(SPARE)
    cluster.create_queue(name, APACHES)
    cluster.fail(name, "reject")
    cluster.start(SPARE)
    return cluster.letters(name, 6)


def ours_finishes_apaches(cluster: Cluster) -> list[str]:
    name = "left-by-apache"
    cluster.create_queue(name, SPARE)
    cluster.prepare(name, f"{APACHES}:{OURS}")
    # Apache's broker leaves records archiving only while it waits for the queue's leader.
    cluster.processes[SPARE].send_signal(signal.SIGSTOP)
    cluster.fail(name, "reject")
    cluster.kill(APACHES, SPARE)
    cluster.start(SPARE)
    cluster.fail(name, "reject")
    return cluster.letters(name, 6)


def share_dead_letters(suite: Suite) -> None:
    def body() -> None:
        suite.need("java", "mvn")
        cluster = Cluster(suite)
        try:
            cluster.start(OURS)
            cluster.start(APACHES)
            cluster.run("features upgrade --feature share.version=2")
            same_letters(cluster)
            # The coordinators' topics exist by now, so this broker has none of their replicas.
            cluster.start(SPARE)
            apaches, ours = apache_finishes_ours(cluster), ours_finishes_apaches(cluster)
            assert ours == apaches, (ours, apaches)
        finally:
            cluster.kill(*cluster.processes)

    suite.test("share-dead-letters-as-apache", body)
