"""The JDBC source and sink on PostgreSQL, MariaDB and MySQL."""

from __future__ import annotations

import base64
import json
import random
import time
from collections.abc import Callable, Iterable
from functools import partial
from typing import Any

from harness import Ottla, Suite, sh, wait_for
from harness.connect import Worker, path_of
from harness.mysql import MariaDb, MySql
from harness.postgres import Postgres
from harness.suite import made_once

JSON = "org.apache.kafka.connect.json.JsonConverter"
KINDS = ("postgres", "mariadb", "mysql")
#: Keys and values are JSON objects without schemas.
PLAIN = {f"{part}.converter.schemas.enable": "false" for part in ("key", "value")}
PLAIN |= {"key.converter": JSON, "value.converter": JSON}
UPSERT = {"insert.mode": "upsert", "pk.mode": "record_value", "pk.fields": "id"}
CONVERTERS = (f"key.converter={JSON}", f"value.converter={JSON}")


class Rig:
    """A database, a broker and a worker. A test names its tables, topics and connectors alike."""

    def __init__(self, suite: Suite, kind: str, name: str = "jdbc", zone: str = "+00:00") -> None:
        self.suite, self.kind, self.is_postgres = suite, kind, kind == "postgres"
        self.server: Postgres | MariaDb | MySql
        if self.is_postgres:
            self.server = Postgres(suite, f"{name}-postgres")
            self.url = self.server.jdbc_url()
        else:
            server = MariaDb if kind == "mariadb" else MySql
            self.server = server(suite, f"{name}-{kind}", f"--default-time-zone={zone}")
            self.server.sql("CREATE DATABASE shop CHARACTER SET utf8mb4")
            self.url = self.server.url("shop")
        self.timestamp = "TIMESTAMP" if self.is_postgres else "DATETIME"
        self.broker = Ottla(suite, f"{name}-{kind}-broker")
        self.worker = Worker(suite, f"{name}-{kind}-worker", self.broker, *CONVERTERS)

    def sql(self, statements: str) -> list[str]:
        """Returns a line for each row, with `|` between its values, of which a null is empty."""
        if isinstance(self.server, Postgres):
            return self.server.sql(statements).splitlines()
        rows = self.server.sql(f"SET sql_mode = 'ANSI_QUOTES'; {statements}", "shop")
        return ["|".join(value or "" for value in row) for row in rows]

    def numbers(self, count: int) -> str:
        """Returns a table whose column `n` counts from 1."""
        digits = "(" + " UNION SELECT ".join(["SELECT 0 AS d", *"123456789"]) + ")"
        places = range(len(str(count - 1)))
        total = " + ".join(f"t{place}.d * {10**place}" for place in places)
        tables = ", ".join(f"{digits} t{place}" for place in places)
        return (
            f"(SELECT * FROM (SELECT 1 + {total} AS n FROM {tables}) a WHERE n <= {count}) numbers"
        )

    def expect(self, query: str, rows: list[str]) -> None:
        """Waits until a query has these rows. Its table may not exist yet."""
        last: list[object] = [None]

        def is_there() -> bool:
            try:
                last[0] = self.sql(query)
            except AssertionError as error:
                last[0] = error
            return last[0] == rows

        try:
            wait_for(is_there, query, pause=0.1)
        except AssertionError:
            said = self.worker.said()[-1000:]
            raise AssertionError(f"{query}: {str(last[0])[:900]} for {rows[:9]}\n{said}") from None

    def config(self, role: str, more: dict[str, str]) -> dict[str, str]:
        return {
            "connector.class": f"io.confluent.connect.jdbc.Jdbc{role}Connector",
            "connection.url": self.url,
            "connection.user": self.server.user,
            "connection.password": self.server.password,
            "connection.backoff.ms": "200",
            **more,
        }

    def sink(self, topic: str, more: dict[str, str]) -> dict[str, str]:
        return self.config("Sink", {"topics": topic, "retry.backoff.ms": "100", **more})

    def source(self, table: str, mode: str, more: dict[str, str]) -> dict[str, str]:
        keys = {"table.whitelist": table, "mode": mode, "poll.interval.ms": "100"}
        return self.config("Source", keys | more)

    def tool(self, *words: str, lines: str = "") -> str:
        ottla = self.suite.tool("ottla")
        return sh(ottla, *words, "--bootstrap-server", self.broker.bootstrap, input=lines.encode())

    def produce(self, topic: str, records: Iterable[tuple[object, object]]) -> None:
        lines = "".join(f"{json.dumps(key)}\t{json.dumps(value)}\n" for key, value in records)
        reader = ["--reader-property", "parse.key=true", "--reader-property", "null.marker=null"]
        self.tool("console-producer", "--topic", topic, *reader, lines=lines)

    def consume(self, topic: str, count: int) -> list[Any]:
        words = ["--topic", topic, "--from-beginning", "--isolation-level", "read_committed"]
        words += ["--max-messages", str(count), "--timeout-ms", "60000"]
        return [json.loads(line) for line in self.tool("console-consumer", *words).splitlines()]

    def wait_for_log(self, words: str, since: int = 0) -> None:
        wait_for(lambda: words in self.worker.said()[since:], f"{words!r} in the log", pause=0.05)

    def clear(self) -> None:
        for name in self.worker.ask("GET", "/connectors"):
            self.worker.delete(name)


