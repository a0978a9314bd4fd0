"""A Streams application of ours on real processes: killed, beside Java's, and after Java's.

All cases run the word count of Kafka's quickstart without a cache. So the results of a word must be
1, 2, 3 and so on, and any record that counts twice or not at all shows."""

import collections
import itertools
import random
import shutil
import signal
import subprocess
import threading
import time
from pathlib import Path

from harness import HERE, KAFKA, Apache, Ottla, sh, wait_for

INPUT, OUTPUT, GROUP = "streams-plaintext-input", "streams-wordcount-output", "streams-wordcount"
SESSION_SECONDS = 3
#: A JVM on a busy machine needs minutes for its first result.
PATIENCE_SECONDS = 300
#: A member that is gone is missed soon.
QUICK = [
    f"group.streams.min.session.timeout.ms={SESSION_SECONDS * 1000}",
    f"group.streams.session.timeout.ms={SESSION_SECONDS * 1000}",
    "group.streams.min.heartbeat.interval.ms=200",
    "group.streams.heartbeat.interval.ms=200",
    "group.streams.initial.rebalance.delay.ms=0",
    "group.streams.assignment.interval.ms=0",
    "offsets.topic.num.partitions=2",
    "transaction.state.log.num.partitions=2",
]
#: So is its transaction, but only on our broker. Apache's would abort it while it starts, and then
#: writes no markers to partitions without a leader, where the transaction stays open for ever.
QUICK_ABORTS = "transaction.abort.timed.out.transaction.cleanup.interval.ms=500"
FORMAT = [
    *("--formatter-property", "print.key=true"),
    *("--formatter-property", "print.value=true"),
    *("--formatter-property", "key.deserializer=org.apache.kafka.common.serialization.StringDeserializer"),
    *("--formatter-property", "value.deserializer=org.apache.kafka.common.serialization.LongDeserializer"),
]


class Instance:
    """One place where the application runs: its properties, its state directory and its process."""

    def __init__(self, case, name, *properties, is_java=False):
        self.suite, folder = case.suite, Path(case.suite.folder(f"{case.name}-{name}"))
        folder.mkdir()
        self.state, self.log, file = folder / "state", folder / "log", folder / "properties"
        lines = [f"bootstrap.servers={case.broker.bootstrap}", f"state.dir={self.state}"]
        lines += ["processing.guarantee=exactly_once_v2", "repartition.purge.interval.ms=1000"]
        lines += [f"transaction.timeout.ms={10_000 if is_java else SESSION_SECONDS * 1000}"]
        file.write_text("\n".join([*lines, *properties, ""]))
        java = [KAFKA, "program", f"{HERE}/streams/StreamsWordCount.java"]
        self.words = [*(java if is_java else [self.suite.example("word_count_demo")]), str(file)]
        self.is_java = is_java
        self.start()

    def start(self):
        self.process = self.suite.start(self.words, self.log)

    def runs(self):
        assert self.process.poll() is None, f"{self.log}:\n{self.log.read_text()[-1500:]}"
        return True

    def kill(self):
        self.runs()
        self.process.kill()
        self.process.wait()

    def stop(self):
        self.runs()
        self.process.terminate()
        code = self.process.wait(60)
        assert self.is_java or code == 0, f"exit {code}\n{self.log.read_text()[-1500:]}"


