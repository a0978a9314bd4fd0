"""Connectors of jars behind our port: in a worker of Apache's that ours starts, or that exists.

Every source writes exactly once, so its topic must have each record once after kills and moves.
"""

import json
import os
import re
import signal
import ssl
import subprocess
import threading
import urllib.request
from contextlib import contextmanager
from pathlib import Path

from harness import HERE, KAFKA_VERSION, Ottla, sh, wait_for
from harness.connect import STRINGS, ApacheWorker, Worker, path_of

BROKER = ["group.min.session.timeout.ms=1000", "offsets.topic.num.partitions=1"]
BROKER += ["transaction.state.log.num.partitions=1", "num.partitions=1"]
WORKER = ["exactly.once.source.support=enabled", "plugin.discovery=service_load"]
WORKER += ["consumer.isolation.level=read_committed", "consumer.session.timeout.ms=6000"]
QUICK_JVM = {**os.environ, "KAFKA_HEAP_OPTS": "-Xmx256M -XX:+UseSerialGC -XX:TieredStopAtLevel=1"}
PIN = "right-7c1d9e42"
NUMBERS = {"connector.class": "demo.Numbers", "topic": "numbers", "count": "20", "pin": PIN}
SAME = {"transforms": "same", "transforms.same.type": "demo.Numbers$Same"}
CONVERTERS = {"key.converter": STRINGS, "value.converter": STRINGS}
SLOW = 240


def apaches_jars():
    home = os.environ.get("KAFKA_JARS", Path.home() / ".cache/ottla-interop/kafka")
    return Path(home, KAFKA_VERSION)


def plugin_path(suite, name):
    suite.need_java()
    suite.need("javac")
    plugins = Path(suite.folder(f"{name}-plugins"))
    services = plugins / "demo/META-INF/services"
    services.mkdir(parents=True)
    package = "org.apache.kafka.connect"
    (services / f"{package}.source.SourceConnector").write_text("demo.Numbers\n")
    (services / f"{package}.transforms.Transformation").write_text("demo.Numbers$Same\n")
    source = Path(HERE, "connect/jar/Numbers.java")
    sh("javac", "-proc:none", "-d", plugins / "demo", "-cp", f"{apaches_jars()}/*", source)
    return f"plugin.path={plugins}"


def command(suite, worker, *words):
    words = [suite.tool("ottla"), "connect", *words, "--url", worker.url]
    return subprocess.run(words, capture_output=True, text=True, check=False)


def move(suite, worker, *words):
    done = command(suite, worker, "move", *words)
    assert done.returncode == 0, done.stderr
    return done.stdout


def runtime(worker, name):
    return worker.ask("GET", path_of(name, "status"))["connector"].get("runtime", "native")


def assert_topic(suite, broker, topic, expected):
    words = ["--bootstrap-server", broker.bootstrap, "--topic", topic, "--from-beginning"]
    words += ["--isolation-level", "read_committed", "--max-messages", str(len(expected))]
    assert sh(suite.tool("kafka-console-consumer"), *words).splitlines() == expected, topic


class Pipe:
    """A file, a source, a topic, a sink and another file."""

    def __init__(self, suite, name, broker, topic):
        self.suite, self.broker, self.topic, self.lines = suite, broker, topic, []
        folder = Path(suite.folder(f"{name}-{topic}"))
        folder.mkdir()
        self.input, self.output = folder / "in", folder / "out"
        self.source = {"connector.class": "FileStreamSource", "topic": topic}
        self.source["file"] = str(self.input)
        self.sink = {"connector.class": "FileStreamSink", "topics": topic, "file": str(self.output)}
        self.append()

    def append(self):
        self.lines.append(f"line {len(self.lines)}")
        with open(self.input, "a") as file:
            file.write(f"{self.lines[-1]}\n")

    @contextmanager
    def growing(self):
        is_over = threading.Event()

        def grow():
            while not is_over.wait(0.1):
                self.append()

        thread = threading.Thread(target=grow)
        thread.start()
        try:
            yield
        finally:
            is_over.set()
            thread.join()

    def check(self):
        self.append()
        last = f"{self.lines[-1]}\n"
        wait_for(
            lambda: self.output.exists() and self.output.read_text().endswith(last),
            f"the last line in {self.output}",
            SLOW,
        )
        assert self.output.read_text().splitlines() == self.lines, f"{self.output} differs"


