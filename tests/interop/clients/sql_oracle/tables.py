"""The seeded rows of the topics. Values repeat, so that joins match and groups have several rows."""

import math
import random
from collections.abc import Callable
from dataclasses import dataclass
from datetime import UTC, date, datetime, timedelta, timezone
from decimal import Decimal
from typing import Any, Literal

Row = dict[str, Any]

#: 2024-03-01T00:00:00Z. The timestamps of the records lie in the minute after it, in no order.
FIRST_RECORD_MS = 1_709_251_200_000
CITIES = ["Oslo", "oslo", "Lima", "Zürich", "東京"]
TEXTS = [
    "",
    " ",
    "a",
    "ab",
    "a_b",
    "aXb",
    "50%",
    " a b ",
    "it's",
    'a"\\b',
    "a,b,,c",
    "Élan",
    "e\u0301",
]
TEXTS += ["Жук", "😀a", "\uff5e", "12", " -7 ", "2.5", "null"]
BIG = [
    0,
    1,
    -1,
    2**31,
    2**53,
    2**53 + 1,
    2**53 + 2,
    -(2**53) - 1,
    2**62 - 1,
    2**62,
    4 * 10**18 + 1,
    -(2**62),
]
HUGE = [0, 7, 2**53 + 1, 2**63, 2**64 + 1, -(2**63) - 1, 10**24 + 1]
WILD = [math.nan, math.inf, -math.inf, 0.0, -0.0, 1e300, 5e-324, 2.0**53, 0.1]
INSTANTS = [
    "2024-02-29T12:00:00",
    "2024-03-01",
    "2023-12-31T23:59:59.999",
    "2024-01-31T08:15:30.250",
]
INSTANTS += ["2024-03-01T00:30:00.5", "2021-01-03T23:00:00", "1969-12-31T23:59:58.750"]


@dataclass(frozen=True)
class Table:
    name: str
    #: JSON whose columns are guessed, JSON whose columns are declared, or Avro.
    format: Literal["guessed", "declared", "avro"]
    #: The types are those of grammar.py.
    columns: dict[str, str]
    rows: int = 0


COMMON = {
    "id": "int",
    "k": "int",
    "n": "int",
    "big": "big",
    "x": "double",
    "city": "text",
    "s": "text",
}
COMMON |= {
    "ref": "big",
    "y": "double",
    "ok": "bool",
    "nums": "ints",
    "tags": "texts",
    "who": "struct",
    "items": "items",
}
GUESSED = COMMON | {"seen": "iso", "sent": "iso", "huge": "huge", "rare": "int"}
TYPED = COMMON | {
    "price": "decimal",
    "cost": "decimal",
    "born": "date",
    "ts": "timestamp",
    "attrs": "map",
}
TABLES = [
    Table("trips", "guessed", GUESSED, 48),
    Table("clicks", "guessed", GUESSED, 20),
    Table("sales", "avro", TYPED | {"wild": "wild"}, 40),
    Table("refunds", "avro", TYPED | {"wild": "wild"}, 12),
    Table("stock", "declared", TYPED, 16),
]


class Values:
    def __init__(self, chance: random.Random) -> None:
        self.chance = chance

    def or_null(self, value: object) -> object:
        return None if self.chance.random() < 0.15 else value

    def several(self, make: Callable[[], object]) -> list[object]:
        return [self.or_null(make()) for _ in range(self.chance.choice([0, 1, 2, 2, 3, 4]))]

    def instant(self) -> datetime:
        shift = self.chance.choice([0, 0, 0, 1, -1, 3_600_000, self.chance.randrange(10**9)])
        start = datetime.fromisoformat(self.chance.choice(INSTANTS)).replace(tzinfo=UTC)
        return start + timedelta(milliseconds=shift)

    def iso(self) -> str:
        instant = self.instant() + timedelta(microseconds=self.chance.choice([0, 0, 0, 1, 999]))
        offset = timezone(timedelta(minutes=self.chance.choice([0, 0, 120, 330, -480])))
        digits = (
            "microseconds"
            if instant.microsecond % 1000
            else self.chance.choice(["auto", "milliseconds"])
        )
        text = instant.astimezone(offset).isoformat(timespec=digits)
        return text.replace("+00:00", self.chance.choice(["Z", "Z", "+00:00", ""]))

    def day(self) -> date:
        return self.instant().date()

    def value(self, name: str, kind: str) -> object:
        pick, between = self.chance.choice, self.chance.randint
        makers: dict[str, Callable[[], object]] = {
            "k": lambda: between(0, 6),
            "city": lambda: pick(CITIES),
            "rare": lambda: between(1, 120) if self.chance.random() < 0.15 else None,
            "int": lambda: pick([between(-3, 10), between(-120, 120)]),
            "big": lambda: pick(BIG),
            "huge": lambda: pick(HUGE),
            "double": lambda: pick(
                [between(-6, 12) / 2, between(-9, 9) / 10, between(-9999, 9999) / 100]
            ),
            "wild": lambda: pick(WILD),
            "decimal": lambda: Decimal(pick([between(-6, 12) * 50, between(-9999, 9999)])).scaleb(
                -2
            ),
            "text": lambda: pick(TEXTS),
            "bool": lambda: pick([True, False]),
            "iso": self.iso,
            "date": self.day,
            "timestamp": self.instant,
            "ints": lambda: self.several(lambda: between(0, 5)),
            "texts": lambda: self.several(lambda: pick(CITIES + TEXTS[:4])),
            "items": lambda: self.several(
                lambda: {"sku": pick(TEXTS), "qty": self.or_null(between(1, 4))}
            ),
            "map": lambda: {
                key: self.or_null(between(0, 5)) for key in self.chance.sample("abé", between(0, 3))
            },
            "struct": lambda: {
                "name": self.or_null(pick(TEXTS)),
                "age": self.or_null(between(0, 9)),
                "home": self.or_null({"city": self.or_null(pick(CITIES))}),
            },
        }
        return self.or_null((makers.get(name) or makers[kind])())

    def rows(self, table: Table) -> list[Row]:
        rows = [
            {name: self.value(name, kind) for name, kind in table.columns.items()}
            for _ in range(table.rows)
        ]
        for number, row in enumerate(rows):
            row["id"] = number
        if table.format == "guessed":
            # Whatever the seed, these columns get the types that the grammar assumes.
            rows[table.rows // 2] |= {"rare": 5, "huge": 2**63}
        return rows
