"""Tables with a column of each of PostgreSQL's types, and changes that Debezium and we both see."""

#: A type, and its values.
TYPES = {
    "bool": ["t", "f"],
    "int2": ["1", "-32768"],
    "int4": ["2", "-2147483648"],
    "int8": ["3", "9223372036854775807"],
    "oid": ["4", "4294967295"],
    "float4": ["1.5", "NaN", "-Infinity", "1e-30", "3.1415927"],
    "float8": ["0.1", "NaN", "Infinity", "1e300", "-0"],
    "numeric": ["1.500", "NaN", "-12345678901234567890.0123456789", "1000", "Infinity", "0.00"],
    "numeric(10,2)": ["12.5", "NaN", "-0.01", "0"],
    "numeric(30)": ["7", "-123456789012345678901234567890"],
    "money": ["12.34", "-1234567.89", "0"],
    "text": ["a", "", 'ü\t"\\\n😀'],
    "varchar(10)": ["b", "ten chars."],
    "char(4)": ["c", "four"],
    '"char"': ["d"],
    "name": ["e"],
    "bytea": ["\\x00fbff", ""],
    "bit": ["1", "0"],
    "bit(10)": ["1000000011", "0000000000", "0000000001"],
    "varbit(12)": ["101", "111100001111", ""],
    "varbit": ["1", "100000000"],
    "date": ["2024-02-29", "0044-03-15 BC", "infinity", "-infinity", "1500-01-01", "12345-01-01"],
    "time": ["01:02:03.456789", "24:00:00", "00:00:00"],
    "time(0)": ["01:02:03"],
    "time(3)": ["23:59:59.999"],
    "timetz": ["01:02:03.45+05:30", "23:00:00-08", "12:00:00+00"],
    "timestamp": [
        "2024-02-29 01:02:03.456789",
        "0044-03-15 12:00:00 BC",
        "infinity",
        "-infinity",
        "1969-12-31 23:59:59.9995",
        "1500-01-01 00:00:00",
    ],
    "timestamp(0)": ["2024-02-29 01:02:03", "infinity", "-infinity"],
    "timestamp(3)": ["1969-12-31 23:59:59.5"],
    "timestamptz": [
        "2024-02-29 01:02:03.45+02",
        "0044-03-15 12:00:00+00 BC",
        "infinity",
        "-infinity",
        "2024-01-01 00:00:00+00",
    ],
    "timestamptz(0)": ["2024-01-01 00:00:00+00"],
    "timestamptz(3)": ["2024-01-01 00:00:00.1+00"],
    "interval": ["1 year 2 mons 3 days 04:05:06.78", "-1 day +02:00", "0", "-00:00:01.000001"],
    "interval(2)": ["100 hours 0.12 seconds", "-14 mons"],
    "json": ['{"b": 1,  "a": [2]}', "null"],
    "jsonb": ['{"b": 1,  "a": [2]}'],
    "xml": ["<a>b</a>"],
    "uuid": ["a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"],
    "inet": ["10.0.0.1", "::1/64"],
    "cidr": ["10.0.0.0/8"],
    "macaddr": ["08:00:2b:01:02:03"],
    "macaddr8": ["08:00:2b:01:02:03:04:05"],
    "int4range": ["[1,5]", "empty"],
    "int8range": ["[1,)"],
    "numrange": ["(1.5,2.5]"],
    "daterange": ["[2024-01-01,2024-02-01)"],
    "tsrange": ["[2024-01-01 10:00,infinity)"],
    "tstzrange": ["[2024-01-01 10:00+02,)"],
    "int4multirange": ["{[1,3),[5,7)}"],
    "point": ["(1.5,-2)"],
    "line": ["{1,2,3}"],
    "lseg": ["[(0,0),(1,1)]"],
    "box": ["(1,1),(0,0)"],
    "path": ["[(0,0),(1,1)]"],
    "polygon": ["((0,0),(1,1),(1,0))"],
    "circle": ["<(0,0),2>"],
    "tsvector": ["a fat:2 cat"],
    "tsquery": ["a & b"],
    "pg_lsn": ["16/B374D848"],
    "hstore": ['b=>1, aa=>NULL, "q\\""=>"x y", z=>""', ""],
    "citext": ["Hello"],
    "ltree": ["a.b.c"],
    "isbn": ["0-393-04002-X"],
    "mood": ["sad", "so, so"],
    "pair": ["(1,a)"],
    "positive": ["5"],
    "price": ["1.5"],
    "code": ["abc"],
    "moment": ["2024-01-01 00:00:00.12"],
    "bool[]": ["{t,NULL,f}"],
    "int2[]": ["{1}"],
    "int4[]": ["{1,NULL,3}", "{}", "[0:1]={4,5}"],
    "int8[]": ["{1}"],
    "oid[]": ["{1}"],
    "float4[]": ["{1.5}"],
    "float8[]": ["{1.5,NaN}"],
    "numeric[]": ["{1.50,NULL}"],
    "numeric(6,2)[]": ["{1.5}"],
    "text[]": ['{a,"b c","NULL",NULL,"\\"\\\\","","{,}"}'],
    "varchar(5)[]": ["{a}"],
    "char(3)[]": ["{a}"],
    "bytea[]": ['{"\\\\x00ff"}'],
    "date[]": ["{2024-02-29}"],
    "time[]": ["{01:02:03.456}"],
    "timetz[]": ["{01:02:03+02}"],
    "timestamp[]": ['{"2024-02-29 01:02:03.456789"}'],
    "timestamp(3)[]": ['{"2024-02-29 01:02:03.456"}'],
    "timestamptz[]": ['{"2024-02-29 01:02:03.45+02"}'],
    "uuid[]": ["{a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11}"],
    "json[]": ['{"{\\"a\\": 1}"}'],
    "jsonb[]": ['{"[1]"}'],
    "inet[]": ["{10.0.0.1}"],
    "int4range[]": ['{"[1,3)"}'],
    "mood[]": ["{sad,ok}"],
    "citext[]": ["{Ab}"],
    "ltree[]": ["{a.b,c}"],
    "hstore[]": ['{"a=>1"}'],
    "interval[]": ['{"1 day"}'],
    "money[]": ["{1}"],
    "point[]": ['{"(1,2)"}'],
}

