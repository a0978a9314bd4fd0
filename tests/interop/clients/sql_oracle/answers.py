"""Gets the answers of `ottla sql`, and compares them with DuckDB's."""

import collections
import json
import math
import subprocess
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import date, datetime
from decimal import Decimal
from typing import Any

from loading import in_utc

#: Inexact numbers may differ by this share. A sum that cancels out may differ by the second figure.
RELATIVE_TOLERANCE, ABSOLUTE_TOLERANCE = 1e-9, 1e-8
#: The types whose values need not follow the order of the rows, because nothing sorts by them.
UNSORTED = ("inexact", "struct", "map")
LIMIT_SECONDS = 600
MARK = '{"MARK":0}'

Rows = Sequence[Sequence[Any]]


@dataclass(frozen=True)
class Failure:
    message: str
    #: A refusal has the exit code 1. All else is a crash or a hang.
    is_refusal: bool


@dataclass(frozen=True)
class Shell:
    words: list[str]
    declarations: str = ""

    def answers(self, queries: Sequence[str]) -> list[Rows | Failure]:
        """Runs the queries in one process, and goes on in another after one that fails."""
        if not queries:
            return []
        script = self.declarations + "".join(f"SELECT 0 AS mark;\n{query};\n" for query in queries)
        try:
            done = subprocess.run(
                [*self.words, "--output", "json"],
                input=script + "SELECT 0 AS mark;\n",
                capture_output=True,
                encoding="utf-8",
                timeout=LIMIT_SECONDS,
                check=False,
            )
            code, output, errors = done.returncode, done.stdout, done.stderr
        except subprocess.TimeoutExpired as timeout:
            code, output, errors = (
                -1,
                (timeout.stdout or b"").decode(errors="replace"),
                str(timeout),
            )
        finished: list[Rows | Failure] = [parsed(part) for part in output.split(MARK + "\n")[1:-1]]
        if code == 0:
            assert len(finished) == len(queries), f"the marks are missing in {output[:1000]}"
            return finished
        if len(queries) == 1:
            return [
                Failure(errors.strip() or f"exit {code}", is_refusal=code == 1 and not finished)
            ]
        if MARK in output and len(finished) < len(queries):
            # The query runs again alone, so that its message is not among the warnings of others.
            failed = len(finished)
            return finished + self.answers([queries[failed]]) + self.answers(queries[failed + 1 :])
        # A syntax error anywhere keeps all statements from running.
        half = len(queries) // 2
        return self.answers(queries[:half]) + self.answers(queries[half:])


def parsed(output: str) -> Rows:
    return [
        list(json.loads(line, parse_float=Decimal).values()) for line in output.split("\n") if line
    ]


def comparable(value: Any, kind: str) -> Any:
    """Gives the values of both sides one form, in which a text, a number and a truth all differ."""
    if isinstance(value, bool):
        return ("bool", value)
    if isinstance(value, list):
        return tuple(comparable(item, kind) for item in value)
    if isinstance(value, dict):
        return tuple(sorted((key.lower(), comparable(item, kind)) for key, item in value.items()))
    if value is None:
        return None
    if kind == "iso":
        return in_utc(value) if isinstance(value, str) else value
    if isinstance(value, datetime):
        return value.isoformat(
            timespec="microseconds" if value.microsecond % 1000 else "milliseconds"
        )
    if isinstance(value, date):
        return value.isoformat()
    is_number = not isinstance(value, str) or value in ("NaN", "Infinity", "-Infinity")
    if kind in ("double", "wild", "inexact") and is_number:
        return "NaN" if math.isnan(float(value)) else float(value)
    return value


def is_close(ours: Sequence[Any], theirs: Sequence[Any], kinds: Sequence[str]) -> bool:
    return all(
        math.isclose(one, other, rel_tol=RELATIVE_TOLERANCE, abs_tol=ABSOLUTE_TOLERANCE)
        if kind == "inexact" and isinstance(one, float) and isinstance(other, float)
        else one == other
        for one, other, kind in zip(ours, theirs, kinds)
    )


def difference(ours: Rows, theirs: Rows, kinds: Sequence[str], is_ordered: bool) -> str | None:
    """Compares the rows as multisets, and then their order if the query has one."""
    if any(len(row) != len(kinds) for row in ours):
        return f"{len(kinds)} columns are selected, but ottla has {ours[0]}"
    ours, theirs = ([tuple(map(comparable, row, kinds)) for row in rows] for rows in (ours, theirs))

    def key(row: Sequence[Any]) -> tuple[Any, ...]:
        return tuple(value for value, kind in zip(row, kinds) if kind not in UNSORTED)

    unmatched, surplus = collections.defaultdict(list), []
    for row in theirs:
        unmatched[key(row)].append(row)
    for row in ours:
        candidates = unmatched[key(row)]
        match = next((other for other in candidates if is_close(row, other, kinds)), None)
        if match is None:
            surplus.append(row)
        else:
            candidates.remove(match)
    missing = [row for rows in unmatched.values() for row in rows]
    if surplus or missing:
        return (
            f"only ottla has {len(surplus)} of its {len(ours)} rows: {sorted(surplus, key=str)[:3]!s:.400}\n"
            f"only DuckDB has {len(missing)} of its {len(theirs)} rows: {sorted(missing, key=str)[:3]!s:.400}"
        )
    for number, (one, other) in enumerate(zip(ours, theirs), 1):
        if is_ordered and key(one) != key(other):
            return f"row {number} is {one!s:.400} in ottla, and {other!s:.400} in DuckDB"
    return None
