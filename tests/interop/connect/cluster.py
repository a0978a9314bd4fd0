"""Workers of Connect in a group: beside Apache's, after Apache's, on Apache's broker, and killed.

Every source writes exactly once, so its topic must equal its file. A file sink repeats lines after
a kill, so its file must equal the source's when each line counts once.
"""

import os
import random
import signal
import threading
import time
from pathlib import Path

from harness import Apache, Ottla, sh, wait_for
from harness.connect import ApacheWorker, Worker, path_of

BROKER = ["group.min.session.timeout.ms=1000", "offsets.topic.num.partitions=1"]
BROKER += ["transaction.state.log.num.partitions=1"]
WORKER = ["exactly.once.source.support=enabled"]
WORKER += ["consumer.session.timeout.ms=2000", "consumer.heartbeat.interval.ms=300"]
QUICK = [*WORKER, "session.timeout.ms=2000", "heartbeat.interval.ms=200"]


class Pipes:
    """Two files, each with a source, a topic and a sink."""

    def __init__(self, suite, name, broker, worker):
        self.suite, self.broker, self.dir = suite, broker, Path(suite.folder(f"{name}-files"))
        self.dir.mkdir()
        self.lines, self.topics = [], ["left", "right"]
        self.names = [f"{kind}-{topic}" for kind in ("from", "to") for topic in self.topics]
        self.append(10)
        for topic in self.topics:
            source = {"connector.class": "FileStreamSource", "topic": topic}
            worker.put(f"from-{topic}", {**source, "file": str(self.dir / f"{topic}.in")})
            sink = {"connector.class": "FileStreamSink", "topics": topic}
            sink["consumer.override.isolation.level"] = "read_committed"
            worker.put(f"to-{topic}", {**sink, "file": str(self.dir / f"{topic}.out")})

    def append(self, count):
        lines = [f"line {len(self.lines) + number} of the file" for number in range(count)]
        for topic in self.topics:
            with open(self.dir / f"{topic}.in", "a") as file:
                file.write("".join(f"{line}\n" for line in lines))
        self.lines += lines

    def wait_until_on(self, *workers):
        """Waits until all connectors and tasks run, on exactly these workers."""

        def places():
            statuses = [workers[0].status(name) for name in self.names]
            if not all(status and status["tasks"] for status in statuses):
                return None
            tasks = {(it["state"], it["worker_id"]) for each in statuses for it in each["tasks"]}
            connectors = {
                (it["connector"]["state"], it["connector"]["worker_id"]) for it in statuses
            }
            return tasks if tasks == connectors else None

        wanted = {("RUNNING", f"127.0.0.1:{worker.port}") for worker in workers}
        wait_for(lambda: places() == wanted, f"the tasks to be {wanted}", 120, pause=0.1)

    def check(self):
        """Appends lines, and compares the topics and the sinks with the sources."""
        self.append(100)
        for topic in self.topics:
            sink = self.dir / f"{topic}.out"

            def is_complete(sink=sink):
                return sink.exists() and sink.read_text().endswith(f"{self.lines[-1]}\n")

            wait_for(is_complete, f"the last line in {sink}", 120, pause=0.1)
            assert list(dict.fromkeys(sink.read_text().splitlines())) == self.lines, (
                f"{sink} differs"
            )
            words = [
                "--bootstrap-server",
                self.broker.bootstrap,
                "--topic",
                topic,
                "--from-beginning",
            ]
            words += ["--isolation-level", "read_committed", "--max-messages", str(len(self.lines))]
            records = sh(self.suite.tool("kafka-console-consumer"), *words).splitlines()
            assert records == self.lines, f"the topic {topic} differs from its file"


def change_through(worker, pipes):
    """Makes each source's worker send task configs and a fencing to the leader."""
    for topic in pipes.topics:
        # After a full batch, Java's file source keeps the other lines until its file grows.
        name, size = f"from-{topic}", str(2000 + len(pipes.lines))
        worker.ask("PATCH", path_of(name, "config"), {"batch.size": size})

        def has_new_tasks(name=name, size=size):
            tasks = worker.attempt("GET", path_of(name, "tasks"))
            return tasks and tasks[0]["config"].get("batch.size") == size

        wait_for(has_new_tasks, f"new task configs of {name}", pause=0.1)
    pipes.check()
    for name in pipes.names:
        worker.ask("POST", path_of(name, "tasks", "0", "restart"))
    pipes.check()