@made_once
def rig_of(suite: Suite, kind: str) -> Rig:
    return Rig(suite, kind)


def struct(*fields: tuple[str, dict[str, Any], object]) -> dict[str, Any]:
    """Returns JsonConverter's envelope for fields, each a name, a schema and a value."""
    schemas = [{"field": name, "optional": True, **schema} for name, schema, _ in fields]
    payload = {name: value for name, _, value in fields}
    return {"schema": {"type": "struct", "fields": schemas}, "payload": payload}


INT, TEXT = {"type": "int32"}, {"type": "string"}


def every_type(rig: Rig) -> None:
    """What the source reads, the sink writes back unchanged."""
    columns = {
        "SMALLINT": "-32768",
        "BIGINT": "9223372036854775807",
        "DOUBLE PRECISION": "0.1",
        "DECIMAL(30,4)": "-12345678901234567890123456.7891",
        "BOOLEAN": "true",
        "VARCHAR(9)": "'a''\"é😀'",
        "TEXT": "''",
        "DATE": "'1000-01-01'",
        "TIME(3)": "'23:59:59.999'",
        f"{rig.timestamp}(3)": "'9999-12-31 23:59:59.999'",
        "JSON": "'{\"a\": [1]}'",
    }
    if rig.is_postgres:
        columns |= {"BYTEA": "'\\x00ff'", "TIMESTAMPTZ": "'1969-06-01 12:00:00.5+05'"}
        columns |= {"REAL": "1.1", "NUMERIC": "1.5", "UUID": "gen_random_uuid()", "BIT(1)": "'1'"}
        columns |= {"TEXT[]": "'{a,NULL,\"b,c\"}'", "INTERVAL": "'1 day'", "FLOAT8": "1e300"}
        columns |= {
            "TIMESTAMP": "'infinity'",
            "INET": "'10.0.0.0/8'",
            "mood": "'ok'",
            "cents": "1.25",
        }
        rig.sql("CREATE TYPE mood AS ENUM ('ok'); CREATE DOMAIN cents AS DECIMAL(9,2)")
    else:
        columns |= {"BLOB": "x'00ff'", "TIMESTAMP(3) NULL": "'2024-06-01 12:00:00.5'"}
        columns |= {"FLOAT": "1.1", "INT UNSIGNED": "4294967295", "BIT(1)": "1", "BIT(12)": "2049"}
        columns |= {"ENUM('a','b')": "'b'", "SET('a','b')": "'a,b'", "YEAR": "2024"}
    definitions = ", ".join(f"c{at} {name}" for at, name in enumerate(columns))
    for table in ("types", "types_copy"):
        rig.sql(f"CREATE TABLE {table} (id INT PRIMARY KEY, {definitions})")
    rig.sql(f"INSERT INTO types VALUES (1, {', '.join(columns.values())})")
    rig.sql("INSERT INTO types (id) VALUES (2)")
    rig.worker.run(
        "types-in", rig.source("types", "incrementing", {"incrementing.column.name": "id"})
    )
    rig.worker.run("types-copy", rig.sink("types", UPSERT | {"table.name.format": "${topic}_copy"}))
    made = {"table.name.format": "types_made", "auto.create": "true"}
    rig.worker.run("types-made", rig.sink("types", made))
    # A decimal without a scale comes back with 127 digits after its point.
    shown = {"NUMERIC": "trim_scale({})", "BLOB": "hex({})"}
    shown |= {"BIT(1)": "{} = '1'" if rig.is_postgres else "{} + 0", "BIT(12)": "{} + 0"}
    names = [shown.get(name, "{}").format(f"c{at}") for at, name in enumerate(columns)]
    for table, count in (("types_copy", len(names)), ("types_made", 11)):
        select = f"SELECT {', '.join(names[:count])} FROM {{}} ORDER BY id"
        rig.expect(select.format(table), rig.sql(select.format("types")))
    fields = rig.consume("types", 1)[0]["schema"]["fields"]
    assert [(it["type"], it["optional"]) for it in fields[:2]] == [
        ("int32", False),
        ("int16", True),
    ]
    assert fields[4]["parameters"] == {"scale": "4", "connect.decimal.precision": "30"}, fields[4]


