"""The JDBC sinks behind change capture: each type's round trip, and what whole events ask for."""

from __future__ import annotations

import re
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

from harness import ROOT, Suite, wait_for
from harness.postgres import Postgres

from connect import mysql_types, postgres_types
from connect.jdbc import INT, JSON, KINDS, TEXT, Rig, struct

DEBEZIUM = "io.debezium.connector.jdbc.JdbcSinkConnector"
KEEPS_NULLS = {"value.converter": JSON, "value.converter.replace.null.with.default": "false"}
COPIES = {"insert.mode": "upsert", "primary.key.mode": "record_key", "delete.enabled": "true"}
ROWS = {"insert.mode": "upsert", "pk.mode": "record_key", "delete.enabled": "true"}
ROWS |= {"transforms": "row", "transforms.row.type": postgres_types.UNWRAP}
ROWS |= {"replace.null.with.default": "false"}

#: The forms that a capture can give its values.
MODES = {
    "plain": {},
    "strings": {
        "decimal.handling.mode": "string",
        "time.precision.mode": "isostring",
        "binary.handling.mode": "base64",
        "interval.handling.mode": "string",
        "hstore.handling.mode": "map",
        "include.unknown.datatypes": "true",
        "bigint.unsigned.handling.mode": "precise",
    },
    "connect": {
        "decimal.handling.mode": "double",
        "time.precision.mode": "connect",
        "binary.handling.mode": "hex",
        "include.unknown.datatypes": "true",
    },
    "micros": {"time.precision.mode": "microseconds", "include.unknown.datatypes": "true"},
    "nanos": {"time.precision.mode": "nanoseconds", "binary.handling.mode": "base64-url-safe"},
}
ONLY_POSTGRES = ("interval.handling.mode", "hstore.handling.mode", "include.unknown.datatypes")


def lost_before_the_sink(kind: str, keys: dict[str, str]) -> set[str]:
    """Returns the types of which a sink's records lack a value, or a part of one."""
    time = keys.get("time.precision.mode")
    is_double = keys.get("decimal.handling.mode") == "double"
    if kind != "postgres":
        # Events have no zero dates, and no decimals or dates inside of JSON.
        lost = {"DATE", "DATETIME(3)", "DATE NOT NULL DEFAULT '0000-00-00'"}
        lost |= {"DATETIME NOT NULL DEFAULT CURRENT_TIMESTAMP"}
        lost |= {"JSON"} if kind == "mysql" else set()
        lost |= {"DATETIME(6)"} if time == "connect" else set()
        return lost | ({"NUMERIC(65, 30)"} if is_double else set())
    lost = {"int4[]", "timetz", "timetz[]", "interval[]", "money[]", "point[]"}
    if "include.unknown.datatypes" not in keys:
        lost |= {"box", "circle", "line", "lseg", "path", "polygon"}
        lost |= {"int4multirange", "pair", "pg_lsn", "tsquery"}
    lost |= set() if "interval.handling.mode" in keys else {"interval", "interval(2)"}
    lost |= set() if keys.get("decimal.handling.mode") == "string" else {"numeric", "numeric[]"}
    lost |= {"numeric(30)"} if is_double else set()
    lost |= {"time"} if time in ("connect", "isostring") else set()
    return lost | ({"timestamp", "timestamp[]"} if time == "connect" else set())


def whole(rig: Rig, topic: str, more: dict[str, str]) -> dict[str, str]:
    """Returns the config of Debezium's class."""
    login = {"connection.username": rig.server.user, "connection.password": rig.server.password}
    config = {"connector.class": DEBEZIUM, "connection.url": rig.url, "topics": topic}
    return config | login | KEEPS_NULLS | more


def ledger(rig: Rig, name: str) -> set[tuple[str, str | None, str]]:
    entries = rig.worker.status(name)["connector"].get("ledger", [])
    return {(it["table"], it.get("column"), it["kind"]) for it in entries}


def expect_ledger(rig: Rig, name: str, *entries: tuple[str, str | None, str]) -> None:
    def has_them(_: object) -> bool:
        return ledger(rig, name) == set(entries)

    rig.worker.wait_for_status(name, has_them, str(entries))


