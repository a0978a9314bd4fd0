"""What the feature levels of Kafka 4.4 bring, with that release and ottla in turn on one directory."""

import itertools
import signal
import subprocess
from pathlib import Path

from harness import Broker, Suite, sh, wait_for
from security_acls import NETWORKS
from swap import APACHES, Node


def joining_controller(suite: Suite, node: Node, node_id: int) -> Broker:
    """Starts a controller of ottla's that registers, and does not vote."""
    joiner = Broker(suite, suite.folder(f"levels-controller-{node_id}"))
    config = f"{joiner.dir}.properties"
    Path(config).write_text(
        f"process.roles=controller\nnode.id={node_id}\nlog.dirs={joiner.dir}\n"
        f"listeners=CONTROLLER://{joiner.bootstrap}\ncontroller.listener.names=CONTROLLER\n"
        f"controller.quorum.bootstrap.servers=localhost:{node.port + 1}\n"
    )
    cluster_id = sh(suite.tool("kafka-cluster"), "cluster-id", "-b", node.bootstrap).split()[-1]
    words = ["format", "--no-initial-controllers", f"--cluster-id={cluster_id}", "-c", config]
    sh(suite.tool("kafka-storage"), *words)
    joiner.launch([suite.tool("ottla"), "serve", "--config", config])
    return joiner


def controllers(suite: Suite, node: Node) -> list[int]:
    table = sh(suite.tool("kafka-cluster"), "list-endpoints", "-C", f"localhost:{node.port + 1}")
    return sorted(int(row.split()[0]) for row in table.splitlines()[1:])


def answer_to_host(suite: Suite, node: Node, topic: str, host: str) -> tuple[int, str]:
    words = [suite.tool("kafka-acls"), "--bootstrap-server", node.bootstrap, "--add"]
    words += ["--topic", topic, "--allow-principal", "User:a", "--allow-host", host]
    done = subprocess.run(words, capture_output=True, text=True, timeout=120, check=False)
    return done.returncode, done.stderr.replace(f"name={topic},", "")


def in_turn(suite: Suite) -> None:
    node = Node(suite, "levels", "4.4.0")
    # Without snapshots each program must read the other's records.
    node.settings = [f"log.dirs={node.dir}/data", *APACHES]
    tools = {"apache": [*node.kafka, "cluster"], "ottla": [suite.tool("kafka-cluster")]}
    answers = {}
    node.start("apache")
    for node_id, (kind, other) in enumerate(itertools.permutations(tools), 2):
        answers[kind] = {host: answer_to_host(suite, node, kind, host) for host in [*NETWORKS, ""]}
        joiner = joining_controller(suite, node, node_id)
        wait_for(lambda: len(controllers(suite, node)) == 2, "the registration", 120, 0.5)
        joiner.stop()
        said = sh(*tools[other], "unregister-controller", "-b", node.bootstrap, "-i", str(node_id))
        assert said == f"Controller {node_id} is no longer registered.\n", said
        node.stop(signal.SIGKILL)
        node.start(other)
        assert controllers(suite, node) == [1], f"{other} still knows controller {node_id}"
    for server in (["-b", node.bootstrap], ["-C", f"localhost:{node.port + 1}"]):
        theirs, ours = (sh(*tool, "api-versions", *server).splitlines() for tool in tools.values())
        assert ours == theirs, sorted(set(ours) ^ set(theirs))
    node.stop()
    assert {code for code, _ in answers["apache"].values()} == {0, 1}, answers["apache"]
    differences = answers["apache"].items() ^ answers["ottla"].items()
    assert not differences, sorted(differences)


def levels(suite: Suite) -> None:
    suite.test("levels-of-4.4", lambda: in_turn(suite))
