"""Says whether a column that a sink has created with another type holds the source's value.

Each rule undoes one documented representation, and compares exactly. None of them rounds.
"""

import base64
import json
import re
import struct
from datetime import UTC, datetime
from decimal import Decimal, InvalidOperation

from .mysql import SHAPES

QUOTED = r'"(?:[^"\\]|\\.)*"'


def unquoted(text):
    return re.sub(r"\\(.)", r"\1", text[1:-1]) if text.startswith('"') else text


def parsed(text):
    """Python takes `true` for 1, so a number is wrapped."""

    def number(digits):
        return (Decimal(digits),)

    return json.loads(text, parse_float=number, parse_int=number)


def same_number(source, copy):
    numbers = [Decimal(re.sub("[$,]", "", it)) for it in (source, copy)]
    return numbers[0] == numbers[1]


def same_float(source, copy):
    return struct.pack("f", float(source)) == struct.pack("f", float(copy))


def same_time(source, copy):
    """The types may differ in their digits after the point."""
    texts = {re.sub(r"\.0+(?!\d)|(\.\d*[1-9])0+(?!\d)", r"\1", it) for it in (source, copy)}
    return len(texts) == 1


def same_day(source, copy):
    """The copy's column may have been created while the source's was a timestamp."""
    return same_time(f"{source} 00:00:00", copy)


def same_instant(source, copy):
    instants = [datetime.fromisoformat(it) for it in (source, copy)]
    return len({it if it.tzinfo else it.replace(tzinfo=UTC) for it in instants}) == 1


def same_microseconds(source, copy):
    hours, minutes, seconds = map(Decimal, source.lstrip("-").split(":"))
    micros = (hours * 3600 + minutes * 60 + seconds) * 1_000_000
    return int(copy) == (-micros if source.startswith("-") else micros)


def same_bits(source, copy):
    """PostgreSQL shows bits, and a copy in `bytea` has the lowest byte first."""
    if source in "01" and copy in "ft":
        return source == "01"["ft".index(copy)]
    return int(source or "0", 2) == int.from_bytes(
        bytes.fromhex(copy.removeprefix("\\x")), "little"
    )


def same_bit_number(source, copy):
    """MySQL shows bits as a number."""
    return int(source) == int.from_bytes(bytes.fromhex(copy), "little")


def same_json(source, copy):
    return parsed(source) == parsed(copy)


def same_hstore(source, copy):
    pairs = re.findall(rf"({QUOTED})=>({QUOTED}|NULL)", source)
    return {unquoted(k): None if v == "NULL" else unquoted(v) for k, v in pairs} == parsed(copy)


def same_point(source, copy):
    point = parsed(copy)
    return parsed(f"[{source[1:-1]}]") == [point["x"], point["y"]]


def same_shape(source, copy):
    """MySQL stores the SRID, and then the shape as WKB."""
    shape = json.loads(copy)
    srid = (shape["srid"] or 0).to_bytes(4, "little")
    return bytes.fromhex(source) == srid + base64.b64decode(shape["wkb"])


def same_list(source, copy):
    return parsed(source) == parsed(f"[{copy[1:-1]}]")


#: The beginning of the source's type, and the rules of which one must hold.
RULES = {
    r"\w*int\b|integer|numeric|decimal|money|price|double|year": [same_number],
    "float|real": [same_float],
    "time|datetime|moment": [same_time, same_instant, same_microseconds],
    "date$": [same_day],
    "interval": [same_microseconds],
    "bit": [same_bits, same_bit_number],
    "json": [same_json],
    "hstore": [same_hstore],
    SHAPES: [same_point, same_shape],
    "vector|halfvec": [same_list],
}


def items_of(array):
    """Returns the texts of the items in one of PostgreSQL's arrays of one dimension, or in JSON."""
    if array.startswith("["):
        items = json.loads(array, parse_float=str, parse_int=str)
        return [it if it is None or isinstance(it, str) else json.dumps(it) for it in items]
    items = re.findall(rf"{QUOTED}|[^,]+", array[1:-1])
    return [None if it == "NULL" else unquoted(it) for it in items]


def same_items(source, copy, source_type, copy_type):
    if not re.match("{(?!{)", source) or not re.match(r"{(?!{)|\[(?!\d+:)", copy):
        return False
    originals, copies = items_of(source), items_of(copy)
    types = source_type.removesuffix("[]"), copy_type.removesuffix("[]")
    is_each_same = all(is_same(*pair, *types) for pair in zip(originals, copies))
    return len(originals) == len(copies) and is_each_same


#: The types whose equal numbers may have several texts, such as 1.50 and 1.5, or -0 and 0.
SPELLED_NUMBERS = r"(numeric|double precision|real|json)(\[\])?"


def is_same(source, copy, source_type, copy_type):
    if source == copy or None in (source, copy):
        return source == copy
    if source_type == copy_type and not re.fullmatch(SPELLED_NUMBERS, source_type):
        return False
    if source_type.endswith("[]"):
        return same_items(source, copy, source_type, copy_type)
    for rule in (
        it for kind, rules in RULES.items() if re.match(kind, source_type) for it in rules
    ):
        try:
            if rule(source, copy):
                return True
        except (ValueError, InvalidOperation, LookupError, TypeError, OverflowError):
            continue
    return False
