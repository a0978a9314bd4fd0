"""Gives a table of cases to Kafka Connect's own converters, transforms and predicates.

Their results must be those in tests/golden/connect, which the unit tests hold ours against.
`RECORD=1` writes the files. In a case, each character of an input or output stands for one byte.
An error is the beginning of Java's message.
"""

import json
import os
import re
from pathlib import Path

from harness import HERE, KAFKA, ROOT, sh
from release.comparison import FOLLOWED

JSON = ["json.JsonConverter", {}]
PLAIN = ["json.JsonConverter", {"schemas.enable": "false"}]
NUMERIC = ["json.JsonConverter", {"decimal.format": "numeric", "replace.null.with.default": "false"}]
STRING = ["storage.StringConverter", {}]
HEADER = ["storage.SimpleHeaderConverter", {}]
KEEP_NULLS = {"replace.null.with.default": "false"}


def of(kind, **more):
    return {"type": kind, **more}


def logical(name, kind, **more):
    return of(kind, name=f"org.apache.kafka.connect.data.{name}", version=1, **more)


def struct(**fields):
    return of("struct", fields=[{**schema, "field": name} for name, schema in fields.items()])


def envelope(schema, payload):
    """Takes the payload as text, so that its numbers stay as they are written."""
    return f'{{"schema":{json.dumps(schema, separators=(",", ":"))},"payload":{payload}}}'


def words(text):
    return text.split()


def utf8(text):
    return text.encode().decode("latin-1")


DECIMAL = logical("Decimal", "bytes", parameters={"scale": "2"})
DATE, TIME, STAMP = logical("Date", "int32"), logical("Time", "int32"), logical("Timestamp", "int64")
TEXT, INT = of("string"), of("int32")
DEFAULTED = of("int32", optional=True, default=7)

DOCUMENTS = [
    *words(r"""null true 007 -0 -0.0 1.0 1e2 1E-7 0.001 12345678.9 1e400 9223372036854775808 1. .5 +1 - 1x nul truex NaN [1,] [1 {"a"} {a:1}
    {"a":1,} 'a' "a "\x" "\u12" "\u0000\u001f\u007f\b\f\n\r\t\/\\\"" "\ud83d\ude00" [] {} [[],{},null] {"a":1}x {"a":1,"b":2,"a":3}
    {"zebra":1,"apple":{"y":1,"x":2},"Aa":3,"BB":4,"id":5}"""),
    None, "", " ", "1 2", '"a\nb"', '"\xff"', utf8('\ufeff{"é":"😀\u2028"}'), "\0\0\0\0\1\2",
    *('{"a":"é"}'.encode(encoding).decode("latin-1") for encoding in ("utf-16", "utf-16-be", "utf-16-le")),
    *(json.dumps({f"key{number % 40}": number for number in range(count)}) for count in (12, 13, 50)),
]
TYPED = [
    (of("int8"), '1 300 -1.9 "1" null'), (of("int64"), "1e3 1e70 18446744073709551617"), (of("boolean"), 'true 1 "true"'),
    (of("float"), '0.1 1e10 16777217 1e39'), (of("double"), "1e7 1e-4 100"), (TEXT, '"a" 1'), (DEFAULTED, "null 1"),
    (of("bytes"), '"AQID" "" "AQ" "!"'), (DECIMAL, '"AJY=" "/2o=" "AA==" 1.50 -0.05 "" true'),
    (DATE, '0 20000 -719162 1.0 "1" 3000000000'), (TIME, "0 86400000 86400001 -1"), (STAMP, "1767139200123 -1 86400000 1.5"),
    (of("array", items=DEFAULTED), '[1,null] {"a":1} 1'), (of("map", keys=TEXT, values=INT), '{"z":1,"b":2} {} []'),
    (of("map", keys=INT, values=TEXT), '[[17,"a"],[2,"b"],[-1,"c"],[2,"d"]] [] {} [1] [[1]]'),
    (struct(a=TEXT, b=DEFAULTED), r'{"a":"q\"\\"} {"b":1,"c":2,"a":"x"} {"a":1} {} []'), (struct(), "{}"),
]
SCHEMAS = [
    {}, 1, of("int"), of("array"), of("map"), of("map", keys=INT), of("struct"), of("struct", fields=[INT]),
    of("struct", fields=[{**INT, "field": "a"}] * 2), of("int32", parameters={"a": 1}), of("int32", default=None),
    of("int32", parameters={"z": "1", "a": "}"}, doc='d"', version=2, name="n", default=3, optional=True, other=1),
    of("int32", parameters={}, optional="true", default=1), {**DECIMAL, "default": "AJY="},
]
HEADERS = [
    *words(r"""a null true TRUE 1 -129 +5 007 40000 3000000000 9223372036854775808 1e19 1.0 1. .5 0.1 0.00 1e2 1e39 1e400 3.14159265358979
    1.2.3 12:30 1,2 1a - "a" "1" 2020-01-02 2020-13-45 2020-1-2xx 1500-01-01 10:11:12.013Z 10\:11\:12.013Z 2020-01-02T10:11:12.013Z
    2020-01-02T10:11:12Z 550e8400-e29b-41d4-a716-446655440000 1234567890 [1,300] [1,2.5] [1,] [,] [1 [a] [1]x ["a","b\"c"] [1,null]
    [true,false] [[1],[2]] [2020-01-02,"2021-01-02"] [2020-01-02,1] [1,2020-01-02] {"z":1,"a":70000} {1:"a",1:"b"} {"a"} {null:1} {"a":1
    true,1"""),
    None, "", " ", " 1 ", " true ", "a b", '[ 1 , 2 ]', '[" a", " "]', '{ "a" : "b" "c" : "d" }', "\xff", utf8("é"),
]
WITHOUT_COMMON_TYPE = ["[]", "{}", "[null]", '[1,"a"]', '{"a":1,"b":"c"}', '{"a":null}', '{"a":{"b":[1,"x"]}}']


