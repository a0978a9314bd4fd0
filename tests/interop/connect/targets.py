"""The JDBC sinks on existing tables: foreign keys, unique indexes, other types and a pooler."""

from __future__ import annotations

import json
import random
import re
import subprocess
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

from harness import Suite, sh, wait_for
from harness.connect import path_of
from harness.pgbouncer import PgBouncer
from harness.postgres import Postgres
from harness.suite import Skip

from connect.copy import COPIES, ROWS, capture, event, expect_ledger, ledger, whole
from connect.jdbc import INT, KINDS, PLAIN, TEXT, UPSERT, Rig, struct

SHOP = """
CREATE TABLE users (id int PRIMARY KEY, email varchar(9) UNIQUE, boss int, edits int DEFAULT 0,
    FOREIGN KEY (boss) REFERENCES users (id) ON DELETE SET NULL);
CREATE TABLE orders (id int PRIMARY KEY, buyer int NOT NULL, slot int, UNIQUE (buyer, slot),
    FOREIGN KEY (buyer) REFERENCES users (id) ON DELETE CASCADE ON UPDATE CASCADE);
CREATE TABLE items (id int PRIMARY KEY, part_of int, seller int,
    FOREIGN KEY (part_of) REFERENCES orders (id) ON DELETE CASCADE,
    FOREIGN KEY (seller) REFERENCES users (id));
"""
WITH_HEADERS = ["--reader-property", "parse.headers=true"]
SHOP_TABLES = ["users", "orders", "items"]
#: Each letter is a small random number, so the source rejects many of these.
CHANGES = [
    *["INSERT INTO users (id, email) VALUES ({a}, '{b}')"] * 2,
    *["INSERT INTO orders VALUES ({a}, {b}, {c} % 3)"] * 3,
    "INSERT INTO items VALUES ({a}, {b}, NULL)",
    "UPDATE items SET seller = {b} WHERE id = {a}",
    "UPDATE users SET email = '{b}' WHERE id = {a}",
    "UPDATE users SET boss = {b} WHERE id = {a}",
    "UPDATE users SET id = {b} WHERE id = {a}",
    "UPDATE orders SET slot = {c} % 3 WHERE id = {a}",
    "BEGIN; UPDATE orders SET buyer = {b} WHERE buyer = {a}; DELETE FROM users WHERE id = {a}; COMMIT",
    (
        "BEGIN; UPDATE users SET email = 'x' WHERE email = '{a}'; UPDATE users SET email = '{a}' "
        "WHERE email = '{b}'; UPDATE users SET email = '{b}' WHERE email = 'x'; COMMIT"
    ),
    "DELETE FROM orders WHERE id = {a}",
    "DELETE FROM items WHERE id = {a}",
]


class Copy:
    """A source database and its copy, with connectors that have the databases' names."""

    def __init__(self, rig: Rig, name: str, schema: str) -> None:
        self.rig, self.server, self.source, self.target = rig, rig.server, name, f"{name}_copy"
        self.server.sql(f"CREATE DATABASE {name}; CREATE DATABASE {self.target}")
        self.server.sql(schema, name)
        self.namespace = "public" if rig.is_postgres else name
        self.capture = capture(rig, "plain") | {"topic.prefix": name, "skipped.operations": "none"}
        self.capture["table.include.list"] = f"{self.namespace}\\..*"
        if rig.is_postgres:
            self.capture |= {"database.dbname": name, "slot.name": name}
            self.capture["status.update.interval.ms"] = "500"
        else:
            self.capture["schema.history.internal.kafka.topic"] = f"{name}-history"
        self.sink = whole(rig, "", COPIES) | {
            "topics.regex": f"{name}\\.{self.namespace}\\..*",
            "connection.url": f"{rig.url.rpartition('/')[0]}/{self.target}",
            "collection.name.format": "${source.table}",
            "truncate.enabled": "true",
            "consumer.override.metadata.max.age.ms": "500",
        }

    def dump(self) -> None:
        server = self.server
        if isinstance(server, Postgres):
            text = sh(server.programs / "pg_dump", "--schema-only", server.psql(self.source)[-1])
        else:
            words = ["--no-data", "--skip-triggers", "--set-gtid-purged=OFF", self.source]
            text = sh(Path(server.client).with_name("mysqldump"), *server.shell()[1:4], *words)
        server.sql(text, self.target)

    def start(self) -> None:
        self.rig.worker.run(self.source, self.capture)
        self.rig.worker.put(self.target, self.sink)

    def expect_equal(self, *tables: str, columns: str = "*") -> None:
        query = "".join(f"SELECT {columns} FROM {it} ORDER BY id;" for it in tables)
        expected = self.server.sql(query, self.source)

        def is_equal(_: object) -> bool:
            time.sleep(0.2)
            try:
                return self.server.sql(query, self.target) == expected
            except AssertionError:
                return False  # The sink has yet to create a table or a column.

        self.rig.worker.wait_for_status(self.target, is_equal, f"equal in {tables}", 120)

    def follow_ledger(self) -> None:
        """Empties copies as the manual shows, and runs the commands of the source's entries."""
        worker = self.rig.worker
        off = (
            "session_replication_role = replica"
            if self.rig.is_postgres
            else "foreign_key_checks = 0"
        )
        entries = worker.status(self.source)["connector"]["ledger"]
        for entry in (it for it in entries if "empty its copy" in it["cure"]):
            self.server.sql(f"SET {off}; DELETE FROM {entry['table'].split('.')[1]}", self.target)
        for command in {re.findall("run ottla ([^;]+)", it["cure"])[0] for it in entries}:
            sh(self.rig.suite.tool("ottla"), *command.split(), "--url", worker.url)


