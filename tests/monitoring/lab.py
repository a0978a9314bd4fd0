"""The processes of one case of faults.py, and what Prometheus and `ottla health` say about them.

The rules are evaluated unchanged, by promtool, over real scrapes. Each round of scrapes stands for a
minute, so that a rule that waits for a quarter of an hour takes seconds.
"""

import json
import os
import re
import signal
import subprocess
import time
import urllib.request
from pathlib import Path

from cluster import PATIENCE, Connection, free_ports, get, until

ROOT = Path(__file__).resolve().parents[2]
RULES = dict(re.findall(r"- alert: (\w+)\n((?: {8}.*\n)+)", (ROOT / "packaging/monitoring/alerts.yml").read_text()))
USED_METRICS = set(re.findall(r"\w+", "".join(RULES.values())))
CLUSTER_ID = "Mk3OEYBSD34fcwNTJENDM2"
# The metrics that measure real time. A second of theirs counts as a minute too.
AGES = re.compile(r"lagms|staleness_ms|stalled_seconds|backup_(age|interval)_seconds")
SETTINGS = """
controller.listener.names=CONTROLLER
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL
offsets.topic.num.partitions=1
transaction.state.log.num.partitions=1
share.coordinator.state.topic.num.partitions=1
group.initial.rebalance.delay.ms=0
auto.leader.rebalance.enable=false
"""
REPLICATED = ["default", "offsets.topic", "transaction.state.log", "share.coordinator.state.topic"]


