#!/usr/bin/env python3
"""Runs the reference cluster under a light, steady load, and checks that its use of resources levels off.

The cluster is that of three_machines.py, so this needs root. endurance_load.py has the clients, and
endurance_rule.py the rule. The run also fails if a record is lost, repeated or out of order, if a
process exits, or if the cluster is unhealthy at the end. See docs/internals/soak.md.
"""

import argparse
import contextlib
import csv
import os
import re
import shutil
import sys
import time
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

sys.dont_write_bytecode = True
from endurance_rule import COLUMNS, judge
from harness import Options, Suite
from three_machines import Site, in_namespaces

NODES = (1, 2, 3)
SERVICES = ("schema-registry", "connect", "sql", "ui")
SAMPLE_SECONDS = 15
#: What a node keeps for days by default, it keeps for minutes here. So all that is bounded by
#: design reaches its bound in the first quarter of two hours.
SETTINGS = {
    "log.retention.ms": 600_000,
    "log.local.retention.ms": 60_000,
    "log.retention.check.interval.ms": 15_000,
    "log.segment.bytes": 1 << 20,
    "log.roll.ms": 120_000,
    "log.segment.delete.delay.ms": 10_000,
    "log.cleaner.delete.retention.ms": 120_000,
    "log.cleaner.max.compaction.lag.ms": 180_000,
    "metadata.log.segment.ms": 120_000,
    "metadata.log.max.snapshot.interval.ms": 120_000,
    "metadata.max.retention.ms": 300_000,
    # A partition gets its files with its first record, and the churn would take hours to reach 50.
    "offsets.topic.num.partitions": 5,
    "transaction.state.log.num.partitions": 5,
    "rlmm.config.remote.log.metadata.topic.num.partitions": 1,
    "offsets.retention.minutes": 3,
    # A consumer that does not close its fetch session leaves it in the cache until that is full.
    "max.incremental.fetch.session.cache.slots": 100,
    "offsets.retention.check.interval.ms": 30_000,
    "producer.id.expiration.ms": 600_000,
    "producer.id.expiration.check.interval.ms": 30_000,
    "transactional.id.expiration.ms": 600_000,
    "transaction.remove.expired.transaction.cleanup.interval.ms": 30_000,
    "log.remote.upload.interval.ms": 60_000,
    "remote.log.manager.task.interval.ms": 10_000,
    "remote.log.delete.delay.ms": 30_000,
    "remote.log.deleted.topic.retention.ms": 120_000,
    "remote.log.sweep.interval.ms": 120_000,
    "remote.log.metadata.min.obsolete.records": 100,
    "remote.backup.interval.ms": 20_000,
    "remote.backup.version.retention.ms": 720_000,
    "rsm.config.fetch.chunk.cache.retention.ms": 120_000,
    "rsm.config.fetch.indexes.cache.retention.ms": 120_000,
    "rsm.config.fetch.manifest.cache.retention.ms": 120_000,
}
#: Their growth would be too slow to show in the size of a whole data directory.
INTERNAL_TOPICS = ("__consumer_offsets", "__transaction_state", "__remote_log_metadata", "_schemas")

#: A subject, a measure and its value.
Sample = tuple[str, str, float]


def step(text: str) -> None:
    print(f"        endurance: {time.strftime('%T')} {text}\n", end="", flush=True)


def set_up(site: Site) -> None:
    for id in NODES:
        site.boot(id)
    site.run("Set up")
    site.ask("ottla cluster init cluster " + " ".join(f"--override {key}={value}" for key, value in SETTINGS.items()))
    site.run("Set up", 1)
    site.run("Set up", 2)
    site.run("Add a user")

    # As in Kafka, a remote segment that never expires lets its partition of __remote_log_metadata
    # grow forever. Only this topic has unlimited retention.
    untier = "--add-config remote.storage.enable=false,remote.log.delete.on.disable=true"
    site.ask(f"ottla configs --alter --topic _confluent-ksql-default__command_topic {untier}")


def status(pid: int) -> dict[str, str]:
    return dict(re.findall(r"^(\w+):\s+(\S+)", Path(f"/proc/{pid}/status").read_text(), re.MULTILINE))


def processes(site: Site) -> dict[str, int]:
    """Returns the id of each node and service, or 0 for one that does not run."""
    nodes = {int((site.home / f"kafka-{id}/var/lib/pid").read_text()): f"kafka-{id}" for id in NODES}
    found = {f"{node} {name}": 0 for node in nodes.values() for name in ("node", *SERVICES)}
    # This /proc has only the processes of this test.
    for pid in (int(name) for name in os.listdir("/proc") if name.isdigit()):
        with contextlib.suppress(OSError):
            words, parent = Path(f"/proc/{pid}/cmdline").read_text().split("\0"), int(status(pid)["PPid"])
            if pid in nodes and "serve" in words:
                found[f"{nodes[pid]} node"] = pid
            elif parent in nodes and words[1:2] == ["service"]:
                found[f"{nodes[parent]} {words[2]}"] = pid
    return found


def cpu_seconds(pid: int) -> float:
    """Returns the time of a process and of the children that it has waited for."""
    ticks = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[11:15]
    return sum(map(int, ticks)) / os.sysconf("SC_CLK_TCK")


