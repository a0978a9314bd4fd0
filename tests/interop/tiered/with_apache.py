"""Tiered storage together with Apache Kafka, on the same server.properties and the same store."""

import signal
from collections.abc import Callable
from functools import partial

from harness import Suite
from harness.stores import Directory, Proxied, encryption, need_plugin
from harness.tiered import Cluster, Partition, soon

from tiered.ledger import QUICK, SMALL_CHUNKS, Ledger

OTHER = {"apache": "ottla", "ottla": "apache"}


def swap_short(cluster: Cluster) -> None:
    """Each program reads what the other has uploaded."""
    (node,) = cluster.nodes
    ledger = Ledger(cluster, node)
    for _ in range(2):
        ledger.fill()
        node.restart(OTHER[node.kind])
        ledger.check_records()


def swap(cluster: Cluster) -> None:
    """Each program reads and expires what the other has uploaded, and ends its transaction."""
    (node,) = cluster.nodes
    ledger = Ledger(cluster, node)
    ledger.fill()
    for turn, with_signal in enumerate((signal.SIGTERM, signal.SIGKILL)):
        ledger.send(20, "across")
        node.restart(OTHER[node.kind], with_signal)
        ledger.end("across", commits=turn % 2 == 1)
        ledger.check_records()
        ledger.fill()
        ledger.delete_before(ledger.start + 37)
        ledger.judge()
    ledger.delete_topic()
    soon(lambda: not ledger.stored(), f"{node.kind} to delete the topic's objects")


def mixed(cluster: Cluster) -> None:
    """Each program follows the other, takes over from it, and builds a replica from its objects."""
    ledger = Ledger(cluster, *cluster.nodes)
    ledger.fill()
    ledger.expect_health("not uploaded yet")
    directions = (cluster.nodes, cluster.nodes[::-1])
    for old, new in directions:
        ledger.send(20, "across")
        ledger.move(new, old)
        ledger.end("across", commits=False)
        before = ledger.last_offset
        ledger.fill()
        what = f"the follower ({old.kind}) to free its disk"
        soon(lambda old=old, before=before: ledger.first_local_offset(old) > before, what)
        ledger.judge()
    for old, new in directions:
        ledger.move(old)
        ledger.fill()
        # The new replica learns of this transaction only from the uploaded producer snapshot,
        # because the marker is in the active segment. Apache Kafka 4.3 loses that snapshot, also
        # among its own kind, and would serve the records of an aborted one.
        first = ledger.last_offset + 1
        ledger.send(40, "across")
        ledger.end("across", commits=new.kind == "apache")
        soon(lambda first=first: ledger.offset("earliest-local") > first, "the transaction's upload")
        ledger.move(new)
        assert ledger.first_local_offset(new) > first, f"{new.kind} has copied uploaded records"
        ledger.check_records()
        ledger.fill()
        ledger.delete_before(ledger.start + 37)
        ledger.judge()


def cannot_tier(cluster: Cluster) -> None:
    """A broker without a store refuses tiered partitions, serves the others, and starts again."""
    (apache,) = cluster.nodes
    ledger = Ledger(cluster, apache)
    ledger.fill()
    ours = cluster.add("ottla")
    whole = ours.settings
    tiering = ("remote.", "rsm.", "rlmm.")
    ours.settings = {name: it for name, it in whole.items() if not name.startswith(tiering)}
    cluster.start(ours)
    cluster.tool("topics", f"--create --topic plain --replica-assignment {apache.id}")
    plain = Partition(cluster, "plain", 0)
    soon(lambda: plain.move(ours) is None, "the new broker")
    ledger.assign(apache, ours)
    soon(lambda: "remote.log.storage.system.enable" in ours.said(), "the refusal")
    written = ledger.ask("send", "plain", 0, None, [0])
    ours.restart()
    written += ledger.ask("send", "plain", 0, None, [0])
    assert ledger.ask("read", "plain", 0, 0, 1, 120)[0] == written
    ledger.fill()
    assert ledger.ids("Isr") == [apache.id]
    ours.settings = whole
    ours.restart()
    ledger.move(ours, apache)
    ledger.fill()
    ledger.judge()


def tiered_with_apache(suite: Suite) -> None:
    def run(name: str, layout: str, kinds: list[str], test: Callable[[Cluster], None]) -> None:
        suite.need_java()
        if layout == "directory":
            store, settings = Directory(suite, name), QUICK
        else:
            need_plugin()
            store, settings = Proxied(suite, name), QUICK | SMALL_CHUNKS
        if layout == "encrypted":
            settings |= encryption(suite, name)
            fields = "REMOTE_SIZE,OBJECT_PREFIX,OBJECT_KEY"
            settings["rsm.config.custom.metadata.fields.include"] = fields
        with Cluster(suite, name, store, kinds, settings) as cluster:
            cluster.start()
            test(cluster)

    def case(name: str, layout: str, kinds: list[str], test: Callable[[Cluster], None]) -> None:
        suite.test(f"tiered-{name}", partial(run, f"tiered-{name}", layout, kinds, test))

    case("swap-short", "directory", ["ottla"], swap_short)
    for layout in ("directory", "s3", "encrypted"):
        case(f"swap-{layout}", layout, ["apache"], swap)
        # The first node is the controller, and each program is that in some test.
        kinds = ["ottla", "apache"] if layout == "s3" else ["apache", "ottla"]
        case(f"mixed-{layout}", layout, kinds, mixed)
    case("broker-that-cannot-tier", "directory", ["apache"], cannot_tier)