def converter_cases():
    def case(source, target, text):
        return {"from": source, "to": target, "input": text}

    yield from (case(PLAIN, PLAIN, text) for text in DOCUMENTS)
    yield from (case(PLAIN, target, '{"b":[1,2.5,null],"a":{"c":"d"}}') for target in (JSON, STRING, HEADER))
    for schema, payloads in TYPED:
        for payload in payloads.split():
            targets = [PLAIN] if schema == of("bytes") else [PLAIN, STRING, HEADER]
            yield from (case(JSON, target, envelope(schema, payload)) for target in targets)
        yield case(NUMERIC, NUMERIC, envelope(schema, payloads.split()[0]))
    for number in ["1.500", "100", "1e3", "12e3", "0.000001", "0.0000001", "-0.00000012", "0e-9", "123456789012345678901234567890.12"]:
        yield case(NUMERIC, NUMERIC, envelope(DECIMAL, number))
    yield case(JSON, JSON, envelope(DECIMAL, "1.234"))
    yield from (case(JSON, JSON, envelope(schema, "null")) for schema in SCHEMAS)
    for text in ["", "x", "1", "{}", '{"a":1}', '{"schema":null}', '{"payload":1,"schema":null}', '{"schema":null,"payload":1,"a":2}']:
        yield case(JSON, JSON, text)
    yield from (case([JSON[0], {"schema.content": content}], JSON, '{"a":1}') for content in (json.dumps(struct(a=INT)), "{", ""))
    yield from (case(HEADER, target, text) for text in HEADERS for target in (JSON, HEADER))
    yield from (case(HEADER, HEADER, text) for text in WITHOUT_COMMON_TYPE)
    for encoding in ["utf8", "UTF-16", "UTF-16LE", "UTF-16BE", "US-ASCII", "ISO-8859-1", "windows-1252"]:
        other = [STRING[0], {"converter.encoding": encoding}]
        yield from (case(STRING, other, utf8(text)) for text in ("aé€😀", ""))
        yield from (case(other, JSON, text) for text in ("\xff\xfea\0\x80\x81\xe9", None))
    for name, size in {"Boolean": 1, "Short": 2, "Integer": 4, "Long": 8, "Float": 4, "Double": 8, "ByteArray": 3}.items():
        binary = [f"converters.{name}Converter", {}]
        yield from (case(binary, target, text) for text in ("\0" * (size - 1) + "\1" if size < 4 else "\xc1" + "\0" * (size - 1),
                                                            "\xff" * size, "", None) for target in (JSON, binary))
        yield from (case(source, binary, '"a"') for source in (STRING, PLAIN))