class Lab:
    def __init__(self, programs, work):
        self.programs, self.work = programs, work
        self.free = free_ports(30)
        self.commands, self.running, self.port = {}, {}, {}
        # The job and the port of each instance that is scraped.
        self.targets = {}
        self.rounds = []
        self.health_flags = ""
        self.environment = {**os.environ, "HOME": str(work), "TMPDIR": str(work), "XDG_STATE_HOME": str(work)}

    def define(self, name, *words):
        self.commands[name] = [self.programs / "ottla", *map(str, words)]

    def start(self, *names):
        for name in names:
            with open(self.work / f"{name}.log", "a") as log:
                self.running[name] = subprocess.Popen(
                    self.commands[name], stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=self.environment, cwd=self.work
                )

    def stop(self, *names, how=signal.SIGTERM):
        for name in names:
            self.running[name].send_signal(how)
        for name in names:
            self.running.pop(name).wait(2 * PATIENCE)

    def ready(self, *names):
        until(f"{names} to be ready", lambda: all(get(self.url(name, "/ready"))[0] == 200 for name in names))

    def restart(self, *names):
        self.stop(*(name for name in names if name in self.running))
        self.start(*names)
        self.ready(*names)

    def url(self, name, path):
        return f"http://127.0.0.1:{self.targets[name][1]}{path}"

    def cluster(self, *settings, voters=(1,), brokers=(1,), job="kafka"):
        """Starts the nodes, which are named by their IDs. `{id}` in a setting is that ID."""
        nodes = sorted({*voters, *brokers})
        controller = {node: self.free.pop() for node in voters}
        quorum = ",".join(f"{node}@127.0.0.1:{port}" for node, port in controller.items())
        replicas = min(len(brokers), 3)
        for node in nodes:
            self.port[node], self.targets[node] = self.free.pop(), (job, self.free.pop())
            listeners = {"broker": f"PLAINTEXT://127.0.0.1:{self.port[node]}"} if node in brokers else {}
            if node in voters:
                listeners["controller"] = f"CONTROLLER://127.0.0.1:{controller[node]}"
            self.configure(
                node,
                f"node.id={node}\nprocess.roles={','.join(listeners)}\nlisteners={','.join(listeners.values())}",
                f"controller.quorum.voters={quorum}\nlog.dirs={self.work}/{node}",
                f"metrics.listener=127.0.0.1:{self.targets[node][1]}{SETTINGS}",
                *(f"{name}.replication.factor={replicas}" for name in REPLICATED),
                *(f"{name}.min.isr={min(replicas, 2)}" for name in REPLICATED[2:]),
                *(line.replace("{id}", str(node)) for line in settings),
            )
            self.format(node)
            self.define(node, "serve", "--config", f"{node}.properties")
        self.start(*nodes)
        self.ready(*nodes)

    def configure(self, name, *lines):
        """Sets properties in the file of a process."""
        file = self.work / f"{name}.properties"
        text = (file.read_text() if file.exists() else "") + "\n".join(lines)
        properties = dict(line.split("=", 1) for line in text.splitlines() if line)
        file.write_text("".join(f"{key}={value}\n" for key, value in properties.items()))

    def format(self, node):
        self.run(f"storage format -t {CLUSTER_ID} -c {node}.properties --ignore-formatted")

    def service(self, name, command, *settings):
        """Starts a service in a process and a job of its own."""
        self.targets[name] = (name, self.free.pop())
        self.configure(name, *settings)
        self.define(name, *command.split(), f"{name}.properties", "--port", self.targets[name][1], "--bootstrap-server", self.address())
        self.start(name)
        self.ready(name)

    def address(self, node=None):
        return f"127.0.0.1:{self.port[node or min(self.port)]}"

    def run(self, line, stdin="", check=True):
        command = [self.programs / "ottla", *line.split()]
        done = subprocess.run(
            command, input=stdin, capture_output=True, text=True, timeout=2 * PATIENCE, env=self.environment, cwd=self.work, check=False
        )
        assert done.returncode == 0 or not check, done
        return done.stdout

    def tool(self, line, stdin="", node=None, check=True):
        return self.run(f"{line} --bootstrap-server {self.address(node)}", stdin, check)

    def connect(self, node=1):
        return Connection(self.port[node], "test")

    def send(self, name, method, path, body=None):
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(self.url(name, path), data, {"Content-Type": "application/json"}, method=method)
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=PATIENCE) as response:
            return response.read().decode()

    def health(self):
        """Returns the overall status, and each finding as ROW/KIND."""
        flags = self.health_flags or f"--bootstrap-server {self.address()}"
        report = json.loads(self.run(f"health --output json {flags}", check=False))
        return report["status"], {f"{row['name']}/{finding['kind']}" for row in report["checks"] for finding in row["findings"]}

    def scrape(self):
        """Records one minute of all targets."""
        samples, now = {}, len(self.rounds) * 60
        for name, (job, _) in self.targets.items():
            status, page = get(self.url(name, "/metrics"))
            target = f'job="{job}",instance="{name}"'
            samples[f"up{{{target}}}"] = int(status == 200)
            for metric, labels, text in re.findall(r"^(\w+)(?:{(.*)})? (\S+)$", page if status == 200 else "", re.MULTILINE):
                if metric not in USED_METRICS:
                    continue
                value = float(text)
                if AGES.search(metric):
                    value *= 60
                elif metric.endswith("_timestamp_seconds"):
                    value = now - (time.time() - value) * 60
                samples[f"{metric}{{{target},{labels}}}"] = value
        self.rounds.append(samples)

    def alerts(self, names, ever=False):
        """Returns those of the alerts that fire after the last round, or that have fired in any."""
        if not names:
            return set()
        rules = "".join(f"      - alert: {name}\n{RULES[name]}" for name in names)
        (self.work / "rules.yml").write_text(f"groups:\n  - name: some\n    rules:\n{rules}")

        series = [
            {"series": name, "values": " ".join(f"{samples[name]:f}" if name in samples else "stale" for samples in self.rounds)}
            for name in set().union(*self.rounds)
        ]
        firing = 'ALERTS{alertstate="firing"}'
        query = {"expr": f"last_over_time({firing}[1d])" if ever else firing, "eval_time": f"{len(self.rounds) - 1}m", "exp_samples": []}
        test = {"interval": "1m", "input_series": series, "promql_expr_test": [query]}
        (self.work / "test.json").write_text(json.dumps({"rule_files": ["rules.yml"], "tests": [test]}))

        # promtool only runs tests, so it is told to expect nothing, and prints what it has found.
        done = subprocess.run(["promtool", "test", "rules", "test.json"], capture_output=True, text=True, cwd=self.work, check=False)
        found = set(re.findall(r'alertname="(\w+)"', done.stdout + done.stderr))
        assert found or done.returncode == 0, done
        return found