def order_of_changes(rig: Rig) -> None:
    """Random upserts and deletes of few keys, with names that would break spliced SQL."""
    name, rows, records = "v\"`'; DROP TABLE x; -- ?", {}, []
    for number in range(3000):
        key = (random.randrange(20), random.choice("aA"))
        value = None if random.random() < 0.2 else struct((name, INT, number))
        records.append((struct(("a", INT, key[0]), ("b", TEXT, key[1])), value))
        rows[key] = number if value else None
    rig.produce("changes", records)
    keys = {"insert.mode": "upsert", "pk.mode": "record_key", "delete.enabled": "true"}
    rig.worker.run("changes", rig.sink("changes", keys | {"auto.create": "true"}))
    expected = [
        f"{number}|{a}|{b}" for (a, b), number in sorted(rows.items()) if number is not None
    ]
    quoted = name.replace('"', '""')
    rig.expect(f'SELECT "{quoted}", a, b FROM changes ORDER BY a, b', expected)


def updates(rig: Rig) -> None:
    rig.sql("CREATE TABLE updates (id DECIMAL(30) PRIMARY KEY, v INT, other INT)")
    first = 10**25
    rig.sql(f"INSERT INTO updates VALUES ({first}, 0, 5), ({first + 1}, 0, 6)")
    changes = [(first + 1, 1), (7, 1), (first + 1, 2)]
    rig.produce("updates", [(None, {"ID": str(key), "v": value}) for key, value in changes])
    keys = UPSERT | {"insert.mode": "update", "pk.fields": "ID"}
    rig.worker.run("updates", rig.sink("updates", PLAIN | keys))
    rig.expect("SELECT v, other FROM updates ORDER BY id", ["0|5", "2|6"])


def rows_that_do_not_fit(rig: Rig) -> None:
    """Each bad row alone becomes a dead letter, and no value is rounded or cut."""
    counts = "" if rig.is_postgres else "AUTO_INCREMENT"
    rig.sql(
        f"CREATE TABLE misfits (id INT {counts} PRIMARY KEY, s VARCHAR(3), d DECIMAL(4,2), n SMALLINT,"
        f"t {rig.timestamp}(0), u INT UNIQUE, r INT NOT NULL DEFAULT 0 CHECK (r >= 0))"
    )
    good = {"s": "abc", "d": "1.25", "n": "7", "t": "2024-01-01T10:00:00+02:00", "u": None, "r": 1}
    faults: list[dict[str, Any]] = [{"s": "abcd"}, {"s": "abc "}, {"d": 1.255}, {"d": 100}]
    faults += [{"n": 40000}, {"n": 1.5}, {"n": "x"}, {"t": "2024-01-01 10:00:00.5"}, {"t": "now"}]
    faults += [{"u": 1}, {"r": None}, {"r": -1}, {"id": None}]
    records, bad = [good | {"id": 0, "u": 1}], []
    for at, fault in enumerate(faults, 1):
        bad.append(good | {"id": -at} | fault)
        records += [bad[-1], good | {"id": at}]
    rig.produce("misfits", [(None, record) for record in records])
    dead = {"errors.tolerance": "all", "errors.deadletterqueue.topic.name": "misfits-dead"}
    rig.worker.run("misfits", rig.sink("misfits", PLAIN | UPSERT | dead))
    expected = [f"{at}|abc|1.25|7|2024-01-01 08:00:00" for at in range(len(faults) + 1)]
    rig.expect("SELECT id, s, d, n, t FROM misfits ORDER BY id", expected)
    letters = rig.consume("misfits-dead", len(bad))
    assert letters == bad, letters


