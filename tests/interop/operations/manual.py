"""Runs the procedures of the manual's PAGES as they are written, on clusters under load.

`ssh -t kafka-2`, or a line `# On kafka-2:`, says whose files and service a command means. The nodes
are formatted by hand and have no TLS; three_machines.py tests those of `ottla cluster init`.
"""

import json
import os
import re
import shutil
import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from harness import ROOT, wait_for

from operations.machines import TOPIC, Load, Machine, environment

PAGES = ["docs/broker/scaling.md", "docs/broker/upgrade.md", "docs/reference/failures.md"]
PROGRAM = "/usr/local/bin/ottla"
PROPERTIES = "/etc/ottla/server.properties"
STATIC = "controller.quorum.voters=1@kafka-1:9093,2@kafka-2:9093,3@kafka-3:9093"
NODE = """\
process.roles=broker,controller
node.id=1
listeners=PLAINTEXT://:9092,CONTROLLER://:9093
advertised.listeners=PLAINTEXT://kafka-1:9092,CONTROLLER://kafka-1:9093
controller.listener.names=CONTROLLER
controller.quorum.bootstrap.servers=kafka-1:9093,kafka-2:9093,kafka-3:9093
metadata.log.dir=/var/lib/ottla/metadata
log.dirs=/var/lib/ottla/disk-1,/var/lib/ottla/disk-2
metrics.listener=kafka-1:9404
default.replication.factor=3
min.insync.replicas=2
"""


def read_blocks():
    """Returns the commands of the blocks under each heading, and which blocks are procedures."""
    text = "".join(Path(ROOT, page).read_text() for page in PAGES)
    blocks, procedures, heading = {}, set(), None
    for found in re.finditer(r"^#+ ([^\n]+)|^```(\w*)\n(.*?)^```", text, re.MULTILINE | re.DOTALL):
        if found[1]:
            heading = found[1]
            continue
        earlier = blocks.setdefault(heading, [])
        if found[2] == "sh":
            procedures.add((heading, len(earlier)))
            earlier.append(found[3])
        else:
            earlier.append("\n".join(re.findall(r"^\$ (.*)", found[3], re.MULTILINE)))
    return blocks, procedures


BLOCKS, PROCEDURES = read_blocks()


