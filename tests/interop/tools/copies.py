"""`ottla copy` with Apache Kafka as the target and as the source. kcat compares the records."""

import json
import os
import random
import subprocess
import time

from harness import Apache, Broker, Kcat, Ottla, Suite, sh, wait_for

ROWS = 200_000


def records(broker: Broker, topic: str) -> list[str]:
    """Returns what a reader of uncommitted records sees, in the order of each partition."""
    words = ["-C", "-e", "-q", "-X", "isolation.level=read_uncommitted", "-f", "%p %T %k %h %s\n"]
    lines = sh("kcat", "-b", broker.bootstrap, "-t", topic, *words).splitlines()
    return sorted(lines, key=lambda line: line.split(" ", 1)[0])


def copies(suite: Suite) -> None:
    def tool(name: str, broker: Broker, *words: str) -> list[str]:
        return [suite.tool("ottla"), name, "--bootstrap-server", broker.bootstrap, *words]

    def copy(broker: Broker, *words: str) -> list[str]:
        journals = [] if "--to-file" in words else ["--journal-dir", suite.work]
        return tool("copy", broker, *words, *journals, "--output", "json")

    def offset(broker: Broker, topic: str) -> str:
        rows = sh(*tool("consumer-groups", broker, "--describe", "--group", "g")).splitlines()
        return next(row[3] for row in map(str.split, rows) if row[:3] == ["g", topic, "0"])

    def write(broker: Broker, rows: int, *words: str) -> None:
        lines = "".join(f"key {row}\t{row:<200}\n" for row in range(rows)).encode()
        producer = ["kcat", "-P", "-b", broker.bootstrap, "-t", "t", "-K", "\t", "-H", "h=1"]
        sh(*producer, "-X", "batch.size=16384", *words, input=lines)

    def commit(broker: Broker, codec: str, total: int) -> None:
        """Writes a transaction and waits for its markers, which follow the coordinator's answer."""
        write(broker, 1000, "-z", codec, "-X", f"transactional.id={codec}")
        reader = ["kcat", "-C", "-b", broker.bootstrap, "-t", "t", "-e", "-q", "-f", "."]
        committed = ["-X", "isolation.level=read_committed"]
        wait_for(lambda: len(sh(*reader, *committed)) == total, "the markers", pause=0.1)

    def body() -> None:
        suite.client(Kcat)
        ours, apache = Ottla(suite, "copy-ottla"), Apache(suite, "copy-apache")
        stamped = ["--config", "message.timestamp.type=LogAppendTime"]
        sh(*tool("topics", ours, "--create", "--topic", "t", "--partitions", "3"))
        write(ours, ROWS)
        commit(ours, "zstd", ROWS + 1000)
        reset = ["--reset-offsets", "--execute", "--group", "g", "--topic", "t:0"]
        sh(*tool("consumer-groups", ours, *reset, "--to-offset", "1234"))

        there = copy(ours, "t", "--to-bootstrap-server", apache.bootstrap, *stamped)
        chance, kills = random.Random(1), 0
        # Each run lives a little longer, so the kills move through all phases of the copy.
        while True:
            with subprocess.Popen(there, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE) as run:
                time.sleep(0.02 * kills + chance.uniform(0, 0.05))
                if run.poll() is not None:
                    assert run.returncode == 0, run.communicate()[1]
                    break
                run.kill()
                kills += 1
        suite.note(f"killed {kills} times")
        assert records(apache, "t") == records(ours, "t"), "other records in Apache Kafka"
        assert offset(apache, "t") == "1234"
        assert "LogAppendTime" in sh(*tool("topics", apache, "--describe", "--topic", "t"))

        commit(apache, "lz4", ROWS + 2000)
        path = os.path.join(suite.work, "t.ottla")
        assert json.loads(sh(*copy(apache, "t", "--to-file", path)))["copied"]["records"] > ROWS
        sh(*copy(ours, "--from-file", path, "back"))
        assert records(ours, "back") == records(apache, "t"), "other records after the way back"
        assert offset(ours, "back") == "1234"
        apache.stop()
        ours.stop()

    suite.test("copy-to-apache-and-back", body)
