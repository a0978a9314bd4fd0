"""Compares a source with a copy value by value, and finds what excuses each difference."""

from __future__ import annotations

import collections
import re
from dataclasses import dataclass, field

from .forms import is_same
from .model import Contents
from .reach import FAILED_TASK, LEFT_OVER, MISSING, VALUE, Place, explains


def root_of(name):
    """Returns the story's table to which a qualified name, or the name of a partition, belongs."""
    return name.split(".")[-1].split("_")[0]


@dataclass(frozen=True)
class Excuse:
    """An entry of a ledger, or a task that has failed on a table."""

    connector: str
    #: The name as the connector gives it.
    name: str
    column: str | None
    kind: str
    #: For a failed task, its trace.
    cure: str

    def __str__(self):
        return f"{self.connector} has {self.kind} for {self.name}.{self.column or '*'}: {self.cure}"

    @property
    def table(self):
        """A topic and a table in a copy stand for the source's table."""
        found = re.search(r"(\w+)\W*$", self.name)
        return found and found[1]

    def among(self, tables):
        """Returns the tables that it concerns. What concerns a table concerns its partitions."""
        return [it for it in tables if self.table in (it.name, root_of(it.name))]

    @property
    def asks_for_snapshot(self):
        return self.kind != FAILED_TASK and "ottla connect snapshot" in self.cure


@dataclass
class Difference:
    copy: str
    table: str
    #: `None` if a whole row is missing or left over.
    column: str | None
    what: str


@dataclass
class Tally:
    """`values` counts the outcomes: `equal`, `uncovered`, or the kind of an excuse."""

    values: collections.Counter = field(default_factory=collections.Counter)
    #: The values outside the keys and the ordinary tables.
    awkward_values: int = 0
    #: Those of them that have no excuse, so that any difference in them would fail.
    strict_values: int = 0

    def add(self, other):
        self.values.update(other.values)
        self.awkward_values += other.awkward_values
        self.strict_values += other.strict_values

    def __str__(self):
        outcomes = ", ".join(f"{count} {kind}" for kind, count in self.values.most_common())
        strict = f"{self.strict_values} of {self.awkward_values} awkward ones"
        return f"{self.values.total()} values: {outcomes}; {strict} had no excuse"


def explanation(excuses, place):
    """Returns the kind of the first excuse that explains a difference in this place."""
    return next((it.kind for it in excuses if explains(it, place)), None)


def short(text):
    return repr(text if text is None or len(text) <= 70 else f"{text[:60]}… ({len(text)})")


class Verdict:
    """The result for some tables of one copy. `excuses` are those of the source and of its sink."""

    def __init__(self, copy, tables, sources, copies, excuses):
        self.copy, self.tally, self.uncovered = copy, Tally(), []
        for table in tables:
            own = [it for it in excuses if it.among([table])]
            self.compare(table, sources[table.name], copies.get(table.name, Contents({}, [])), own)

    def compare(self, table, source, copy, excuses):
        def by_key(contents):
            return {row["id"]: row for row in contents.rows}

        names = {it.name: [it.name, *it.former_names] for it in table.columns}
        of_rows = [it for it in excuses if it.column is None]
        of_column = {
            column: [it for it in excuses if it.column in names.get(column, [])] + of_rows
            for column in source.types
        }
        originals, copied = by_key(source), by_key(copy)
        recent = set(map(table.key.shown, table.recent))
        # A detached partition keeps rows that the story has forgotten.
        is_known = table.is_partitioned or originals.keys() <= set(map(table.key.shown, table.rows))
        assert is_known, f"{table.name} has rows that the story does not know"

        def differs(column, what, kind, count=1):
            self.tally.values[kind or "uncovered"] += count
            if not kind:
                self.uncovered.append(Difference(self.copy, table.name, column, what))

        if len(copied) < len(copy.rows):
            differs(None, "the copy has several rows with one key", None)
        for key in sorted(originals.keys() ^ copied.keys()):
            sort = MISSING if key in originals else LEFT_OVER
            kind = explanation(of_rows, Place(sort, key in recent))
            differs(None, f"the row {key} is {sort}", kind, len(source.types))
        for key, row in originals.items():
            for column, own_type in source.types.items():
                kind = explanation(of_column[column], Place(VALUE, key in recent, row[column]))
                # Keys, and the ordinary tables with their many rows, would flatter these counts.
                if column in names and not table.is_ordinary:
                    self.tally.awkward_values += 1
                    self.tally.strict_values += kind is None
                if key not in copied:
                    continue
                values = row[column], copied[key].get(column)
                copy_type = copy.types.get(column, "no column")
                if is_same(*values, own_type, copy_type):
                    self.tally.values["equal"] += 1
                    continue
                what = f"{short(values[0])} ({own_type}) is {short(values[1])} ({copy_type})"
                differs(column, f"in the row {key}, {what}", kind)
