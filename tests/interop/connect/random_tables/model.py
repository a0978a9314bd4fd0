"""Types, columns and tables, and the statements that are the same in every dialect."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field

#: A partitioned table has a partition below the first key, and one up to the second. A migration
#: may attach a third.
LOW_KEYS, HIGH_KEYS = 4, 1_000_000


def quoted(text: str) -> str:
    return "'" + text.replace("'", "''") + "'"


@dataclass
class Type:
    sql: str
    #: Expressions. A computed column has only `DEFAULT`.
    values: list[str]
    #: Constants that the server takes after `DEFAULT`.
    defaults: list[str] = field(default_factory=list)

    @property
    def is_computed(self) -> bool:
        return self.values == ["DEFAULT"]


@dataclass
class Column:
    name: str
    type: Type
    #: The few values of its type that it gets, so that one bad value spoils only some columns.
    values: list[str]
    is_required: bool = False
    default: str | None = None
    former_names: list[str] = field(default_factory=list)

    def definition(self) -> str:
        if self.type.is_computed:
            return f"{self.name} {self.type.sql}"
        nulls = "NOT NULL" if self.is_required else "NULL"
        default = f" DEFAULT {self.default}" if self.default else ""
        return f"{self.name} {self.type.sql} {nulls}{default}"


@dataclass
class Key:
    """A kind of primary key. `{n}` in a value stands for the number of a row."""

    types: dict[str, str]
    values: list[str]
    #: Gives a row's `id` as a server shows it. That tells the rows apart, as `part` is constant.
    shown: Callable[[int], str] = str

    def of(self, number: int) -> list[str]:
        return [value.replace("{n}", str(number)) for value in self.values]

    def where(self, number: int) -> str:
        return " AND ".join(f"{name} = {it}" for name, it in zip(self.types, self.of(number)))


INT_KEY = Key({"id": "int"}, ["{n}"])
KEYS = [
    Key({"id": "bigint"}, ["9223372036854775807 - {n}"], lambda n: str(2**63 - 1 - n)),
    Key({"id": "varchar(40)"}, ["'ü \"{n}'''"], lambda n: f"ü \"{n}'"),
    Key({"part": "varchar(9)", "id": "int"}, ["'a,b'", "-{n}"], lambda n: str(-n)),
]


def keys_with(parts: dict[str, str]) -> list[Key]:
    """Returns a key for each type, which begins with a column that has the given value."""
    return [Key({"part": kind, "id": "int"}, [value, "{n}"]) for kind, value in parts.items()]


@dataclass
class Table:
    name: str
    key: Key
    columns: list[Column] = field(default_factory=list)
    dropped_columns: list[Column] = field(default_factory=list)
    #: It has common types, plain values and no migration, so no ledger may name it.
    is_ordinary: bool = False
    is_partitioned: bool = False
    #: The numbers of its rows. A cascade may have deleted some of them.
    rows: list[int] = field(default_factory=list)
    #: The numbers of deleted rows, which new rows may get.
    freed: list[int] = field(default_factory=list)
    #: The numbers of the rows that were inserted or deleted since the last migration. Updates do
    #: not count, because MySQL does not log one that changes nothing.
    recent: set[int] = field(default_factory=set)
    last_row: int = 0
    last_column: int = 0

    def new_row(self) -> int:
        self.last_row += 1
        return self.last_row

    def new_column_name(self) -> str:
        self.last_column += 1
        return f"c{self.last_column}"

    def definition(self) -> str:
        parts = [f"{name} {kind} NOT NULL" for name, kind in self.key.types.items()]
        parts += [column.definition() for column in self.columns]
        return f"({', '.join(parts)}, PRIMARY KEY ({', '.join(self.key.types)}))"


@dataclass
class Conversion:
    """A change of a column's type. `{c}` in `using` stands for the column."""

    old: Type
    new: Type
    using: str | None = None


@dataclass
class Contents:
    """A table as a server shows it: the type of each column, and the text of each value."""

    types: dict[str, str]
    rows: list[dict[str, str | None]]


class Dialect:
    """The statements that a story needs. Each method returns them without the last semicolon."""

    types: list[Type]
    ordinary_types: list[Type]
    #: Each has the functions as its `defaults`.
    function_defaults: list[Type]
    conversions: list[Conversion]
    #: Those besides `INT_KEY` and `KEYS`.
    keys: list[Key]
    #: The places that a new column can have.
    places: tuple[str, ...]
    #: Statements of which a table may get one after its creation. `{t}` stands for the table.
    table_options: tuple[str, ...]

    def create(self, table: Table, name: str) -> str:
        raise NotImplementedError

    def convert(self, table: Table, column: Column, using: str | None) -> str:
        raise NotImplementedError

    def require(self, table: Table, column: Column) -> str:
        """Makes a column `NOT NULL`."""
        raise NotImplementedError

    def swap(self, name: str, new: str, old: str) -> str:
        raise NotImplementedError

    def attach(self, table: Table, filled: str) -> str:
        """Makes a partition for the high keys of the plain table `filled`."""
        raise NotImplementedError

    def drop_partition(self, table: Table) -> str:
        raise NotImplementedError

    def truncate_partition(self, table: Table) -> str:
        raise NotImplementedError