def suggested_sql(rig: Rig, name: str, word: str) -> list[str]:
    """Waits for a failure that mentions `word`, and returns each fix that it suggests."""

    def trace(status: Any) -> str:
        return "".join(it.get("trace", "") for it in status["tasks"])

    status = rig.worker.wait_for_status(name, lambda it: word in trace(it), f"failed at {word}")
    return re.findall(r"run: ((?:[^;\n]|; ALTER)+)", trace(status))


def restart(rig: Rig, name: str) -> None:
    rig.worker.ask("POST", path_of(name, "restart") + "?includeTasks=true")


def is_committed(rig: Rig, name: str, prefix: str) -> bool:
    ends = rig.tool("get-offsets", "--topic", f"{prefix}.*").split()
    done = sum(it["offset"]["kafka_offset"] for it in rig.worker.offsets(name))
    return bool(done == sum(int(it.split(":")[2]) for it in ends))


def dumped_schema(rig: Rig) -> None:
    """Seeded changes reach a dumped schema through kills, and through a replay of all of them."""
    seed = rig.suite.tables_seed or 1
    chance, server, copy = random.Random(seed), rig.server, Copy(rig, "dumped", SHOP)
    trigger = "CREATE TRIGGER edited BEFORE UPDATE ON users FOR EACH ROW"
    if isinstance(server, Postgres):
        body = "'BEGIN NEW.edits = OLD.edits + 1; RETURN NEW; END' LANGUAGE plpgsql"
        trigger = f"CREATE FUNCTION f() RETURNS trigger AS {body}; {trigger} EXECUTE FUNCTION f()"
        client = [*server.psql(copy.source), "-v", "ON_ERROR_STOP=0"]
    else:
        trigger += " SET NEW.edits = OLD.edits + 1"
        client = [*server.shell(copy.source), "--force"]
    server.sql(trigger, copy.source)
    copy.dump()
    if not rig.is_postgres:
        # The manual's advice for a MySQL source with cascades.
        copy.sink["replica.mode"] = "cascade"
        server.sql("ALTER TABLE orders ADD INDEX plain (buyer), DROP INDEX buyer", copy.target)
    prefix = f"dumped.{copy.namespace}."
    # Its rows can arrive before the changes that free their unique values.
    rig.tool("topics", "--create", "--topic", f"{prefix}users", "--partitions", "3")

    def change() -> None:
        picked = chance.choices(CHANGES, k=300)
        lines = [it.format(**{name: chance.randrange(25) for name in "abc"}) for it in picked]
        subprocess.run(client, input=";\n".join(lines).encode(), capture_output=True, check=True)

    def start(mark: int) -> None:
        copy.start()
        server.sql(f"INSERT INTO items (id) VALUES ({mark})", copy.source)
        copy.expect_equal(f"items WHERE id = {mark}")

    for mark in range(100, 103):
        change()
        start(mark)
        change()
        time.sleep(chance.random())
        rig.worker.kill()
        rig.worker.start()
    start(99)
    wait_for(lambda: is_committed(rig, copy.target, prefix), "the commit", pause=0.3)
    if not rig.is_postgres:
        # The binlog lacks the rows that a cascade changes.
        assert {it[2] for it in ledger(rig, copy.source)} == {"cascaded-rows", "cascaded-values"}
        copy.follow_ledger()
    copy.expect_equal(*SHOP_TABLES)
    assert all(server.sql(f"SELECT id FROM {it} WHERE id < 99", copy.target) for it in SHOP_TABLES)
    # The trigger on `users` is skipped, or else a cascade where the rows arrive out of order.
    skipped = {(it, None, "skipped-rule") for it in ["users", *["orders"] * (not rig.is_postgres)]}
    assert ledger(rig, copy.target) <= skipped
    if rig.is_postgres:
        rig.worker.run("replay", copy.sink)
        wait_for(lambda: is_committed(rig, "replay", prefix), "the replay", 180, pause=0.3)
        copy.expect_equal(*SHOP_TABLES)
        assert not ledger(rig, copy.source) and ledger(rig, "replay") == skipped