def capture(rig: Rig, mode: str) -> dict[str, str]:
    config = {"database.hostname": "127.0.0.1", "database.port": str(rig.server.port)}
    config |= {"database.user": rig.server.user, "database.password": rig.server.password}
    config |= {"topic.prefix": mode, "table.include.list": "(public|shop)\\.every"}
    config |= KEEPS_NULLS | MODES[mode]
    if rig.is_postgres:
        config.pop("bigint.unsigned.handling.mode", None)
        config |= {"connector.class": "PostgresConnector", "database.dbname": "postgres"}
        return config | {"slot.name": mode, "publication.autocreate.mode": "filtered"}
    config["connector.class"] = "MariaDbConnector" if rig.kind == "mariadb" else "MySqlConnector"
    config["database.server.id"] = str(100 + list(MODES).index(mode))
    if mode == "connect":
        # As a double, the lowest NUMERIC(65, 30) has one digit more than its column.
        place = [it[0] for it in mysql_types.BOTH].index("NUMERIC(65, 30)")
        config["column.exclude.list"] = f"shop.every.c{place}"
    config["schema.history.internal.kafka.topic"] = f"{mode}-history"
    return {key: value for key, value in config.items() if key not in ONLY_POSTGRES}


def every_type(rig: Rig) -> None:
    """Each type goes, in each mode and through both classes, into a table like its own."""
    if rig.is_postgres:
        types = {postgres_types.column(it): it for it in postgres_types.TYPES}
        listed = ", ".join(f"{name} {it}" for name, it in types.items())
        rig.sql(f"{postgres_types.OWN_TYPES} CREATE TABLE every (id int PRIMARY KEY, {listed})")
        rig.sql("".join(postgres_types.row("every", at, at) for at in range(7)))
        like, differs = "(LIKE every INCLUDING ALL)", "a.{0}::text IS DISTINCT FROM b.{0}::text"
    else:
        types = {f"c{at}": it[0] for at, it in enumerate(mysql_types.columns(rig.kind))}
        rig.sql(mysql_types.create(rig.kind, "every") + mysql_types.insert(rig.kind, "every", 1))
        like = "LIKE every"
        differs = "NOT (a.{0} <=> b.{0} AND CAST(a.{0} AS BINARY) <=> CAST(b.{0} AS BINARY))"
    count = rig.sql("SELECT count(*) FROM every")
    for mode, keys in MODES.items():
        topic = f"{mode}.{'public' if rig.is_postgres else 'shop'}.every"
        binary = {key: value for key, value in keys.items() if key == "binary.handling.mode"}
        rig.worker.run(mode, capture(rig, mode))
        sinks = {f"{mode}_events": whole(rig, topic, COPIES | binary)}
        sinks[f"{mode}_rows"] = rig.sink(topic, ROWS | KEEPS_NULLS | binary)
        for table, config in sinks.items():
            rig.sql(f"CREATE TABLE {table} {like}")
            rig.worker.put(table, config | {"table.name.format": table})
        for table in sinks:
            rig.expect(f"SELECT count(*) FROM {table}", count)
            sums = ", ".join(f"count(CASE WHEN {differs.format(it)} THEN 1 END)" for it in types)
            counts = rig.sql(f"SELECT {sums} FROM every a JOIN {table} b USING (id)")[0].split("|")
            lost = lost_before_the_sink(rig.kind, keys)
            changed = {name for name, it in zip(types, counts) if it != "0"}
            untold = {name for name in changed if types[name] not in lost}
            rig.worker.wait_for_status(
                table, partial(are_told, rig, untold, mode), f"told {untold}"
            )
            told = {types[str(column)] for _, column, _ in ledger(rig, table)}
            assert told <= {"float8", "varbit", "varbit(12)", "BIGINT UNSIGNED"}, told
        rig.clear()


def are_told(rig: Rig, columns: set[str], source: str, status: Any) -> bool:
    return columns <= {it[1] for name in (source, status["name"]) for it in ledger(rig, name)}


def event(op: str, table: str, *fields: tuple[str, dict[str, Any], object]) -> tuple[object, Any]:
    """Returns the key and the value of a change event. The first field is the key."""
    row = struct(*fields)
    source = struct(("table", TEXT, table))
    after = None if op in "dt" else row["payload"]
    parts = [("after", row["schema"], after), ("source", source["schema"], source["payload"])]
    value = struct(*parts, ("op", TEXT, op))
    value["schema"]["name"] = f"shop.{table}.Envelope"
    return None if op == "t" else struct(fields[0]), value


