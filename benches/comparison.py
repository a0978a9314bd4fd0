"""Turns the rounds of benches/side-by-side into a table, and writes that into the manual."""

from __future__ import annotations

import re
import statistics
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

NAMES = {"floor": "Floor", "ottla": "ottla", "apache": "Apache Kafka"}
#: The fewest valid rounds that a published figure rests on.
MIN_ROUNDS = 3

START = "First start, until a record is acknowledged, s"
IDLE_MEMORY = "Memory when idle, MB"
TOOL = "`kafka-topics --list`, ms"
PRODUCE = "Throughput of one producer, MB/s"
PRODUCE_CPU = "CPU seconds per GB produced"
FETCH = "Throughput of one consumer, MB/s"
FETCH_CPU = "CPU seconds per GB fetched"
RATE = 1000
LATENCY = {it: f"End-to-end latency at {RATE:,} records/s, {it}, ms" for it in ("p50", "p99")}
LOADED_MEMORY = "Memory after these loads, MB"
#: The README shows the first README_ROWS of these that are valid, in this order.
HEADLINES = (TOOL, START, IDLE_MEMORY, PRODUCE, LATENCY["p50"], PRODUCE_CPU, FETCH)
README_ROWS = 4
#: The README's rows from other benchmarks. Each pattern finds the figures of ottla and of Apache Kafka
#: on the performance page.
TOOL_ROWS = {
    f"`{tool}`, CPU µs per record": rf"`{tool}` \| (\S+) \| \S+ \| (\S+) \|"
    for tool in ("kafka-console-producer", "kafka-console-consumer")
}
BROKER_ROWS = {
    "Three secured nodes at 150 records/s, CPU µs per record": r"150 records/s: CPU µs per record \| (\S+) [^|]*\| (\S+) ",
    "End-to-end latency while consumers replay old records, p99, ms": r"Four consumers replay old records \| (\S+) / \S+ \| (\S+) /",
}


@dataclass(frozen=True)
class Sample:
    """One broker's figure in one round."""

    value: float
    #: Why the figure does not describe the broker. The round then counts for no broker.
    invalid: str | None = None
    #: Why the broker did not sustain the load. In a valid round this rejects the whole row,
    #: because leaving out only that round would hide the broker's worst results.
    overload: str | None = None


#: The samples of one round, by the kind of broker.
Round = Mapping[str, Sample]


@dataclass(frozen=True)
class Row:
    """The figures of the valid rounds, by the kind of broker, or else why there are none."""

    name: str
    values: Mapping[str, Sequence[float]]
    rejection: str | None = None


def judge(name: str, rounds: Sequence[Round], fewest: int = MIN_ROUNDS) -> Row:
    """Accepts a row if most of its rounds, and at least `fewest`, are valid for all brokers."""
    valid = [it for it in rounds if not any(sample.invalid for sample in it.values())]
    for samples in valid:
        for kind, sample in samples.items():
            if sample.overload:
                return Row(name, {}, f"{NAMES[kind]} was overloaded; {sample.overload}")
    needed = max(fewest, len(rounds) // 2 + 1)
    if len(valid) < needed:
        reason = f"{len(valid)} of {len(rounds)} rounds were valid, and {needed} must be"
        last = {kind: it.invalid for samples in rounds for kind, it in samples.items() if it.invalid}
        causes = [f"with {NAMES[kind]}, {cause}" for kind, cause in last.items()]
        return Row(name, {}, "; ".join([reason, *causes]))
    return Row(name, {kind: [it[kind].value for it in valid] for kind in valid[0]})


def number(value: float) -> str:
    """Formats a figure with two digits, or from 10 on as a whole number."""
    return f"{value:,.0f}" if value >= 9.95 else f"{value:#.2g}"


def cell(values: Sequence[float], with_spread: bool) -> str:
    spread = f" ({number(min(values))} to {number(max(values))})" if with_spread else ""
    return number(statistics.median(values)) + spread


def table(rows: Sequence[Row], kinds: Sequence[str], with_spread: bool = True) -> str:
    """Returns the accepted rows in Markdown."""
    head = ["", *(NAMES[kind] for kind in kinds), *(["Rounds"] if with_spread else [])]
    lines = [f"| {' | '.join(head)} |", "|---|" + "--:|" * (len(head) - 1)]
    for row in (it for it in rows if not it.rejection):
        cells = [row.name]
        cells += [cell(row.values[kind], with_spread) if kind in row.values else "" for kind in kinds]
        if with_spread:
            cells.append(str(max(map(len, row.values.values()))))
        lines.append(f"| {' | '.join(cells)} |")
    return "\n".join(lines) + "\n"


def report(method: str, rows: Sequence[Row], kinds: Sequence[str]) -> str:
    """Returns the method, the table, and the reason for each row that it lacks."""
    rejected = "".join(f"- {it.name}: {it.rejection}.\n" for it in rows if it.rejection)
    return f"{method}\n\n{table(rows, kinds)}" + (f"\nRejected rows:\n{rejected}" if rejected else "")


def repeated_rows(patterns: Mapping[str, str], performance: str) -> list[str]:
    """Returns the README's rows for figures that other benchmarks have put on the performance page."""
    rows = []
    for name, pattern in patterns.items():
        found = re.search(rf"^\| {pattern}", performance, re.MULTILINE)
        if not found:
            raise SystemExit(f"the performance page lacks the figures for '{name}', so nothing is written")
        rows.append(f"| {name} | {found[1]} | {found[2]} |")
    return rows


def readme_table(headlines: Sequence[Row], kinds: Sequence[str], performance: str) -> str:
    """Returns the README's table, which begins with the tools."""
    head, rule, *measured = table(headlines, kinds, with_spread=False).splitlines()
    tools, broker = repeated_rows(TOOL_ROWS, performance), repeated_rows(BROKER_ROWS, performance)
    return "\n".join([head, rule, *tools, *measured, *broker]) + "\n"


def publish(root: Path, method: str, rows: Sequence[Row]) -> None:
    """Writes between the markers of the README and of the performance page, or of neither."""
    kinds = ["ottla", "apache"]
    accepted = {it.name: it for it in rows if not it.rejection}
    headlines = [accepted[name] for name in HEADLINES if name in accepted][:README_ROWS]
    if len(headlines) < README_ROWS:
        raise SystemExit("too many rows were rejected, so nothing is written; run it on a quiet machine")
    performance = root / "docs/reference/performance.md"
    texts = {
        root / "README.md": readme_table(headlines, kinds, performance.read_text()),
        performance: report(method, rows, kinds),
    }
    pages = {}
    for path, text in texts.items():
        parts = re.split(r"(?s)(?<=<!-- side-by-side -->\n).*?(?=<!-- end -->)", path.read_text())
        if len(parts) != 2:
            raise SystemExit(f"{path} needs one <!-- side-by-side --> and one <!-- end -->")
        # Without the empty lines, Markdown takes a marker for a part of the table.
        pages[path] = f"{parts[0]}\n{text}\n{parts[1]}"
    for path, page in pages.items():
        path.write_text(page)