def large_rows(rig: Rig) -> None:
    """Rows that exceed MySQL's packet only together are written, and one that does alone is bad."""
    rig.sql(f"CREATE TABLE wide (id INT, v {'TEXT' if rig.is_postgres else 'LONGTEXT'})")
    sizes = enumerate([40_000, 40_000, 200_000, 5])
    rig.produce("wide", [(None, {"id": at, "v": "x" * size}) for at, size in sizes])
    if not rig.is_postgres:
        rig.sql("SET GLOBAL max_allowed_packet = 65536")
    try:
        rig.worker.run("wide", rig.sink("wide", PLAIN | {"errors.tolerance": "all"}))
        rig.expect("SELECT id FROM wide ORDER BY id", list("0123" if rig.is_postgres else "013"))
    finally:
        if not rig.is_postgres:
            rig.sql("SET GLOBAL max_allowed_packet = DEFAULT")


def debezium_types(rig: Rig) -> None:
    def named(kind: str, name: str) -> dict[str, Any]:
        return {"type": kind, "name": f"io.debezium.{name}"}

    parts = [{"field": "scale", "type": "int32"}, {"field": "value", "type": "bytes"}]
    uuid, digits = "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11", base64.b64encode(b"\x30\x39").decode()

    def row(number: int, large: str, document: str) -> tuple[None, dict[str, Any]]:
        return None, struct(
            ("id", INT, 1),
            ("n", INT, number),
            ("d", named("int32", "time.Date"), 19723),
            ("t", named("int64", "time.MicroTime"), 3_600_000_001),
            ("ts", named("int64", "time.MicroTimestamp"), 1_704_067_200_000_001),
            ("z", named("string", "time.ZonedTimestamp"), "2024-01-01T02:00:00.000001+02:00"),
            ("u", named("string", "data.Uuid"), uuid),
            ("j", named("string", "data.Json"), document),
            ("large", TEXT, large),
            (
                "v",
                named("struct", "data.VariableScaleDecimal") | {"fields": parts},
                {"scale": 2, "value": digits},
            ),
            ("tags", {"type": "array", "items": INT}, [1]),
        )

    unavailable = "__debezium_unavailable_value"
    rig.produce("captured", [row(1, "kept", "[1]"), row(2, unavailable, unavailable)])
    rig.worker.run("captured", rig.sink("captured", UPSERT | {"auto.create": "true"}))
    moment, zone = "2024-01-01 00:00:00.000001", "+00" if rig.is_postgres else ""
    expected = f"2|2024-01-01|01:00:00.000001|{moment}|{moment}{zone}|{uuid}|[1]|kept|123.450|"
    select = "SELECT n, d, t, ts, z, u, j, large, round(v, 3), tags FROM captured"
    rig.expect(select, [expected + ("{1}" if rig.is_postgres else "[1]")])


def unavailable_arrays(rig: Rig) -> None:
    """Debezium's placeholder has another form in each of these types."""
    text = "__debezium_unavailable_value"
    uuids = {"type": "array", "items": TEXT | {"name": "io.debezium.data.Uuid"}}
    hstore = TEXT | {"name": "io.debezium.data.Json"}
    uuid = "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"

    def row(number: int, *large: object) -> tuple[None, dict[str, Any]]:
        schemas = [{"type": "array", "items": INT}, uuids, hstore]
        return None, struct(("id", INT, 1), ("n", INT, number), *zip("auh", schemas, large))

    absent = [list(text.encode()), ["b68a35a7-17ad-35b3-af2a-ae46edb4545a"], json.dumps({text: text}, separators=(",", ":"))]
    rig.produce("toasted", [row(1, [7], [uuid], "{}"), row(2, *absent)])
    rig.worker.run("toasted", rig.sink("toasted", UPSERT | {"auto.create": "true"}))
    kept = f"{{7}}|{{{uuid}}}" if rig.is_postgres else f'[7]|["{uuid}"]'
    rig.expect("SELECT n, a, u, h FROM toasted", [f"2|{kept}|{{}}"])