def changes(table: str, *steps: str) -> list[tuple[object, Any]]:
    """Each step is an op and an id, such as `c1`. The op `-` is a tombstone."""

    def record(step: str) -> tuple[object, Any]:
        key, value = event(step[0], table, ("id", INT, int(step[1:] or 0)), ("op", TEXT, step[0]))
        return key, None if step[0] == "-" else value

    return [record(step) for step in steps]


def whole_events(rig: Rig) -> None:
    """Deletes and truncates apply in their order, also in a replay, or else are in the ledger."""
    rig.produce("a.prices", changes("prices", "r1", "r2", "t", "c3", "c4", "u3", "d4", "-4", "c5"))
    made = COPIES | {"schema.evolution": "basic", "truncate.enabled": "true"}
    # A router has named the topic, so other tables may be in it.
    rig.worker.run("routed", whole(rig, "a.prices", made | {"collection.name.format": "prices"}))
    expect_ledger(rig, "routed", ("prices", None, "truncate-of-unknown-sources"))
    rig.expect("SELECT id FROM prices ORDER BY id", list("1235"))
    made |= {"truncate.single.source.tables": "a_prices, parents, merged"}
    for name in ("prices", "replay"):
        rig.worker.run(name, whole(rig, "a.prices", made))
        wait_for(lambda name=name: "9" in str(rig.worker.offsets(name)), "the commit")
        rig.expect("SELECT id, op FROM a_prices ORDER BY id", ["3|u", "5|c"])
        assert not ledger(rig, name)

    defaults = {"schema.evolution": "basic", "collection.name.format": "log_${source.table}"}
    rig.worker.run("log", whole(rig, "a.prices", defaults | {"field.exclude.list": "a.prices:op"}))
    rig.expect("SELECT * FROM log_prices ORDER BY id", list("123345"))
    kinds = ("skipped-truncate", "skipped-delete", "update-inserted")
    expect_ledger(rig, "log", *[("log_prices", None, kind) for kind in kinds])

    rig.tool("topics", "--create", "--topic", "spread", "--partitions", "3")
    rig.produce("spread", changes("spread", "c1", "t", "c2", "c3", "c4"))
    rig.worker.run("spread", whole(rig, "spread", made))
    expect_ledger(rig, "spread", ("spread", None, "unordered-truncate"))
    rig.expect("SELECT id FROM spread ORDER BY id", list("1234"))

    rig.produce("east.sales", changes("sales", "c1"))
    rig.produce("west.sales", changes("sales", "t", "c2"))
    shards = {"topics": "", "topics.regex": ".*st\\.sales", "table.name.format": "${source.table}"}
    rig.worker.run("shards", whole(rig, "", made | shards))
    # The kind depends on which topic the task reads first.
    rig.worker.wait_for_status("shards", lambda _: ledger(rig, "shards"), "an entry")
    rig.expect("SELECT id FROM sales ORDER BY id", list("12"))

    rig.produce("merged", changes("one", "t") + changes("two", "c1", "t"))
    rig.worker.run("merged", whole(rig, "merged", made))
    late = ("merged", None, "emptied-shared-table")
    expect_ledger(rig, "merged", late, ("merged", None, "truncate-of-shared-table"))

    rig.produce("compacted", changes("compacted", "c1", "-1", "c2"))
    by_source = {"collection.name.format": "${source.table}"}
    rig.worker.run("compacted", whole(rig, "compacted", made | by_source))
    expect_ledger(rig, "compacted", ("compacted", None, "tombstone-without-table"))

    rig.sql(
        "CREATE TABLE parents (id int PRIMARY KEY, op text); CREATE TABLE kids (parent int, "
        "FOREIGN KEY (parent) REFERENCES parents (id) ON DELETE CASCADE);"
        "INSERT INTO parents VALUES (1, 'c'); INSERT INTO kids VALUES (1)"
    )
    rig.produce("parents", changes("parents", "t", "c1"))
    rig.worker.run("parents", whole(rig, "parents", made | {"replica.mode": "never"}))
    expect_ledger(rig, "parents", ("parents", None, "cascading-truncate"))
    rig.expect("SELECT parent FROM kids", ["1"])
    rig.sql("DROP TABLE kids")