def unprivileged_user(rig: Rig) -> None:
    """A row that needs the privilege is not skipped, and either of the suggested fixes works."""
    for choice, name in enumerate(["granted", "dropped"]):
        rig.sql(
            f"CREATE USER {name} PASSWORD '{rig.server.password}';"
            f"CREATE TABLE {name}_kinds (id int PRIMARY KEY); INSERT INTO {name}_kinds VALUES (1);"
            f"CREATE TABLE {name} (id int PRIMARY KEY REFERENCES {name}_kinds DEFERRABLE "
            f"INITIALLY {['IMMEDIATE', 'DEFERRED'][choice]}); GRANT ALL ON {name} TO {name}"
        )
        keys = {"connection.username": name, "errors.tolerance": "all"}
        keys["collection.name.format"] = "${source.table}"
        rig.produce(name, [event("c", name, ("id", INT, 1))])
        rig.worker.run(name, whole(rig, f"{name},{name}-other", COPIES | keys))
        rig.expect(f"TABLE {name}", ["1"])
        rig.produce(name, [event("c", name, ("id", INT, 2))])
        rig.sql(suggested_sql(rig, name, "out of order")[choice])
        restart(rig, name)
        rig.expect(f"TABLE {name} ORDER BY id", ["1", "2"])
        # With the privilege, the row bypasses a key to a table that the sink does not write.
        expect_ledger(rig, name, *[[(name, None, "skipped-rule")], []][choice])


def own_triggers(rig: Rig) -> None:
    """A trigger fires for each row but the one that a foreign key rejects, which is reported."""
    rig.sql(
        "CREATE TABLE teams (id int PRIMARY KEY); INSERT INTO teams VALUES (1);"
        "CREATE TABLE players (id int PRIMARY KEY, team int REFERENCES teams);"
        "CREATE TABLE audit (id int); CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS "
        "'BEGIN INSERT INTO audit VALUES (NEW.id); RETURN NULL; END';"
        "CREATE TRIGGER note AFTER INSERT ON players FOR EACH ROW EXECUTE FUNCTION note()"
    )
    rows = [(1, 1), (2, 9), (3, 1)]
    rig.produce("players", [event("c", "players", ("id", INT, a), ("team", INT, b)) for a, b in rows])
    rig.worker.run("players", whole(rig, "players", COPIES))
    rig.expect("SELECT id FROM players ORDER BY id", ["1", "2", "3"])
    assert rig.sql("TABLE audit ORDER BY id") == ["1", "3"]
    expect_ledger(rig, "players", ("players", None, "skipped-rule"))

    rig.sql(
        "CREATE FUNCTION touch() RETURNS trigger LANGUAGE plpgsql AS "
        "'BEGIN NEW.team := 1; RETURN NEW; END';"
        "CREATE TRIGGER touch BEFORE UPDATE ON players FOR EACH ROW EXECUTE FUNCTION touch()"
    )
    rig.produce("players", [event("u", "players", ("id", INT, 1), ("team", INT, None))])
    assert "replica.mode=always" in rig.worker.wait_for_failure("players")