class Cluster:
    """Three nodes under load. kafka-4 and kafka-5 are only prepared."""

    def __init__(self, suite, is_static=False, release="4.3", program=None, like_init=False):
        self.suite, self.is_static = suite, is_static
        self.folder = suite.folder(suite.running.test)
        self.machines = {id: Machine(suite, f"{self.folder}/kafka-{id}") for id in range(1, 6)}
        self.variables, self.running = environment(suite), set()
        #: The heading and the number of each block that has been used.
        self.used = set()
        for id in self.machines:
            self.install(id, program or suite.tool("ottla"))
        cluster_id = self.ask("kafka-storage random-uuid").strip()
        words = f"--cluster-id={cluster_id} --config {PROPERTIES} --release-version {release}"
        if not is_static:
            ids = {id: self.ask("kafka-storage random-uuid").strip() for id in (1, 2, 3)}
            voters = ",".join(f"{id}@kafka-{id}:9093:{ids[id]}" for id in ids)
            words += f" --initial-controllers {voters}"
        for id in (1, 2, 3):
            if like_init:
                lines = f"format.cluster.id={cluster_id}\nformat.initial.controllers={voters}\n"
                with self.path(PROPERTIES, id).open("a") as file:
                    file.write(self.local(lines, id) + "controller.quorum.bootstrap.timeout.ms=-1\n")
            else:
                self.ask(f"{PROGRAM} storage format {words}", id)
            self.start(id)
        for id in (1, 2, 3):
            self.machines[id].wait_until_listening()
        servers = self.local("kafka-1:9092,kafka-2:9092,kafka-3:9092", 1)
        self.variables |= {"KAFKA_BOOTSTRAP_SERVERS": servers, "CLUSTER_ID": cluster_id}
        wait_for(lambda: self.brokers() == {1: "unfenced", 2: "unfenced", 3: "unfenced"}, "brokers")
        self.load = Load(suite, self.folder, servers)

    # The machines

    def local(self, text, id):
        """Replaces host names, ports and paths by those of this run."""
        machine = self.machines[id]
        text = re.sub(
            r"kafka-(\d):(\d+)", lambda it: self.machines[int(it[1])].address(it[2]), text
        )
        text = re.sub(r"/etc/ottla|/var/lib/ottla|/usr/local", lambda it: machine.dir + it[0], text)
        return machine.with_local_listeners(text)

    def path(self, path, id):
        return Path(self.local(path, id))

    def install(self, id, program):
        text = NODE.replace("node.id=1", f"node.id={id}")
        text = re.sub(r"(//|metrics\.listener=)kafka-1", rf"\1kafka-{id}", text)
        # A controller is added only after the quorum has become dynamic.
        if self.is_static and id != 5:
            text = re.sub(r"controller\.quorum\.bootstrap\.servers=.*", STATIC, text)
        if id == 4:
            text = re.sub(r",controller|,CONTROLLER://.*", "", text)
        if id == 5:
            text = re.sub(r"broker,|PLAINTEXT://[^,]*,", "", text)
        # The consumer that checks the load need not wait for other members.
        text += "group.initial.rebalance.delay.ms=0\n"
        for path in (PROPERTIES, PROGRAM):
            self.path(path, id).parent.mkdir(parents=True)
        self.path(PROPERTIES, id).write_text(self.local(text, id))
        self.path(PROGRAM, id).symlink_to(program)

    def start(self, id):
        assert id not in self.running, f"node {id} runs already"
        words = self.local(f"{PROGRAM} serve --config {PROPERTIES}", id).split()
        self.machines[id].launch(words, environment(self.suite))
        self.running.add(id)

    def stop(self, id):
        self.running.remove(id)
        machine = self.machines[id]
        machine.stop()
        assert machine.process.returncode == 0, f"node {id} has failed\n{machine.said()[-1500:]}"

    def upgrade(self, id):
        """Does what the package does: replaces the program, and restarts the node."""
        self.path(PROGRAM, id).unlink()
        self.path(PROGRAM, id).symlink_to(self.suite.tool("ottla"))
        self.stop(id)
        self.start(id)

    def join(self, id):
        """Formats and starts a further node."""
        words = f'--cluster-id="$CLUSTER_ID" --config {PROPERTIES} --no-initial-controllers'
        self.ask(f"kafka-storage format {words}", id)
        self.start(id)

    def kill(self, *ids):
        """Ends these nodes at one moment, so that none of them sees the end of another."""
        for id in ids:
            self.machines[id].process.send_signal(signal.SIGSTOP)
        for id in ids:
            self.running.remove(id)
            self.machines[id].stop(signal.SIGKILL)

    def lose(self, id, *disks):
        for disk in disks:
            shutil.rmtree(self.path(f"/var/lib/ottla/{disk}", id))

    def close(self):
        self.load.process.kill()
        self.kill(*self.running)

    # The commands

    def ask(self, command, id=1):
        """Runs a command on a machine, and returns its output."""
        options = {"env": self.variables, "cwd": self.folder, "stdin": subprocess.DEVNULL}
        # Unlike a timeout of Python's, this one also ends the programs that the shell has started.
        words = ["timeout", "90", "bash", "-ec", self.local(command, id)]
        done = subprocess.run(words, capture_output=True, text=True, check=False, **options)
        # `ottla health` gives its reasons on standard output.
        said = (done.stdout + done.stderr)[-2500:]
        assert done.returncode == 0, f"{command}: exit {done.returncode}\n{said}"
        return done.stdout

    def run(self, heading, number=0, node=None):
        """Runs a block and returns its output. `node` takes the place of the node that it names."""
        self.used.add((heading, number))
        id, output, block = 1, "", BLOCKS[heading][number].replace(" &&\n  ", "\n")
        if node:
            block = re.sub(r"(On kafka-|-t kafka-|--can-stop )\d", rf"\g<1>{node}", block)
        for line in block.splitlines():
            if remote := re.fullmatch(r'ssh -t kafka-(\d) ("?)sudo (?:-u ottla )?(.*)\2', line):
                id, line = int(remote[1]), remote[3]
            if host := re.fullmatch(r"# On kafka-(\d):", line):
                id = int(host[1])
            elif line == "apt install -y ./ottla.deb":
                self.upgrade(id)
            elif line.startswith("scp ottla.deb "):
                continue
            elif service := re.fullmatch(r"systemctl (.*) ottla", line):
                for step in {
                    "start": [self.start],
                    "enable --now": [self.start],
                    "stop": [self.stop],
                    "disable --now": [self.stop],
                    "restart": [self.stop, self.start],
                }[service[1]]:
                    step(id)
            elif variable := re.match(r"(?:export )?(\w+)=", line):
                self.variables[variable[1]] = self.ask(f'{line}; printf %s "${variable[1]}"', id)
            else:
                output += self.ask(line, id)
        return output

    # What the cluster says

    def brokers(self):
        rows = self.ask("kafka-cluster list-endpoints --include-fenced-brokers").splitlines()[1:]
        return {int(row.split()[0]): row.split()[4] for row in rows}

    def voters(self):
        """Returns the directory ID of each voter."""
        rows = self.ask("kafka-metadata-quorum describe --replication").splitlines()[1:]
        return {int(row.split()[0]): row.split()[1] for row in rows if "Observer" not in row}

    def active_controller(self):
        return int(
            re.search(r"LeaderId:\s+(\d)", self.ask("kafka-metadata-quorum describe --status"))[1]
        )

    def partitions(self):
        topics = json.loads(self.ask(f"kafka-topics --describe --topic {TOPIC} --output json"))
        return topics[0]["partitions"]

    def level(self, feature):
        pattern = rf"Feature: {feature}\s.*FinalizedVersionLevel: (\S+)"
        return re.search(pattern, self.ask("kafka-features describe"))[1]

    def expect_directories_vote(self, *ids):
        """Checks that the voters are these nodes, each with the directory that it has now."""
        files = {id: self.path("/var/lib/ottla/metadata/meta.properties", id) for id in ids}
        own = {id: re.search(r"directory\.id=(.*)", files[id].read_text())[1] for id in ids}
        wait_for(lambda: self.voters() == own, f"the voters {own}")

    def wait_for_reports(self):
        """The page says to wait some seconds after an election, until all voters have reported."""
        dry_run = "kafka-features upgrade --feature kraft.version=1 --dry-run && echo possible || :"
        wait_for(lambda: self.ask(dry_run).endswith("possible\n"), "the voters' reports", 20)

    def expect_in_sync(self):
        # The broker that is asked can be a moment behind the one that `ottla health` has asked.
        wait_for(lambda: all(len(it["isr"]) == 3 for it in self.partitions()), "full ISRs", 5)
        self.load.goes_on()