def placeholders(rig: Rig) -> None:
    """A placeholder neither replaces a value nor meets a check, and a missing row is reported."""
    rig.sql("CREATE TABLE pages (id INT PRIMARY KEY, n INT, body TEXT CHECK (body LIKE '<%'))")

    def page(key: int, number: int, body: str) -> tuple[object, Any]:
        return event("u", "pages", ("id", INT, key), ("n", INT, number), ("body", TEXT, body))

    rig.produce("pages", [page(1, 1, "<p>"), page(1, 2, "??"), page(1, 2, "??")])
    rig.worker.run("pages", whole(rig, "pages", COPIES | {"unavailable.value.placeholder": "??"}))
    rig.expect("SELECT * FROM pages", ["1|2|<p>"])
    assert not ledger(rig, "pages")
    rig.produce("pages", [page(2, 1, "??"), page(1, 3, "??")])
    rig.expect("SELECT * FROM pages ORDER BY id", ["1|3|<p>", "2|1|"])
    expect_ledger(rig, "pages", ("pages", "body", "unavailable-value"))


def new_columns(rig: Rig) -> None:
    """Old rows get a default other than the epoch, and a null stays null in a column that has a default."""
    required = {"optional": False}
    at = TEXT | required | {"name": "io.debezium.time.ZonedTimestamp"}
    added = [("at", at | {"default": "1970-01-01T00:00:00Z"}, "2024-01-01T00:00:00Z")]
    added += [("serial", INT | required | {"default": 0}, 7), ("bare", INT | required, 8)]
    added += [("zero", INT | {"default": 0}, 0), ("credit", INT | {"default": 100}, None)]
    first, second = event("r", "grows", ("id", INT, 1)), event("c", "grows", ("id", INT, 2), *added)
    rig.produce("grows", [first, second])
    evolves = {"auto.create": "true", "auto.evolve": "true", "table.name.format": "grows_rows"}
    rig.worker.run("grows", whole(rig, "grows", COPIES | {"schema.evolution": "basic"}))
    rig.expect("SELECT count(at) FROM grows", ["1"])
    select = "SELECT serial, bare, zero, credit FROM grows ORDER BY id"
    rig.expect(select, ["0||0|100", "7|8|0|"])
    assert not ledger(rig, "grows")
    # An application's own schema keeps its default, whatever it is called.
    own = struct(("id", INT, 1), ("credit", INT | {"default": 100}, 5))
    own["schema"]["name"] = "com.acme.Value"
    rig.produce("own", [(None, own)])
    rig.worker.run("own", rig.sink("own", KEEPS_NULLS | {"auto.create": "true"}))
    rig.expect("SELECT credit FROM own", ["5"])
    assert rig.sql("INSERT INTO own (id) VALUES (2); SELECT max(credit) FROM own") == ["100"]
    # Confluent's class replaces a null unless it is told not to.
    rig.produce("nulls", [(None, struct(added[-1]))])
    rig.worker.run("nulls", rig.sink("nulls", KEEPS_NULLS | evolves))
    expect_ledger(rig, "nulls", ("grows_rows", "credit", "null-replaced"))


def special_columns(rig: Rig) -> None:
    """The server computes some columns, and reads others in its own zone."""
    fields = [("id", INT, 1), ("n", INT, 2), ("twice", INT, 4)]
    twice = "n INT, twice INT GENERATED ALWAYS AS (n * 2) STORED"
    if rig.is_postgres:
        identity = "INT GENERATED ALWAYS AS IDENTITY"
        rig.sql(f"CREATE TABLE special (id {identity} PRIMARY KEY, {twice}, other {identity})")
        other, shown = ("other", INT, 1_714_557_600), "other"
    else:
        rig.sql(f"CREATE TABLE special (id INT PRIMARY KEY, {twice}, other TIMESTAMP NULL)")
        zoned = TEXT | {"name": "io.debezium.time.ZonedTimestamp"}
        other, shown = ("other", zoned, "2024-05-01T10:00:00Z"), "UNIX_TIMESTAMP(other)"
    rig.produce("special", [event(op, "special", *fields, other) for op in "cu"])
    rig.worker.run("special", whole(rig, "special", COPIES))
    rig.expect(f"SELECT twice, {shown} FROM special", ["4|1714557600"])
    assert not ledger(rig, "special")
    if rig.is_postgres:
        rig.produce("special", [event("u", "special", *fields, ("other", INT, 5))])
        assert "make it GENERATED BY DEFAULT" in rig.worker.wait_for_failure("special")
    else:
        instant = {"type": "int64", "name": "org.apache.kafka.connect.data.Timestamp"}
        rig.produce("special", [event("u", "special", *fields, ("other", instant, 10**12))])
        expect_ledger(rig, "special", ("special", "other", "other-time-zone"))
        rig.worker.run("special", whole(rig, "special", COPIES | {"use.time.zone": "+02:00"}))
        rig.produce("special", [event("u", "special", *fields, ("other", instant, 10**12 + 1000))])
        rig.expect(f"SELECT {shown} FROM special", ["1000000001"])


