"""Upgrades of three nodes under load: from an earlier ottla, and of kraft.version beside Apache Kafka.

OTTLA_EARLIER names the program `ottla` of any earlier release, and OTTLA_B98E06E that of the last
one without a dynamic quorum. docs/internals/testing/interop.md says how to build it.
"""

import contextlib
import os
import re
import signal
import subprocess
from pathlib import Path

from harness import HERE, KAFKA, Broker, Skip, free_port, sh, wait_for

#: The variable that names the program of each kind of released node.
RELEASED = {"earlier": "OTTLA_EARLIER", "b98e06e": "OTTLA_B98E06E"}
PARTITIONS = 3


class Node(Broker):
    """A broker and controller of a static quorum. Its kind is `today`, `apache` or one in RELEASED."""

    def __init__(self, suite, name, node_id, ports):
        super().__init__(suite, suite.folder(f"{name}-{node_id}"), ports[node_id - 1])
        self.id, self.kind, self.properties = node_id, None, f"{self.dir}.properties"
        voters = ",".join(f"{it}@localhost:{port + 1}" for it, port in enumerate(ports, 1))
        Path(self.properties).write_text(
            f"process.roles=broker,controller\nnode.id={node_id}\nlog.dirs={self.dir}\n"
            f"listeners=PLAINTEXT://localhost:{self.port},CONTROLLER://localhost:{self.port + 1}\n"
            f"controller.quorum.voters={voters}\ncontroller.listener.names=CONTROLLER\n"
            "inter.broker.listener.name=PLAINTEXT\nmin.insync.replicas=2\n"
            "offsets.topic.num.partitions=3\ngroup.initial.rebalance.delay.ms=0\n"
        )

    def start(self, kind):
        self.kind = kind
        ottla = os.environ[RELEASED[kind]] if kind in RELEASED else self.suite.tool("ottla")
        if not os.path.exists(self.dir):
            sh(ottla, "storage", "format", "-t", "Mk3OEYBSD34fcwNTJENDM2", "-c", self.properties)
        serve = [KAFKA, "serve"] if kind == "apache" else [ottla, "serve", "--config"]
        self.launch([*serve, self.properties])


class Cluster:
    def __init__(self, suite, name, kinds):
        ports = [free_port() for _ in kinds]
        self.suite, self.load = suite, None
        self.nodes = [Node(suite, name, it, ports) for it in (1, 2, 3)]
        self.servers = ",".join(node.bootstrap for node in self.nodes)
        for node, kind in zip(self.nodes, kinds):
            node.start(kind)
        for node in self.nodes:
            node.wait_until_listening()
        create = ["--create", "--topic", "t", "--partitions", str(PARTITIONS), "--replication-factor", "3"]
        self.insist("kafka-topics", *create, "--if-not-exists")
        words = [suite.python(), os.path.join(HERE, "clients/roll_load.py"), self.servers, "t", str(PARTITIONS)]
        self.load = subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)
        suite.processes.append(self.load)
        self.works()

    def tool(self, name, *words):
        words = [self.suite.tool(name), "--bootstrap-server", self.servers, *words]
        return subprocess.run(words, capture_output=True, text=True, timeout=120, check=False)

    def insist(self, name, *words, until=lambda output: True):
        """Runs a tool until it succeeds and `until` accepts its output, which is returned."""
        tries = []

        def succeeds():
            tries.append(self.tool(name, *words))
            return tries[-1].returncode == 0 and until(tries[-1].stdout)

        try:
            wait_for(succeeds, f"{name} {' '.join(words)}", 120)
        except AssertionError as error:
            raise AssertionError(f"{error}: {tries[-1]}") from None
        return tries[-1].stdout

    def works(self):
        """Waits until the group has read records that are written from now on."""
        self.load.stdin.write(b"\n")
        assert self.load.stdout.readline(), "the load has ended"

    def leader(self):
        pattern = re.compile(r"LeaderId: +(\d)")
        status = self.insist("kafka-metadata-quorum", "describe", "--status", until=pattern.search)
        return self.nodes[int(pattern.search(status)[1]) - 1]

    def restart(self, node, kind, with_signal=signal.SIGTERM):
        node.stop(with_signal)
        self.works()
        node.start(kind)
        node.wait_until_listening()
        self.insist("kafka-topics", "--describe", "--under-replicated-partitions", until=lambda it: not it)
        self.works()

    def upgrade(self):
        """Upgrades to a dynamic quorum, of which every node must then know."""
        self.insist("kafka-features", "upgrade", "--release-version", "4.3")
        is_dynamic = re.compile(r"kraft\.version .*FinalizedVersionLevel: 1 ").search
        for node in self.nodes:
            self.insist("kafka-features", "describe", "--node-id", str(node.id), until=is_dynamic)
        self.works()

    def check(self):
        """Checks that no record is lost, and that the replicas are equal."""
        count, _ = self.load.communicate(timeout=200)
        assert self.load.returncode == 0, "the load has failed"
        for node in self.nodes:
            node.stop()
        sh(self.suite.tool("ottla"), "check", *(node.dir for node in self.nodes))
        self.suite.note(f"{int(count)} records, each read once by two groups")

    def close(self):
        for process in [self.load, *(node.process for node in self.nodes)]:
            process.kill()
            process.wait()


def roll(suite, name, release, upgrades_quorum):
    if not os.environ.get(RELEASED[release]):
        raise Skip(f"{RELEASED[release]} does not name the program of that release (docs/internals/testing/interop.md)")
    with contextlib.closing(Cluster(suite, name, [release] * 3)) as cluster:
        last = cluster.leader()
        first, second = (node for node in cluster.nodes if node is not last)
        cluster.restart(first, "today")
        cluster.restart(second, "today", signal.SIGKILL)
        # So far the earlier release has led today's. Now it follows.
        cluster.restart(last, release)
        assert cluster.leader() is not last
        if upgrades_quorum:
            refusal = cluster.tool("kafka-features", "upgrade", "--feature", "kraft.version=1")
            assert f"Voter {last.id} has not reported" in refusal.stderr, refusal
        cluster.restart(last, "today")
        if upgrades_quorum:
            cluster.upgrade()
            cluster.restart(cluster.leader(), "today", signal.SIGKILL)
        if release == "earlier":
            # The manual promises a rollback, also after a crash.
            cluster.restart(first, release)
            cluster.restart(second, release, signal.SIGKILL)
            cluster.restart(last, release)
        cluster.check()


def beside_apache(suite, name, leading):
    """The `leading` kind writes the upgrade. Then each node reads the files of the other kind."""
    suite.need_java()
    with contextlib.closing(Cluster(suite, name, ["today", leading, "apache"])) as cluster:
        if (leader := cluster.leader()).kind != leading:
            cluster.restart(leader, leader.kind)
        assert cluster.leader().kind == leading
        cluster.upgrade()
        for node in cluster.nodes:
            cluster.restart(node, "apache" if node.kind == "today" else "today")
        cluster.check()


def upgrades(suite):
    for name, body, *choices in [
        ("roll-from-earlier-release", roll, "earlier", False),
        ("roll-from-b98e06e", roll, "b98e06e", False),
        ("roll-from-b98e06e-to-a-dynamic-quorum", roll, "b98e06e", True),
        ("kraft-upgrade-led-by-ottla", beside_apache, "today"),
        ("kraft-upgrade-led-by-apache", beside_apache, "apache"),
    ]:
        suite.test(name, lambda name=name, body=body, choices=choices: body(suite, name, *choices))