def jvm_of(worker):
    return int(re.findall(r"started Java's worker as process (\d+)", worker.said())[-1])


def has_ended(process):
    try:
        return ") Z " in Path(f"/proc/{process}/stat").read_text()
    except OSError:
        return True


def file_of(jvm):
    return Path(Path(f"/proc/{jvm}/cmdline").read_text().split("\0")[-2])


def check_port_of_child(jvm):
    """The child's port is on the loopback address, and refuses a client without its key."""
    file = file_of(jvm)
    assert file.parent.stat().st_mode & 0o077 == 0
    url = re.search("^listeners=(.*)", file.read_text(), re.MULTILINE)[1].replace("\\u003a", ":")
    assert url.startswith("https://127.0.0.1:")
    trusting = ssl.create_default_context()
    trusting.check_hostname, trusting.verify_mode = False, ssl.CERT_NONE
    opener = urllib.request.build_opener(
        urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=trusting)
    )
    try:
        opener.open(f"{url}/connectors", timeout=60)
    except OSError as error:
        assert not isinstance(error, urllib.error.HTTPError) and "refused" not in str(error), error
    else:
        raise AssertionError("the child's port admits anybody")


def check_secrets(worker):
    """No answer has the pin, and a config that is sent back keeps it."""
    config = worker.ask("GET", path_of("numbers", "config"))
    assert config["pin"] == "[hidden]" and config["count"] == "20", config
    validation = "/connector-plugins/demo.Numbers/config/validate"
    answers = [worker.ask("PUT", validation, config)]
    assert answers[0]["error_count"] == 0
    answers += [worker.ask("PUT", path_of("numbers", "config"), {**config, "count": "30"})]
    answers += [worker.ask("PATCH", path_of("numbers", "config"), {"count": "40"})]
    answers += [worker.ask("GET", path_of("numbers", *below)) for below in ([], ["tasks"])]
    answers += [worker.ask("GET", "/connectors?expand=info&expand=status")]
    assert PIN not in json.dumps(answers)
    assert "[hidden]" in worker.refusal("numbers", {**config, "server.url": "http://elsewhere"})
    assert "[hidden]" in worker.refusal("other", {**config, "name": "other"})

    wrong = {**NUMBERS, **SAME, "pin": "wrong-55aa66bb", "transforms.same.word": "word-12345678"}
    worker.put("wrong", wrong)
    assert "wrong pin [hidden]" in worker.wait_for_failure("wrong", SLOW)
    listed = json.dumps(worker.ask("GET", "/connectors?expand=info&expand=status"))
    assert "wrong-55aa66bb" not in listed and "word-12345678" not in listed
    worker.delete("wrong")


def check_one_name_space(worker, pipe):
    for name, config in (("numbers", pipe.source), ("to-lines", NUMBERS)):
        status, answer = worker.call("POST", "/connectors", {"name": name, "config": config})
        assert status == 409 and "already exists" in answer["message"], answer


def check_shown_as_away(worker, name, names):
    assert worker.ask("GET", "/connectors") == names
    listed = worker.ask("GET", "/connectors?expand=info&expand=status")
    assert sorted(listed) == names and PIN not in json.dumps(listed)
    for status in (listed[name]["status"], worker.ask("GET", path_of(name, "status"))):
        parts = [status["connector"], *status["tasks"]]
        assert all(it["state"] == "UNASSIGNED" and "Java" in it["trace"] for it in parts), status


def metrics(worker):
    return sh("curl", "-s", f"{worker.url}/metrics")