OWN_TYPES = """
CREATE EXTENSION hstore; CREATE EXTENSION citext; CREATE EXTENSION ltree; CREATE EXTENSION isn;
CREATE TYPE mood AS ENUM ('sad', 'ok', 'so, so');
CREATE TYPE pair AS (a int, b text);
CREATE DOMAIN positive AS int CHECK (VALUE > 0);
CREATE DOMAIN price AS numeric(8,3);
CREATE DOMAIN code AS varchar(5);
CREATE DOMAIN moment AS timestamp(2);
"""

OTHER_TABLES = """
CREATE TABLE generated (
    id serial PRIMARY KEY, big bigserial, identity int GENERATED ALWAYS AS IDENTITY,
    at timestamptz NOT NULL DEFAULT now(), local timestamp DEFAULT CURRENT_TIMESTAMP,
    day date DEFAULT CURRENT_DATE, token uuid DEFAULT gen_random_uuid(),
    hash text DEFAULT md5('a'), negative int DEFAULT -1, nothing varchar(3) DEFAULT NULL,
    yes bool DEFAULT true, ratio float8 DEFAULT 0.5, cost numeric(5,2) DEFAULT 1,
    wide int8 DEFAULT 0, sum int DEFAULT 1 + 1);
INSERT INTO generated DEFAULT VALUES;
CREATE TABLE keyless (a int, b text);
ALTER TABLE keyless REPLICA IDENTITY FULL;
CREATE TABLE indexed (a int NOT NULL, b text NOT NULL, c int);
CREATE UNIQUE INDEX indexed_b ON indexed (b);
ALTER TABLE indexed REPLICA IDENTITY USING INDEX indexed_b;
CREATE SCHEMA "My Shop";
CREATE TABLE "My Shop"."Order-Lines" ("a b" int, "1st" text, secret text, note text,
    PRIMARY KEY ("1st", "a b"));
INSERT INTO "My Shop"."Order-Lines" VALUES (1, 'x', 'hidden', 'a long note'), (2, 'x', NULL, NULL);
CREATE TABLE toasted (id int PRIMARY KEY, n int, t text, b bytea, j jsonb, ta text[], ia int[],
    h hstore);
ALTER TABLE toasted ALTER t SET STORAGE EXTERNAL, ALTER b SET STORAGE EXTERNAL,
    ALTER j SET STORAGE EXTERNAL, ALTER ta SET STORAGE EXTERNAL, ALTER ia SET STORAGE EXTERNAL,
    ALTER h SET STORAGE EXTERNAL;
CREATE TABLE parts (id int PRIMARY KEY, v text) PARTITION BY RANGE (id);
CREATE TABLE parts_low PARTITION OF parts FOR VALUES FROM (0) TO (10);
CREATE TABLE parts_high PARTITION OF parts FOR VALUES FROM (10) TO (20);
INSERT INTO parts VALUES (5, 'old');
CREATE TABLE zend (id int PRIMARY KEY);
INSERT INTO zend VALUES (0);
"""