def rare_values_of_postgres(rig: Rig) -> None:
    """Years before Christ pass both ways, and an array of JSON can be kept."""
    for table in ("old", "old_copy"):
        rig.sql(f"CREATE TABLE {table} (id SERIAL PRIMARY KEY, d DATE, z TIMESTAMPTZ, j JSONB[])")
    rig.sql("INSERT INTO old VALUES (1, '0044-03-15 BC', '0001-12-31 10:00+00 BC', '{5}')")
    rig.worker.run("old-in", rig.source("old", "incrementing", {}))
    rig.worker.run("old-out", rig.sink("old", UPSERT | {"table.name.format": "old_copy"}))
    rig.expect("SELECT * FROM old_copy", rig.sql("SELECT * FROM old"))
    kept = ("j", {"type": "array", "items": TEXT}, ["__debezium_unavailable_value"])
    rig.produce("old", [(None, struct(("id", INT, 1), ("d", TEXT, "2000-01-01"), kept))])
    rig.expect("SELECT d, j FROM old_copy", ["2000-01-01|{5}"])


def padded_keys(rig: Rig) -> None:
    rig.produce("padded", [(None, struct(("id", TEXT, key))) for key in ("a", "a ", "last")])
    rig.worker.run("padded", rig.sink("padded", UPSERT | {"auto.create": "true"}))
    rig.expect("SELECT length(id) FROM padded ORDER BY 1", ["1", "2", "4"])


def floats(rig: Rig) -> None:
    """MySQL prints only six digits of a FLOAT."""
    rig.sql("CREATE TABLE floats (id INT PRIMARY KEY, v FLOAT(24))")
    rig.sql("INSERT INTO floats VALUES (1, 1234567), (2, 0.1)")
    more = PLAIN | {"incrementing.column.name": "id"}
    rig.worker.run("floats", rig.source("floats", "incrementing", more))
    values = [row["v"] for row in rig.consume("floats", 2)]
    assert values == [1234567, 0.1], values
    # The next poll has the same text, so a statement that was prepared must see the new column.
    rig.sql("ALTER TABLE floats ADD w INT; INSERT INTO floats VALUES (3, 0, 4)")
    assert rig.consume("floats", 3)[-1] == {"id": 3, "v": 0, "w": 4}


def masked_query(rig: Rig) -> None:
    keys = {"mode": "bulk", "topic.prefix": "masked", "query.masked": "SELECT 1 FROM 'hush-hush'"}
    rig.worker.put("masked", rig.config("Source", keys))
    trace = rig.worker.wait_for_failure("masked")
    assert "syntax" in trace and "hush" not in trace + rig.worker.said(), trace


def tables_that_change(rig: Rig) -> None:
    """A fault of the table fails the task even if it tolerates errors, and loses no record."""
    config = rig.sink("altered", UPSERT | {"errors.tolerance": "all"})
    first = [("id", INT, 1), ("s", TEXT, "a")]

    def fails_until(words: str, repair: str) -> None:
        rig.worker.wait_for_status("altered", lambda status: words in str(status), words)
        rig.sql(repair)
        rig.worker.ask("POST", path_of("altered", "restart") + "?includeTasks=true")

    rig.produce("altered", [(None, struct(*first))])
    rig.worker.put("altered", config)
    fails_until("set auto.create=true", "CREATE TABLE altered (id INT PRIMARY KEY, s VARCHAR(1))")
    rig.expect("SELECT * FROM altered", ["1|a"])
    rig.sql(f"ALTER TABLE altered {'ALTER s TYPE' if rig.is_postgres else 'MODIFY s'} VARCHAR(9)")
    rig.produce("altered", [(None, struct(first[0], ("s", TEXT, "longer")))])
    rig.expect("SELECT * FROM altered", ["1|longer"])
    rig.sql("DELETE FROM altered; ALTER TABLE altered ADD needed INT NOT NULL")
    rig.produce("altered", [(None, struct(*first))])
    fails_until("the column needed needs a value", "ALTER TABLE altered DROP COLUMN needed")
    rig.expect("SELECT * FROM altered", ["1|a"])
    added = ("more", TEXT | {"optional": False, "default": "it's \\"}, "new")
    rig.produce("altered", [(None, struct(("id", INT, 2), first[1], added))])
    rig.worker.wait_for_status("altered", lambda it: "no column more" in str(it), "refused")
    rig.worker.put("altered", config | {"auto.evolve": "true"})
    rig.expect("SELECT * FROM altered ORDER BY id", ["1|a|it's \\", "2|a|new"])