ROW = envelope({**struct(id=INT, n=DEFAULTED, at=STAMP, inner={**struct(x=TEXT, y=DEFAULTED), "optional": True}), "name": "row",
                "optional": True}, '{"id":1,"n":null,"at":1767139200123,"inner":{"x":"2"}}')
MAP = envelope(None, '{"id":1,"n":null,"at":1767139200123,"inner":{"x":"2","a.b":[{}]},"zebra":true}')
SHAPES = [ROW, MAP, None, envelope(TEXT, '"5"'), envelope(None, "5")]
CONFIGS = {
    "Cast$Value": [{"spec": "id:string, n:float64,at:int64,absent:int8"}, {"spec": "n:string", **KEEP_NULLS}, {"spec": "inner:string"}],
    "ExtractField$Value": [{"field": "n"}, {"field": "n", **KEEP_NULLS}, {"field": "inner.x", "field.syntax.version": "v2"}],
    "Flatten$Value": [{}, {"delimiter": "_"}],
    "HeaderFrom$Value": [{"fields": "id,n", "headers": "h,i", "operation": operation} for operation in ("move", "copy")],
    "HoistField$Value": [{"field": "line"}],
    "InsertField$Value": [{"topic.field": "t!", "partition.field": "p?", "offset.field": "o", "timestamp.field": "ts",
                           "static.field": "s", "static.value": "v"}, {"topic.field": "id"}],
    "MaskField$Value": [{"fields": "id,n,at,absent"}, {"fields": "id,n", "replacement": "9.5", **KEEP_NULLS}, {"fields": "inner"}],
    "ReplaceField$Value": [{"exclude": "at", "renames": "id:key"}, {"include": "n,id,at", "exclude": "id"}, {"renames": "id:n"}],
    "TimestampConverter$Value": [{"field": "at", "target.type": "string", "format": "yyyy-MM-dd"}, {"field": "id", "target.type": "unix"}],
    "ValueToKey": [{"fields": "n,id,at"}, {"fields": "absent"}, {"fields": "inner.x"},
                   {"fields": "inner.y", "field.syntax.version": "V2", **KEEP_NULLS},
                   *({"fields": paths, "field.syntax.version": "V2"} for paths in ("id,inner.x,inner.y", "inner.`a.b`", "absent.x"))],
    "predicates.RecordIsTombstone": [{}],
}
ONCE = {
    "Cast$Value": [{"spec": spec} for spec in ("", "int8,a:int8", "a:bytes", "a:int", "a:b:c")] + [{}],
    "DropHeaders": [{"headers": names} for names in ("a", "a,a,c", "", "a,,b")],
    "ExtractField$Value": [{"field": path, "field.syntax.version": "V2"} for path in ("inner.`a.b`", "`inner`.x", "`inner", "id.x", "n.x", "inner.")],
    "Filter": [{}],
    "HeaderFrom$Value": [{"fields": "id", "headers": names, "operation": "move"} for names in ("", "a,b")],
    "InsertField$Value": [{}, {"static.field": "s"}],
    "InsertHeader": [{"header": "h", "value.literal": text} for text in ("text", "1", "")],
    "MaskField$Value": [{"fields": "id", "replacement": text} for text in ("", "x")] + [{"fields": "zebra", "replacement": "1"}],
    "ReplaceField$Value": [{"renames": "a"}, {"renames": "a:"}],
    "SetSchemaMetadata$Value": [{}, {"schema.name": "n"}],
    "TimestampConverter$Value": [{"target.type": "string"}, {"target.type": "x"}, {"target.type": "unix", "format": "b"}],
    "TimestampRouter": [{}, {"topic.format": "${timestamp}.${topic}.$1", "timestamp.format": "YYYY-ww"}],
    "ValueToKey": [{"fields": path, "field.syntax.version": "V2"} for path in ("id.x", "n.x", "`inner")],
    "predicates.HasHeaderKey": [{"name": name} for name in ("a", "c", "")],
    "predicates.TopicNameMatches": [{"pattern": pattern} for pattern in ("ord.*", "ord", "(?!ord).*", "(", "")],
}
ROUTES = [("(.*)", "x-$1"), (r"db\.(?<rest>.*)", "${rest}_$0"), ("db", "x"), ("(.*?)", "x"), (r"(\w+)\.(x)?(.*)", r"$3$2$10\$"),
          (r"\Qdb.\E(\p{Lower}+)-\d", "$1"), (".*", "$1"), (".*", "$"), ("[", "x")]
