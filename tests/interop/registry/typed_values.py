"""Seeded schemas of Avro and Protobuf, with values in the form that each reader should give them.

The values favour the edges of their types. Names are in capitals, as SQL would make them.
"""

import base64
import itertools
import json
import math
import random
import struct
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from typing import Any, NamedTuple

EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
MS_PER_DAY = 86_400_000
#: The years 1 to 9999.
FIRST_DAY, LAST_DAY = -719_162, 2_932_896
TEXTS = ["", "a", "😀𝄞", "éÿ", '"\\\n\0\x7f', "<'\u2028\ufeff", "NaN", "12.50"]
SYMBOLS = {"NONE": 0, "SOME": 300, "BELOW": -1}
INTEGERS = ["int32", "int64", "uint32", "uint64", "sint32", "sint64", "fixed32", "fixed64", "sfixed32", "sfixed64"]
IMPORTS = ["google/protobuf/timestamp", "google/protobuf/wrappers", "google/type/date", "google/type/timeofday"]


class Value(NamedTuple):
    """One value for the library, and as the JSON of the tools, of the HTTP sink and of SQL."""

    library: Any
    tools: Any
    sink: Any
    sql: Any


class Type(NamedTuple):
    #: Avro's JSON, or a name in Protobuf.
    schema: Any
    draw: Callable[[], Value]


class Float(float):
    """A number of 32 bits, for which any text will do that rounds to it."""


def narrowed(number):
    return struct.unpack("f", struct.pack("f", number))[0]


def alike(value):
    return Value(value, value, value, value)


def array_of(items):
    return Value(*([item[form] for item in items] for form in range(4)))


def object_of(members):
    return Value(*({name: value[form] for name, value in members.items()} for form in range(4)))


