"""Runs docs/broker/migration.md: three nodes of Apache Kafka become ottla's one by one, and go all the way
back. They have TLS on every listener and a dynamic quorum, and one of them is killed on each way.

Meanwhile Apache's producer commits and aborts transactions, and a Kafka Streams application counts
their words exactly once. No client is configured again, and the producer must not see an error.
"""

import collections
import fcntl
import json
import re
import signal
import subprocess
import termios
import threading
import time
from functools import partial
from pathlib import Path

from harness import KAFKA_VERSIONS, Broker, Skip, sh, wait_for
from secured import Keys, eventually, properties_file

IDS = (1, 2, 3)
CLUSTER_ID = "bWlncmF0ZWQtY2x1c3Rlcg"
LINES_A_TRANSACTION = 10
SECONDS_A_TRANSACTION = 0.5
# The two threads of Apache's own consumer have this race, whatever the broker is.
RACE = "IllegalStateException: Cannot set a new position without a valid current position"


def soon(condition, what):
    """Waits for a condition that is too costly to be tested in a tight loop."""
    wait_for(lambda: condition() or time.sleep(1), what, 180)


class Node(Broker):
    """One server.properties and its directory, on which the programs take turns."""

    def __init__(self, suite, folder, id, kafka):
        super().__init__(suite, str(folder / f"node-{id}"))
        self.id, self.kind, self.config = id, None, f"{self.dir}.properties"
        self.kafka = kafka
        self.controller = f"localhost:{self.port + 1}"

    def format(self, nodes, keys):
        listeners = f"SSL://{self.bootstrap},CONTROLLER://{self.controller}"
        properties = {
            "process.roles": "broker,controller",
            "node.id": self.id,
            "log.dirs": self.dir,
            "controller.quorum.bootstrap.servers": ",".join(it.controller for it in nodes),
            "listeners": listeners,
            "advertised.listeners": listeners,
            "listener.security.protocol.map": "SSL:SSL,CONTROLLER:SSL",
            "controller.listener.names": "CONTROLLER",
            "inter.broker.listener.name": "SSL",
            "ssl.client.auth": "required",
            **keys.store("keystore", "node", "PKCS12"),
            **keys.store("truststore", "ca", "JKS"),
            "default.replication.factor": 3,
            "min.insync.replicas": 2,
            "offsets.topic.num.partitions": 3,
            "transaction.state.log.num.partitions": 3,
            # Each program then starts from a snapshot that the other has written.
            "metadata.log.max.record.bytes.between.snapshots": 4000,
        }
        Path(self.config).write_text("".join(f"{k}={v}\n" for k, v in properties.items()))
        voters = ",".join(f"{it.id}@{it.controller}:{str(it.id) * 21}A" for it in nodes)
        words = ["--cluster-id", CLUSTER_ID, "--initial-controllers", voters]
        sh(*self.kafka, "storage", "format", "--config", self.config, *words)

    def check(self):
        sh(self.suite.tool("ottla"), "check", "--config", self.config)

    def start(self, kind):
        self.kind = kind
        with open(self.log_path, "a") as log:
            log.write(f"---- {kind}\n")
        ours = [self.suite.tool("ottla"), "serve", "--config"]
        self.launch([*(ours if kind == "ottla" else [*self.kafka, "serve"]), self.config])


