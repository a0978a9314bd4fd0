"""Makes random Avro schemas, changes them as people do, and writes them as untidy JSON."""

import copy
import json
import random
import struct

PRIMITIVES = ("null", "boolean", "int", "long", "float", "double", "bytes", "string")
WIDER = {"int": PRIMITIVES[3:6], "long": PRIMITIVES[4:6], "float": ("double",)}
WIDER |= {"bytes": ("string",), "string": ("bytes",)}
NAMESPACES = ("", "shop", "shop.orders", "a_1.B")
FIELDS = ("id", "name", "type", "_x", "value", "next", "Amount", "a1")
SYMBOLS = ("A", "B", "C", "low", "_", "X9")
TEXTS = ("", "plain", 'a "b" \\ /', "line\n\ttab\r", "\0\x1f\x7f", "Zoë\xa0", "東京\u2028", "🦦", "<&'>")
PROPERTIES = ("note", "connect.name", "avro.java.string", "x-é", "", "Type", "10", "2")
LOGICAL = {
    "int": ("date", "time-millis"),
    "long": ("time-micros", "timestamp-millis", "local-timestamp-nanos", "date"),
    "bytes": ("decimal", "big-decimal"),
    "fixed": ("decimal", "duration", "uuid"),
    "string": ("uuid", "unknown"),
}
INTS = ("0", "-0", "1", "-1", "2147483647", "-2147483648")
LONGS = (*INTS, "2147483648", "9007199254740993", "9223372036854775807", "-9223372036854775808")
FRACTIONS = ("0.0", "-0.0", "1.0", "1.50", "0.1", "0.001", "0.0001", "1e2", "1E+7", "9999999.0")
FRACTIONS += ("1.0e-7", "3.4028235e38", "4.9e-324", "1.7976931348623157e308", "123456789.123456789")
NUMBERS = (*LONGS, *FRACTIONS, "18446744073709551616")


class Number(str):
    """A number as it is spelled in JSON."""


