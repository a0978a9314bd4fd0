"""Generates random queries, each of which has one right answer."""

import random
from collections.abc import Sequence
from dataclasses import dataclass, replace

from dialect import both, text_of_time
from expressions import Column, Expressions, Scope
from grammar import AGGREGATES, KEYS, LITERALS, SELECTED
from tables import TABLES, Table

JOINS = ["JOIN", "INNER JOIN", "LEFT JOIN", "LEFT OUTER JOIN", "RIGHT JOIN", "FULL JOIN"]
SET_OPERATORS = [
    name + every for name in ("UNION", "INTERSECT", "EXCEPT") for every in ("", " ALL")
]
#: The types of which any scope can give a value.
PORTABLE = [kind for kind in KEYS if kind in LITERALS]


@dataclass(frozen=True)
class Query:
    text: str
    #: The types of its columns, which are called c1, c2 and so on.
    kinds: list[str]
    is_ordered: bool = False


def columns_of(table: Table, alias: str) -> list[Column]:
    columns = [
        Column(name.lower(), f"{alias}.{name}") for name in ("ROWTIME", "ROWOFFSET", "ROWPARTITION")
    ]
    columns += [Column("int", f"{alias}.ROWOFFSET"), Column("int", f"{alias}.ROWPARTITION")]
    for name, kind in table.columns.items():
        text = f"{alias}.{name}"
        if kind == "int":
            columns.append(Column("int64" if table.format == "guessed" else "int32", text))
        if kind == "iso":
            columns.append(Column("text", text_of_time(text)))
        if kind == "struct":
            columns += [Column("text", f"{text}.name"), Column("text", f"{text}.home.city")]
            columns.append(Column("int", both(f"{text}->age", f"{text}.age")))
        if kind == "items":
            columns.append(Column("int", f"{text}[1].qty"))
        columns.append(Column(kind, text))
    return columns


def where(conditions: Sequence[str]) -> str:
    return " WHERE " + " AND ".join(conditions) if conditions else ""


