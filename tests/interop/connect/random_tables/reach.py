"""Says which differences each kind of entry explains, so that it hides no other in its table."""

from __future__ import annotations

import re
from dataclasses import dataclass

FAILED_TASK = "a failed task"
MISSING, LEFT_OVER, VALUE = "missing", "left over", "value"


@dataclass
class Place:
    """A row or a value in which a copy can differ."""

    #: `MISSING` or `LEFT_OVER` for a row of the copy, or `VALUE`.
    sort: str
    #: The row was inserted or deleted after its table's last migration, so it has had an event.
    is_recent: bool
    #: The source's value.
    text: str | None = None


#: What a migration can do to the rows from before it.
OF_MIGRATIONS = {
    "skipped-truncate": [LEFT_OVER],
    "dropped-truncate": [LEFT_OVER],
    "dropped-table": [LEFT_OVER],
    "removed-partition": [LEFT_OVER],
    "rewritten-table": [LEFT_OVER],
    "attached-partition": [MISSING],
    "moved-rows": [MISSING, LEFT_OVER],
    "joined-table": [MISSING, VALUE],
    "unread-table": [MISSING, VALUE],
    "renamed-table": [MISSING, LEFT_OVER, VALUE],
    "replaced-table": [MISSING, LEFT_OVER, VALUE],
    "added-column": [VALUE],
    "altered-column": [VALUE],
    "renamed-column": [VALUE],
    "rewritten-column": [VALUE],
}
#: What can happen to any row.
OF_ALL_ROWS = {
    FAILED_TASK: [MISSING, LEFT_OVER, VALUE],
    "cascaded-rows": [LEFT_OVER],
    "missed-deletes": [LEFT_OVER],
    "cascaded-values": [VALUE],
    "generated-column": [VALUE],
    "omitted-column": [VALUE],
}
PLACEHOLDER = "__debezium_unavailable_value"
LARGE = "(?s)^.{2000}"
#: A pattern for the source's values that an entry is about.
OF_VALUES = {
    "array-without-bounds": r"^\[",
    "bits-without-length": "^(0|$)|^1",
    "unknown-length-of-bits": "^(0|$)",
    "infinity-as-number": "infinity",
    "interval-as-microseconds": "day|mon|year",
    "time-without-offset": r"[+-](?!00\b)|24:00:00",
    "text-like-placeholder": PLACEHOLDER,
    "unavailable-value": f"{LARGE}|{PLACEHOLDER}",
    "value-of-removed-row": LARGE,
    "unconvertible-value": "NaN|Infinity|^{{",
    "invalid-label": "^$",
    "moved-year": "^00",
    "zero-date": r"^\d+-(00|\d+-00)",
    "negative-bigint": r"^\d{19}",
    "number-as-boolean": "^(?![01]$)",
}


def explains(excuse, place):
    """The caller has matched the table and the column."""
    kind = excuse.kind
    if kind in OF_MIGRATIONS:
        return place.sort in OF_MIGRATIONS[kind] and not place.is_recent
    if kind in OF_ALL_ROWS:
        return place.sort in OF_ALL_ROWS[kind]
    if place.sort != VALUE or excuse.column is None:
        return False
    if kind.startswith("null-replaced"):
        return place.text is None
    return place.text is not None and bool(re.search(OF_VALUES.get(kind, ""), place.text))