def own_cascade(rig: Rig) -> None:
    """The sink asks before a delete cascades to a table that it does not write."""
    for mode, left in (("cascade", []), ("never", []), ("always", ["1"])):
        name = f"{mode}_homes"
        rig.sql(
            f"CREATE TABLE {name} (id int PRIMARY KEY); INSERT INTO {name} VALUES (1);"
            f"CREATE TABLE {mode}_rooms (home int, FOREIGN KEY (home) REFERENCES {name} (id) "
            f"ON DELETE CASCADE); INSERT INTO {mode}_rooms VALUES (1)"
        )
        rig.produce(name, [event("d", name, ("id", INT, 1))])
        rig.worker.put(name, whole(rig, name, COPIES))
        assert f"{mode}_rooms" in rig.worker.wait_for_failure(name)
        assert rig.sql(f"SELECT id FROM {name}") == ["1"]
        rig.worker.put(name, whole(rig, name, COPIES | {"replica.mode": mode}))
        rig.expect(f"SELECT id FROM {name}", [])
        assert rig.sql(f"SELECT home FROM {mode}_rooms") == left


def own_keys(rig: Rig) -> None:
    """A foreign key to a table that the sink does not write is never bypassed in silence."""
    rig.sql(
        "CREATE TABLE lands (id int PRIMARY KEY); INSERT INTO lands VALUES (1);"
        "CREATE TABLE towns (id int PRIMARY KEY); INSERT INTO towns VALUES (1);"
        "CREATE TABLE mayors (town int, FOREIGN KEY (town) REFERENCES towns (id));"
        "INSERT INTO mayors VALUES (1); CREATE TABLE roads (id int PRIMARY KEY, town int, land int,"
        "FOREIGN KEY (town) REFERENCES towns (id) ON DELETE CASCADE,"
        "FOREIGN KEY (land) REFERENCES lands (id))"
    )
    rig.produce("towns", [event("d", "towns", ("id", INT, 1))])
    rig.produce("roads", [event("c", "roads", ("id", INT, 1), ("land", INT, 9))])
    rig.worker.run("towns", whole(rig, "towns,roads", COPIES))
    expect_ledger(rig, "towns", *((it, None, "skipped-rule") for it in ("towns", "roads")))


def mysql_cascade(rig: Rig) -> None:
    """The binlog lacks a cascade's changes, so the sink asks even though it writes the child."""
    rows = "INSERT INTO users (id) VALUES (1), (2); INSERT INTO orders VALUES (1, 1, 1), (2, 2, 1);"
    copy = Copy(rig, "cascading", SHOP)
    rig.server.sql(SHOP, copy.target)
    rig.server.sql(rows, copy.source)
    copy.start()
    copy.expect_equal("users", "orders")
    rig.server.sql("DELETE FROM users WHERE id = 1", copy.source)
    assert "binlog lacks" in rig.worker.wait_for_failure(copy.target)
    rig.worker.put(copy.target, copy.sink | {"replica.mode": "cascade"})
    copy.expect_equal("users", "orders")