class Case:
    """A broker with the two topics, and lines that keep arriving while the case is entered."""

    def __init__(self, suite, name, kind, *overrides):
        suite.example("word_count_demo")
        self.suite, self.name, self.kind, self.overrides = suite, name, kind, [*QUICK, *overrides]
        self.overrides += [QUICK_ABORTS] if kind is Ottla else []
        self.broker = kind(suite, name, *self.overrides)
        for topic in (INPUT, OUTPUT):
            suite.create(self.broker, topic)
        self.instances = []
        self.is_fed, self.is_broker_down = threading.Event(), False
        self.feeder = threading.Thread(target=self.feed)

    def __enter__(self):
        self.feeder.start()
        return self

    def __exit__(self, *_):
        self.is_fed.set()
        for process in [*(it.process for it in self.instances), self.broker.process]:
            process.kill()
            process.wait()

    def words(self, tool, *words):
        return [self.suite.tool(f"kafka-{tool}"), "--bootstrap-server", self.broker.bootstrap, *words]

    def instance(self, name, *properties, is_java=False):
        self.instances.append(Instance(self, name, *properties, is_java=is_java))
        return self.instances[-1]

    def feed(self):
        words = self.words("console-producer", "--topic", INPUT, "--reader-property", "parse.key=true")
        producer = subprocess.Popen(words, stdin=subprocess.PIPE, stderr=subprocess.DEVNULL, bufsize=0)
        self.suite.processes.append(producer)
        numbers, chance = itertools.count(), random.Random(1)
        while not self.is_fed.wait(0.02):
            if self.is_broker_down:
                continue  # Apache's broker may take a minute to return, and a backlog tests nothing.
            lines = (f"{next(numbers)}\tw{chance.randrange(20)} w{chance.randrange(2000)}\n" for _ in range(4))
            producer.stdin.write("".join(lines).encode())
        producer.stdin.close()
        producer.wait()

    def read(self, topic, *words):
        committed = ["--command-property", "isolation.level=read_committed"]
        return sh(*self.words("console-consumer", "--topic", topic, "--from-beginning", "--exit-at-end", *committed, *words))

    def ends(self):
        lines = sh(*self.words("get-offsets", "--topic", OUTPUT)).split()
        return [int(line.rsplit(":", 1)[1]) for line in lines]

    def works(self, *instances):
        """Waits until every partition of the output has grown, by more than a marker or two."""
        before = self.ends()

        def has_grown():
            return all(it.runs() for it in instances) and all(new > old + 8 for old, new in zip(before, self.ends()))

        wait_for(has_grown, "new results in every partition", PATIENCE_SECONDS, pause=0.05)

    def shares(self, *instances):
        """Waits until each instance has an active task."""

        def all_have_tasks():
            words = self.words("streams-groups", "--describe", "--group", GROUP, "--members")
            members = subprocess.run(words, capture_output=True, text=True, check=False).stdout
            return all(it.runs() for it in instances) and members.count("ACTIVE: ") >= len(instances)

        wait_for(all_have_tasks, "tasks for every instance", PATIENCE_SECONDS, pause=0.3)

    def kill_between_commits(self):
        """Apache's broker may load a prepared commit while its partitions have no leader. It then
        writes no markers, and the producer's next abort takes the acknowledged records back."""

        def has_no_prepared():
            return "Prepare" not in sh(*self.words("transactions", "list"))

        for instance in self.instances:
            instance.process.send_signal(signal.SIGSTOP)
        # The second look follows the requests that were on their way during the first.
        for _ in range(2):
            wait_for(has_no_prepared, "the markers of all commits", PATIENCE_SECONDS)
        self.broker.stop(signal.SIGKILL)
        for instance in self.instances:
            instance.process.send_signal(signal.SIGCONT)

    def kill_broker(self):
        if self.kind is Ottla:
            self.broker.stop(signal.SIGKILL)
        else:
            self.kill_between_commits()
        self.is_broker_down = True
        if self.kind is Ottla:
            self.broker.start()
        else:
            self.broker = Apache(self.suite, self.name, *self.overrides, port=self.broker.port)
        self.is_broker_down = False

    def check(self, *instances):
        """Ends the input, and compares all results with it."""
        self.is_fed.set()
        self.feeder.join()
        wanted = collections.Counter(self.read(INPUT).split())

        def results():
            return [line.split("\t") for line in self.read(OUTPUT, *FORMAT).splitlines()]

        def is_complete():
            return all(it.runs() for it in instances) and len(results()) >= wanted.total()

        wait_for(is_complete, f"{wanted.total()} results", PATIENCE_SECONDS, pause=0.3)
        for instance in instances:
            instance.stop()
        found = collections.defaultdict(list)
        for word, count in results():
            found[word].append(int(count))
        for word in wanted.keys() | found.keys():
            assert found[word] == list(range(1, wanted[word] + 1)), f"{word} came {wanted[word]} times, but has the results {found[word]}"
        self.suite.note(f"{wanted.total()} words, each counted once")


