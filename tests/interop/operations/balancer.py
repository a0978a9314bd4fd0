"""The controller's balancer on real nodes under load, and beside Apache Kafka's nodes."""

import json
import signal
import time
from pathlib import Path

from faults import Disk
from harness import KAFKA_VERSION, Broker, sh, wait_for

from operations.machines import Load, environment

CLUSTER_ID = "YmFsYW5jZWQtY2x1c3Rlcg"
QUICK = "balancer.broker.failure.ms=5000,balancer.skew.ms=5000"
ALL_BROKERS = "--entity-type brokers --entity-default"


class Node(Broker):
    def __init__(self, suite, folder, id, roles, size=None):
        super().__init__(suite, str(folder / f"node-{id}"))
        self.id, self.roles, self.config = id, roles, f"{self.dir}.properties"
        self.disk = size and Disk.in_memory(suite, f"{folder.name}-disk-{id}", size)

    def inside(self, *words):
        return self.disk.inside(*words) if self.disk else list(words)

    def format(self, nodes):
        controllers = [it for it in nodes if "controller" in it.roles]
        listeners = {
            "broker": f"PLAINTEXT://{self.bootstrap}",
            "controller": f"CONTROLLER://localhost:{self.port + 1}",
        }
        properties = {
            "process.roles": self.roles,
            "node.id": self.id,
            "log.dirs": f"{self.disk.path}/data" if self.disk else self.dir,
            "metadata.log.dir": self.dir,
            "controller.quorum.voters": ",".join(f"{it.id}@localhost:{it.port + 1}" for it in controllers),
            "listeners": ",".join(listeners[role] for role in self.roles.split(",")),
            "controller.listener.names": "CONTROLLER",
            "default.replication.factor": 3,
            "min.insync.replicas": 2,
            "offsets.topic.num.partitions": 3,
            "log.segment.delete.delay.ms": 1000,
        }
        Path(self.config).write_text("".join(f"{k}={v}\n" for k, v in properties.items()))
        sh(*self.inside(self.suite.tool("kafka-storage"), "format", "-t", CLUSTER_ID, "-c", self.config))

    def start(self, apache=None):
        ours = [self.suite.tool("ottla"), "serve", "--config"]
        self.launch(self.inside(*([*apache, "serve"] if apache else ours), self.config))


class Cluster:
    def __init__(self, suite, name, roles, size=None):
        self.suite, self.folder = suite, Path(suite.folder(name))
        self.folder.mkdir(parents=True)
        self.nodes = [Node(suite, self.folder, id, it, size) for id, it in enumerate(roles, 1)]
        self.bootstrap = ",".join(it.bootstrap for it in self.nodes if "broker" in it.roles)
        for node in self.nodes:
            node.format(self.nodes)

    def tool(self, line):
        words = [self.suite.tool("ottla"), *line.split(), "--bootstrap-server", self.bootstrap]
        return sh(*words, env=environment(self.suite), timeout=180)

    def json(self, line):
        return json.loads(self.tool(f"{line} --output json"))

    def status(self):
        return self.json("cluster balancer status")

    def until(self, what, holds):
        try:
            wait_for(lambda: holds(self.status()) or time.sleep(1), what, 300)
        except AssertionError as error:
            raise AssertionError(f"{error}\n{self.tool('cluster balancer status')}") from None

    def replicas(self):
        """Returns the replicas of each partition, or None unless all are in sync."""
        rows = [line.split("\t") for line in self.tool("topics --describe").splitlines() if "Isr:" in line]
        ids = [[set(field.split()[-1].split(",")) for field in row if field.startswith(("Replicas", "Isr"))] for row in rows]
        return [{int(id) for id in it} for it, _ in ids] if all(it == isr for it, isr in ids) else None

    def has_throttles(self):
        return "throttled" in self.tool("configs --describe --entity-type topics") + self.tool("configs --describe --entity-type brokers")


