"""Routine operations cost ottla's users no more than Apache Kafka's."""

import os
import signal
import time
from collections.abc import Callable

import pytest
from confluent_kafka import Producer
from harness import Suite
from load import Load
from meter import Cost, Meter
from nodes import Cluster, wait_until

MB = 1 << 20
THROTTLE_BYTES_PER_SECOND = 50_000
ARCHIVE_RECORD_BYTES = 50_000
TWO_DAYS_MS = 2 * 86_400_000


def fill_archive(cluster: Cluster, replicas: str, records: int) -> None:
    """Creates a compacted topic whose records are two days old, and which has gaps throughout."""
    cluster.create("archive", replicas, "cleanup.policy=compact", f"segment.bytes={MB}")
    producer = Producer(cluster.client_settings)
    timestamp = int(time.time() * 1000) - TWO_DAYS_MS
    for number in range(records):
        producer.produce("archive", os.urandom(ARCHIVE_RECORD_BYTES), str(number), timestamp=timestamp)
        producer.produce("archive", "x", "counter", timestamp=timestamp)
        assert producer.flush(60) == 0

    def is_compacted() -> bool:
        options = ["--topic", "archive", "--from-beginning", "--exit-at-end", "--format", "%k\\n"]
        keys = cluster.run("kafka-console-consumer", *options).split()
        return keys.count("counter") <= records // 2

    wait_until(is_compacted, "the archive to be compacted")


def stop_all(cluster: Cluster) -> Cost:
    fill_archive(cluster, "1:2:3", 60)
    meter = Meter(cluster)

    # Whether requests are unanswered at the stop is a race.
    with meter.operation(affects_clients=True):
        for _ in range(3):
            cluster.stop(cluster.nodes)
            cluster.start(cluster.nodes)
            cluster.wait_until_in_sync()
            meter.wait_for_progress()
    return meter.finish()


def rolling_restart(cluster: Cluster) -> Cost:
    fill_archive(cluster, "1:2:3", 60)
    meter = Meter(cluster)

    with meter.operation():
        for node in cluster.nodes:
            cluster.stop([node])
            cluster.start([node])
            cluster.wait_until_in_sync()
            meter.wait_for_progress()
    return meter.finish()


def below_min_isr(cluster: Cluster) -> Cost:
    """Without node 3, one partition of each coordinator's topic has too few replicas."""
    victim = cluster.nodes[2]
    for topic in ("__transaction_state", "__consumer_offsets"):
        cluster.create(topic, "1:3,1:2", "cleanup.policy=compact")
    cluster.create("degraded", ",".join(["1:3"] * 5))
    cluster.create("stalled", "2:1")

    stalled = Load(cluster, "stalled")
    stalled.wait_for("stalled-.*", 30)
    meter = Meter(cluster)
    abandoned = Load(cluster, "abandon")
    wait_until(lambda: abandoned.latencies_ms("opened"), "transactions to be open")
    abandoned.process.kill()

    cluster.stop([victim])
    with meter.operation():
        time.sleep(40)

    cluster.start([victim])
    cluster.wait_until_in_sync()
    stalled.finish()
    return meter.finish()


def kill_during_move(cluster: Cluster) -> Cost:
    target = cluster.nodes[2]
    fill_archive(cluster, "1:2", 240)
    meter = Meter(cluster)

    with meter.operation():
        cluster.move("archive", [1, 3], THROTTLE_BYTES_PER_SECOND)
        wait_until(lambda: target.segment_bytes("archive-0") > 0, "the move to begin")
        # This outlasts replica.high.watermark.checkpoint.interval.ms.
        time.sleep(6)
        target.stop(signal.SIGKILL)
        cluster.start([target])

        before = target.segment_bytes("archive-0")
        time.sleep(30)
        meter.cost.throttled_bytes = target.segment_bytes("archive-0*") - before

        cluster.move("archive", [1, 3], 1000 * MB)
        cluster.wait_until_in_sync()
    return meter.finish()


def measure(suite: Suite, program: str, operation: Callable[[Cluster], Cost]) -> Cost:
    cluster = Cluster(suite, program)
    cluster.start(cluster.nodes)
    try:
        cluster.wait_until_in_sync()
        # Node 1 coordinates and node 3 fails, so neither leads the steady clients' partitions.
        for topic in ("numbers", "transactions"):
            cluster.create(topic, "2:1:3")
        cost = operation(cluster)
    finally:
        for node in cluster.nodes:
            node.stop(signal.SIGKILL)

    print(f"\n  {program}: {cost}", end=" ")
    return cost


@pytest.mark.parametrize("operation", [stop_all, rolling_restart, below_min_isr, kill_during_move])
def test_no_worse_than_apache(
    suite: Suite, pytestconfig: pytest.Config, operation: Callable[[Cluster], Cost]
) -> None:
    subject = measure(suite, pytestconfig.getoption("subject"), operation)
    apache = measure(suite, "apache", operation)

    # The margins cover what two runs of Apache Kafka differ by on a busy machine.
    limits = {
        "duplicates": apache.duplicates,
        "slowdown_ms": 2 * max(apache.slowdown_ms, 0) + 300,
        "peak_bytes": apache.peak_bytes + MB // 2,
        "throttled_bytes": apache.throttled_bytes + 2 * MB,
        "lines_per_second": 2 * apache.lines_per_second + 5,
    }
    worse = [name for name, limit in limits.items() if getattr(subject, name) > limit]
    assert not worse, f"{worse} of {subject} against Apache Kafka's {apache}"