class Queries(Expressions):
    def __init__(self, chance: random.Random) -> None:
        super().__init__(chance)
        self.aliases = 0
        #: The queries of WITH, by their names.
        self.common: dict[str, Query] = {}

    def alias(self) -> str:
        self.aliases += 1
        return f"t{self.aliases}"

    def statement(self) -> Query:
        self.aliases, self.common = 0, {}
        head = self.with_clause() if self.maybe(0.12) else ""
        query = self.query(nesting=self.chance.choice([0, 0, 1, 1, 2]))
        text = head + (
            f"SELECT * FROM ({query.text}) AS q"
            if not query.is_ordered and self.maybe(0.03)
            else query.text
        )
        if self.aliases == 1 and self.maybe(0.7):
            text = text.replace(" AS t1", "").replace("t1.", "")
        return replace(query, text=text)

    def with_clause(self) -> str:
        if self.maybe(0.15):
            step = f"SELECT c1 + {self.chance.randint(1, 3)}, c2 || 'a' FROM w1 WHERE c1 < 7"
            self.common["w1"] = Query("", ["int", "text"])
            union = self.chance.choice(["UNION", "UNION ALL"])
            first = "SELECT k, city FROM stock WHERE id < 4"
            return f"WITH RECURSIVE w1 (c1, c2) AS ({first} {union} {step}) "
        for number in range(1, self.chance.randint(1, 2) + 1):
            self.common[f"w{number}"] = self.query(0, is_inner=True)
        return (
            "WITH " + ", ".join(f"{name} AS ({it.text})" for name, it in self.common.items()) + " "
        )

    def query(self, nesting: int, is_inner: bool = False) -> Query:
        """An inner query begins with an integer, by which it can be joined."""
        if self.maybe(0.88):
            return self.select(nesting, ["int"] if is_inner else [], self.chance.randint(1, 3))
        kinds = ["int"] * is_inner + self.chance.choices(PORTABLE, k=self.chance.randint(1, 2))
        text = self.operand(kinds)
        for _ in range(self.chance.choice([1, 1, 2])):
            text += f" {self.chance.choice(SET_OPERATORS)} {self.operand(kinds)}"
        return self.sorted(Query(text, kinds), None) if self.maybe(0.4) else Query(text, kinds)

    def operand(self, kinds: Sequence[str]) -> str:
        query = self.select(0, kinds, 0)
        return f"({query.text})" if query.is_ordered or self.maybe(0.2) else query.text

    # FROM

    def relation(self, nesting: int) -> tuple[str, Scope]:
        alias = self.alias()
        if self.common and self.maybe(0.6):
            name, query = self.chance.choice(list(self.common.items()))
        elif nesting > 0 and self.maybe(0.25):
            query = self.query(nesting - 1, is_inner=True)
            name = f"({query.text})"
        else:
            table = self.chance.choice(TABLES)
            return f"{table.name} AS {alias}", Scope(columns_of(table, alias), [f"{alias}.id"])
        columns = [Column(kind, f"{alias}.c{number}") for number, kind in enumerate(query.kinds, 1)]
        return f"{name} AS {alias}", Scope(columns)

    def link(self, left: Scope, right: Scope, operator: str = "=") -> str:
        """Returns a comparison of something on the left with something on the right."""
        kind = self.chance.choice([kind for kind in KEYS if left.of(kind) and right.of(kind)])
        other = (
            self.chance.choice(["int", "double", "decimal"])
            if kind == "int" and self.maybe(0.15)
            else kind
        )
        sides = [
            self.varying(of, Scope(scope.columns), 1)
            if self.maybe(0.25) or not scope.of(of)
            else self.chance.choice(scope.of(of))
            for of, scope in ((kind, left), (other, right))
        ]
        self.chance.shuffle(sides)
        return f" {operator} ".join(sides)

    def join_condition(self, left: Scope, right: Scope, is_first: bool) -> str:
        """Only the first join may be loose, because three tables could give too many rows."""
        loose = self.chance.choice(["<", ">=", "<>", "IS NOT DISTINCT FROM"])
        condition = self.link(left, right, loose if is_first and self.maybe(0.12) else "=")
        if self.maybe(0.25):
            condition += f" {'OR' if self.maybe(0.2) else 'AND'} {self.link(left, right)}"
        if self.maybe(0.25):
            condition += f" AND {self.condition(Scope(left.columns + right.columns))}"
        return condition

    def source(self, nesting: int, joins: int) -> tuple[str, Scope, list[str]]:
        """Returns what follows FROM, its scope, and conditions that WHERE must have."""
        text, scope = self.relation(nesting)
        conditions = []
        for number in range(joins):
            other, right = self.relation(nesting)
            columns, is_last = scope.columns + right.columns, number == joins - 1
            if joins == 1 and scope.unique and right.unique and self.maybe(0.15):
                names = self.chance.choice([["k"], ["k", "city"], ["id"]])
                text += f" {self.chance.choice(JOINS)} {other} USING ({', '.join(names)})"
                columns += [Column("int", f"({names[0]})")] * 4
            elif is_last and self.maybe(0.12):
                text += self.chance.choice([", ", " CROSS JOIN "]) + other
                conditions.append(f"({self.join_condition(scope, right, number == 0)})")
            else:
                text += f" {self.chance.choice(JOINS)} {other} ON {self.join_condition(scope, right, number == 0)}"
            scope = Scope(
                columns, scope.unique + right.unique if scope.unique and right.unique else None
            )
        if not conditions and self.maybe(0.1):
            text += self.unnest(scope)
        return text, scope, conditions

    def unnest(self, scope: Scope) -> str:
        """Adds the items of an array to the scope, and returns their join."""
        arrays = [column for column in scope.columns if column.kind in ("ints", "texts", "items")]
        if not arrays:
            return ""
        array, alias = self.chance.choice(arrays), self.alias()
        kind, path = {"ints": ("int", ""), "texts": ("text", ""), "items": ("text", ".sku")}[
            array.kind
        ]
        scope.columns += [Column(kind, f"{alias}.item{path}")] * 8
        if self.maybe(0.4):
            call = f"UNNEST({array.text}) WITH ORDINALITY AS {alias} (item, place)"
            scope.columns += [Column("int", f"{alias}.place")] * 4
            scope.unique = scope.unique and [*scope.unique, f"{alias}.place"]
        else:
            call, scope.unique = f"UNNEST({array.text}) AS {alias} (item)", None
        return self.chance.choice(
            [f", {call}", f" CROSS JOIN {call}", f" LEFT JOIN {call} ON TRUE"]
        )

    # Subqueries

    def subquery(self, kind: str, around: Scope, nesting: int) -> str:
        # The column of USING has no table's name, so a table of the subquery would hide it.
        outer = Scope([column for column in around.columns if not column.text.startswith("(")])
        source, inner = self.relation(nesting)
        conditions = []
        if outer.columns and self.maybe(0.65):
            conditions.append(
                self.link(outer, inner, self.chance.choice(["=", "=", "=", "<", "<>"]))
            )
        if self.maybe(0.5):
            visible = inner.columns + (outer.columns if self.maybe(0.3) else [])
            conditions.append(self.condition(self.with_subqueries(Scope(visible), nesting)))
        rest = f"FROM {source}{where(conditions)}"
        if kind == "bool":
            return self.test_of_rows(outer, inner, rest)
        if inner.unique and self.maybe(0.3):
            order = self.ordering([self.key(inner).text, *inner.unique])
            return f"(SELECT {self.varying(kind, inner, 1)} {rest} {order} LIMIT 1)"
        return f"(SELECT {self.aggregate(kind, inner).text} {rest})"

    def test_of_rows(self, outer: Scope, inner: Scope, rest: str) -> str:
        kind, negation = self.kind(inner, PORTABLE), self.chance.choice(LITERALS["not"])
        compare = self.chance.choice(LITERALS["compare"])
        left, right = (
            self.varying(kind, outer, 0),
            self.varying(kind, inner, self.chance.randint(0, 1)),
        )
        numbers = [self.varying("int", scope, 0) for scope in (outer, inner)]
        tests = [
            *[f"({negation}EXISTS (SELECT {self.chance.choice(['1', '*'])} {rest}))"] * 3,
            *[f"({left} {negation}IN (SELECT {right} {rest}))"] * 3,
            f"({left} {compare} {self.chance.choice(['ANY', 'ALL'])} (SELECT {right} {rest}))",
            f"({numbers[0]} {compare} (SELECT AVG({numbers[1]}) {rest}))",
            f"((SELECT COUNT(*) {rest}) {compare} {self.chance.randint(0, 3)})",
        ]
        return self.chance.choice(tests)

    def with_subqueries(self, scope: Scope, nesting: int, is_correlated: bool = True) -> Scope:
        around = scope if is_correlated else Scope([])
        if nesting == 0:
            return scope
        return replace(scope, subquery=lambda kind: self.subquery(kind, around, nesting - 1))

    # SELECT

    def select(self, nesting: int, wanted: Sequence[str], more: int) -> Query:
        """Selects columns of the wanted types, and then some of any type."""
        joins = self.chance.choice(
            [0, 0, 0, 0, 0, 1, 1, 1, 2] if nesting or not wanted else [0, 0, 0, 1]
        )
        source, scope, conditions = self.source(nesting, joins)
        scope = self.with_subqueries(scope, nesting)
        if self.maybe(0.5):
            conditions.append(self.condition(scope))
        is_distinct = self.maybe(0.12)
        keys: list[str] = []
        featured: list[Column] = []
        having = qualify = ""
        if self.maybe(0.35):
            scope = self.with_subqueries(self.groups(scope, wanted), nesting, is_correlated=False)
            keys, featured = scope.unique or [], scope.columns
            having = f" HAVING {self.condition(scope)}" if self.maybe(0.25) else ""
        if self.maybe(0.2):
            featured = [self.window(scope) for _ in range(self.chance.randint(1, 2))]
            if self.maybe(0.15) and featured[0].kind == "int":
                qualify = f" QUALIFY {featured[0].text} <= 2"
            scope = replace(scope, columns=scope.columns + featured)
        items = [
            Column(kind, self.varying(kind, scope, self.chance.randint(0, 1))) for kind in wanted
        ]
        if more:
            among = KEYS if is_distinct else SELECTED
            items += [column for column in featured if column.kind in among]
            kinds = [
                self.kind(scope, among) for _ in range(more - 1 if featured and items else more)
            ]
            items += [Column(kind, self.varying(kind, scope, self.depth())) for kind in kinds]
        selected = ", ".join(f"{item.text} AS c{number}" for number, item in enumerate(items, 1))
        rest = f"{selected} FROM {source}{where(conditions)}{self.group_by(keys, items)}{having}{qualify}"
        kinds = [item.kind for item in items]
        if scope.unique and not is_distinct and self.maybe(0.03):
            key = self.key(scope).text
            return Query(
                f"SELECT DISTINCT ON ({key}) {rest} {self.ordering([key, *scope.unique])}",
                kinds,
                True,
            )
        query = Query(f"SELECT {'DISTINCT ' * is_distinct}{rest}", kinds)
        return self.sorted(query, None if is_distinct else scope) if self.maybe(0.35) else query

    def groups(self, rows: Scope, wanted: Sequence[str]) -> Scope:
        """Returns the scope of an aggregation, whose unique expressions are those of GROUP BY."""
        keys = list(
            dict.fromkeys(self.key(rows) for _ in range(self.chance.choice([0, 1, 1, 1, 2])))
        )
        possible = [kind for kind in [*SELECTED, "inexact", "exact"] if kind in AGGREGATES]
        kinds = [
            *wanted,
            self.kind(rows),
            *(self.kind(rows, possible) for _ in range(self.chance.randint(0, 2))),
        ]
        return Scope(
            keys + [self.aggregate(kind, rows) for kind in kinds], [key.text for key in keys]
        )

    def group_by(self, keys: Sequence[str], items: Sequence[Column]) -> str:
        """Names some of the keys that are selected by their positions."""
        positions = {
            item.text: str(number) for number, item in enumerate(items, 1) if self.maybe(0.3)
        }
        return " GROUP BY " + ", ".join(positions.get(key, key) for key in keys) if keys else ""

    def sorted(self, query: Query, scope: Scope | None) -> Query:
        """Orders the rows so that those which tie are equal, but for columns that cannot be sorted."""
        numbers = [number for number, kind in enumerate(query.kinds, 1) if kind in KEYS]
        self.chance.shuffle(numbers)
        keys = [self.chance.choice([f"c{number}", str(number)]) for number in numbers]
        is_total = len(keys) == len(query.kinds)
        if scope and scope.unique and (not keys or self.maybe(0.4)):
            keys, is_total = [self.key(scope).text, *scope.unique], True
        if not keys:
            return query
        text = f"{query.text} {self.ordering(keys)}"
        if is_total and self.maybe(0.6):
            text += f" LIMIT {self.chance.choice([0, 1, 2, 3, 5, 5, 10, 10, 20, 1000])}"
            text += f" OFFSET {self.chance.choice([0, 1, 2, 7])}" if self.maybe(0.3) else ""
        return Query(text, query.kinds, is_ordered=True)