def roll(cluster):
    # On a busy machine, a single look can find a voter silent.
    cluster.ask("ottla health --wait")
    active = cluster.active_controller()
    for node in sorted((1, 2, 3), key=lambda id: id == active):
        cluster.run("Rolling restart", node=node)
        cluster.stop(node)
        cluster.start(node)
        cluster.ask("ottla health --wait")
        cluster.expect_in_sync()
    cluster.ask("kafka-leader-election --election-type preferred --all-topic-partitions")
    wait_for(
        lambda: all(it["leader"] == it["replicas"][0] for it in cluster.partitions()), "leaders"
    )


def brokers(cluster):
    def held():
        return [it for it in cluster.partitions() if 4 in it["replicas"]]

    cluster.join(4)
    cluster.ask("until curl -fs kafka-4:9404/ready; do sleep 1; done")
    cluster.run("Add a broker")
    wait_for(lambda: any(it["leader"] == 4 for it in held()), "a leader on broker 4", 5)
    cluster.expect_in_sync()
    cluster.run("Drain and decommission a broker")
    wait_for(lambda: not held(), "an empty broker 4", 5)
    wait_for(lambda: set(cluster.brokers()) == {1, 2, 3}, "three brokers", 5)
    configs = "for it in topics brokers; do kafka-configs --describe --entity-type $it; done"
    wait_for(lambda: "throttled" not in cluster.ask(configs), "the end of the throttles", 5)


def controllers(cluster):
    quorum = "kafka-metadata-quorum"
    cluster.join(5)
    cluster.ask(rf"until {quorum} describe --replication | grep '^5\s.*Observer'; do sleep 1; done")
    cluster.ask(f"{quorum} --command-config {PROPERTIES} add-controller", 5)
    cluster.expect_directories_vote(1, 2, 3, 5)
    cluster.load.goes_on()
    voter = f"--controller-id 5 --controller-directory-id={cluster.voters()[5]}"
    cluster.ask(f"{quorum} remove-controller {voter} --yes")
    cluster.stop(5)
    cluster.expect_directories_vote(1, 2, 3)


def disk(cluster):
    # A file in the place of the directory makes the next checkpoint fail, as a dead disk does.
    path = cluster.path("/var/lib/ottla/disk-2", 2)
    held = {it.name for it in path.glob(f"{TOPIC}-*")}
    assert held, "the disk holds no replica"
    path.rename(f"{cluster.folder}/failed-disk")
    path.touch()
    wait_for(lambda: any(2 not in it["isr"] for it in cluster.partitions()), "the disk's failure")
    assert "Partition:" not in cluster.run("A failed disk")
    cluster.stop(2)
    path.unlink()
    path.mkdir()
    del cluster.variables["CLUSTER_ID"]
    cluster.run("A failed disk", 1)
    cluster.expect_in_sync()
    assert held <= {it.name for it in path.parent.glob(f"disk-*/{TOPIC}-*")}


def node(cluster):
    cluster.kill(3)
    cluster.lose(3, "metadata", "disk-1", "disk-2")
    cluster.load.goes_on()
    cluster.run("Replace a node")
    if not cluster.is_static:
        cluster.run("Replace a node", 1)
        cluster.expect_directories_vote(1, 2, 3)
    cluster.ask("ottla health --wait")
    cluster.expect_in_sync()