def documents(rig: Rig) -> None:
    """The first document does not fix the types, and a field that is gone is cleared."""
    long, double = {"type": "int64"}, {"type": "double"}

    def produce(key: int, *fields: tuple[str, dict[str, Any], object], more: str = "") -> None:
        line = f"ottla.whole.document:true{more}\t{json.dumps(struct(('id', INT, key), *fields))}\n"
        rig.tool("console-producer", "--topic", "docs", *WITH_HEADERS, lines=line)

    def array(items: dict[str, str]) -> dict[str, Any]:
        return {"type": "array", "items": items}

    produce(1, ("n", INT, 1), ("x", INT, 10), ("late", TEXT, None), ("a", array(INT), [1]))
    produce(2, ("n", long, 2**40), ("x", double, 9.99), ("e", array(TEXT), []))
    produce(3, ("n", double, 0.5), ("late", INT, 7), ("a", array(long), [2**40]))
    produce(4, ("e", array(INT), [5]), ("a", array(double), [1.5]))
    config = rig.sink("docs", UPSERT | {"auto.create": "true", "auto.evolve": "true"})
    rig.worker.run("docs", config)
    rig.expect("SELECT e FROM docs WHERE id IN (2, 4) ORDER BY id", ["[]", "[5]"])
    rows = rig.sql("SELECT n, x, late + 1 FROM docs WHERE id < 4 ORDER BY id")
    numbers = [[float(it) for it in row.split("|") if it] for row in rows]
    assert numbers == [[1, 10], [2**40, 9.99], [0.5, 8]], rows

    wait_for(lambda: is_committed(rig, "docs", "docs"), "the commit", pause=0.3)
    rig.worker.put("docs", config | {"batch.size": "99"})
    rig.worker.wait_for_state("docs", "RUNNING")
    produce(4, ("a", array(double), [1.5]), more=",ottla.removed.field:e")
    rig.expect("SELECT id FROM docs WHERE e IS NOT NULL", ["2"])
    rig.sql("ALTER TABLE docs ADD note text; UPDATE docs SET note = 'mine' WHERE id = 4")
    produce(4, ("n", INT, 4))
    assert "no field note" in rig.worker.wait_for_failure("docs")
    rig.worker.put("docs", config | {"fields.whitelist": "n,x,late,a,e"})
    rig.expect("SELECT note FROM docs WHERE n = 4 AND a IS NULL", ["mine"])
    assert not ledger(rig, "docs")


def unique_values(rig: Rig) -> None:
    """A deferred row keeps its large value, and a true duplicate is rejected and replaces no row."""
    rig.sql("CREATE TABLE seats (id int PRIMARY KEY, n int UNIQUE, note text)")

    def seat(key: int, number: int, note: str = "") -> tuple[object, Any]:
        return event("u", "seats", ("id", INT, key), ("n", INT, number), ("note", TEXT, note))

    records = [seat(1, 1), seat(2, 1, "large"), seat(2, 2, "__debezium_unavailable_value")]
    # A compacted topic shows a swap without its intermediate step.
    rig.produce("seats", [*records, seat(3, 3), seat(4, 4), seat(3, 4), seat(4, 3)])
    keys = {"errors.tolerance": "all", "errors.deadletterqueue.topic.name": "seats-dead"}
    keys["unique.conflict.timeout.ms"] = "2000"
    rig.worker.run("seats", whole(rig, "seats", COPIES | keys))
    rows = ["1|1|", "2|2|large", "3|4|", "4|3|"]
    rig.expect("SELECT * FROM seats ORDER BY id", rows)
    assert not ledger(rig, "seats")
    rig.produce("seats", [seat(5, 1), seat(6, 6)])
    assert rig.consume("seats-dead", 1)[0]["payload"]["after"]["id"] == 5
    rig.expect("SELECT * FROM seats ORDER BY id", [*rows, "6|6|"])
    rig.produce("seats", [seat(7, 1)])
    assert [it["payload"]["after"]["id"] for it in rig.consume("seats-dead", 2)] == [5, 7]


def migrations(rig: Rig) -> None:
    """New columns raise no alarm, and each fix for a changed type leads to an equal copy."""
    for evolution in ("basic", "none"):
        table = "CREATE TABLE t (id int PRIMARY KEY, zip int, price decimal(4,1), "
        table += "s varchar(3) NOT NULL DEFAULT 'a b');"
        copy = Copy(rig, f"types_{evolution}", f"{table} INSERT INTO t VALUES (1, 1067, 1.5, 'a')")
        source = partial(rig.server.sql, database=copy.source)
        rig.server.sql(table, copy.target)
        copy.sink["schema.evolution"] = evolution
        copy.start()
        copy.expect_equal("t")
        if evolution == "basic":
            source("ALTER TABLE t ADD note text, ADD paid boolean NOT NULL DEFAULT false")
            source("INSERT INTO t (id, paid) VALUES (2, true)")
            copy.expect_equal("t")
            assert not ledger(rig, copy.source) | ledger(rig, copy.target)
            source("ALTER TABLE t ADD since date NOT NULL DEFAULT '1970-01-01'")
            expect_ledger(rig, copy.source, (f"{copy.namespace}.t", "since", "added-column"))
        changes = [("price", "decimal(9,3)", "12345.678"), ("s", "varchar(9)", "'longer'")]
        changes += [("zip", "varchar(5)", "'01067'"), ("id", "bigint", "3000000000")]
        for column, kind, value in changes:
            alter = f"ALTER {column} TYPE" if rig.is_postgres else f"MODIFY {column}"
            source(f"ALTER TABLE t {alter} {kind}; UPDATE t SET {column} = {value} WHERE id = 1")
            if evolution == "none" or column == "zip":
                rig.server.sql(suggested_sql(rig, copy.target, f"column {column} ")[0], copy.target)
                restart(rig, copy.target)
            copy.expect_equal("t", columns=column)
        rig.worker.wait_for_status(copy.source, lambda it: it["connector"].get("ledger"), "told")
        copy.follow_ledger()
        copy.expect_equal("t")
        assert not ledger(rig, copy.target)
        added = rig.server.sql("INSERT INTO t (id) VALUES (9); SELECT s FROM t", copy.target)
        assert "a b" in str(added), "the column has lost its default"
        rig.clear()