CASTS = [(of("double"), "-300.7 1e18 0.5"), (of("float"), "0.1"), (of("int64"), "4294967425"), (of("boolean"), "true"), (of("bytes"), '"AQID"'),
         (TEXT, '"+12" "300" "1.5f" "TRUE"'), (DECIMAL, "-1234.56"), (DATE, "20000"), (TIME, "5"), (STAMP, "1767139200123")]
# As floats, these are printed with more digits than they need. docs/reference/differences.md says so.
LONGER_IN_JAVA_17 = ("1e18", "1767139200123")
PARSED = {
    "yyyy-MM-dd": ["2020-02-30", "2020-1-2 rest", "0001-01-01", "1582-10-10", "20-01-01", "2020/01/01", "", " 2020- 1-1", "-5-01-01"],
    "yyyyMMddHHmmssSSS": ["20200102030405006", "202001020304051234", "202001"],
    "yyyy-MM-dd'T'HH:mm:ss.SSSXXX": ["2020-01-02T03:04:05.123456Z", "2020-01-02T03:04:05.1-05:30", "2020-01-02T03:04:05.1+0530"],
    "EEE, d MMM yyyy h:mm a z": [f"mon, 2 January 2020 12:04 {rest}" for rest in ("AM UTC", "pm GMT+01:00", "PM PST", "PM -0800", "PM CEST", "PM ?")],
    "dd.MM.yy": ["01.02.03", "01.02.99", "01.02.2003", "01.02.3"], "YYYY-MM-dd": ["2021-06-15"], "YYYY-ww-u": ["2021-10-3"],
    "yyyy-DDD kk X": ["2020-366 24 +01"], "ddMMMyyyy ha": ["2Jan2020 11PM"],
    "HH:mm": ["25:61"], "yyyy-MM W E": ["2020-05 2 Tue"], "yyyy-MM F E": ["2020-05 2 Tue"],
}
EVERY_LETTER = "G y yy yyyyy Y YY M MM MMM MMMM L w W D d F E EEEE u a H k K h m s S SSSS z zzzz Z X 'o''clock'"