class Cluster:
    def __init__(self, suite, name, kafka):
        self.kafka = kafka
        self.suite, self.folder = suite, Path(suite.folder(name))
        (self.folder / "keys").mkdir(parents=True)
        keys = Keys(self.folder / "keys")
        self.nodes = [Node(suite, self.folder, id, kafka) for id in IDS]
        self.bootstrap = ",".join(node.bootstrap for node in self.nodes)
        client = {
            "security.protocol": "SSL",
            **keys.store("truststore", "ca", "PEM"),
            **keys.store("keystore", "alice", "PEM"),
        }
        self.client_file = properties_file(self.folder, client)
        self.client_settings = [f"{name}={value}" for name, value in client.items()]
        for node in self.nodes:
            node.format(self.nodes, keys)

    def tool(self, name, line, through=None):
        servers = through.bootstrap if through else self.bootstrap
        connection = ["--bootstrap-server", servers, "--command-config", self.client_file]
        return sh(self.suite.tool(f"kafka-{name}"), *connection, *line.split(), timeout=180)

    def active_controller(self):
        status = eventually(lambda: self.tool("metadata-quorum", "describe --status"))
        return self.nodes[int(re.search(r"LeaderId:\s+(\d)", status)[1]) - 1]

    def read(self, topic):
        """Returns the key and the value of each committed record."""
        line = f"--topic {topic} --from-beginning --exit-at-end --isolation-level read_committed"
        text = self.tool("console-consumer", f"{line} --formatter-property print.key=true")
        return [record.split("\t") for record in text.splitlines()]

    def settings(self):
        """Returns what has been set in the metadata log."""
        lines = [
            ("features", "describe"),
            ("configs", "--describe --topic lines"),
            ("configs", "--describe --entity-type brokers --entity-default"),
        ]
        # The epoch of the features is an offset of the metadata log, and ottla may support more.
        return [re.sub(r"(Epoch|SupportedMaxVersion): \S+ *", "", self.tool(*line)) for line in lines]

    def is_whole(self, node):
        """Returns whether all replicas are in sync, and the quorum's voters have caught up."""
        lagging = self.tool("topics", "--describe --under-replicated-partitions", node)
        table = self.tool("metadata-quorum", "describe --replication", node)
        rows = [row.split() for row in table.splitlines()[1:]]
        voters = [row for row in rows if row[-1] in ("Leader", "Follower") and row[3] == "0"]
        return not lagging and len(voters) == len(IDS)

    def change(self, node, kind, with_signal):
        """Takes the steps of the manual for one node."""
        if kind == "ottla":
            node.check()
        node.stop(with_signal)
        node.start(kind)
        node.wait_until_listening()
        soon(lambda: eventually(lambda: self.is_whole(node)), f"node {node.id} to catch up")
        election = "--election-type preferred --all-topic-partitions"
        eventually(lambda: self.tool("leader-election", election))

    def differences(self):
        """Ends the nodes, and returns where their replicas differ."""
        for node in self.nodes:
            node.stop(signal.SIGKILL)
        words = [self.suite.tool("ottla"), "check", "--output", "json"]
        directories = [node.dir for node in self.nodes]
        done = subprocess.run(words + directories, capture_output=True, check=False)
        report = json.loads(done.stdout)
        assert report["comparedPartitions"], report
        return [finding for finding in report["findings"] if "nodes" in finding]


class Writer:
    """Apache's producer. It commits each line once, and aborts a copy of every third transaction."""

    def __init__(self, suite, cluster):
        self.log, self.lines = cluster.folder / "writer.log", []
        words = [*cluster.kafka, "client", "transact", cluster.bootstrap]
        words += ["lines", str(LINES_A_TRANSACTION)]
        with open(self.log, "w") as log:
            self.process = subprocess.Popen(
                words + cluster.client_settings, stdin=subprocess.PIPE, stderr=log, bufsize=0
            )
        suite.processes.append(self.process)
        self.is_over = threading.Event()
        self.feeder = threading.Thread(target=self.feed, daemon=True)
        self.feeder.start()

    def feed(self):
        while not self.is_over.wait(SECONDS_A_TRANSACTION) and self.process.poll() is None:
            # On a slow machine unread lines would pile up, and each step would take longer.
            if any(fcntl.ioctl(self.process.stdin, termios.FIONREAD, bytes(4))):
                continue
            numbers = range(len(self.lines), len(self.lines) + LINES_A_TRANSACTION)
            lines = [[f"key{n % 7}", f"a{n % 5} b{n % 11} line{n}"] for n in numbers]
            self.lines += lines
            self.process.stdin.write("".join(f"{k}\t{v}\n" for k, v in lines).encode())

    def check(self):
        assert not self.process.poll(), f"the producer failed\n{self.log.read_text()[-1500:]}"

    def end(self):
        """Returns when all lines are committed."""
        self.is_over.set()
        self.feeder.join()
        self.process.stdin.close()
        self.process.wait(180)
        self.check()