def key_collation(rig: Rig) -> None:
    """Keys that differ in case neither overwrite nor delete each other's rows."""
    if rig.is_postgres:
        rig.sql("CREATE EXTENSION citext")
    for table in ("links", "emails"):
        kind = "citext" if rig.is_postgres else "varchar(8)"
        rig.sql(f"CREATE TABLE {table} (id {kind} PRIMARY KEY, n int)")
    steps = enumerate([("c", "aB"), ("u", "aB"), ("d", "AB"), ("c", "x"), ("d", "x"), ("c", "Ab")])
    rig.produce(
        "links", [event(op, "links", ("id", TEXT, key), ("n", INT, n)) for n, (op, key) in steps]
    )
    rig.worker.put("links", whole(rig, "links", COPIES | {"unique.conflict.timeout.ms": "500"}))
    [fix] = suggested_sql(rig, "links", "collation")
    assert rig.sql("SELECT * FROM links") == ["aB|1"]
    rig.sql(fix)
    restart(rig, "links")
    rig.expect("SELECT * FROM links ORDER BY n", ["aB|1", "Ab|5"])
    rig.produce("emails", [(None, {"id": "a", "n": 1}), (None, {"id": "A", "n": 2})])
    rig.worker.run("emails", rig.sink("emails", PLAIN | UPSERT))
    rig.expect("SELECT * FROM emails", ["a|2"])
    expect_ledger(rig, "emails", ("emails", None, "merged-keys"))


def inexact_values(rig: Rig) -> None:
    at = f"at {rig.timestamp}(0) DEFAULT CURRENT_TIMESTAMP"
    rig.sql(f"CREATE TABLE cut (id int PRIMARY KEY, {at}, s text)")
    zoned = TEXT | {"name": "io.debezium.time.ZonedTimestamp"}
    fields = [("at", zoned, "2024-01-01T10:00:00.987654Z"), ("s", TEXT, "a\0b")]
    rig.produce("cut", [event("c", "cut", ("id", INT, 1), *fields)])
    rig.worker.put("cut", whole(rig, "cut", COPIES))
    [fix] = suggested_sql(rig, "cut", "inexact.value.handling.mode=adjust")
    adjusting = whole(rig, "cut", COPIES | {"inexact.value.handling.mode": "adjust"})
    rig.worker.put("cut", adjusting)
    rig.expect("SELECT at, length(s) FROM cut", [f"2024-01-01 10:00:00|{3 - rig.is_postgres}"])
    removed = [("cut", "s", "removed-nul")] * rig.is_postgres
    expect_ledger(rig, "cut", ("cut", "at", "cut-fraction"), *removed)
    rig.sql(fix)
    rig.worker.put("again", adjusting)
    rig.expect("SELECT at FROM cut", ["2024-01-01 10:00:00.987654"])


def wide_key(rig: Rig) -> None:
    day = INT | {"name": "io.debezium.time.Date"}
    row = struct(*[(name, TEXT, name) for name in "abc"], ("d", day, 0))
    rig.produce("wide", [(row, row)])
    url = f"{rig.url}?sessionVariables=FOREIGN_KEY_CHECKS=0"
    rig.worker.run("wide", rig.sink("wide", ROWS | {"auto.create": "true", "connection.url": url}))
    rig.expect("SELECT * FROM wide", ["a|b|c|1970-01-01"])