def five_nodes(suite):
    """The active controller dies for good with its broker, a disk fills, and an empty broker joins."""
    cluster = Cluster(suite, "balancer", ["broker,controller"] * 3 + ["broker"] * 3, "64m")
    *founders, newcomer = cluster.nodes
    for node in founders:
        node.start()
    for node in founders:
        node.wait_until_listening()
    cluster.tool("topics --create --topic old --partitions 80")
    for _ in range(2):
        fill = "--topic old --num-records 25000 --record-size 1000 --throughput -1 --command-property batch.size=4096"
        cluster.tool(f"producer-perf-test {fill}")
    cluster.tool(f"configs --alter {ALL_BROKERS} --add-config balancer.mode=balance,{QUICK}")
    load = Load(suite, cluster.folder, cluster.bootstrap)

    dead = cluster.nodes[cluster.status()["controllerId"] - 1]
    dead.stop(signal.SIGKILL)

    def is_whole(status):
        replicas = status["state"] == "idle" and cluster.replicas()
        return replicas and all(len(it) == 3 and dead.id not in it for it in replicas)

    cluster.until("the healing", is_whole)
    load.goes_on()

    full = founders[-1].disk

    def percent():
        return int(full.run(f"df --output=pcent {full.path}").split()[-1].rstrip("%"))

    full.run(f"fallocate -l $(((84 - {percent()}) * 655))K {full.path}/filler")
    cluster.until("the relief", lambda it: percent() <= 76 and is_whole(it))
    newcomer.start()
    cluster.until("the new broker's share", lambda it: is_whole(it) and any(newcomer.id in ids for ids in cluster.replicas() or []))
    load.check()

    cluster.until("the rest", is_whole)
    plan = cluster.json("cluster rebalance --dry-run")["plan"]
    assert not plan["moves"], f"a second round moves {plan['moves']}"
    for measure in ("bytes", "leaders"):
        loads = [it["before"][measure] for it in plan["brokers"] if it["nodeId"] != dead.id]
        mean = sum(loads) / 5
        suite.note(f"{measure}: {loads}")
        assert all(abs(it - mean) <= max(mean / 20, 1) for it in loads), f"{measure}: {loads}"
    assert not cluster.has_throttles()


def beside_apache(suite):
    """Apache's broker takes lost replicas under the balancer's throttle. Under Apache's controller nothing moves."""
    suite.need_java()
    cluster, apache = Cluster(suite, "balancer-mixed", ["controller"] + ["broker"] * 4), suite.kafka(KAFKA_VERSION)
    controller, *ours, theirs = cluster.nodes
    for node in cluster.nodes:
        node.start(apache if node is theirs else None)
    for node in [*ours, theirs]:
        node.wait_until_listening()
    wait_for(lambda: len(cluster.json("cluster list-endpoints")) == 4, "all brokers")
    cluster.tool("topics --create --topic old --replica-assignment 2:3:4")
    cluster.tool("producer-perf-test --topic old --num-records 20000 --record-size 1000 --throughput -1")
    cluster.tool(f"configs --alter {ALL_BROKERS} --add-config balancer.mode=balance,balancer.throttle.bytes.per.second=1024,{QUICK}")
    ours[-1].stop(signal.SIGKILL)
    cluster.until("a move", lambda it: [one for one in it["moving"] if one["elapsedMs"] > 10_000])
    assert "follower.replication.throttled.rate" in cluster.tool(f"configs --describe --broker {theirs.id}")
    cluster.tool(f"configs --alter {ALL_BROKERS} --delete-config balancer.throttle.bytes.per.second")
    cluster.until("the healing", lambda it: cluster.replicas() == [{2, 3, 5}] and not cluster.has_throttles())
    assert [it["cause"] for it in cluster.status()["unmended"]] == ["brokerSilent"], cluster.status()

    controller.stop()
    controller.start(apache)
    controller.wait_until_listening(controller.port + 1)
    cluster.until("Apache's controller", lambda it: it["state"] == "absent")
    cluster.tool("cluster balancer pause")
    controller.stop()
    controller.start()
    cluster.until("our controller", lambda it: it["state"] == "paused")
    assert " ERROR " not in ours[0].said(), ours[0].said()[-2000:]


def balancer(suite):
    suite.test("balancer-five-nodes", lambda: five_nodes(suite))
    suite.test("balancer-beside-apache", lambda: beside_apache(suite))