def unfit_tables(rig: Rig) -> None:
    """An upsert without a unique key would add rows, and MyISAM would keep half a batch."""
    cases = {"keyless": ("(id INT)", "unique")}
    if not rig.is_postgres:
        cases["myisam"] = ("(id INT PRIMARY KEY) ENGINE=MyISAM", "ENGINE=InnoDB")
    for name, (definition, words) in cases.items():
        rig.sql(f"CREATE TABLE {name} {definition}")
        rig.produce(name, [(None, {"id": 1})])
        rig.worker.put(name, rig.sink(name, PLAIN | UPSERT | {"errors.tolerance": "all"}))
        assert words in rig.worker.wait_for_failure(name)


def wrong_password(rig: Rig) -> None:
    configs = [rig.sink("locked", {}), rig.source("locked", "bulk", {})]
    for at, config in enumerate(configs):
        config |= {"connection.url": f"{rig.url}?password=not-this-one", "connection.password": ""}
        rig.worker.put(f"locked-{at}", config)
        trace = rig.worker.wait_for_failure(f"locked-{at}")
        assert "heck the user and the password" in trace, trace
    assert "not-this-one" not in rig.worker.said()


def taking_over(rig: Rig) -> None:
    """A source continues at offsets that were stored for it, or starts now and remembers when."""
    rig.sql(f"CREATE TABLE taken (id SERIAL PRIMARY KEY, at {rig.timestamp}(6) NOT NULL)")
    rig.sql(f"INSERT INTO taken (at) SELECT TIMESTAMP '2020-01-01 00:00:00' FROM {rig.numbers(9)}")
    keys = PLAIN | {"timestamp.column.name": "at", "transaction.isolation.mode": "READ_COMMITTED"}
    config = rig.source("taken", "timestamp+incrementing", keys)
    rig.worker.ask(
        "POST", "/connectors", {"name": "taken", "config": config, "initial_state": "STOPPED"}
    )
    table = {"protocol": "1", "table": "postgres.public.taken" if rig.is_postgres else "shop.taken"}
    offset = {"timestamp_nanos": 0, "incrementing": 8, "timestamp": 1_577_836_800_000}
    rig.worker.ask(
        "PATCH", path_of("taken", "offsets"), {"offsets": [{"partition": table, "offset": offset}]}
    )
    rig.worker.ask("PUT", path_of("taken", "resume"))
    rig.worker.run("now", config | {"timestamp.initial": "-1", "topic.prefix": "now-"})
    wait_for(lambda: rig.worker.offsets("now"), "the first offset", pause=0.05)
    rig.sql("INSERT INTO taken (id, at) VALUES (50, CURRENT_TIMESTAMP(6))")
    assert [row["id"] for row in rig.consume("taken", 2)] == [9, 50]
    assert rig.consume("now-taken", 1)[0]["id"] == 50


def joining_now(rig: Rig) -> None:
    """Where a new table starts is stored before the rows of the task's other tables."""
    for table in ("early", "late"):
        rig.sql(f"CREATE TABLE {table} (id INT, at {rig.timestamp}(6) NOT NULL)")
    rig.sql("INSERT INTO early VALUES (1, TIMESTAMP '2020-01-01 00:00:00')")
    keys = PLAIN | {"timestamp.column.name": "at", "timestamp.initial": "-1"}
    config = rig.source("early,late", "timestamp", keys)
    table = {"protocol": "1", "table": "postgres.public.early" if rig.is_postgres else "shop.early"}
    offsets = [{"partition": table, "offset": {"timestamp_nanos": 0, "timestamp": 1_000_000}}]
    seldom = "offset.flush.interval.ms=600000"
    worker = Worker(rig.suite, f"joining-{rig.kind}-worker", rig.broker, *CONVERTERS, seldom)
    try:
        worker.ask("POST", "/connectors", {"name": "j", "config": config, "initial_state": "STOPPED"})
        worker.ask("PATCH", path_of("j", "offsets"), {"offsets": offsets})
        worker.ask("PUT", path_of("j", "resume"))
        assert rig.consume("early", 1)[0]["id"] == 1
        assert len(worker.offsets("j")) == 2, worker.offsets("j")
    finally:
        worker.kill()


