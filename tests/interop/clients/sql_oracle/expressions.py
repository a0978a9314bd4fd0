"""Fills the grammar's templates with random expressions over the columns of a scope."""

import random
import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

from dialect import both, with_type_of
from grammar import (
    AGGREGATES,
    COMPARISONS,
    GROUP_AGGREGATES,
    IN_DUCKDB,
    KEYS,
    LITERALS,
    TEMPLATES,
)

HOLE = re.compile(r"\{(\w+)(\.?)\}")
#: Types that have no columns of their own, so a template must stand for them at any depth.
COMPOSED = ("moment", "position")
FRAME_STARTS = ["UNBOUNDED PRECEDING", "{} PRECEDING", "CURRENT ROW"]
FRAME_ENDS = ["CURRENT ROW", "{} FOLLOWING", "UNBOUNDED FOLLOWING"]
RANGE_OFFSETS = {
    "int": ["0", "1", "10"],
    "big": ["1", "2"],
    "double": ["0.5", "10"],
    "decimal": ["0.5", "10"],
    "timestamp": ["INTERVAL '1' DAY", "INTERVAL '90' MINUTE"],
    "date": ["INTERVAL '2' DAY"],
}


@dataclass(frozen=True)
class Column:
    kind: str
    text: str


@dataclass
class Scope:
    columns: list[Column]
    #: Expressions that together tell all rows apart, if any are known.
    unique: list[str] | None = None
    #: Returns a subquery of a type, where one may stand.
    subquery: Callable[[str], str] | None = field(default=None, repr=False)

    def of(self, kind: str) -> list[str]:
        return [column.text for column in self.columns if column.kind == kind]

    def has(self, kind: str) -> bool:
        return kind in LITERALS or kind in ("tail", "same") or bool(self.of(kind))