def program(cluster):
    for node in (1, 2, 3):
        cluster.run("Upgrade", node=node)
        cluster.expect_in_sync()
    assert cluster.level("metadata.version").startswith("4.1")
    cluster.wait_for_reports()
    cluster.run("Raise the feature levels")
    wait_for(lambda: cluster.level("metadata.version").startswith("4.4"), "the new level", 5)
    wait_for(lambda: cluster.level("kraft.version") == "1", "kraft.version 1", 5)


def dynamic_quorum(cluster):
    assert cluster.level("kraft.version") == "0"
    cluster.wait_for_reports()
    cluster.run("From a static to a dynamic quorum")
    cluster.expect_directories_vote(1, 2, 3)
    for node in (1, 2, 3):
        cluster.run("From a static to a dynamic quorum", 1, node=node)
        assert "quorum.voters" not in cluster.path(PROPERTIES, node).read_text()
    controllers(cluster)


def voter_returns(cluster):
    cluster.kill(2, 3)
    with ThreadPoolExecutor() as pool:
        procedure = pool.submit(cluster.run, "Quorum loss")
        wait_for(lambda: 2 in cluster.running, "the start of node 2")
        wait_for(lambda: cluster.brokers()[3] == "fenced", "a quorum without node 3")
        cluster.load.goes_on()
        cluster.start(3)
        procedure.result()
    cluster.expect_in_sync()


def majority_installed_again(cluster):
    cluster.kill(2, 3)
    for id in (2, 3):
        cluster.lose(id, "metadata", "disk-1", "disk-2")
        cluster.start(id)
    cluster.ask("ottla health --wait")
    cluster.expect_directories_vote(1, 2, 3)
    cluster.expect_in_sync()


GONE = "Recover the quorum"


def majority_gone(cluster, has_data=False, survivor_restarts=False):
    cluster.kill(2, 3)
    if survivor_restarts:
        cluster.kill(1)
        cluster.start(1)
    for id in (2, 3):
        cluster.lose(id, "metadata", *(() if has_data else ("disk-1", "disk-2")))
    del cluster.variables["CLUSTER_ID"]
    cluster.run(GONE, 0)
    cluster.run(GONE, 1)
    if not has_data:
        cluster.run(GONE, 2)
    cluster.run("Replace a node")
    if not cluster.is_static:
        cluster.run("Replace a node", 1)
        cluster.expect_directories_vote(1, 2, 3)
    cluster.run(GONE, 3)
    cluster.expect_in_sync()


#: For each test: what it does, the sections of which it must run every block, and its cluster.
TESTS = {
    "majority-gone": (majority_gone, [GONE], {}),
    "majority-gone-static": (majority_gone, [], {"is_static": True}),
    "majority-gone-survivor-restarts": (partial(majority_gone, survivor_restarts=True), [], {}),
    "majority-gone-data-stays": (
        partial(majority_gone, has_data=True, survivor_restarts=True),
        [],
        {},
    ),
    "majority-installed-again": (majority_installed_again, [], {"like_init": True}),
    "voter-returns": (voter_returns, ["Quorum loss"], {}),
    "roll": (roll, ["Rolling restart"], {}),
    "upgrade": (
        program,
        ["Upgrade", "Raise the feature levels"],
        {"is_static": True, "release": "4.1", "program": os.environ.get("OTTLA_B98E06E")},
    ),
    "dynamic-quorum": (dynamic_quorum, ["From a static to a dynamic quorum"], {"is_static": True}),
    "brokers": (brokers, ["Add a broker", "Drain and decommission a broker"], {}),
    "controllers": (controllers, [], {}),
    "replace-disk": (disk, ["A failed disk"], {}),
    "replace-node": (node, ["Replace a node"], {}),
    "replace-node-static": (node, [], {"is_static": True}),
}


def follow(suite, procedure, headings, options):
    cluster = Cluster(suite, **options)
    try:
        procedure(cluster)
        cluster.load.check()
        blocks = {(heading, at) for heading in headings for at in range(len(BLOCKS[heading]))}
        assert blocks <= cluster.used, f"these blocks were not run: {blocks - cluster.used}"
    finally:
        cluster.close()


def every_section_has_a_test():
    tested = {heading for _, headings, _ in TESTS.values() for heading in headings}
    assert tested <= set(BLOCKS), f"the pages lack {tested - set(BLOCKS)}"
    untested = {heading for heading, _ in PROCEDURES} - tested
    assert not untested, f"no test runs {untested}"


def manual(suite):
    def test(name):
        suite.test(f"manual-{name}", lambda: follow(suite, *TESTS[name]))

    suite.test("manual-every-section-has-a-test", every_section_has_a_test)
    # These tests wait nearly all of their time.
    suite.side_by_side(test, TESTS, at_once=4)