def child(suite, name):
    broker = Ottla(suite, name, *BROKER)
    properties = [*WORKER, plugin_path(suite, name), f"java.kafka.libs={apaches_jars()}"]

    def start(suffix):
        return Worker(suite, f"{name}-{suffix}", broker, *properties, group="g", env=QUICK_JVM)

    first = start("first")
    pipe = Pipe(suite, name, broker, "lines")
    first.run("from-lines", pipe.source)
    first.run("to-lines", pipe.sink)
    wait_for(lambda: "Java's worker is ready" in first.said(), "Java's worker", SLOW)
    second = start("second")

    # Through a follower, all is as through the leader.
    second.put("numbers", NUMBERS)
    second.wait_for_state("numbers", "RUNNING", seconds=SLOW)
    names = ["from-lines", "numbers", "to-lines"]
    assert [runtime(second, it) for it in names] == ["native", "java", "native"]
    assert first.ask("GET", "/connectors") == second.ask("GET", "/connectors") == names
    classes = [it["class"] for it in second.ask("GET", "/connector-plugins")]
    assert "demo.Numbers" in classes and len(set(classes)) == len(classes), classes
    typo = {"connector.class": "FileStreamSourseConnector"}
    assert "Did you mean" in second.refusal("typo", typo)
    assert "Neither" in second.refusal("nowhere", {"connector.class": "no.such.Thing"})
    assert "connect move" in second.refusal("from-lines", {**pipe.source, **SAME})
    assert "transactional ids" in second.refusal("java-numbers", pipe.source)
    avro = {"value.converter": "io.confluent.connect.avro.AvroConverter"}
    assert "AvroConverter of value.converter" in second.refusal("avro", {**NUMBERS, **avro})
    assert "cannot address" in second.refusal("a/b", NUMBERS)
    assert "keeps no ledger" in command(suite, second, "ledger", "numbers").stderr
    assert "stays where it is" in command(suite, second, "move", "numbers").stderr
    assert 'java_task_status{connector="numbers",task="0",status="running"} 1' in metrics(first)
    check_secrets(second)
    wait_for(lambda: "IllegalArgumentException: wrong pin" in first.said(), "the task's error")
    assert "wrong-55aa66bb" not in first.said()
    check_one_name_space(second, pipe)
    check_port_of_child(jvm_of(first))
    assert "started Java's worker" not in second.said()

    # Java's worker is killed.
    second.ask("PATCH", path_of("numbers", "config"), {"count": "500"})
    # The state is RUNNING before the change too. A JVM that is killed while it stores the change
    # leaves a transaction open, and nobody can read to the end of its config topic for a minute.
    done = [{"next": 500}]
    wait_for(lambda: [it["offset"] for it in second.offsets("numbers")] == done, "the change", SLOW)
    killed = jvm_of(first)
    os.kill(killed, signal.SIGKILL)
    wait_for(lambda: jvm_of(first) != killed, "another JVM")
    with frozen(jvm_of(first)):
        for worker in (first, second):
            check_shown_as_away(worker, "numbers", names)
        check_one_name_space(second, pipe)
        assert "java_worker_up 0" in metrics(first) and "failures_total 1" in metrics(first)
        pipe.check()
    second.wait_for_state("numbers", "RUNNING", seconds=SLOW)

    # Connectors move there and back while records flow.
    with pipe.growing():
        move(suite, second, "from-lines", "to-lines", "--java")
        assert {runtime(second, it) for it in names} == {"java"}
        wait_for_more(pipe)
        move(suite, second, "from-lines", "to-lines")
        assert [runtime(second, it) for it in names] == ["native", "java", "native"]
    pipe.check()
    assert "already" in move(suite, second, "to-lines")
    words = ["--bootstrap-server", broker.bootstrap, "describe", "--transactional-id"]
    fenced = sh(suite.tool("kafka-transactions"), *words, "g-java-from-lines-0")
    assert "Empty" in fenced, fenced

    # Our leader is killed. Its child ends with it, and the other worker starts one.
    first.ask("PUT", path_of("to-lines", "stop"))
    second.wait_for_state("to-lines", "STOPPED")
    second.ask("PATCH", path_of("numbers", "config"), {"count": "1000"})
    second.put("wrong", {**NUMBERS, "pin": "wrong-77cc88dd"})
    second.wait_for_failure("wrong", SLOW)
    names.append("wrong")
    jvm = jvm_of(first)
    folder = file_of(jvm).parent
    first.kill()
    wait_for(lambda: has_ended(jvm) and not folder.exists(), "the end of the child")
    check_shown_as_away(second, "numbers", names)
    second.wait_for_state("numbers", "RUNNING", seconds=SLOW)
    # This worker knows the pin only from the stored config.
    wait_for(lambda: "Exception: wrong pin" in second.said(), "the task's error", SLOW)
    assert "wrong-77cc88dd" not in second.said()
    second.ask("PUT", path_of("to-lines", "resume"))
    pipe.check()
    assert_topic(suite, broker, "numbers", [str(number) for number in range(1000)])
    assert second.offsets("numbers")[0]["offset"] == {"next": 1000}
    jvm = jvm_of(second)
    assert second.stop() == 0 and has_ended(jvm)

    forgetful = Worker(suite, f"{name}-forgetful", broker, *WORKER, group="g")
    wait_for(lambda: "jars in the topic g-config-java" in forgetful.said(), "the warning")
    forgetful.stop()
    broker.stop()