OTHER_CHANGES = """
INSERT INTO generated DEFAULT VALUES; DELETE FROM generated WHERE id = 1;
BEGIN;
INSERT INTO keyless VALUES (1, 'a'); UPDATE keyless SET b = 'b'; UPDATE keyless SET b = 'b';
INSERT INTO indexed VALUES (1, 'a', 1); UPDATE indexed SET c = 2; UPDATE indexed SET b = 'b';
DELETE FROM keyless; DELETE FROM indexed;
COMMIT;
UPDATE "My Shop"."Order-Lines" SET "a b" = 3 WHERE "a b" = 1;
INSERT INTO toasted VALUES (1, 0, repeat('t', 3000), repeat('b', 3000)::bytea,
    to_jsonb(repeat('j', 3000)), ARRAY[repeat('a', 3000)], array_fill(7, ARRAY[800]),
    hstore('k', repeat('h', 3000)));
UPDATE toasted SET n = 1;
ALTER TABLE toasted REPLICA IDENTITY FULL;
UPDATE toasted SET n = 2;
INSERT INTO parts VALUES (1, 'a'), (11, 'b'); UPDATE parts SET id = 12 WHERE id = 1;
COPY keyless FROM STDIN;
1\tone
2\ttwo
\\.
TRUNCATE keyless, indexed;
ALTER TABLE zend ADD COLUMN added text DEFAULT 'new';
CREATE TABLE appeared (id int PRIMARY KEY); INSERT INTO appeared VALUES (1);
SELECT pg_logical_emit_message(true, 'outbox', 'inside');
INSERT INTO zend VALUES (1);
"""


def literal(text):
    return "'" + text.replace("'", "''") + "'"


def column(kind):
    name = kind.replace("[]", "_array").replace('"char"', "one_char").replace(")", "")
    return "c_" + name.replace("(", "_").replace(",", "_")


def row(table, number, index):
    values = [literal(it[index]) if index < len(it) else "NULL" for it in TYPES.values()]
    return f"INSERT INTO {table} VALUES ({number}, {', '.join(values)});\n"


def tables():
    """Returns the statements that make what the snapshot reads."""

    def table(name, rest):
        columns = [f"{column(kind)} {kind} {rest(values)}" for kind, values in TYPES.items()]
        return f"CREATE TABLE {name} (id int PRIMARY KEY, {', '.join(columns)});\n"

    text = OWN_TYPES + table("optional", lambda _: "") + table("required", lambda _: "NOT NULL")
    text += table("defaults", lambda values: f"DEFAULT {literal(values[0])}")
    text += "".join(row("optional", index, index) for index in range(7))
    return text + row("required", 0, 0) + "INSERT INTO defaults VALUES (0);" + OTHER_TABLES


def changes():
    text = "".join(row("optional", 10 + index, index) for index in range(7))
    text += row("required", 10, 0) + "DELETE FROM required WHERE id = 0;"
    text += "INSERT INTO defaults VALUES (10); UPDATE optional SET id = 20 WHERE id = 0;"
    return text + OTHER_CHANGES


UNWRAP = "io.debezium.transforms.ExtractNewRecordState"

#: The prefix of a connector's topics, and the keys in which it differs from the defaults.
MODES = {
    "plain": {},
    "strings": {
        "decimal.handling.mode": "string",
        "time.precision.mode": "isostring",
        "binary.handling.mode": "base64",
        "interval.handling.mode": "string",
        "hstore.handling.mode": "map",
        "provide.transaction.metadata": "true",
        "skipped.operations": "none",
        "column.mask.with.3.chars": ".*\\.secret",
        "column.truncate.to.4.chars": ".*\\.note",
    },
    "connect": {
        "decimal.handling.mode": "double",
        "time.precision.mode": "connect",
        "binary.handling.mode": "hex",
        "include.unknown.datatypes": "true",
        "schema.name.adjustment.mode": "avro",
        "field.name.adjustment.mode": "avro",
        "tombstones.on.delete": "false",
        "skip.messages.without.change": "true",
        "message.key.columns": "public.keyless:a",
        "publish.via.partition.root": "true",
    },
    "typed": {
        "time.precision.mode": "adaptive_time_microseconds",
        "column.propagate.source.type": ".*",
        "column.exclude.list": ".*\\.secret",
        "table.exclude.list": "public.required,public.defaults",
    },
    "flat": {
        "time.precision.mode": "microseconds",
        "table.exclude.list": "public.required,public.defaults",
        "transforms": "route,unwrap",
        "transforms.route.type": "io.debezium.transforms.ByLogicalTableRouter",
        "transforms.route.topic.regex": "(.*)parts_.*",
        "transforms.route.topic.replacement": "$1all_parts",
        "transforms.unwrap.type": UNWRAP,
        "transforms.unwrap.delete.tombstone.handling.mode": "rewrite-with-tombstone",
        "transforms.unwrap.add.fields": "op,table,source.db:base,snapshot",
        "transforms.unwrap.add.headers": "op,source.schema",
    },
}