def long_keys(rig: Rig) -> None:
    """MySQL finds a row by 64 bits of which the highest is set, and not its neighbour."""
    rig.sql("CREATE TABLE longs (id BIT(64), u BIGINT UNSIGNED, e ENUM('a'), PRIMARY KEY (id, u))")

    def record(op: str, number: int) -> tuple[object, Any]:
        fields = [("id", TEXT, str(number)), ("u", TEXT, str(number))]
        return struct(*fields), event(op, "longs", *fields, ("e", TEXT, ""))[1]

    rig.produce("longs", [record("c", 2**64 - 1), record("c", 2**64 - 2), record("d", 2**64 - 1)])
    rig.worker.run("longs", whole(rig, "longs", COPIES))
    rig.expect("SELECT id + 0, u, e + 0 FROM longs", [f"{2**64 - 2}|{2**64 - 2}|0"])


def example_of_the_manual(rig: Rig) -> None:
    """The first two configs of the page copy an ordinary table, and leave both ledgers empty."""
    page = Path(ROOT, "docs/connect/connectors/jdbc.md").read_text()
    page = page.replace("5432", str(rig.server.port)).replace("=secret", f"={rig.server.password}")
    rig.sql(
        "CREATE DATABASE copy; CREATE TABLE orders (id serial PRIMARY KEY, price numeric DEFAULT 1,"
        "paid timestamptz DEFAULT now(), lasts interval, note text DEFAULT 'none', tags text[]);"
        "INSERT INTO orders VALUES (9)"
    )
    for block in re.findall(r"```properties\n(.*?)```", page, re.DOTALL)[:2]:
        config = dict(line.split("=", 1) for line in block.splitlines())
        rig.worker.run(config["name"], config)

    def is_copied() -> bool:
        assert isinstance(rig.server, Postgres)
        if not rig.server.sql("SELECT to_regclass('orders')", "copy"):
            return False
        select = "SELECT * FROM orders ORDER BY id"
        return rig.server.sql(select, "copy") == rig.server.sql(select)

    wait_for(is_copied, "the snapshot", pause=0.2)
    rig.sql(
        "TRUNCATE orders; INSERT INTO orders VALUES (1, 12.50, NULL, '1 mon', NULL, '{a}'), (2, "
        "NULL, now(), NULL, '', NULL), (3, 0, now(), NULL, '', NULL); DELETE FROM orders WHERE id = 3"
    )
    wait_for(is_copied, "the changes", pause=0.2)
    assert not ledger(rig, "orders-in") | ledger(rig, "orders-out")


TESTS: list[Callable[[Rig], None]] = [
    whole_events,
    placeholders,
    new_columns,
    special_columns,
    every_type,
]


def connect_copy(suite: Suite) -> None:
    def run(kind: str, test: Callable[[Rig], None], rigs: list[Rig]) -> None:
        if not rigs:
            rigs.append(Rig(suite, kind, "copy", "+02:00"))
        try:
            test(rigs[0])
        finally:
            rigs[0].clear()

    for kind in KINDS:
        rigs: list[Rig] = []
        for test in [*TESTS, example_of_the_manual if kind == "postgres" else long_keys]:
            name = f"connect-copy-{kind}-{test.__name__.replace('_', '-')}"
            suite.test(name, partial(run, kind, test, rigs))
        for rig in rigs:
            rig.worker.stop()
            rig.broker.stop()
            rig.server.stop()