class Schemas:
    """The same seed gives the same schemas. Some are invalid, most are not."""

    def __init__(self, seed):
        self.random = random.Random(seed)
        self.pick = self.random.choice
        #: The named types so far, by their full names.
        self.named = {}

    def chance(self, probability):
        return self.random.random() < probability

    def some(self, items, most, least=0):
        return self.random.sample(items, self.random.randint(least, most))

    def pair(self):
        """Returns the texts of a schema and of its next version."""
        self.named = {}
        older = self.record("", 3) if self.chance(0.8) else self.schema("", 3)
        holder = {"items": copy.deepcopy(older)}
        for _ in range(self.pick((1, 1, 1, 2, 3))):
            self.change(holder)
        return self.text(older), self.text(holder["items"])

    # Schemas

    def schema(self, space, depth, in_union=False):
        if depth == 0 or self.chance(0.35):
            return self.primitive()
        kind = self.pick(("record", "enum", "fixed", "array", "map", "union", "union", "known"))
        if kind == "record":
            return self.record(space, depth)
        if kind == "enum":
            schema, _ = self.name("enum", space)
            schema["symbols"] = self.some(SYMBOLS, 4, least=1)
            if self.chance(0.3):
                schema["default"] = self.pick(schema["symbols"])
            return schema
        if kind == "fixed":
            schema, _ = self.name("fixed", space)
            return self.logical({**schema, "size": self.pick((0, 1, 12, 16))})
        if kind in ("array", "map"):
            inner = {"items" if kind == "array" else "values": self.schema(space, depth - 1)}
            return self.decorated({"type": kind, **inner})
        if kind == "union" and not in_union:
            return self.union(space, depth)
        if not self.named:
            return self.primitive()
        # A record that is still open is among these, which makes it recursive.
        full = self.pick(list(self.named))
        its_space, _, short = full.rpartition(".")
        return short if its_space == space and self.chance(0.5) else full

    def primitive(self):
        name = self.pick(PRIMITIVES)
        return name if self.chance(0.7) else self.logical(self.decorated({"type": name}))

    def union(self, space, depth):
        branches = {"null": "null"} if self.chance(0.6) else {}
        for _ in range(self.random.randint(1, 3)):
            known = dict(self.named)
            branch = self.schema(space, depth - 1, in_union=True)
            key = branch if isinstance(branch, str) else branch.get("name", branch["type"])
            if branches.setdefault(key.rpartition(".")[2], branch) is not branch:
                self.named = known
        return list(branches.values())

    def name(self, kind, space):
        """Returns the start of a named type and its namespace, which has one of three sources."""
        short = f"{self.pick(('T', 'Order', '_n'))}{self.random.randrange(1000)}"
        schema = {"type": kind, "name": short}
        if self.chance(0.4):
            schema["namespace"] = space = self.pick(NAMESPACES)
        if self.chance(0.15):
            space = self.pick(NAMESPACES[1:])
            schema["name"] = f"{space}.{short}"
        if self.chance(0.2):
            schema["aliases"] = self.some(("Old", "shop.Old", "other.Older", ".Bare"), 3)
        self.named[f"{space}.{short}".lstrip(".")] = schema
        return self.decorated(schema), space

    def record(self, space, depth):
        schema, space = self.name("error" if self.chance(0.03) else "record", space)
        schema["fields"] = [self.field(name, space, depth - 1) for name in self.some(FIELDS, 5)]
        return schema

    def field(self, name, space, depth):
        field = self.decorated({"name": name, "type": self.schema(space, depth)})
        if self.chance(0.5):
            field["default"] = self.value(field["type"], 3)
        if self.chance(0.1):
            field["order"] = self.pick(("ascending", "descending", "ignore"))
        if self.chance(0.15):
            field["aliases"] = self.some((f"{name}_old", f"was_{name}", f"{name}2"), 3)
        return field

    def logical(self, schema):
        if schema["type"] in LOGICAL and self.chance(0.6):
            schema["logicalType"] = self.pick(LOGICAL[schema["type"]])
            if schema["logicalType"] == "decimal":
                schema.update(precision=self.pick((0, 4, 9, 38)), scale=self.pick((0, 2, 10)))
        return schema

    def decorated(self, schema):
        if self.chance(0.25):
            schema["doc"] = self.pick(TEXTS)
        if self.chance(0.25):
            schema.update((key, self.json(2)) for key in self.some(PROPERTIES, 3))
        return schema

    # Values

    def json(self, depth):
        if depth and self.chance(0.15):
            return [self.json(depth - 1) for _ in range(self.random.randrange(3))]
        if depth and self.chance(0.15):
            return {key: self.json(depth - 1) for key in self.some(TEXTS, 3)}
        return self.pick((None, True, self.pick(TEXTS), self.pick(TEXTS), self.number()))

    def number(self):
        if self.chance(0.7):
            return Number(self.pick(NUMBERS))
        (single,) = struct.unpack("f", struct.pack("f", self.random.uniform(-1e4, 1e4)))
        return Number(repr(single * 10.0 ** self.random.randint(-12, 8)))

    def value(self, schema, depth):
        """Returns a default, which now and then does not fit."""
        if depth < 0 or self.chance(0.01):
            return self.json(1)
        if isinstance(schema, list):
            return self.value(schema[0] if self.chance(0.9) else self.pick(schema), depth)
        if isinstance(schema, str):
            known = (it for full, it in self.named.items() if f".{full}".endswith(f".{schema}"))
            schema = next(known, {"type": schema})
        kind, count = schema["type"], self.random.randrange(3) if depth else 0
        if kind in ("record", "error"):
            return {it["name"]: self.value(it["type"], depth - 1) for it in schema.get("fields", ())}
        if kind == "array":
            return [self.value(schema["items"], depth - 1) for _ in range(count)]
        if kind == "map":
            return {key: self.value(schema["values"], depth - 1) for key in self.some(TEXTS, count)}
        if kind in ("float", "double"):
            return self.number() if self.chance(0.95) else self.pick(("NaN", "-Infinity"))
        if kind in ("int", "long"):
            return Number(self.pick(INTS if kind == "int" else LONGS))
        if kind == "enum":
            return self.pick(schema["symbols"])
        if kind in ("bytes", "fixed"):
            return "".join(self.random.choices("\0a\x7f\x80\xff", k=schema.get("size", count)))
        return {"boolean": self.chance(0.5), "string": self.pick(TEXTS)}.get(kind)

    # Changes

    def places(self, holder, key):
        """Yields the container and the key of this type and of each type in it."""
        yield holder, key
        schema = holder[key]
        if isinstance(schema, list):
            for index in range(len(schema)):
                yield from self.places(schema, index)
        elif isinstance(schema, dict):
            for field in schema.get("fields", ()):
                yield from self.places(field, "type")
            for inner in ("items", "values"):
                if inner in schema:
                    yield from self.places(schema, inner)

    def change(self, root):
        holder, key = self.pick(list(self.places(root, "items")))
        schema = holder[key]
        if isinstance(schema, dict) and "name" in schema and self.chance(0.9):
            self.change_named(schema)
            return
        if isinstance(schema, list) and schema:
            shorter, longer = self.some(schema, len(schema)), [*schema, self.primitive()]
            holder[key] = self.pick((shorter, longer, self.pick(schema)))
        elif isinstance(schema, str) and schema in WIDER and self.chance(0.5):
            holder[key] = self.pick(WIDER[schema])
        elif self.chance(0.3) and not isinstance(holder, list):
            holder[key] = self.pick((["null", schema], [schema], [schema, "string"]))
        else:
            holder[key] = self.primitive()
        if isinstance(holder, dict) and self.chance(0.95):
            holder.pop("default", None)

    def change_named(self, schema):
        if self.chance(0.2):
            self.rename(schema)
        elif self.chance(0.1):
            schema["namespace"] = self.pick(NAMESPACES)
        elif "symbols" in schema:
            schema["symbols"] = self.some(SYMBOLS, 6, least=1)
            schema.pop("default", None)
            if self.chance(0.4):
                schema["default"] = self.pick(schema["symbols"])
        elif "size" in schema:
            schema["size"] += 1
        elif not schema["fields"] or self.chance(0.4):
            schema["fields"].append(self.field(f"added{self.random.randrange(100)}", "", 1))
        else:
            field = schema["fields"].pop(self.random.randrange(len(schema["fields"])))
            if self.chance(0.6):
                self.rename(field)
                schema["fields"].insert(0, field)

    def rename(self, named):
        if self.chance(0.6):
            named["aliases"] = [named["name"]]
        named["name"] += "New" if self.chance(0.9) else self.pick(("é", "-", " ", "."))

    # Text

    def text(self, value):
        """Returns JSON with the keys in any order, and with any white space and escapes."""
        if isinstance(value, Number):
            return str(value)
        comma = self.pick((",", ", ", ",\n\t"))
        if isinstance(value, list):
            return f"[{comma.join(map(self.text, value))}]"
        if isinstance(value, dict):
            keys = self.some(list(value), len(value), least=len(value))
            return f"{{{comma.join(f'{self.text(key)}: {self.text(value[key])}' for key in keys)}}}"
        return json.dumps(value, ensure_ascii=self.chance(0.5))
