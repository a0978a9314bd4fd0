"""After a power cut of all nodes, transactions work again, and what they commit is stored.

One node loses nothing that it has acknowledged. Three nodes that fail together may lose any part of
a transaction whose commit began before the cut, so those are not checked.
"""

import random
import time

from cluster import Cluster, wait_until
from conftest import Case
from logs import Batch, read_logs
from plain_clients import PlainClients
from producers import RECORDS_PER_TRANSACTION, History, Producer
from readers import group_offset, read_committed, wait_for_stable_offsets

MAX_SECONDS_BEFORE_CUT = 10


def test_transactions_recover(
    case: Case, cluster: Cluster, producers: list[Producer], rng: random.Random
) -> None:
    restarted = [producer for producer in producers if not producer.survives]
    loses_nothing = case.nodes == 1
    plain_clients = PlainClients(cluster)

    for cut in range(1, case.cuts + 1):
        plain_clients.start()
        run_with_writeback(cluster, rng)
        cluster.cut_power()
        for program in (*restarted, plain_clients):
            program.kill()
        best_logs = most_complete_logs(cluster)
        at_cut = {producer: producer.history() for producer in producers}

        booted = time.monotonic()
        cluster.boot(rng)
        if loses_nothing:
            # The next run of each program would replace its offset.
            cluster.wait_until_in_sync()
            plain_clients.check()
            for producer in restarted:
                wait_for_offset(cluster, producer.id, max(at_cut[producer].committed))

        for producer in restarted:
            producer.start()
        cluster.wait_until_in_sync()
        for producer, history in at_cut.items():
            producer.wait_for_commits(history.next_number())
        seconds_to_commit = time.monotonic() - booted

        check_transactions(cluster, at_cut, loses_nothing)
        check_logs_have_survived(cluster, best_logs)
        health = cluster.health()
        assert health.returncode == 0, health.stdout + health.stderr
        print(f"\n  cut {cut}: all ids had committed {seconds_to_commit:.0f} s after the boot", end=" ")


def run_with_writeback(cluster: Cluster, rng: random.Random) -> None:
    """Lets a random time pass, in which different files reach the disks at different moments."""
    steps = rng.randint(1, 12)
    for _ in range(steps):
        cluster.write_back_something(rng)
        time.sleep(rng.uniform(0, MAX_SECONDS_BEFORE_CUT / steps))


def wait_for_offset(cluster: Cluster, group: str, committed: int) -> None:
    """Waits, because the coordinator may still have to write the markers of the last commit."""
    wait_until(
        lambda: group_offset(cluster, group, "quiet", require_stable=False) >= committed,
        f"the offset {committed} of {group}, which was committed before the cut",
    )


def check_transactions(
    cluster: Cluster, at_cut: dict[Producer, History], loses_nothing: bool
) -> None:
    """Checks each producer's transactions, while it keeps running."""
    before = {producer: producer.history() for producer in at_cut}
    ends = wait_for_stable_offsets(cluster)
    visible = read_committed(cluster, ends)

    for producer, history in at_cut.items():
        first = 1 if loses_nothing else history.next_number()
        offset = group_offset(cluster, producer.id, "quiet", require_stable=True)
        after = producer.history()
        may_be_visible = after.committing - after.aborted
        # Later transactions may have been read before all their partitions had the marker.
        last_committed = max(before[producer].committed)

        for number in range(first, max(after.begin) + 1):
            records = sorted(visible.get((producer.id, number), []))
            name = f"transaction {number} of {producer.id}"
            if number not in may_be_visible:
                assert not records, f"{name} was not committed, but is visible"
            elif number in before[producer].committed or (records and number < last_committed):
                assert records == list(range(RECORDS_PER_TRANSACTION)), f"{name} is not read once"

        # The transaction that was open at the cut may fail, but not commit a part of its records.
        for number in (history.begin - history.committing) & before[producer].committed:
            records = sorted(visible.get((producer.id, number), []))
            name = f"transaction {number} of {producer.id}"
            assert records == list(range(RECORDS_PER_TRANSACTION)), f"{name} commits without records"

        assert offset >= last_committed, f"{producer.id} has lost a committed offset"
        assert offset in may_be_visible, f"{producer.id} has the offset of an aborted transaction"


def most_complete_logs(cluster: Cluster) -> dict[str, list[Batch]]:
    """Returns each partition's log from the disk that has the most of it."""
    best: dict[str, list[Batch]] = {}
    for node in cluster.nodes:
        for partition, log in read_logs(node).items():
            if log[-1:] > best.get(partition, [])[-1:]:
                best[partition] = log
    return best


def check_logs_have_survived(cluster: Cluster, best_logs: dict[str, list[Batch]]) -> None:
    for node in cluster.nodes:
        logs = read_logs(node)
        assert logs["busy-0"], "the output of kafka-dump-log is not understood"

        for partition, best in best_logs.items():
            lost = len(set(best) - set(logs.get(partition, [])))
            assert lost == 0, f"node {node.id} lacks {lost} batches of {partition} that were on a disk"