def long_pause(rig: Rig) -> None:
    """A source that is paused in the middle of a table ends its query, and later skips no row."""
    rig.sql("CREATE TABLE paused (id SERIAL PRIMARY KEY, v TEXT)")
    rig.sql(f"INSERT INTO paused (v) SELECT repeat('x', 1000) FROM {rig.numbers(30000)}")
    rig.worker.run("paused", rig.source("paused", "incrementing", PLAIN | {"batch.max.rows": "9"}))
    rig.consume("paused", 1)
    rig.worker.ask("PUT", path_of("paused", "pause"))
    rig.worker.wait_for_state("paused", "PAUSED")
    # This waits for the query's lock.
    rig.sql("ALTER TABLE paused DROP COLUMN v")
    rig.worker.ask("PUT", path_of("paused", "resume"))
    rows = rig.consume("paused", 30000)
    assert [row["id"] for row in rows] == list(range(1, 30001)) and "v" not in rows[-1]


def timestamps(rig: Rig) -> None:
    """Batches end among equal timestamps, and the worker restarts from offsets in Java's form."""
    rig.sql(f"CREATE TABLE stamped (id INT PRIMARY KEY, at {rig.timestamp}(6) NOT NULL)")
    at = "CASE WHEN n <= 25 THEN '2024-01-01 02:00:00.000001' ELSE '2024-01-01 02:00:00.000002' END"
    rig.sql(
        f"INSERT INTO stamped SELECT n, CAST({at} AS {rig.timestamp}(6)) FROM {rig.numbers(30)}"
    )
    keys = PLAIN | {"timestamp.column.name": "at", "incrementing.column.name": "id"}
    keys |= {"batch.max.rows": "7", "db.timezone": "GMT+2"}
    query = {"table.whitelist": "", "query": "SELECT * FROM stamped WHERE id > 0 -- all"}
    configs = {
        "alone": rig.source("stamped", "timestamp", keys | {"topic.prefix": "alone-"}),
        "both": rig.source("stamped", "timestamp+incrementing", keys | {"topic.prefix": "both-"}),
        "query": rig.source("", "timestamp", keys | query | {"topic.prefix": "query-stamped"}),
    }
    table = {"protocol": "1", "table": f"{'public' if rig.is_postgres else 'shop'}.stamped"}
    for name, config in configs.items():
        rig.worker.run(name, config)
        offset = {"timestamp": 1_704_067_200_000, "timestamp_nanos": 2000}
        offset |= {"incrementing": 30} if name == "both" else {}
        stored = [{"partition": {"query": "query"} if name == "query" else table, "offset": offset}]
        wait_for(partial(lambda *it: rig.worker.offsets(it[0]) == it[1], name, stored), str(stored))
    rig.worker.stop()
    rig.sql("UPDATE stamped SET at = '2024-01-01 02:00:00.000003' WHERE id = 1")
    rig.worker.start()
    for name, config in configs.items():
        rig.worker.run(name, config)
        ids = [row["id"] for row in rig.consume(f"{name}-stamped", 31)]
        assert sorted(ids[:30]) == list(range(1, 31)) and ids[30] == 1, ids


def outages(rig: Rig) -> None:
    """The server restarts, and then hangs, under a source and a sink."""
    for table in ("flow", "flow_copy"):
        rig.sql(f"CREATE TABLE {table} (id SERIAL PRIMARY KEY, v INT)")
    patient = {"query.timeout.ms": "2000", "connection.attempts": "1000"}
    rig.worker.run("flow-in", rig.source("flow", "incrementing", patient))
    rig.worker.run(
        "flow-out", rig.sink("flow", UPSERT | patient | {"table.name.format": "flow_copy"})
    )

    def flows(count: int) -> None:
        rig.sql("INSERT INTO flow (v) VALUES (1)")
        rig.expect("SELECT count(*) FROM flow_copy", [str(count)])

    flows(1)
    rig.server.restart()
    flows(2)
    since = len(rig.worker.said())
    rig.server.freeze()
    try:
        rig.produce("flow", [(None, struct(("id", INT, 99), ("v", INT, 1)))])
        for doing in ("cannot write to flow_copy", ".flow"):
            rig.wait_for_log(f"{doing}: the database did not answer within 2000 ms", since)
    finally:
        rig.server.thaw()
    flows(4)
    assert [it["payload"]["id"] for it in rig.consume("flow", 3)] == [1, 2, 99]


