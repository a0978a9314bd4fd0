"""After a power cut of all nodes, transactions work again, and what they commit is stored.

A transaction that began before the cut may be lost, in whole or in part, so it is not checked.
"""

import random
import time

from cluster import Cluster
from conftest import Case
from logs import Batch, read_logs
from producers import RECORDS_PER_TRANSACTION, Producer
from readers import read_committed, stable_group_offset, wait_for_stable_offsets

MAX_SECONDS_BEFORE_CUT = 10


def test_transactions_recover(
    case: Case, cluster: Cluster, producers: list[Producer], rng: random.Random
) -> None:
    restarted = [producer for producer in producers if not producer.survives]

    for cut in range(1, case.cuts + 1):
        run_with_writeback(cluster, rng)
        cluster.cut_power()
        for producer in restarted:
            producer.kill()
        first_numbers = {producer: producer.next_number() for producer in producers}
        best_logs = most_complete_logs(cluster)

        booted = time.monotonic()
        cluster.boot(rng)
        for producer in restarted:
            producer.start()
        cluster.wait_until_in_sync()
        for producer, first in first_numbers.items():
            producer.wait_for_commits(first)
        seconds_to_commit = time.monotonic() - booted

        check_transactions(cluster, first_numbers)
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


def check_transactions(cluster: Cluster, first_numbers: dict[Producer, int]) -> None:
    """Checks each producer's transactions from its first number on, while it keeps running."""
    before = {producer: producer.history() for producer in first_numbers}
    ends = wait_for_stable_offsets(cluster)
    visible = read_committed(cluster, ends)

    for producer, first in first_numbers.items():
        offset = stable_group_offset(cluster, producer.id)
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
            lost = len(set(best) - set(logs[partition]))
            assert lost == 0, f"node {node.id} lacks {lost} batches of {partition} that were on a disk"