def process_samples(site: Site) -> Iterator[Sample]:
    yield "clients", "cpu_seconds", cpu_seconds(os.getpid())
    for name, pid in processes(site).items():
        yield name, "pid", pid
        # The next sample reports a process that exits meanwhile.
        with contextlib.suppress(OSError, KeyError):
            fields = status(pid)
            yield name, "rss_kib", int(fields["VmRSS"])
            yield name, "anonymous_kib", int(fields["RssAnon"]) + int(fields["VmSwap"])
            yield name, "threads", int(fields["Threads"])
            yield name, "descriptors", len(os.listdir(f"/proc/{pid}/fd"))
            yield name, "cpu_seconds", cpu_seconds(pid)


def usage(*folders: Path) -> Counter[str]:
    """Returns what these folders hold. Directories count as files, because empty ones may leak."""
    used = Counter(disk_kib=0, files=0)
    for folder in folders:
        for parent, directories, files in os.walk(folder):
            for name in directories + files:
                with contextlib.suppress(FileNotFoundError):
                    used["disk_kib"] += os.lstat(f"{parent}/{name}").st_blocks // 2
                    used["files"] += 1
    return used


def disk_samples(site: Site) -> Iterator[Sample]:
    bucket = site.shared / "bucket"
    subjects = {"bucket": [bucket], "bucket's backups": list(bucket.glob("ottla/backup"))}
    for id in NODES:
        root = site.home / f"kafka-{id}"
        subjects[f"kafka-{id} data"] = [root / "var/lib/ottla/data"]
        subjects[f"kafka-{id} metadata"] = [root / "var/lib/ottla/metadata"]
        subjects[f"kafka-{id} state and /tmp"] = [root / "var/lib/ottla-state", root / "tmp"]
    for topic in INTERNAL_TOPICS:
        subjects[topic] = list(site.home.glob(f"kafka-?/var/lib/ottla/data/{topic}-*"))

    for subject, folders in subjects.items():
        for measure, value in usage(*folders).items():
            yield subject, measure, value


def sample(site: Site, path: Path, minutes: float) -> None:
    """Appends samples to a new file until the time is over."""
    start = time.monotonic()
    with path.open("w") as file:
        rows = csv.writer(file, lineterminator="\n")
        rows.writerow(COLUMNS)
        while (seconds := time.monotonic() - start) < 60 * minutes:
            rows.writerows((round(seconds), *row) for row in (*process_samples(site), *disk_samples(site)))
            file.flush()
            time.sleep(min(SAMPLE_SECONDS, 60 * minutes / 20))


def endure(site: Site, samples: Path, minutes: float) -> list[str]:
    """Returns what has gone wrong."""
    # Only the Python of the namespaces has the client library.
    from endurance_load import Load

    step(f"the logs are in {site.shared}")
    set_up(site)
    load = Load(site, step)
    before = processes(site)

    step(f"the load runs for {minutes:g} minutes; the samples are in {samples}")
    sample(site, samples, minutes)
    shutil.copy(samples, site.shared)

    problems = load.finish()
    try:
        print(site.ask("ottla health --wait"))
    except AssertionError as error:
        problems.append(str(error))
    problems += [f"{name} has exited or restarted" for name, pid in processes(site).items() if pid != before[name]]
    return problems + judge(samples)


def report(problems: list[str]) -> int:
    print("".join(f"FAILED  endurance: {problem}\n" for problem in problems), end="", flush=True)
    return 1 if problems else 0


def options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--bin", default=Options.bin, metavar="DIR", help="the programs (default: target/release)")
    parser.add_argument("--minutes", type=float, default=120, metavar="N", help="how long the load runs (default: 120)")
    mode = parser.add_mutually_exclusive_group(required=True)
    mode.add_argument("--samples", type=Path, metavar="CSV", help="runs the cluster, and writes its samples here")
    mode.add_argument("--judge", type=Path, metavar="CSV", help="only applies the rule to these samples")
    # The working directory, when the script runs itself in the namespaces.
    parser.add_argument("--inside", help=argparse.SUPPRESS)
    given = parser.parse_args()
    if not given.minutes > 0:
        parser.error("--minutes is above 0")
    if given.judge and not given.judge.is_file():
        parser.error(f"{given.judge} is not a file")
    return given


def main() -> int:
    given = options()
    if given.judge:
        return report(judge(given.judge))

    if given.inside:
        assert os.getppid() == 1 and os.getpid() < 10, "--inside needs the namespaces"
        os.umask(0o022)
        site = Site(Suite(Options(bin=given.bin, work=given.inside)))
        # A client that hangs must not delay the exit. All other processes end with the namespace.
        os._exit(report(endure(site, given.samples, given.minutes)))

    given.samples.parent.mkdir(parents=True, exist_ok=True)
    suite = Suite(Options(bin=given.bin))
    suite.limit_seconds += round(60 * given.minutes)
    words = [__file__, "--bin", suite.bin, "--minutes", str(given.minutes), "--samples", given.samples.resolve()]
    try:
        suite.test("endurance", lambda: in_namespaces(suite, suite.python(), *words, "--inside", suite.work))
    finally:
        code = suite.end()
    return 0 if suite.results["skipped"] else code


if __name__ == "__main__":
    sys.exit(main())