class Expressions:
    def __init__(self, chance: random.Random) -> None:
        self.chance = chance

    def maybe(self, probability: float) -> bool:
        return self.chance.random() < probability

    def depth(self) -> int:
        return self.chance.choice([0, 0, 1, 1, 1, 2, 2, 3])

    def kind(self, scope: Scope, among: Sequence[str] = KEYS) -> str:
        """Prefers the types of which the scope has a column."""
        present = [kind for kind in among if scope.of(kind)]
        possible = [kind for kind in among if scope.has(kind)]
        return self.chance.choice(present if present and self.maybe(0.7) else possible)

    def value(self, kind: str, scope: Scope, depth: int) -> str:
        if depth > 0 and scope.subquery and kind in KEYS and kind in LITERALS and self.maybe(0.05):
            return scope.subquery(kind)
        if kind == "bool" and depth > 0 and self.maybe(0.5):
            compared = f"{{{self.kind(scope)}}}"
            return self.fill([it.replace("{T}", compared) for it in COMPARISONS], scope, depth - 1)
        columns = scope.of(kind)
        is_composed = kind in COMPOSED or depth == 0 and not columns and self.maybe(0.5)
        if kind in TEMPLATES and (depth > 0 and self.maybe(0.85) or is_composed):
            return self.fill(TEMPLATES[kind], scope, depth - 1)
        if columns and (kind not in LITERALS or self.maybe(0.8)):
            return self.chance.choice(columns)
        return self.chance.choice(LITERALS[kind])

    def varying(self, kind: str, scope: Scope, depth: int) -> str:
        """Returns an expression that uses a column, if the scope lets it."""
        for _ in range(20):
            text = self.value(kind, scope, depth)
            if any(column.text in text for column in scope.columns):
                break
        return text

    def key(self, scope: Scope) -> Column:
        """Returns something to group or sort by. A constant could be read as a position."""
        column = self.chance.choice([it for it in scope.columns if it.kind in KEYS])
        text = self.value(column.kind, Scope(scope.columns), self.chance.choice([0, 1, 1, 2]))
        uses_column = any(it.text in text for it in scope.columns)
        return Column(column.kind, text) if uses_column and self.maybe(0.5) else column

    def condition(self, scope: Scope) -> str:
        if scope.of("rowtime") and self.maybe(0.2):
            count = self.chance.randint(1, 2)
            return " AND ".join(self.value("position", scope, 1) for _ in range(count))
        if scope.subquery and self.maybe(0.2):
            return scope.subquery("bool")
        return self.varying("bool", scope, max(1, self.depth()))

    def fill(self, templates: Sequence[str], scope: Scope, depth: int, tail: str = "") -> str:
        usable = [it for it in templates if all(scope.has(kind) for kind, _ in HOLE.findall(it))]
        template = self.chance.choice(usable)
        parts: list[str] = []
        for kind, is_leaf in HOLE.findall(template):
            if kind == "tail":
                parts.append(tail)
            elif kind == "same":
                parts.append(parts[0])
            elif "{same}" in template:
                parts.append(self.varying(kind, scope, depth))
            else:
                # An operand that is compared with itself shows little.
                tries = (self.value(kind, scope, -1 if is_leaf else depth) for _ in range(4))
                parts.append(
                    next((it for it in tries if it not in parts), None)
                    or self.value(kind, scope, -1)
                )
        text = HOLE.sub("{}", template).format(*parts)
        return both(text, IN_DUCKDB[template].format(*parts)) if template in IN_DUCKDB else text

    def direction(self) -> str:
        nulls = self.chance.choice(["", "", " NULLS FIRST", " NULLS LAST"])
        return self.chance.choice(["", "", " ASC", " DESC", " DESC"]) + nulls

    def ordering(self, keys: Sequence[str]) -> str:
        return "ORDER BY " + ", ".join(key + self.direction() for key in keys)

    def aggregate(self, kind: str, scope: Scope, over: str = "") -> Column:
        rows = Scope(scope.columns)
        templates = AGGREGATES[kind] + ([] if over else GROUP_AGGREGATES.get(kind, []))
        only = f" FILTER (WHERE {self.varying('bool', rows, 1)})" if self.maybe(0.15) else ""
        return Column(
            kind, self.fill(templates, rows, self.chance.choice([0, 0, 1, 2]), only + over)
        )

    def frame(self, unit: str, offsets: Sequence[str]) -> str:
        start, end = self.chance.choice(FRAME_STARTS), self.chance.choice(FRAME_ENDS)
        if unit != "RANGE" and self.maybe(0.2):
            start, end = self.chance.choice(
                [("3 PRECEDING", "1 PRECEDING"), ("1 FOLLOWING", "2 FOLLOWING")]
            )
        start, end = (bound.format(self.chance.choice(offsets)) for bound in (start, end))
        return (
            f"{unit} {start}"
            if end == "CURRENT ROW" and self.maybe(0.3)
            else f"{unit} BETWEEN {start} AND {end}"
        )

    def window(self, scope: Scope) -> Column:
        """Only a total order lets a result depend on the position of a row among its peers."""
        rows = Scope(scope.columns)
        partition = [f"PARTITION BY {self.key(rows).text}"] if self.maybe(0.6) else []
        key, kind = self.key(rows), self.kind(rows, [it for it in KEYS if it in AGGREGATES])

        def over(*clauses: str) -> str:
            return f" OVER ({' '.join([*partition, *clauses])})"

        if scope.unique and self.maybe(0.5):
            order = self.ordering([key.text, *scope.unique])
            framed = over(order, self.frame("ROWS", ["0", "1", "3"]))
            if self.maybe(0.4):
                return self.aggregate(self.chance.choice([kind, "inexact"]), rows, framed)
            value, other = self.varying(kind, rows, 1), self.value(kind, rows, 0)
            widened = with_type_of(value, other)
            calls = [
                Column("int", f"ROW_NUMBER(){over(order)}"),
                Column("int", f"NTILE({self.chance.randint(1, 5)}){over(order)}"),
                Column(kind, f"LAG({value}){over(order)}"),
                Column(kind, f"LEAD({widened}, {self.chance.randint(0, 3)}, {other}){over(order)}"),
                Column(kind, f"FIRST_VALUE({value}){framed}"),
                Column(kind, f"LAST_VALUE({value}){self.chance.choice([framed, over(order)])}"),
                Column(kind, f"NTH_VALUE({value}, 2){framed}"),
            ]
            return self.chance.choice(calls)
        order = self.ordering([key.text])
        if self.maybe(0.3):
            ranks = [
                ("int", "RANK"),
                ("int", "DENSE_RANK"),
                ("inexact", "PERCENT_RANK"),
                ("inexact", "CUME_DIST"),
            ]
            kind, name = self.chance.choice(ranks)
            return Column(kind, f"{name}(){over(order)}")
        windows = [over(), over(order), over(order, self.frame("GROUPS", ["1", "2"]))]
        if key.kind in RANGE_OFFSETS:
            windows += [over(order, self.frame("RANGE", RANGE_OFFSETS[key.kind]))] * 2
        return self.aggregate(
            self.chance.choice([kind, "inexact"]), rows, self.chance.choice(windows)
        )
