"""Our tools give the same results nearby and at a round trip of 200 ms, on ottla and on Apache Kafka."""

import asyncio
import contextlib
import difflib
import os
import re
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from functools import cache, partial
from pathlib import Path

from harness import HERE, Apache, Ottla, free_port, sh, wait_for

ROUND_TRIP_SECONDS = 0.2
PARAGRAPHS = Path(HERE, "tools/distance.txt").read_text().split("\n\n# ")[1:]
SCENARIOS = {name: lines for name, *lines in map(str.splitlines, PARAGRAPHS)}
PROTOCOLS = {
    "eager": "group.protocol=classic",
    "cooperative": "partition.assignment.strategy=org.apache.kafka.clients.consumer.CooperativeStickyAssignor",
    "consumer": "group.protocol=consumer",
}


class DistantBroker:
    """A broker that advertises a proxy, which adds `round_trip` seconds to each request."""

    def __init__(self, suite, kind):
        self.suite = suite
        self.round_trip = 0
        port = free_port()
        self.address = f"127.0.0.1:{port}"
        advertised = f"advertised.listeners=PLAINTEXT://{self.address}"
        self.broker = kind(suite, f"distance-{kind.__name__}", advertised, "offsets.topic.num.partitions=1")

        loop = asyncio.new_event_loop()
        loop.run_until_complete(asyncio.start_server(self.serve, "127.0.0.1", port))
        threading.Thread(target=loop.run_forever, daemon=True).start()
        sh(suite.tool("ottla"), "topics", "-b", self.address, "--timeout", "180s")

    async def serve(self, reader, writer):
        with contextlib.suppress(OSError), contextlib.closing(writer):
            broker_reader, broker_writer = await asyncio.open_connection("127.0.0.1", self.broker.port)
            await asyncio.gather(self.forward(reader, broker_writer), self.forward(broker_reader, writer))

    async def forward(self, reader, writer):
        delay = self.round_trip / 2
        with contextlib.suppress(OSError):
            while data := await reader.read(1 << 16):
                asyncio.get_running_loop().call_later(delay, writer.write, data)
        await asyncio.sleep(delay + 0.01)
        writer.close()

    def step(self, line):
        """Runs and checks a line in the format of distance.txt, and returns its output."""
        command, _, expected = line.partition(" => ")
        command, _, given = command.partition(" < ")
        program, *words = command.split()
        done = subprocess.run(
            [self.suite.tool(program), *words, "--bootstrap-server", self.address],
            input=given.replace(";", "\n"),
            env={**os.environ, "TMPDIR": self.suite.work},
            capture_output=True,
            text=True,
            timeout=180,
            check=False,
        )

        output = done.stdout + done.stderr
        report = f"at {self.round_trip} s, exit code {done.returncode}: {line}\n{output}"
        if expected.startswith("prints"):
            assert ";".join(done.stdout.splitlines()) == expected.removeprefix("prints").strip(), report
        else:
            assert expected in output, report
        assert (done.returncode != 0) == expected.endswith("does not exist"), report
        assert "not show it yet" not in output, report
        return done.stdout


def same_results(broker, names):
    def transcript(prefix, name):
        output = "".join(broker.step(line.replace("NAME", prefix + name)) for line in SCENARIOS[name])
        return re.sub(r"TopicId: \S+", "", output.replace(prefix, ""))

    # The distant run is first, so that it also creates the broker's first group.
    results = []
    for prefix, round_trip in (("away-", ROUND_TRIP_SECONDS), ("near-", 0)):
        broker.round_trip = round_trip
        with ThreadPoolExecutor(len(names)) as pool:
            results.append("".join(pool.map(partial(transcript, prefix), names)).splitlines())
    assert results[0] == results[1], "\n".join(difflib.unified_diff(*results, "away", "near"))


def beside_another_member(broker):
    """Another member has all partitions. It gives up one of two, and keeps a single one."""

    def join(protocol, partitions):
        name = f"{protocol}-{partitions}"
        broker.step(f"ottla topics create {name} -p {partitions}")
        for partition in range(partitions):
            broker.step(f"ottla produce {name} -p {partition} < payload")

        # The range assignor sorts the members by their ids, which start with the client id.
        line = f"consume {name} -g {name} -X {PROTOCOLS[protocol]}"
        words = f"{line} -b {broker.address} -f --from-beginning -X enable.auto.commit=false -X client.id=a"
        log = Path(f"{broker.broker.log_path}.{name}")
        other = broker.suite.start([broker.suite.tool("ottla"), *words.split()], log)
        try:
            wait_for(lambda: "payload" in log.read_text(), "the other member reads", pause=0.1)
            broker.step(f"ottla {line} --yes => " + ("prints payload" if partitions == 2 else "nothing to read here"))
        finally:
            other.kill()

    broker.round_trip = ROUND_TRIP_SECONDS
    with ThreadPoolExecutor(6) as pool:
        for joined in [pool.submit(join, protocol, partitions) for partitions in (2, 1) for protocol in PROTOCOLS]:
            joined.result()


def changes_on_a_busy_broker(broker):
    """A broker that is creating many logs applies the next change late. Distance would hide that."""
    broker.round_trip = 0
    file = "topics: [{name: changed, partitions: 3, configs: {retention.ms: 30d}}]"
    steps = [
        ("topics create changed", "produce changed < a"),
        ("topics alter changed -p 2", "consume changed -p 1"),
        (f"topics apply - --execute < {file}", f"topics apply - --check < {file}"),
        ("topics delete changed", "topics describe changed => does not exist"),
    ]
    for number, (change, check) in enumerate(steps):
        for line in (f"topics create large-{number} -p 100", change, check):
            broker.step(f"ottla {line}")


CASES = {
    "first-group": partial(same_results, names=["group"]),
    "same-results": partial(same_results, names=[name for name in SCENARIOS if name != "group"]),
    "another-member": beside_another_member,
    "busy-broker": changes_on_a_busy_broker,
}


def distance(suite):
    def tests(kind):
        # Only a selected test starts the broker.
        started = cache(partial(DistantBroker, suite, kind))
        for name, body in CASES.items():
            suite.test(f"distance-{name}-on-{kind.__name__.lower()}", lambda body=body: body(started()))
        if started.cache_info().currsize:
            started().broker.stop()

    suite.side_by_side(tests, (Ottla, Apache))
