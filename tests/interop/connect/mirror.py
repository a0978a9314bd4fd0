"""MirrorMaker: after Java's and before it, read by Java's library, and with Apache's broker."""

import os
import subprocess
from pathlib import Path

from harness import HERE, KAFKA, Apache, Ottla, sh, wait_for

BROKER = ["offsets.topic.num.partitions=1"]
JAVA = [KAFKA, "program", os.path.join(HERE, "clients", "mirror", "JavaMirror.java")]
EACH_SECOND = ["emit.checkpoints", "sync.group.offsets", "refresh.topics", "refresh.groups"]
FLOW = ["clusters=A,B", "A->B.enabled=true", "B->A.emit.heartbeats.enabled=false"]
FLOW += ["sync.group.offsets.enabled=true", "replication.factor=1", "B.offset.flush.interval.ms=500"]
FLOW += ["offset.storage.partitions=2", "status.storage.partitions=1"]
FLOW += [f"{activity}.interval.seconds=1" for activity in EACH_SECOND]
FLOW += [f"{kind}.storage.replication.factor=1" for kind in ("config", "offset", "status")]
FLOW += [f"{it}.topic.replication.factor=1" for it in ("checkpoints", "heartbeats", "offset-syncs")]


class Flow:
    """Copies the topic t, whose records are numbered, from A to B."""

    def __init__(self, suite, name, source, target):
        self.suite, self.count = suite, 0
        self.a, self.b = source(suite, f"{name}-a", *BROKER), target(suite, f"{name}-b", *BROKER)
        self.file = Path(suite.work, f"{name}.properties")
        servers = [f"A.bootstrap.servers={self.a.bootstrap}"]
        servers += [f"B.bootstrap.servers={self.b.bootstrap}"]
        self.file.write_text("\n".join([*FLOW, *servers]))
        self.tool(self.a, "topics", "--create", "--topic", "t", "--config", "retention.ms=123456789")

    def words(self, broker, *words):
        return [self.suite.tool("ottla"), *words, "--bootstrap-server", broker.bootstrap]

    def tool(self, broker, *words, **options):
        return sh(*self.words(broker, *words), **options)

    def java_env(self):
        return {**os.environ, "MORE_JARS": self.suite.jars("mirror")}

    def start_ours(self):
        words = [self.suite.tool("connect-mirror-maker"), str(self.file)]
        return self.suite.start(words, f"{self.file}.ottla.log")

    def start_javas(self):
        words = [*JAVA, "run", str(self.file)]
        return self.suite.start(words, f"{self.file}.java.log", self.java_env())

    def ask_java(self, verb, *words):
        return sh(*JAVA, verb, self.b.bootstrap, *words, env=self.java_env()).strip()

    def copy(self, count):
        """Writes records, and waits until B has all of them, each once and unchanged."""
        numbers = range(self.count, self.count + count)
        lines = "".join(f"h:{number}\tk{number}\t{number}\n" for number in numbers)
        parse = ["--property", "parse.key=true", "--property", "parse.headers=true"]
        self.tool(self.a, "console-producer", "--topic", "t", *parse, input=lines.encode())
        self.count += count
        wait_for(lambda: self.end() >= self.count, "the copies", 180, pause=0.2)
        assert self.end() == self.count
        assert self.records(self.b, "A.t") == self.records(self.a, "t")

    def end(self):
        if "A.t" not in self.tool(self.b, "topics", "--list").split():
            return 0
        return int(self.tool(self.b, "get-offsets", "--topic", "A.t").split(":")[-1])

    def records(self, broker, topic):
        words = ["console-consumer", "--topic", topic, "--partition", "0", "--offset", "0"]
        for part in ("timestamp", "key", "headers"):
            words += ["--property", f"print.{part}=true"]
        return self.tool(broker, *words, "--max-messages", str(self.count))

    def committed(self, group):
        words = self.words(self.b, "consumer-groups", "--describe", "--group", group)
        lines = subprocess.run(words, capture_output=True, text=True, check=False).stdout.split("\n")
        return next((int(line.split()[3]) for line in lines if line.startswith(group)), -1)

    def translate(self, group, offset):
        """Commits in A, and waits until the group is there in B."""
        words = ["--group", group, "--topic", "t", "--reset-offsets", "--to-offset", str(offset)]
        self.tool(self.a, "consumer-groups", *words, "--execute")
        wait_for(lambda: self.committed(group) >= offset, group, 120, pause=0.2)
        assert self.committed(group) <= offset

    def stop(self):
        self.a.stop()
        self.b.stop()


def end(process):
    process.terminate()
    process.wait(120)


def takeover(suite, name):
    flow = Flow(suite, name, Ottla, Ottla)
    javas = flow.start_javas()
    flow.copy(10_000)
    end(javas)
    ours = flow.start_ours()
    flow.copy(5_000)
    for offset in (1_000, 9_950, 10_000, 12_345, 15_000):
        flow.translate(f"at-{offset}", offset)
    assert flow.ask_java("translate", "at-1000") == "A.t-0 1000"
    end(ours)
    javas = flow.start_javas()
    # Java translates this by our last sync, because it has written none since.
    flow.translate("by-java", 15_000)
    flow.copy(1_000)
    end(javas)
    flow.stop()


def between(suite, name, source, target):
    flow = Flow(suite, name, source, target)
    ours = flow.start_ours()
    flow.copy(3_000)
    flow.translate("readers", 1_234)
    assert flow.ask_java("translate", "readers") == "A.t-0 1234"
    assert flow.ask_java("heartbeat") == "A->B"
    assert "retention.ms=123456789" in flow.tool(flow.b, "topics", "--describe", "--topic", "A.t")
    end(ours)
    log = Path(f"{flow.file}.ottla.log").read_text()
    assert "WARN" not in log, log
    flow.stop()


def connect_mirror(suite):
    for name, test, *arguments in (
        ("takeover", takeover),
        ("from-apache", between, Apache, Ottla),
        ("to-apache", between, Ottla, Apache),
    ):
        name = f"connect-mirror-{name}"
        suite.test(name, lambda test=test, given=(name, *arguments): test(suite, *given))