def kills(suite, name, kind, count):
    """Two processes stay exact. Apache's broker takes long to start, so it dies less often."""
    more = ["process", "broker", "process"] * 3 if kind is Ottla else ["process"] * 9
    faults = itertools.cycle(["process", "broker", "process and its state", "pause", "both processes", *more])
    with Case(suite, name, kind, "group.streams.num.standby.replicas=1") as case:
        # So little memory that the state is in files.
        pair = [case.instance(it, "statestore.memory.max.bytes=262144") for it in ("a", "b")]
        case.shares(*pair)
        for fault in itertools.islice(faults, count):
            case.works(*pair)
            time.sleep(random.random() * 0.1)
            victim = random.choice(pair)
            if fault == "broker":
                case.kill_broker()
            elif fault == "pause":
                victim.process.send_signal(signal.SIGSTOP)
                case.works(*pair)
                victim.process.send_signal(signal.SIGCONT)
            else:
                for instance in pair if fault == "both processes" else [victim]:
                    instance.kill()
                    if fault == "process and its state":
                        shutil.rmtree(instance.state)
                    instance.start()
        case.works(*pair)
        case.check(*pair)


def takeover(suite):
    """Ours goes on where a Java application in a classic group was killed, and Java's after ours."""
    with Case(suite, "streams-takeover", Ottla) as case:
        java = case.instance("java", "consumer.session.timeout.ms=6000", "consumer.heartbeat.interval.ms=1000", is_java=True)
        case.works(java)
        java.kill()
        ours = case.instance("ours")
        case.works(ours)
        case.works(ours)
        ours.stop()
        java = case.instance("java-again", "group.protocol=streams", is_java=True)
        case.works(java)
        case.check(java)


def shared_group(suite, name, kind):
    """A Java member and ours work in one group, and are killed in turn."""
    with Case(suite, name, kind) as case:
        pair = [case.instance("java", "group.protocol=streams", is_java=True), case.instance("ours")]
        for victim, other in (pair, pair[::-1]):
            case.shares(*pair)
            case.works(*pair)
            victim.kill()
            case.works(other)
            victim.start()
        case.check(*pair)


def quickstart(suite):
    """The steps of Kafka's Streams quickstart, with our WordCountDemo and the broker's defaults."""
    demo, broker = suite.example("word_count_demo"), Ottla(suite, "streams-quickstart")
    at = ["--bootstrap-server", broker.bootstrap]
    create = [suite.tool("kafka-topics"), "--create", *at, "--replication-factor", "1", "--partitions", "1"]
    sh(*create, "--topic", INPUT)
    sh(*create, "--topic", OUTPUT, "--config", "cleanup.policy=compact")
    file, shown = Path(f"{broker.dir}.properties"), Path(f"{broker.dir}.shown")
    file.write_text(f"bootstrap.servers={broker.bootstrap}\nstate.dir={broker.dir}.state\n")
    app = suite.start([demo, str(file)], f"{broker.dir}.app.log")
    with shown.open("wb") as out:
        words = [suite.tool("kafka-console-consumer"), *at, "--topic", OUTPUT, "--from-beginning", *FORMAT]
        consumer = subprocess.Popen(words, stdout=out, stderr=subprocess.DEVNULL)
    suite.processes.append(consumer)
    wanted = []
    for line, results in (
        ("all streams lead to kafka", "all 1 streams 1 lead 1 to 1 kafka 1"),
        ("hello kafka streams", "hello 1 kafka 2 streams 2"),
        ("join kafka summit", "join 1 kafka 3 summit 1"),
    ):
        sh(suite.tool("kafka-console-producer"), *at, "--topic", INPUT, input=f"{line}\n".encode())
        wanted += results.split()
        wait_for(lambda wanted=wanted: len(shown.read_text().split()) >= len(wanted), f"the counts of {line!r}", pause=0.05)
        assert shown.read_text().split() == wanted, shown.read_text()
    consumer.terminate()
    app.send_signal(signal.SIGINT)
    assert app.wait(60) == 0, "Ctrl-C ends the application without an error"
    broker.stop()


def streams_kills(suite):
    suite.test("streams-quickstart", lambda: quickstart(suite))
    suite.test("streams-few-kills", lambda: kills(suite, "streams-few-kills", Ottla, 3))
    suite.test("streams-takeover", lambda: takeover(suite))
    for kind in (Ottla, Apache):
        for name, body in (("kills", lambda *given: kills(*given, suite.kills)), ("shared-group", shared_group)):
            test = f"streams-{name}-on-{kind.__name__.lower()}"
            suite.test(test, lambda body=body, test=test, kind=kind: body(suite, test, kind))