@contextmanager
def frozen(process):
    os.kill(process, signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(process, signal.SIGCONT)


def wait_for_more(pipe):
    """Waits until a line that is written after this call has arrived."""
    count = len(pipe.lines)
    wait_for(lambda: pipe.output.read_text().count("\n") > count + 1, "more lines", SLOW)


def check_verdicts(suite, apache):
    before = apache.ask("GET", "/connectors?expand=info")
    done = sh(suite.tool("ottla"), "connect", "check", apache.url, "--output", "json")
    verdicts = {it["name"]: it for it in json.loads(done)}
    runs = {name: it["runs"] for name, it in verdicts.items()}
    assert runs == {"from-lines": "native", "to-lines": "native", "numbers": "jar", "same": "jar"}
    assert verdicts["same"]["reasons"] == ["ottla lacks demo.Numbers$Same."]
    assert PIN not in done and apache.ask("GET", "/connectors?expand=info") == before


def existing(suite, name):
    """Apache's workers have their own topic of offsets, so a move has to copy them."""
    broker = Ottla(suite, name, *BROKER)
    plugins = plugin_path(suite, name)
    apache = ApacheWorker(suite, f"{name}-apache", broker, *WORKER, plugins, group="old")
    pipe = Pipe(suite, name, broker, "lines")
    apache.put("from-lines", pipe.source)
    apache.put("to-lines", {**pipe.sink, **CONVERTERS})
    apache.put("numbers", NUMBERS)
    same = {"name": "same", "config": {**pipe.source, **SAME}, "initial_state": "STOPPED"}
    apache.ask("POST", "/connectors", same)
    pipe.check()
    check_verdicts(suite, apache)

    properties = [*WORKER, f"java.url={apache.url}", "java.group.id=old"]
    worker = Worker(suite, f"{name}-ottla", broker, *properties, group="new")
    names = ["from-lines", "numbers", "same", "to-lines"]
    assert worker.ask("GET", "/connectors") == names
    check_secrets(worker)
    assert "key.converter" in command(suite, worker, "move", "from-lines").stderr
    worker.ask("PATCH", path_of("from-lines", "config"), CONVERTERS)
    worker.wait_for_state("from-lines", "RUNNING", seconds=SLOW)
    with pipe.growing():
        for direction in ([], ["--java"], []):
            move(suite, worker, "from-lines", "to-lines", *direction)
            wait_for_more(pipe)
    pipe.check()
    assert sorted(apache.ask("GET", "/connectors")) == ["numbers", "same"]

    apache.kill()
    check_shown_as_away(worker, "numbers", names)
    assert worker.call("POST", "/connectors", {"name": "new", "config": pipe.source})[0] == 503
    pipe.check()
    # A worker that has never seen Java's connectors cannot list any.
    worker.stop()
    words = [suite.tool("ottla"), "connect", str(worker.file)]
    worker.process = suite.start(words, worker.log_path, None)
    worker.wait_for_state("to-lines", "RUNNING")
    status, answer = worker.call("GET", "/connectors")
    assert status == 503 and apache.url in answer["message"], answer
    worker.stop()
    broker.stop()


def connect_jars(suite):
    for name, test in (("child", child), ("existing", existing)):
        name = f"connect-jars-{name}"
        suite.test(name, lambda test=test, name=name: test(suite, name))
