"""Runs examples/concurrent_service.rs through kills, shutdowns and rebalances, on ottla and on Apache Kafka."""

import signal
import subprocess

from harness import Apache, Ottla, Suite, sh, wait_for

RECORDS_PER_ROUND = 2000
#: A member that was killed is missed soon.
QUICK = [
    "group.min.session.timeout.ms=1000",
    "group.consumer.min.session.timeout.ms=1000",
    "group.consumer.session.timeout.ms=3000",
    "group.consumer.min.heartbeat.interval.ms=100",
    "group.consumer.heartbeat.interval.ms=200",
    "offsets.topic.num.partitions=2",
]
CLASSIC = ["session.timeout.ms=3000", "heartbeat.interval.ms=200"]
GROUPS = {
    "eager": CLASSIC,
    "cooperative": [*CLASSIC, "partition.assignment.strategy=cooperative-sticky"],
    "consumer": ["group.protocol=consumer"],
}


def run_group(suite: Suite, broker: Apache | Ottla, group: str) -> None:
    source, sink, log = f"in-{group}", f"out-{group}", f"{broker.log_path}.{group}"
    for topic in (source, sink):
        suite.create(broker, topic)
    program = [suite.example("concurrent_service"), broker.bootstrap, source, sink, group]
    running: list[subprocess.Popen[bytes]] = []

    def start() -> None:
        running.append(suite.start([*program, "auto.commit.interval.ms=20", *GROUPS[group]], log))

    def tool(name: str, *words: str, **options: bytes) -> str:
        return sh(suite.tool(f"kafka-{name}"), "--bootstrap-server", broker.bootstrap, *words, **options)

    def output() -> list[int]:
        assert all(it.poll() is None for it in running), f"an instance has ended; see {log}"
        lines = tool("console-consumer", "--topic", sink, "--from-beginning", "--exit-at-end")
        return [int(line) for line in lines.split()]

    def stop(with_signal: int) -> None:
        process = running.pop(0)
        process.send_signal(with_signal)
        code = process.wait(60)
        assert with_signal == signal.SIGKILL or code == 0, f"exit {code}; see {log}"

    def feed(first: int) -> int:
        """Writes a round of records, and waits until the first of them is processed."""
        end = first + RECORDS_PER_ROUND
        lines = "".join(f"{number}\t{number}\n" for number in range(first, end)).encode()
        tool("console-producer", "--topic", source, "--reader-property", "parse.key=true", input=lines)
        wait_for(lambda: max(output(), default=-1) >= first, f"records from {first} on", 120, pause=0.02)
        return end

    # Rebalances and shutdowns repeat no record.
    start()
    count = feed(0)
    start()
    count = feed(count)
    stop(signal.SIGTERM)
    wait_for(lambda: len(set(output())) == count, f"all {count} records", 120, pause=0.3)
    assert sorted(output()) == list(range(count)), "a record was repeated without a kill"

    # Kills skip no record.
    for _ in range(3):
        start()
        count = feed(count)
        stop(signal.SIGKILL)
    wait_for(lambda: set(output()) == set(range(count)), f"all {count} records", 120, pause=0.3)
    stop(signal.SIGINT)
    suite.note(f"{group}: {count} records, {len(output()) - count} repeated")


def run_groups(suite: Suite, name: str, kind: type[Apache | Ottla]) -> None:
    broker = kind(suite, name, *QUICK)
    for group in GROUPS:
        run_group(suite, broker, group)
    broker.stop()


def concurrent_service(suite: Suite) -> None:
    for kind in (Ottla, Apache):
        name = f"concurrent-service-on-{kind.__name__.lower()}"
        suite.test(name, lambda name=name, kind=kind: run_groups(suite, name, kind))