class Application:
    """streams/StreamsApp.java."""

    def __init__(self, suite, cluster, protocol):
        self.suite, self.log = suite, cluster.folder / "application.log"
        state = str(cluster.folder / "state")
        self.words = [*cluster.kafka, "streams-app", "run", cluster.bootstrap, state]
        self.words += ["processing.guarantee=exactly_once_v2", f"group.protocol={protocol}"]
        self.words += ["commit.interval.ms=1000", *cluster.client_settings]
        self.process = suite.start(self.words, self.log)

    def check(self):
        if self.process.poll() is not None:
            said = self.log.read_text(errors="replace")
            failures = re.findall("THE APPLICATION FAILED.*", said)
            assert failures and RACE in failures[-1], f"the application ended\n{said[-1500:]}"
            self.suite.note(f"started again after {RACE}")
            self.process = self.suite.start(self.words, self.log)


def grouped(records):
    values = collections.defaultdict(list)
    for key, value in records:
        values[key].append(value)
    return values


def check_same(found, expected, what):
    wrong = sorted(key for key in found.keys() | expected.keys() if found[key] != expected[key])
    sizes = [f"{key}: {len(found[key])} for {len(expected[key])}" for key in wrong[:5]]
    assert not wrong, f"{what} are lost, doubled or out of order for {len(wrong)} keys: {sizes}"


def there_and_back(suite, cluster, protocol):
    for node in cluster.nodes:
        node.start("apache")
    for node in cluster.nodes:
        node.wait_until_listening()
    for topic in ("lines", "counts", "left", "right", "joined"):
        create = f"--create --if-not-exists --topic {topic} --partitions 3"
        eventually(lambda create=create: cluster.tool("topics", create))
    for change in (
        "--topic lines --add-config retention.ms=-1",
        "--entity-type brokers --entity-default --add-config log.cleaner.backoff.ms=12345",
    ):
        eventually(lambda change=change: cluster.tool("configs", f"--alter {change}"))
    writer, application = Writer(suite, cluster), Application(suite, cluster, protocol)

    def is_counted(lines):
        writer.check()
        application.check()
        return len(eventually(lambda: cluster.read("counts"))) >= 3 * lines

    def work():
        """Waits until lines that are not written yet have gone through the application."""
        lines = len(writer.lines) + 3 * LINES_A_TRANSACTION
        soon(lambda: is_counted(lines), f"the counts of {lines} lines")

    work()
    settings = cluster.settings()
    for kind in ("ottla", "apache"):
        for with_signal in (signal.SIGTERM, signal.SIGKILL, signal.SIGTERM):
            active = cluster.active_controller()
            # The kill hits the active controller, while the cluster is mixed.
            rest = [node for node in cluster.nodes if node.kind != kind]
            is_kill = with_signal == signal.SIGKILL
            node = next((node for node in rest if (node is active) == is_kill), rest[0])
            what = f"node {node.id} to {kind} after {with_signal.name}"
            led = f"node {active.id} ({active.kind}) led the quorum"
            cluster.change(node, kind, with_signal)
            work()
            suite.note(f"{what}; {led}; {len(writer.lines)} lines")
        now = cluster.settings()
        assert now == settings, f"before: {settings}\non {kind}: {now}"

    writer.end()
    soon(lambda: is_counted(len(writer.lines)), "the last counts")
    application.process.terminate()
    application.process.wait(60)
    check_same(grouped(cluster.read("lines")), grouped(writer.lines), "lines")
    words = collections.Counter(word for _, line in writer.lines for word in line.split())
    counts = ((word, str(n + 1)) for word, count in words.items() for n in range(count))
    check_same(grouped(cluster.read("counts")), grouped(counts), "counts")
    differences = cluster.differences()
    assert not differences, f"the replicas differ: {differences[:3]}"


def migration(suite):
    def body(name, version, protocol):
        if not suite.only.pattern:
            raise Skip("runs on request: --only migration")
        suite.need("openssl", "keytool")
        there_and_back(suite, Cluster(suite, name, suite.kafka(version)), protocol)

    for version in KAFKA_VERSIONS:
        for protocol in ("classic", "streams"):
            name = f"migration-{protocol}-protocol-with-{version}"
            suite.test(name, partial(body, name, version, protocol))
