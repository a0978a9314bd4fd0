"""Reads the aged topics with third-party share consumers, which take five records at a time.

Each program in clients/aged takes a bootstrap server, a group, an acquire mode and the topics. It
reads each topic up to the key `last`, and prints `TOPIC offset key value` for each record.
"""

from harness import KAFKA, Suite, sh

from .history import History
from .readers import PROGRAMS, expect_lines, output_of, visible_records
from .wire import EARLIEST

#: The acquire mode and the isolation level of each group that a client reads with.
SHARE_READERS = {
    "java": (("batch_optimized", "read_uncommitted"), ("record_limit", "read_committed")),
    "librdkafka": (("batch_optimized", "read_committed"),),
}


def command(suite: Suite, reader: str) -> list[str]:
    if reader == "java":
        suite.need_java()
        return [KAFKA, "program", f"{PROGRAMS}/AgedShareReader.java"]
    return [suite.python(), f"{PROGRAMS}/share_reader.py"]


def check_share_reader(suite: Suite, reader: str, history: History) -> None:
    server = ("--bootstrap-server", history.broker.bootstrap)
    names = [topic.name for topic in history.topics]

    for mode, isolation in SHARE_READERS[reader]:
        group = f"{reader}-{mode}"
        configs = f"share.auto.offset.reset=earliest,share.isolation.level={isolation}"
        sh(suite.tool("kafka-configs"), *server, "--alter", "--group", group, "--add-config", configs)

        output = output_of(*command(suite, reader), history.broker.bootstrap, group, mode, *names)
        by_topic = sorted(output.splitlines(), key=lambda line: line.split()[0])
        expect_lines(by_topic, expected_lines(history, isolation))

        described = sh(suite.tool("kafka-share-groups"), *server, "--describe", "--group", group)
        lags = [line.split()[-1] for line in described.splitlines() if line.startswith(group)]
        assert lags == ["0"] * len(names), described


def expected_lines(history: History, isolation: str) -> list[str]:
    lines = []
    for topic in sorted(history.topics, key=lambda topic: topic.name):
        start = history.offset(topic, EARLIEST)
        for record in visible_records(history.stored_batches(topic), isolation == "read_uncommitted"):
            if record.offset >= start:
                lines.append(f"{topic.name} {record.offset} {record.key.decode()} {(record.value or b'').decode()}")
    return lines
