#!/usr/bin/env python3
"""Causes each fault of cases.py on running processes, sees it reported, repairs it, and sees it clear.

Usage: tests/monitoring/faults.py DIRECTORY_OF_THE_PROGRAMS [CASE...]

It also checks that a rolling restart and a scale-down raise no critical alert. It needs promtool,
which tests/monitoring/rules unpacks.
"""

import os
import shutil
import signal
import sys
import tempfile
import time
import traceback
from pathlib import Path

from cases import CASES, WORKER, Unavailable, create
from cluster import PATIENCE, until
from lab import ROOT, RULES, Lab

# promtool and `ottla health` run after this many rounds of scrapes.
ROUNDS = 4


def observe(lab, expected, client):
    """Yields again and again what is reported of the expected, and the status of health."""
    end = time.monotonic() + 4 * PATIENCE
    alerts = expected & RULES.keys()
    while time.monotonic() < end:
        for _ in range(ROUNDS):
            if client:
                client()
            lab.scrape()
            time.sleep(0.25)
        status, findings = lab.health() if expected - alerts else ("ok", set())
        yield lab.alerts(alerts) | (findings & expected), status


def await_silence(lab, expected, client):
    for reported, status in observe(lab, expected, client):
        if not reported and status in ("ok", "warning"):
            return
    raise AssertionError(f"without the fault, health says {lab.health()}, and these are reported: {reported}")


def await_reports(lab, expected, client):
    missing = set(expected)
    for reported, _ in observe(lab, expected, client):
        missing -= reported
        if not missing:
            return
    raise AssertionError(f"not reported: {missing}; health says {lab.health()}")


def play(lab, name):
    make_steps, expected = CASES[name]
    steps = make_steps(lab)
    await_silence(lab, expected, next(steps))
    await_reports(lab, expected, next(steps))
    await_silence(lab, expected, next(steps))


def routine_changes(lab, _):
    """Restarts each node with its services, and then removes two brokers as the manual says."""
    names = ("schema-registry", "connect", "sql")
    lab.cluster("min.insync.replicas=2", voters=(1, 2, 3), brokers=(1, 2, 3, 4, 5))
    for node in (1, 2, 3):
        ports = {name: lab.free.pop() for name in names}
        services = ",".join(f"{name}=127.0.0.1:{port}" for name, port in ports.items())
        lab.configure(node, f"ottla.services={services}", *(f"connect.{it}" for it in WORKER))
        lab.restart(node)
        lab.targets |= {f"{name}-{node}": (name, port) for name, port in ports.items()}
    create(lab, "t", "1:2:3,2:3:4,3:4:5")

    def settle():
        lab.ready(*(name for name in lab.targets if name in lab.running or isinstance(name, str)))
        lab.scrape()

    # Each node is down for one round.
    settle()
    for node in (1, 2, 3, 4, 5):
        lab.tool(f"health --can-stop {node} --wait 2m")
        lab.stop(node)
        lab.scrape()
        lab.restart(node)
        settle()

    # The target of broker 5 disappears, and that of broker 4 stays in Prometheus' configuration.
    for node in (5, 4):
        lab.tool(f"cluster drain --id {node} --yes")
        lab.scrape()
        lab.stop(node)
        if node == 5:
            del lab.targets[node]
        for _ in range(5):
            lab.scrape()
        lab.tool(f"cluster decommission --id {node} --yes")
    for _ in range(20):
        lab.scrape()

    critical = [name for name, rule in RULES.items() if "severity: critical" in rule]
    fired = lab.alerts(critical, ever=True)
    assert not fired, f"these critical alerts have fired: {fired}"
    until("health", lambda: lab.health()[0] in ("ok", "warning"))


def run(programs, name):
    """Returns whether the case has not failed."""
    began = time.monotonic()
    with tempfile.TemporaryDirectory() as work:
        lab = Lab(programs, Path(work))
        try:
            (routine_changes if name == "routine_changes" else play)(lab, name)
            print(f"ok      {name} ({time.monotonic() - began:.0f} s)", flush=True)
        except Unavailable as missing:
            print(f"SKIPPED {name}: needs {missing}", flush=True)
        except Exception:  # noqa: BLE001 - The other cases still run.
            print(f"FAILED  {name}", traceback.format_exc(limit=-3), sep="\n")
            for log in sorted(lab.work.glob("*.log")):
                print(f"== {log.name}", *log.read_text().splitlines()[-5:], sep="\n", flush=True)
            return False
        finally:
            lab.stop(*lab.running, how=signal.SIGKILL)
    return True


def main():
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    os.environ["PATH"] += f":{ROOT}/target/promtool/usr/bin"
    if sys.platform != "linux" or not shutil.which("promtool"):
        print("SKIPPED faults on a cluster: needs Linux and promtool")
        return
    names = sys.argv[2:] or [*CASES, "routine_changes"]
    failed = [name for name in names if not run(Path(sys.argv[1]).resolve(), name)]
    sys.exit(f"failed: {' '.join(failed)}" if failed else 0)


if __name__ == "__main__":
    main()