def kills(rig: Rig) -> None:
    """An exactly-once source and an upsert leave each row once, however often the worker dies."""
    rig.sql(f"CREATE TABLE killed (id INT PRIMARY KEY, at {rig.timestamp} NOT NULL)")
    keys = {
        "timestamp.column.name": "at",
        "batch.max.rows": "40",
        "exactly.once.support": "required",
    }
    properties = [*CONVERTERS, "exactly.once.source.support=enabled"]
    properties += ["consumer.isolation.level=read_committed", "consumer.session.timeout.ms=6000"]
    properties += ["consumer.heartbeat.interval.ms=500"]
    worker = Worker(rig.suite, f"jdbc-{rig.kind}-killed", rig.broker, *properties, group="killed")
    worker.run("killed-in", rig.source("killed", "timestamp", keys))
    made = {"table.name.format": "killed_copy", "auto.create": "true"}
    worker.run("killed-out", rig.sink("killed", UPSERT | made))
    step, rounds = 5000, rig.suite.kills
    for at in range(rounds):
        seconds = f"{at * step} + FLOOR(n / 100)"
        later = (
            f"({seconds}) * INTERVAL '1 second'"
            if rig.is_postgres
            else f"INTERVAL {seconds} SECOND"
        )
        values = f"{at * step} + n, TIMESTAMP '2020-01-01 00:00:00' + {later}"
        rig.sql(f"INSERT INTO killed SELECT {values} FROM {rig.numbers(step)}")
        rig.consume("killed", at * step + 1)
        time.sleep(random.random() / 10)
        worker.kill()
        worker.start()
    total = step * rounds
    rig.sql(f"INSERT INTO killed VALUES ({total + 1}, '2024-01-01')")
    rig.expect("SELECT count(*) FROM killed_copy", [str(total + 1)])
    ids = sorted(it["payload"]["id"] for it in rig.consume("killed", total + 1))
    assert ids == list(range(1, total + 2))
    worker.stop()


def large_table(rig: Rig) -> None:
    """A table of 200 MB passes a worker that stays far smaller."""
    rig.sql("CREATE TABLE big (id SERIAL PRIMARY KEY, v TEXT)")
    rig.sql(f"INSERT INTO big (v) SELECT repeat('x', 10000) FROM {rig.numbers(20000)}")
    worker = Worker(rig.suite, f"jdbc-{rig.kind}-big", rig.broker)
    before = worker.peak_memory_mb()
    worker.run("big", rig.source("big", "incrementing", {}))
    wait_for(lambda: "20000" in str(worker.offsets("big")), "the last row", 180, pause=0.2)
    growth = worker.peak_memory_mb() - before
    worker.stop()
    assert growth < 100, f"the worker grew by {growth} MB"


TESTS: list[Callable[[Rig], None]] = [
    every_type,
    order_of_changes,
    updates,
    rows_that_do_not_fit,
    large_rows,
    debezium_types,
    unavailable_arrays,
    padded_keys,
    floats,
    masked_query,
    tables_that_change,
    unfit_tables,
    wrong_password,
    taking_over,
    joining_now,
    long_pause,
    timestamps,
    outages,
    kills,
    large_table,
]


def connect_jdbc(suite: Suite) -> None:
    def run(kind: str, test: Callable[[Rig], None], used: list[Rig]) -> None:
        used[:] = [rig_of(suite, kind)]
        try:
            test(used[0])
        finally:
            used[0].clear()

    for kind in KINDS:
        used: list[Rig] = []
        for test in [*TESTS, rare_values_of_postgres] if kind == "postgres" else TESTS:
            name = f"connect-jdbc-{kind}-{test.__name__.replace('_', '-')}"
            suite.test(name, partial(run, kind, test, used))
        for rig in used:
            rig.worker.stop()
            rig.broker.stop()
            rig.server.stop()