def postgis(rig: Rig) -> None:
    if not rig.sql("SELECT 1 FROM pg_available_extensions WHERE name = 'postgis'"):
        raise Skip("PostGIS is not installed")
    table = (
        "CREATE EXTENSION postgis; CREATE TABLE t (id int PRIMARY KEY, a geometry, b geography);"
    )
    row = "INSERT INTO t VALUES (1, 'SRID=3857;LINESTRING(0 0 1,1 2 3)', 'POINT(13 52)')"
    copy = Copy(rig, "maps", table + row)
    rig.server.sql("CREATE SCHEMA gis; CREATE EXTENSION postgis SCHEMA gis", copy.target)
    copy.capture["table.include.list"] = "public.t"
    copy.sink["schema.evolution"] = "basic"
    copy.start()
    copy.expect_equal("t")


def pooler(rig: Rig) -> None:
    """Two sources and a sink share a server connection with an application, and leave no state."""
    assert isinstance(rig.server, Postgres)
    pool = PgBouncer(rig.suite, rig.server)
    try:
        state = b"SELECT name, setting FROM pg_settings; SELECT name FROM pg_prepared_statements"
        rig.sql(
            "CREATE TYPE mood AS ENUM ('ok'); CREATE TYPE size AS ENUM ('big'); CREATE SCHEMA mirror;"
            "CREATE TABLE pooled (id serial PRIMARY KEY, m mood); INSERT INTO pooled VALUES (1, 'ok');"
            "CREATE TABLE mirror.pooled (id int PRIMARY KEY REFERENCES mirror.pooled)"
        )
        before = sh(*pool.psql("postgres"), input=state)
        keys = {"connection.url": pool.redirect(rig.url), "schema.pattern": "public"}
        keys["transaction.isolation.mode"] = "SERIALIZABLE"
        for name in ("one", "two"):
            rig.worker.run(name, rig.source("pooled", "incrementing", keys))
        keys = {"connection.url": f"{pool.redirect(rig.url)}?currentSchema=mirror"}
        sink = rig.sink("pooled", UPSERT | keys | {"auto.evolve": "true", "replica.mode": "always"})
        since = len(rig.worker.said())
        rig.worker.run("out", sink)
        rig.expect("TABLE mirror.pooled", ["1|ok"])
        rig.sql("ALTER TABLE pooled ADD s size; INSERT INTO pooled VALUES (2, 'ok', 'big')")
        rig.expect("TABLE mirror.pooled ORDER BY id", ["1|ok|", "2|ok|big"])
        after = sh(*pool.psql("postgres"), input=state)
        assert before == after, set(after.splitlines()) - set(before.splitlines())
        assert "SQLSTATE" not in rig.worker.said()[since:], rig.worker.said()[since:]
        rig.worker.put("locked", sink | {"connection.password": "wrong"})
        assert "Check the user" in rig.worker.wait_for_failure("locked")
        pooled = capture(rig, "plain") | {"database.port": str(pool.port)}
        assert "not through a pooler" in rig.worker.refusal("cdc", pooled)
    finally:
        pool.stop()


COMMON: list[Callable[[Rig], None]] = [unique_values, migrations, key_collation, inexact_values]
COMMON += [own_cascade, own_keys, documents]
TESTS = {
    "postgres": [*COMMON, own_triggers, unprivileged_user, postgis, pooler, dumped_schema],
    "mariadb": [*COMMON, mysql_cascade, wide_key],
    "mysql": [*COMMON, mysql_cascade, wide_key, dumped_schema],
}


def connect_targets(suite: Suite) -> None:
    def run(kind: str, test: Callable[[Rig], None], rigs: list[Rig]) -> None:
        if not rigs:
            rigs.append(Rig(suite, kind, "targets"))
        try:
            test(rigs[0])
        finally:
            rigs[0].clear()

    for kind in KINDS:
        rigs: list[Rig] = []
        for test in TESTS[kind]:
            name = f"connect-targets-{kind}-{test.__name__.replace('_', '-')}"
            suite.test(name, partial(run, kind, test, rigs))
        for rig in rigs:
            rig.worker.stop()
            rig.broker.stop()
            rig.server.stop()