def transform_cases():
    def case(name, config, value, **more):
        return {"class": name, "config": config, "value": value, **more}

    for name, configs in CONFIGS.items():
        yield from (case(name, config, value) for config in configs for value in SHAPES[:2])
        yield from (case(name, configs[0], value) for value in SHAPES[2:])
        if "$" in name:
            yield case(name.replace("$Value", "$Key"), configs[0], None, key=MAP)
    yield from (case(name, config, MAP) for name, configs in ONCE.items() for config in configs)
    yield from (case("SetSchemaMetadata$Value", {"schema.version": "2"}, value) for value in (ROW, None))
    yield case("SetSchemaMetadata$Key", {"schema.name": "n", **KEEP_NULLS}, None, key=ROW)
    yield from (case("Flatten$Value", {}, value) for value in (ROW.replace('{"x":"2"}', "null"),
                                                               envelope(struct(m=of("map", keys=TEXT, values=INT)), '{"m":{}}')))
    for config in [{"partition.field": "p", "timestamp.field": "t"}, {"offset.field": "o"}, {"partition.field": "p!"}]:
        yield from (case("InsertField$Value", config, value, source=True) for value in (ROW, MAP))
    yield case("TimestampRouter", {}, None, source=True)
    yield from (case("RegexRouter", {"regex": regex, "replacement": to}, None, topic="db.orders-1") for regex, to in ROUTES)
    for kind in ["int8", "int32", "int64", "float32", "float64", "boolean", "string"]:
        for schema, payloads in CASTS:
            payloads = [it for it in payloads.split() if kind != "float32" or it not in LONGER_IN_JAVA_17]
            yield from (case("Cast$Value", {"spec": f"a:{kind}"}, envelope(struct(a=schema), f'{{"a":{it}}}')) for it in payloads)
        yield from (case("Cast$Value", {"spec": kind}, envelope(schema, "1")) for schema in (None, DEFAULTED))
    name = "TimestampConverter$Value"
    for pattern, texts in PARSED.items():
        yield from (case(name, {"target.type": "unix", "format": pattern}, envelope(None, json.dumps(text))) for text in texts)
    for ms in [0, -1, 1767139200123, 1609459200000, 1582977600000, -62135596800000, -12219292800001, -70000000000000, 2**63 - 1]:
        yield case(name, {"target.type": "string", "format": EVERY_LETTER}, envelope(None, ms))
    for kind in ["unix", "Date", "Time", "Timestamp"]:
        for unit in ["seconds", "microseconds", "nanoseconds"]:
            config = {"target.type": kind, "unix.precision": unit}
            yield from (case(name, config, envelope(schema, -1234567891)) for schema in (of("int64"), STAMP))


# Where our message goes its own way: Java's names an object's address, the wrong key, or the words of its regex engine.
OWN_ENDINGS = re.compile(
    r"(Invalid regex: |missing on record|for static field: |Invalid value \[a:b:c\] for configuration ).*", re.DOTALL)


def beginning(message):
    # Java passes these to a constructor that takes a key and a value.
    message = re.sub(r"^Invalid value java\.lang\..* for configuration ", "", message, flags=re.DOTALL)
    return OWN_ENDINGS.sub(r"\1", message).rstrip(": ")


def as_recorded(suite):
    suite.need_java()
    cases = [*converter_cases(), *transform_cases()]
    lines = "".join(f"{json.dumps(case)}\n" for case in cases).encode()
    env = {**os.environ, "KAFKA_VERSION": FOLLOWED}
    answers = sh(KAFKA, "program", os.path.join(HERE, "connect/FormatsJudge.java"), input=lines, env=env).removesuffix("\n").split("\n")
    files = {"converters": [], "transforms": []}
    for case, answer in zip(cases, map(json.loads, answers), strict=True):
        if "error" in answer:
            answer["error"] = beginning(answer["error"])
        files["converters" if "from" in case else "transforms"].append(json.dumps(answer, separators=(",", ":")) + "\n")
    for name, results in files.items():
        path = Path(ROOT, "tests/golden/connect", f"{name}.jsonl")
        if os.environ.get("RECORD"):
            path.write_text("".join(results))
        assert path.read_text() == "".join(results), f"Java's results differ from {path}. Run with RECORD=1 and see git diff."
    suite.note(f"{len(cases)} cases")


def connect_formats(suite):
    suite.test("connect-formats-as-java", lambda: as_recorded(suite))
