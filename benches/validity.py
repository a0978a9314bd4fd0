"""Decides whether a measurement of a benchmark describes the broker.

Each rule returns the reason why it does not, or None.
"""

from __future__ import annotations

import os
import resource
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

TICKS = os.sysconf("SC_CLK_TCK")
#: The flag of a kernel thread in /proc/PID/stat.
PF_KTHREAD = 0x00200000

#: The share of a warm JVM's CPU time that its JIT compilers may take.
MAX_JIT_SHARE = 0.05
#: The cores that other processes may use, and an allowance for the resolution of their clocks.
MAX_OTHER_CORES, OTHER_SLACK_SECONDS = 0.15, 0.05
#: The share of the machine's CPU time that a hypervisor may withhold.
MAX_STEAL_SHARE = 0.1
#: The share of a core from which the load generator's one thread limits the throughput.
MAX_GENERATOR_SHARE = 0.9
#: The share of all cores from which the brokers and their clients wait for a core.
MAX_BUSY_SHARE = 0.85
#: The share of the offered rate that must arrive.
MIN_RECEIVED_SHARE = 0.98
#: The share of records that may wait because the producer has its five requests in flight.
MAX_HELD_BACK_SHARE = 0.1
#: How late the load generator may be in any case, by percentile.
LATE_SLACK_MS = {"p50": 0.1, "p99": 1.0}


@dataclass(frozen=True)
class Usage:
    """Who has used the CPUs during one measurement, in seconds."""

    elapsed: float
    cores: int
    broker: float
    #: The part of `broker` that JIT compilers took; None if the broker has no such threads.
    jit: float | None
    generator: float
    others: float
    steal: float


def other_load(usage: Usage) -> str | None:
    if usage.others > MAX_OTHER_CORES * usage.elapsed + OTHER_SLACK_SECONDS:
        return f"other processes used {usage.others / usage.elapsed:.0%} of a core"
    share = usage.steal / (usage.elapsed * usage.cores)
    if share > MAX_STEAL_SHARE:
        return f"the hypervisor withheld {share:.0%} of the CPU time"
    return None


def not_warm(usage: Usage, is_jvm: bool) -> str | None:
    if usage.jit is None:
        return "the JVM's compiler threads were not found, so it may be cold" if is_jvm else None
    if usage.jit > MAX_JIT_SHARE * usage.broker:
        share = usage.jit / max(usage.broker, usage.jit)
        return f"not warm: the JIT compilers took {share:.0%} of the broker's CPU time"
    return None


def generator_is_limit(usage: Usage) -> str | None:
    share = usage.generator / usage.elapsed
    if share > MAX_GENERATOR_SHARE:
        return f"the load generator was the limit, at {share:.0%} of a core"
    return None


def saturation(usage: Usage) -> str | None:
    """Checks that a load at a fixed rate left some of the CPU time unused."""
    share = (usage.broker + usage.generator) / (usage.elapsed * usage.cores)
    if share > MAX_BUSY_SHARE:
        return f"the brokers and their clients used {share:.0%} of all cores"
    return None


def generator_is_late(result: Mapping[str, float], percentile: str) -> str | None:
    """Checks a result of `load latency`, which counts from the time when a record is due."""
    late, latency = result[f"late {percentile} ms"], result[f"{percentile} ms"]
    if late > max(latency / 2, LATE_SLACK_MS[percentile]):
        return f"the load generator was {late:.2f} ms late, which is most of the {percentile}"
    return None


def overload(result: Mapping[str, float]) -> str | None:
    """Checks that a result of `load latency` is that of a sustained rate, not of a queue."""
    if result["received rate"] < MIN_RECEIVED_SHARE * result["rate"]:
        return f"fell behind: {result['received rate']:,.0f} of {result['rate']:,.0f} records/s arrived"
    first, last = result["first third p50 ms"], result["last third p50 ms"]
    if last > 2 * first + 1:
        return f"a queue grew: the median rose from {first:.1f} to {last:.1f} ms"
    # Only load.rs knows which records have waited.
    share = result.get("held back", 0) / result["records"]
    if share > MAX_HELD_BACK_SHARE:
        return f"a queue stood: {share:.0%} of the records waited for earlier requests"
    return None


@dataclass(frozen=True)
class Task:
    """A process or thread, as its `stat` file shows it."""

    name: str
    is_kernel: bool
    seconds: float
    #: The CPU time of the children that have ended.
    children_seconds: float


def tasks(folder: str) -> dict[int, Task]:
    """Reads /proc or /proc/PID/task."""
    found = {}
    for entry in filter(str.isdigit, os.listdir(folder)):
        try:
            stat = Path(folder, entry, "stat").read_text(errors="replace")
        except OSError:  # It has just ended.
            continue
        name, _, rest = stat.partition("(")[2].rpartition(")")
        fields = rest.split()
        user, system, children_user, children_system = (int(it) / TICKS for it in fields[11:15])
        is_kernel = bool(int(fields[6]) & PF_KTHREAD)
        found[int(entry)] = Task(name, is_kernel, user + system, children_user + children_system)
    return found


class Snapshot:
    """The CPU clocks at one moment.

    `broker` is a process id, those of a cluster, or None before the start. `generator` is the
    process id of a load generator that still runs; one that has ended counts without it.
    """

    def __init__(
        self, broker: int | Sequence[int] | None, proc: str = "/proc", generator: int | None = None
    ) -> None:
        self.time = time.perf_counter()
        brokers = [broker] if isinstance(broker, int) else broker or []
        processes = tasks(proc)
        self.broker = sum(processes[id].seconds for id in brokers)
        threads = [it for id in brokers for it in tasks(f"{proc}/{id}/task").items()]
        self.compilers = {id: it.seconds for id, it in threads if "CompilerThre" in it.name}
        # Kernel threads do not count, because they write the broker's files.
        others = (it for id, it in processes.items() if id not in (*brokers, generator, os.getpid()))
        self.others = sum(it.seconds + it.children_seconds for it in others if not it.is_kernel)
        children = resource.getrusage(resource.RUSAGE_CHILDREN)
        self.generator = children.ru_utime + children.ru_stime
        if generator:
            self.generator += processes[generator].seconds
        self.steal = int(Path(proc, "stat").read_text().split()[8]) / TICKS

    def since(self, start: Snapshot) -> Usage:
        jit = [seconds - start.compilers.get(id, 0.0) for id, seconds in self.compilers.items()]
        return Usage(
            elapsed=self.time - start.time,
            cores=os.cpu_count() or 1,
            broker=self.broker - start.broker,
            jit=sum(jit) if jit else None,
            generator=self.generator - start.generator,
            others=self.others - start.others,
            steal=self.steal - start.steal,
        )