class Types:
    """What both formats have."""

    def __init__(self, seed):
        self.random, self.numbers = random.Random(seed), itertools.count(1)

    def name(self, prefix):
        return f"{prefix}{next(self.numbers)}"

    def several(self, make):
        return [make() for _ in range(self.random.randrange(4))]

    def number(self, least, most):
        any_size = self.random.randint(least, most) >> self.random.randrange(32)
        edge = self.random.choice([least, most, 0, -1, 2**53 + 1, any_size, any_size])
        return max(least, min(most, edge))

    def boolean(self):
        return alike(self.random.random() < 0.5)

    def text(self):
        return alike(self.random.choice(TEXTS))

    def real(self, is_float):
        edges = [3.4028234663852886e38, 1e-45] if is_float else [1.7976931348623157e308, 5e-324, 1e23]
        edges += [0.0, -0.0, 0.1, math.nan, math.inf, -math.inf, self.random.uniform(-1e9, 1e9)]
        number = self.random.choice(edges)
        number = narrowed(number) if is_float else number
        if not math.isfinite(number):
            return alike(json.dumps(number))._replace(library=number)
        return Value(number, Float(number), Float(number), Float(number)) if is_float else alike(number)

    def bytes(self, size=None):
        data = self.random.randbytes(self.random.randrange(5) if size is None else size)
        return alike(base64.b64encode(data).decode())._replace(library=data)

    def date(self):
        days = self.number(FIRST_DAY, LAST_DAY)
        day = (EPOCH + timedelta(days)).date()
        return Value(day, day.isoformat(), days, day.isoformat())

    def moment(self, is_time, per_ms=1):
        """Returns a time of day or a timestamp, in milliseconds or in microseconds."""
        first, last = (0, 0) if is_time else (FIRST_DAY, LAST_DAY)
        count = self.number(first * MS_PER_DAY * per_ms, (last + 1) * MS_PER_DAY * per_ms - 1)
        moment = EPOCH + timedelta(microseconds=count * 1000 // per_ms)
        shown = moment.time() if is_time else moment.replace(tzinfo=None)
        text = shown.isoformat(timespec="milliseconds" if per_ms == 1 else "microseconds")
        if is_time:
            return Value(shown, text, count, text.removesuffix(".000") if per_ms == 1 else text)
        return Value(moment, f"{text}Z", count, text if per_ms == 1 else f"{text}Z")

    def map(self, key, value):
        entries = self.several(lambda: (key(), value()))
        return object_of({key.library: value for key, value in entries})


class Avro(Types):
    schema_type = "AVRO"

    def root(self):
        """Returns a record with each scalar type and some nested ones, and its text."""
        types = [*self.scalars(), *(self.nested(3) for _ in range(12))]
        self.random.shuffle(types)
        root = self.record(types)
        return json.dumps(root.schema), root.draw

    def scalars(self):
        def logical(base, name, draw):
            return Type({"type": base, "logicalType": name}, draw)

        def fixed(size):
            return {"type": "fixed", "name": self.name("FIXED"), "size": size}

        def latin1(size=None):
            value = self.bytes(size)
            return value._replace(tools=value.library.decode("latin-1"))

        enum = {"type": "enum", "name": self.name("ENUM"), "symbols": list(SYMBOLS)}
        return [
            Type("boolean", self.boolean),
            Type("int", lambda: alike(self.number(-(2**31), 2**31 - 1))),
            Type("long", lambda: alike(self.number(-(2**63), 2**63 - 1))),
            Type("float", lambda: self.real(is_float=True)),
            Type("double", lambda: self.real(is_float=False)),
            Type("string", self.text),
            Type("bytes", latin1),
            Type(fixed(3), lambda: latin1(3)),
            Type(enum, lambda: alike(self.random.choice(list(SYMBOLS)))),
            self.decimal({"type": "bytes"}),
            self.decimal(fixed(12)),
            logical("int", "date", self.date),
            logical("int", "time-millis", lambda: self.moment(is_time=True)),
            logical("long", "time-micros", lambda: self.moment(is_time=True, per_ms=1000)),
            logical("long", "timestamp-millis", lambda: self.moment(is_time=False)),
            logical("long", "timestamp-micros", lambda: self.moment(is_time=False, per_ms=1000)),
        ]

    def decimal(self, base):
        precision = self.random.randint(1, 28)
        scale = self.random.randint(0, precision)

        def draw():
            return alike(Decimal(f"{self.number(1 - 10**precision, 10**precision - 1)}e-{scale}"))

        return Type(base | {"logicalType": "decimal", "precision": precision, "scale": scale}, draw)

    def any_type(self, depth):
        return self.nested(depth) if depth and self.random.random() < 0.5 else self.random.choice(self.scalars())

    def nested(self, depth):
        inner = self.any_type(depth - 1)
        match self.random.choice(["array", "map", "record", "optional", "union"]):
            case "array":
                return Type({"type": "array", "items": inner.schema}, lambda: array_of(self.several(inner.draw)))
            case "map":
                return Type({"type": "map", "values": inner.schema}, lambda: self.map(self.text, inner.draw))
            case "optional" if not isinstance(inner.schema, list):
                branches = self.random.sample(["null", inner.schema], 2)
                return Type(branches, lambda: self.random.choice([alike(None), inner.draw()]))
            case "union":
                return self.union(inner)
            case _:
                return self.record([inner, *self.several(lambda: self.any_type(depth - 1))])

    def record(self, types):
        fields = {self.name("F"): it for it in types}
        listed = [{"name": name, "type": it.schema} for name, it in fields.items()]
        schema = {"type": "record", "name": self.name("RECORD"), "fields": listed}
        return Type(schema, lambda: object_of({name: it.draw() for name, it in fields.items()}))

    def union(self, inner):
        """The library finds a branch by the value alone, so no value fits two of these."""
        record = self.record([inner])
        plain = {it.schema: it for it in self.scalars() if it.schema in ("long", "string")}
        branches = dict(self.random.sample([*plain.items(), (record.schema["name"], record)], 3))

        def draw():
            chosen = self.random.choice(list(branches))
            value = branches[chosen].draw()
            members = object_of(dict.fromkeys(branches, alike(None)) | {chosen: value})
            return value._replace(sink=members.sink, sql={name.upper(): it for name, it in members.sql.items()})

        return Type([it.schema for it in branches.values()], draw)


class Protobuf(Types):
    schema_type = "PROTOBUF"

    def __init__(self, seed, syntax):
        super().__init__(seed)
        self.syntax, self.messages = syntax, []

    def root(self):
        """Returns a message with each scalar type and some nested ones, and its text."""
        root = self.message("Root", [*self.scalars(), *(self.nested(2) for _ in range(4))])
        lines = [f'syntax = "{self.syntax}";', *(f'import "{path}.proto";' for path in IMPORTS)]
        constants = " ".join(f"{symbol} = {number};" for symbol, number in SYMBOLS.items())
        return "\n".join([*lines, *reversed(self.messages), f"enum Amount {{ {constants} }}"]), root.draw

    def integer(self, name):
        bits = int(name[-2:])
        # Connect and declared streams have no integer above 2^63.
        least, most = (0, min(2**bits, 2**63) - 1) if name[0] in "uf" else (-(2 ** (bits - 1)), 2 ** (bits - 1) - 1)

        def draw():
            number = self.number(least, most)
            return alike(number)._replace(tools=str(number) if bits == 64 else number)

        return Type(name, draw)

    def scalars(self):
        def enum():
            symbol = self.random.choice(list(SYMBOLS))
            return alike(symbol)._replace(library=SYMBOLS[symbol])

        def wrapper():
            value = self.text()
            return object_of({"value": value})._replace(tools=value.tools, sql=value.sql)

        def date():
            value = self.date()
            parts = {name: getattr(value.library, name) for name in ("year", "month", "day")}
            return value._replace(library=parts, tools=parts)

        def time():
            value = self.moment(is_time=True)
            own = value.library
            parts = {"hours": own.hour, "minutes": own.minute, "seconds": own.second, "nanos": own.microsecond * 1000}
            return value._replace(library=parts, tools=parts)

        def timestamp():
            value = self.moment(is_time=False)
            parts = {"seconds": value.sink // 1000, "nanos": value.sink % 1000 * 1_000_000}
            return value._replace(library=parts, tools=value.tools.replace(".000Z", "Z"))

        return [
            *map(self.integer, INTEGERS),
            Type("bool", self.boolean),
            Type("float", lambda: self.real(is_float=True)),
            Type("double", lambda: self.real(is_float=False)),
            Type("string", self.text),
            Type("bytes", self.bytes),
            Type("Amount", enum),
            Type("google.protobuf.StringValue", wrapper),
            Type("google.type.Date", date),
            Type("google.type.TimeOfDay", time),
            Type("google.protobuf.Timestamp", timestamp),
        ]

    def nested(self, depth):
        def any_type():
            return self.nested(depth - 1) if depth and self.random.random() < 0.2 else self.random.choice(self.scalars())

        return self.message(self.name("Message"), self.several(any_type))

    def message(self, message, types):
        """Gives each type a field with any label, or a place in the message's oneof."""
        lines, fields, members = [], {}, {}
        for number, inner in zip(self.random.sample(range(1, 3000), len(types)), types):
            name, (label, draw) = self.name("F"), self.field(inner)
            if self.random.random() < 0.15:
                members[name] = inner._replace(schema=f"{inner.schema} {name} = {number};")
            else:
                lines.append(f"{label} {name} = {number};")
                fields[name] = draw
        if members:
            lines.append(f"oneof CHOICE {{ {' '.join(it.schema for it in members.values())} }}")
        self.messages.append(f"message {message} {{ {' '.join(lines)} }}")
        return Type(message, lambda: self.message_value(fields, members))

    def field(self, inner):
        """Returns what stands before a field's name, and what draws its value or None."""
        is_message = "." in inner.schema or inner.schema.startswith("Message")
        match self.random.choice(["repeated", "map", "optional", "plain"]):
            case "repeated":
                return f"repeated {inner.schema}", lambda: array_of(self.several(inner.draw))
            case "map":
                return f"map<string, {inner.schema}>", lambda: self.map(self.text, inner.draw)
            case "plain" if not is_message:
                return f"{'required ' if self.syntax == 'proto2' else ''}{inner.schema}", inner.draw
            case _:
                return f"optional {inner.schema}", lambda: self.random.choice([None, inner.draw(), inner.draw()])

    def message_value(self, fields, members):
        """The library and the tools leave out what is unset, and show a oneof's member as a field."""
        values = {name: draw() for name, draw in fields.items()}
        present = {name: value for name, value in values.items() if value}
        all_fields = dict.fromkeys(values, alike(None)) | present
        if members:
            all_fields["CHOICE_0"] = alike(None)
            if chosen := self.random.choice([None, *members]):
                present[chosen] = members[chosen].draw()
                all_fields["CHOICE_0"] = object_of(dict.fromkeys(members, alike(None)) | {chosen: present[chosen]})
        return Value(*object_of(present)[:2], *object_of(all_fields)[2:])