def mixed(suite, name, *properties):
    """Apache's worker leads first, and then ours."""
    broker, properties = Ottla(suite, name, *BROKER), [*WORKER, *properties]
    theirs = ApacheWorker(suite, f"{name}-apache", broker, *properties, group="mixed")
    ours = Worker(suite, f"{name}-ottla", broker, *properties, group="mixed")
    pipes = Pipes(suite, name, broker, ours)
    pipes.wait_until_on(ours, theirs)
    change_through(ours, pipes)
    theirs.kill()
    pipes.wait_until_on(ours)
    pipes.check()
    theirs.start()
    pipes.wait_until_on(theirs, ours)
    leaders = [line for line in ours.said().splitlines() if "the leader of the group" in line]
    assert theirs.url in leaders[0] and ours.url in leaders[-1], leaders
    change_through(theirs, pipes)
    ours.kill()
    pipes.wait_until_on(theirs)
    pipes.check()
    theirs.kill()
    broker.stop()


def takeover(suite, name):
    """Our worker goes on where Apache's has stopped, and then Apache's goes on again."""
    broker = Ottla(suite, name, *BROKER)
    theirs = ApacheWorker(suite, f"{name}-apache", broker, *WORKER, group="taken")
    pipes = Pipes(suite, name, broker, theirs)
    idle = {"connector.class": "FileStreamSink", "topics": "idle", "file": str(pipes.dir / "idle")}
    for connector, verb, state in (("paused", "pause", "PAUSED"), ("stopped", "stop", "STOPPED")):
        theirs.run(connector, idle)
        theirs.ask("PUT", path_of(connector, verb))
        theirs.wait_for_state(connector, state)
    theirs.run("deleted", idle)
    theirs.delete("deleted")
    pipes.check()
    paths = [path_of(name, part) for name in pipes.names for part in ("config", "topics")]
    paths += [path_of("from-left", "offsets")]
    known = [theirs.ask("GET", path) for path in paths]
    theirs.stop()
    ours = Worker(suite, f"{name}-ottla", broker, *WORKER, group="taken")
    assert ours.ask("GET", "/connectors") == sorted([*pipes.names, "paused", "stopped"])
    assert [ours.ask("GET", path) for path in paths] == known
    ours.wait_for_state("paused", "PAUSED")
    ours.wait_for_state("stopped", "STOPPED")
    change_through(ours, pipes)
    ours.stop()
    theirs.start()
    pipes.wait_until_on(theirs)
    pipes.check()
    theirs.kill()
    broker.stop()


def under_kills(suite, name, kind_of_broker, kills):
    """Kills one of three workers after the other while lines arrive. Some first become zombies."""
    broker = kind_of_broker(suite, name, *BROKER)
    workers = [
        Worker(suite, f"{name}-{number}", broker, *QUICK, group="killed") for number in range(3)
    ]
    pipes = Pipes(suite, name, broker, workers[0])
    pipes.wait_until_on(*workers)
    dice, is_over = random.Random(os.environ.get("SEED", "1")), threading.Event()

    def load():
        while not is_over.wait(0.02):
            pipes.append(20)

    loader = threading.Thread(target=load)
    loader.start()
    try:
        for number in range(kills):
            victim = dice.choice(workers)
            others = [worker for worker in workers if worker is not victim]
            time.sleep(dice.random() / 2)
            if number % 10 == 9:
                victim.process.send_signal(signal.SIGSTOP)
                pipes.wait_until_on(*others)
                victim.process.send_signal(signal.SIGCONT)
                time.sleep(dice.random())
            victim.kill()
            if number % 3 == 0:
                pipes.wait_until_on(*others)
            victim.start()
    finally:
        is_over.set()
        loader.join()
    pipes.wait_until_on(*workers)
    pipes.check()
    suite.note(f"{kills} kills, {len(pipes.lines)} lines in each of two files")
    assert [worker.stop() for worker in workers] == [0, 0, 0]
    broker.stop()


def quick_return(suite, name):
    """A worker that was killed joins at once, where its old session would last for half an hour."""
    broker = Ottla(suite, name, *BROKER)
    slow = ["session.timeout.ms=1800000", "rebalance.timeout.ms=1800000"]
    worker = Worker(suite, f"{name}-ottla", broker, *WORKER, *slow, group="quick")
    pipes = Pipes(suite, name, broker, worker)
    pipes.check()
    worker.kill()
    worker.start()
    pipes.check()
    worker.stop()
    broker.stop()


def connect_cluster(suite):
    for name, test, *arguments in (
        ("few-kills", under_kills, Ottla, 2),
        ("quick-return", quick_return),
        ("kills", under_kills, Ottla, suite.kills),
        ("on-apache", under_kills, Apache, 10),
        ("mixed", mixed),
        ("mixed-eager", mixed, "connect.protocol=eager"),
        ("takeover", takeover),
    ):
        name = f"connect-cluster-{name}"
        suite.test(name, lambda test=test, given=(name, *arguments): test(suite, *given))
