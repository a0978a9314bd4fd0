"""Change capture from a real PostgreSQL: its bad days, and Debezium beside it."""

import collections
import itertools
import os
import random
import re
import subprocess
import threading
import time
from contextlib import contextmanager
from pathlib import Path

from harness import Ottla, sh, wait_for
from harness.connect import ApacheWorker, Worker, path_of
from harness.debezium import JSON, debezium_properties, differences, read_events
from harness.postgres import Postgres

from connect import postgres_types

BROKER = ["group.min.session.timeout.ms=1000", "offsets.topic.num.partitions=1"]
BROKER += ["transaction.state.log.num.partitions=1"]
SCHEMAS = [f"key.converter={JSON}", f"value.converter={JSON}"]
SCHEMAS += ["value.converter.replace.null.with.default=false"]
PLAIN = [*SCHEMAS, "key.converter.schemas.enable=false", "value.converter.schemas.enable=false"]
QUICK = [*PLAIN, "errors.restart.delay.max.ms=300"]
ONCE = ["exactly.once.source.support=enabled", "session.timeout.ms=1500"]
ONCE += ["heartbeat.interval.ms=200"]
TABLE = "CREATE TABLE t (id int PRIMARY KEY, v text);"


def config(server, name="db", **keys):
    """Underscores in `keys` stand for dots."""
    return {
        "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
        "plugin.name": "pgoutput",
        "database.hostname": "127.0.0.1",
        "database.port": server.port,
        "database.user": server.user,
        "database.password": server.password,
        "database.dbname": "postgres",
        "topic.prefix": name,
        "slot.name": name,
    } | {key.replace("_", "."): value for key, value in keys.items()}


class Scene:
    """A server with the table `t`, a broker and a worker. The connector is called `db`."""

    def __init__(self, suite, name, *settings, exactly_once=False, version=None, env=None):
        self.suite = suite
        self.server = Postgres(suite, f"{name}-server", *settings, version=version)
        self.sql, self.broker = self.server.sql, Ottla(suite, f"{name}-broker", *BROKER)
        self.sql(TABLE)
        more, group = (ONCE, name) if exactly_once else ([], None)
        self.worker = Worker(
            suite, f"{name}-worker", self.broker, *QUICK, *more, group=group, env=env
        )

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.worker.kill()
        self.broker.stop()
        self.server.thaw()
        self.server.stop(crash=True)

    def run(self, **keys):
        self.worker.run("db", config(self.server, **keys))

    def stop(self):
        self.worker.ask("PUT", path_of("db", "stop"))
        self.worker.wait_for_state("db", "STOPPED")
        wait_for(lambda: self.slot("active") != "t", "a free slot")

    def resume(self, **keys):
        self.worker.put("db", config(self.server, **keys))
        self.worker.ask("PUT", path_of("db", "resume"))

    def slot(self, expression):
        return self.sql(f"SELECT {expression} FROM pg_replication_slots WHERE slot_name = 'db'")

    def values(self, table="t"):
        """Returns the events of a table, without tombstones."""
        topic = f"db.public.{table}"
        events = read_events(self.suite, self.broker, re.escape(topic)).get(topic, [])
        return [event["value"] for event in events if event["value"]]

    def changes(self):
        return [f"{it['op']}{(it['after'] or it['before'])['id']}" for it in self.values()]

    def expect(self, changes):
        """Waits for the last of these changes of `t`, and then demands all of them."""
        wanted = changes.split()
        wait_for(lambda: wanted[-1] in self.changes(), wanted[-1], pause=0.05)
        assert self.changes() == wanted, self.changes()

    def wait_until_confirmed(self):
        """Waits until the slot, and so the stored offset, has reached the end of the log."""
        is_there = f"confirmed_flush_lsn >= '{self.sql('SELECT pg_current_wal_insert_lsn()')}'"
        self.sql("CHECKPOINT")
        wait_for(lambda: self.slot(is_there) == "t", "the slot to be confirmed", 240, pause=0.1)

    def fails_with(self, *words):
        def has_words(status):
            return any(all(it in task.get("trace", "") for it in words) for task in status["tasks"])

        self.worker.wait_for_status("db", has_words, f"failed with {words}")

    def ledger(self):
        """Returns the entries as `TABLE KIND` or `TABLE.COLUMN KIND`, without the usual schema."""
        entries = (self.worker.status("db") or {}).get("connector", {}).get("ledger", [])
        places = (".".join(filter(None, [it["table"], it["column"]])) for it in entries)
        return {f"{at.removeprefix('public.')} {it['kind']}" for at, it in zip(places, entries)}

    def enters(self, *wanted):
        try:
            wait_for(lambda: self.ledger() >= set(wanted), "entries of the ledger", pause=0.1)
        except AssertionError:
            raise AssertionError(f"the ledger lacks {set(wanted) - self.ledger()}") from None

    def assert_mirrored(self):
        rows = {}
        for event in self.values():
            if event["after"]:
                rows[event["after"]["id"]] = event["after"]["v"]
            else:
                rows.pop(event["before"]["id"], None)
        wanted = {row["id"]: row["v"] for row in self.server.rows("SELECT * FROM t")}
        assert rows == wanted, sorted(rows.items() ^ wanted.items())[:10]

    @contextmanager
    def open_transaction(self, statements):
        """Commits at the end of the block."""
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
        with subprocess.Popen(self.server.psql(), **pipes) as client:
            print(f"BEGIN; {statements}; SELECT 1;", file=client.stdin, flush=True)
            assert client.stdout.readline() == "1\n"
            yield
            print("COMMIT;", file=client.stdin)

    @contextmanager
    def held_snapshot(self, table):
        """Yields keys with which a snapshot waits at a new table until the end of the block."""
        self.sql(f"CREATE TABLE {table} (a int)")
        overrides = "snapshot_select_statement_overrides"
        keys = {overrides: f"public.{table}", "snapshot_lock_timeout_ms": 100_000}
        keys[f"{overrides}_public_{table}"] = "SELECT 1 a FROM pg_advisory_xact_lock_shared(1)"
        with self.open_transaction("DO 'BEGIN PERFORM pg_advisory_xact_lock(1); END'"):
            yield keys


def first_run(suite):
    with Scene(suite, "pg-first") as it:
        refusal = it.worker.refusal("db", config(it.server, database_password="not-this-one"))
        assert "password authentication failed" in refusal and "not-this-one" not in refusal
        it.sql("INSERT INTO t VALUES (1, 'a')")
        it.run()
        with it.open_transaction("INSERT INTO t VALUES (2, 'begun first')"):
            it.sql("INSERT INTO t VALUES (3, 'committed first')")
            it.expect("r1 c3")
            it.worker.stop()
        it.sql("UPDATE t SET id = 4 WHERE id = 1; BEGIN; DELETE FROM t; ROLLBACK;")
        it.server.restart(crash=True)
        it.worker.start()
        it.run()
        it.expect("r1 c3 c2 d1 c4")
        assert it.server.password not in it.worker.said()


def tables_change(suite):
    """The connector reads old changes when the catalog already says something else."""
    with Scene(suite, "pg-tables") as it:
        it.run(snapshot_mode="no_data")
        it.stop()
        it.sql("""
            INSERT INTO t VALUES (1, NULL); UPDATE t SET v = '5';
            ALTER TABLE t ALTER v SET NOT NULL, ALTER v TYPE int USING v::int, ALTER v SET DEFAULT 7;
            INSERT INTO t VALUES (2); ALTER TABLE t RENAME id TO number;
            INSERT INTO t VALUES (3); ALTER TABLE t RENAME number TO id;
            CREATE TYPE mood AS ENUM ('ok'); CREATE TABLE "gone""; --" (k mood PRIMARY KEY);
            INSERT INTO "gone""; --" VALUES ('ok'); DROP TABLE "gone""; --"; DROP TYPE mood;
            CREATE DOMAIN line_of AS text[]; CREATE TABLE odd (n numeric NOT NULL, m int[], l line_of);
            INSERT INTO odd VALUES (1, '{{1},{2}}', '{a}'), ('NaN', NULL, NULL);""")
        it.resume(snapshot_mode="no_data")
        it.fails_with("public.odd.n", "decimal.handling.mode")
        after = [{"id": 1, "v": None}, {"id": 1, "v": "5"}, {"id": 2, "v": 7}]
        assert [event["after"] for event in it.values()] == [*after, {"number": 3, "v": 7}]
        [[gone]] = read_events(suite, it.broker, "db.public.gone.*").values()
        assert gone["key"] == {"k": "ok"}, gone
        it.run(snapshot_mode="no_data", decimal_handling_mode="string")
        wait_for(lambda: len(it.values("odd")) == 2, "the row with NaN", pause=0.05)
        first, second = (event["after"] for event in it.values("odd"))
        assert (first["m"], first["l"], second["n"]) == (None, ["a"], "NAN"), (first, second)
        assert "several dimensions" in it.worker.said()


def unseen_changes(suite):
    """What the stream cannot have is in the ledger, and a key that it would cut gets an error."""
    with Scene(suite, "pg-unseen") as it:
        it.sql("""
            CREATE TABLE sums (id int PRIMARY KEY, twice int GENERATED ALWAYS AS (id * 2) STORED);
            CREATE TABLE mails (address text UNIQUE); CREATE TABLE heir () INHERITS (t);
            CREATE TABLE halves (a int, b int, c int GENERATED ALWAYS AS (b) STORED, PRIMARY KEY (a, c));""")
        keys = {"publication_autocreate_mode": "filtered", "table_exclude_list": "public.heir"}
        it.run(**keys, status_update_interval_ms=200)
        it.sql("INSERT INTO sums VALUES (1); INSERT INTO mails VALUES (NULL), (NULL)")
        it.enters("mails nullable-key", "t inherited-rows")
        wait_for(lambda: "twice of public.sums is generated" in it.worker.said(), "the warning")
        it.sql(f"BEGIN; DROP TABLE t CASCADE; {TABLE} INSERT INTO t VALUES (1, 'lost'); COMMIT")
        it.enters("t dropped-table", "t joined-table")
        it.sql("UPDATE t SET v = v")
        it.expect("u1")
        it.sql("CREATE TABLE keyless (a int); INSERT INTO keyless VALUES (1)")
        it.enters("keyless unpublished-table")
        it.sql("""UPDATE keyless SET a = 2; CREATE TABLE parted (a int) PARTITION BY RANGE (a);
            CREATE TABLE parted_1 PARTITION OF parted DEFAULT""")
        it.enters("parted_1 unpublished-table")
        it.stop()
        it.resume(**keys)
        it.enters("keyless joined-table")
        it.sql("INSERT INTO halves VALUES (1, 1), (1, 2)")
        it.fails_with("public.halves", "generated column c", "message.key.columns")
        it.run(**keys, message_key_columns="public.halves:a,b,typo")
        wait_for(lambda: len(it.values("halves")) == 2, "both rows", pause=0.05)
        it.enters("halves.typo missing-key-column")


def unchanged_values(suite):
    """A large value whose type has no placeholder must not become null."""
    with Scene(suite, "pg-unchanged") as it:
        it.sql("""
            ALTER TABLE t ADD f float8[], ADD b bool[] NOT NULL;
            ALTER TABLE t ALTER f SET STORAGE EXTERNAL, ALTER b SET STORAGE EXTERNAL;
            INSERT INTO t SELECT id, '', array_fill(0.5, '{900}'), array_fill(true, '{5000}')
            FROM generate_series(1, 3) id""")
        it.run()
        it.expect("r1 r2 r3")
        it.sql("""BEGIN; UPDATE t SET v = 'a' WHERE id = 1; UPDATE t SET id = 4 WHERE id = 2;
            UPDATE t SET v = 'b' WHERE id = 3; DELETE FROM t WHERE id = 3; COMMIT""")
        it.expect("r1 r2 r3 u1 d2 c4 u3 d3")
        found = [(row["f"], row["b"]) for event in it.values()[3:] if (row := event["after"])]
        assert found == [([0.5] * 900, [True] * 5000)] * 2 + [(None, None)], str(found)[:200]


def unchanged_before_visible(suite):
    """The stream has a transaction that queries do not see while it waits for a standby."""
    standby = ["synchronous_standby_names=absent", "synchronous_commit=local"]
    with Scene(suite, "pg-invisible", *standby) as it:
        it.sql("""
            ALTER TABLE t ADD f float8[]; ALTER TABLE t ALTER f SET STORAGE EXTERNAL;
            INSERT INTO t VALUES (1, '', array_fill(0.5, '{900}'))""")
        it.run()
        it.expect("r1")
        change = """SET synchronous_commit = on; SET client_min_messages = error;
            UPDATE t SET f = array_fill(1.5, '{900}'); UPDATE t SET v = 'a'"""
        with subprocess.Popen([*it.server.psql(), "-c", change]):
            try:
                reads = "SELECT 1 FROM pg_stat_activity WHERE query ~ 'num[_]nulls|txid[_]visible'"
                wait_for(lambda: it.sql(reads), "the connector's query", pause=0.05)
            finally:
                waiting = "pg_stat_activity WHERE wait_event = 'SyncRep'"
                it.sql(f"SELECT pg_cancel_backend(pid) FROM {waiting}")
        wait_for(lambda: len(it.values()) == 3, "both updates", pause=0.05)
        found = [event["after"]["f"][0] for event in it.values()]
        assert found == [0.5, 1.5, 1.5], found


def created_before_visible(suite):
    """A table that queries do not see yet must still get its key and its types."""
    standby = ["synchronous_standby_names=absent", "synchronous_commit=local"]
    with Scene(suite, "pg-invisible-table", *standby) as it:
        it.run()
        wait_for(lambda: it.slot("active") == "t", "the stream")
        change = """SET synchronous_commit = on; SET client_min_messages = error;
            CREATE DOMAIN amount AS int; CREATE TABLE young (id int PRIMARY KEY, n amount);
            ALTER TABLE young REPLICA IDENTITY FULL; INSERT INTO young VALUES (1, 5)"""
        with subprocess.Popen([*it.server.psql(), "-c", change]):
            try:
                reads = "SELECT 1 FROM pg_stat_activity WHERE query ~ 'used[(]id|txid[_]visible'"
                wait_for(lambda: it.sql(reads), "the connector's query", pause=0.05)
            finally:
                waiting = "pg_stat_activity WHERE wait_event = 'SyncRep'"
                it.sql(f"SELECT pg_cancel_backend(pid) FROM {waiting}")
        it.sql("INSERT INTO young VALUES (2, 6)")
        wait_for(lambda: len(it.values("young")) == 2, "both rows", pause=0.05)
        events = read_events(suite, it.broker, "db.public.young")["db.public.young"]
        found = [(event["key"], event["value"]["after"]["n"]) for event in events]
        assert found == [({"id": 1}, 5), ({"id": 2}, 6)], found


def published_schema(suite):
    """A new table of a published schema misses nothing, so it gets no entry."""
    with Scene(suite, "pg-schema") as it:
        it.sql("CREATE SCHEMA other")
        it.sql("CREATE PUBLICATION dbz_publication FOR TABLES IN SCHEMA public")
        it.run(publication_autocreate_mode="filtered", status_update_interval_ms=200)
        wait_for(lambda: it.slot("active") == "t", "the stream")
        it.sql("CREATE TABLE inside (id int PRIMARY KEY); INSERT INTO inside VALUES (1)")
        it.sql("""BEGIN; CREATE TABLE other.outside (id int PRIMARY KEY);
            INSERT INTO other.outside VALUES (1); COMMIT""")
        it.enters("other.outside joined-table")
        wait_for(lambda: it.values("inside"), "the row", pause=0.05)
        assert not any(entry.startswith("inside") for entry in it.ledger()), it.ledger()
        assert it.sql("SELECT prrelid::regclass FROM pg_publication_rel") == "other.outside"


def unchanged_in_flat_memory(suite):
    """The values that are read from the table count towards the size of a batch."""
    # The allocator returns freed memory after a delay, which doubles the peak on a busy machine.
    env = {**os.environ, "MIMALLOC_PURGE_DELAY": "0"}
    with Scene(suite, "pg-unchanged-memory", env=env) as it:
        it.sql("""
            ALTER TABLE t ADD f float8[]; ALTER TABLE t ALTER f SET STORAGE EXTERNAL;
            INSERT INTO t SELECT generate_series(1, 300), '', array_fill(pi(), '{6000}')""")
        it.run(snapshot_mode="no_data")
        wait_for(lambda: it.slot("active") == "t", "the stream")
        before = it.worker.peak_memory_mb()
        it.sql("UPDATE t SET v = 'a'")
        it.wait_until_confirmed()
        grown = it.worker.peak_memory_mb() - before
        suite.note(f"{grown:.0f} MB")
        assert grown < 45, grown


def partitions(suite):
    """Each row comes once, under the table's name, also in a partition that is made later."""
    with Scene(suite, "pg-partitions") as it:
        it.sql("""
            DROP TABLE t; CREATE TABLE t (id int PRIMARY KEY, v text) PARTITION BY RANGE (id);
            CREATE TABLE low PARTITION OF t FOR VALUES FROM (0) TO (10);
            INSERT INTO t VALUES (1, 'a'), (2, 'b')""")
        keys = {"publication_autocreate_mode": "filtered", "table_include_list": "public.t"}
        it.run(**keys, publish_via_partition_root="true")
        it.expect("r1 r2")
        it.sql("CREATE TABLE high (v text, id int NOT NULL)")
        it.sql("ALTER TABLE t ATTACH PARTITION high FOR VALUES FROM (10) TO (20)")
        it.sql("UPDATE t SET id = 11 WHERE id = 1; UPDATE high SET v = 'c'")
        it.expect("r1 r2 d1 c11 u11")
        it.assert_mirrored()


def partial_identities(suite):
    """What the log lacks of an old row must not remove or empty anything in a sink."""
    with Scene(suite, "pg-identities") as it:
        it.sql("""
            CREATE TABLE other (id int PRIMARY KEY, u int NOT NULL UNIQUE);
            ALTER TABLE other REPLICA IDENTITY USING INDEX other_u_key;
            CREATE TABLE set (id int PRIMARY KEY, n int, f float8[]) PARTITION BY RANGE (id);
            CREATE TABLE claims (id int PRIMARY KEY, n int, f float8[]) PARTITION BY RANGE (id);
            ALTER TABLE claims REPLICA IDENTITY FULL, ALTER f SET STORAGE EXTERNAL;
            CREATE TABLE set_1 PARTITION OF set DEFAULT;
            CREATE TABLE claims_1 PARTITION OF claims DEFAULT;
            INSERT INTO other VALUES (0, 0), (1, 1); INSERT INTO set VALUES (1, 1);
            INSERT INTO claims VALUES (1, 1, array_fill(0.5, '{900}'))""")
        keys = {"replica_identity_autoset_values": "public.set:FULL", "snapshot_mode": "no_data"}
        it.run(**keys, publish_via_partition_root="true", table_exclude_list=".*_1")
        it.sql("DELETE FROM other WHERE id = 1; UPDATE claims SET n = 2; DELETE FROM set")
        wait_for(lambda: it.values("set"), "the delete", pause=0.05)
        it.wait_until_confirmed()
        [events] = read_events(suite, it.broker, "db.public.other").values()
        assert [(event["key"], event["value"]["before"]["u"]) for event in events] == [(None, 1)]
        assert it.values("claims")[0]["after"]["f"] == [0.5] * 900
        assert it.values("set")[0]["before"]["n"] == 1
        it.enters("claims partial-identity", "other unlogged-key")
        assert "set partial-identity" not in it.ledger()


def replaced_tables(suite):
    """The changes of a table that has been replaced since have the keys of its earlier records."""
    with Scene(suite, "pg-replaced") as it:
        pairs = "CREATE TABLE pairs (a int, b int, PRIMARY KEY (b, a));"
        it.sql(f"ALTER TABLE t REPLICA IDENTITY FULL; INSERT INTO t VALUES (1); {pairs}")
        it.sql("INSERT INTO pairs VALUES (1, 2)")
        it.run()
        it.wait_until_confirmed()
        it.stop()
        it.sql(f"DELETE FROM t; DELETE FROM pairs; DROP TABLE t, pairs; {TABLE} {pairs}")
        it.resume()
        it.wait_until_confirmed()
        events = read_events(suite, it.broker, "db.public.*")
        for table, key in [("t", ["id"]), ("pairs", ["b", "a"])]:
            keys = [list(event["key"] or []) for event in events[f"db.public.{table}"]]
            assert keys == [key] * 3, keys
        it.stop()
        it.sql("ALTER TABLE t REPLICA IDENTITY FULL; INSERT INTO t VALUES (2); DROP TABLE t")
        it.sql("CREATE TABLE t (uid uuid PRIMARY KEY, id int, v text)")
        it.resume()
        wait_for(lambda: "a key that its older changes lack" in it.worker.said(), "the warning")
        it.stop()
        it.sql("""CREATE DOMAIN code AS int; ALTER TABLE t ADD c code;
            INSERT INTO t VALUES (gen_random_uuid(), 2);
            ALTER TABLE t ALTER c TYPE int; DROP DOMAIN code""")
        it.resume()
        it.enters("t.c dropped-type")


def own_queries(suite):
    """A snapshot never publishes the rows that a query was meant to leave out."""
    with Scene(suite, "pg-queries") as it:
        it.sql("""CREATE TABLE "Orders" AS SELECT generate_series(1, 2) id;
            CREATE TABLE "ä" (id int PRIMARY KEY DEFERRABLE); CREATE TABLE "ö" (id int);
            CREATE PUBLICATION dbz_publication FOR TABLE "Orders" WHERE (id = 2), "ä", "ö", t""")

        def listing(name, query='SELECT * FROM "Orders" WHERE id = 2'):
            key = "snapshot.select.statement.overrides"
            return config(it.server) | {key: name, f"{key}.{name}": query}

        assert "to the table's query" in it.worker.refusal("db", listing("public.t", " "))
        it.worker.put("db", listing("public.orders"))
        it.fails_with("write the table's name as public.Orders")
        it.worker.run("db", listing('public."Orders"'))
        it.wait_until_confirmed()
        assert [event["after"] for event in it.values("Orders")] == [{"id": 2}]
        for words in ("shares the topic db.public._", "key is deferrable", "some of its rows"):
            assert words in it.worker.said(), words


def gaps(suite):
    with Scene(suite, "pg-gaps", "max_slot_wal_keep_size=32MB") as it:
        fill = "SELECT pg_switch_wal(); CREATE TABLE x (); DROP TABLE x;" * 5 + "CHECKPOINT"
        causes = {
            "slot db does not exist": "SELECT pg_drop_replication_slot('db')",
            "has moved on": "SELECT pg_replication_slot_advance('db', pg_current_wal_lsn())",
            "has invalidated": fill,
            "publication dbz_publication does not exist": "DROP PUBLICATION dbz_publication",
        }
        it.run()
        for number, (words, cause) in enumerate(causes.items()):
            it.wait_until_confirmed()
            it.stop()
            it.sql(f"INSERT INTO t VALUES ({number}, 'missed'); {cause}")
            it.resume()
            it.fails_with(words, "snapshot.mode=when_needed")
            it.run(snapshot_mode="when_needed")
            wait_for(lambda: f"r{number}" in it.changes(), "a snapshot", pause=0.05)  # noqa: B023
        it.wait_until_confirmed()
        it.assert_mirrored()
        it.worker.put("twin", config(it.server, "twin", slot_name="db", slot_max_retries=0))
        assert "its own slot.name" in it.worker.wait_for_failure("twin")


def restored_server(suite, exactly_once=False):
    """A gap stays known when the log has grown past the offset, and until a snapshot has ended."""
    with Scene(suite, f"pg-restored-{exactly_once}", exactly_once=exactly_once) as it:
        fill = "INSERT INTO filler SELECT generate_series(1, {})".format
        it.sql("CREATE TABLE filler (id int)")
        keys = {"table_exclude_list": "public.filler"}
        keys |= {"transaction_boundary": "interval"} if exactly_once else {}
        it.run(**keys)
        it.wait_until_confirmed()
        it.server.stop()
        sh("cp", "-a", it.server.data, it.server.dir / "backup")
        it.server.start()
        it.sql(fill(20000))
        it.wait_until_confirmed()
        it.server.stop()
        it.server.data.rename(it.server.dir / "broken")
        (it.server.dir / "backup").rename(it.server.data)
        it.server.start()
        it.sql("INSERT INTO t VALUES (1)")
        wait_for(lambda: "lost" in it.worker.offsets("db")[0]["offset"], "the note", 20)
        it.stop()
        it.sql(fill(40000))
        it.resume(**keys)
        it.fails_with("restore")
        if exactly_once:
            return
        keys["snapshot_mode"] = "when_needed"
        with it.held_snapshot("a") as held:
            it.run(**keys, **held)
            it.worker.kill()
        it.worker.start()
        it.run(**keys)
        it.expect("r1")
        it.wait_until_confirmed()
        assert "lost" not in it.worker.offsets("db")[0]["offset"]


def idle_log(suite):
    with Scene(suite, "pg-idle") as it:
        it.sql("CREATE DATABASE other; CREATE TABLE uncaptured (a int)")
        it.run(table_include_list="public.t", publication_autocreate_mode="filtered")
        rows = "INSERT INTO uncaptured SELECT generate_series(1, 20000)"
        it.sql(rows)
        it.sql(f"CREATE TABLE uncaptured (a int); {rows}", "other")
        is_released = f"restart_lsn >= '{it.sql('SELECT pg_current_wal_lsn()')}'"
        wait_for(lambda: it.wait_until_confirmed() or it.slot(is_released) == "t", "restart_lsn")
        assert not read_events(suite, it.broker, r"db\..*")


def shared_publication(suite):
    """A second connector with the default publication.name takes no table away from the first."""
    with Scene(suite, "pg-shared") as it:
        it.sql("CREATE TABLE a (id int PRIMARY KEY); CREATE TABLE b (id int PRIMARY KEY)")
        filtered = {"publication_autocreate_mode": "filtered", "snapshot_mode": "no_data"}
        published = (
            "SELECT string_agg(tablename, ' ' ORDER BY tablename) FROM pg_publication_tables"
        )
        it.run(table_include_list="public.a", **filtered)
        it.resume(table_include_list="public.t", **filtered)
        wait_for(lambda: it.sql(published) == "t", "only t to be published", pause=0.05)
        it.worker.run("twin", config(it.server, "twin", table_include_list="public.b", **filtered))
        assert it.sql(published) == "b t"


def server_trouble(suite):
    with Scene(suite, "pg-trouble", "wal_sender_timeout=3s") as it:
        it.run(snapshot_mode="no_data")
        it.sql("INSERT INTO t VALUES (1)")
        it.expect("c1")
        it.server.restart()
        it.sql("INSERT INTO t VALUES (2)")
        it.expect("c1 c2")
        it.server.freeze()
        it.fails_with("has not answered")
        it.server.thaw()
        it.sql("INSERT INTO t VALUES (3)")
        it.expect("c1 c2 c3")


def worker_does_not_poll(suite):
    """The server keeps the connection, the slot stays, and a shutdown is not held up."""
    with Scene(suite, "pg-paused", "wal_sender_timeout=3s") as it:
        it.run(snapshot_mode="no_data")
        it.wait_until_confirmed()
        it.worker.ask("PUT", path_of("db", "pause"))
        it.worker.wait_for_state("db", "PAUSED")
        process, start = it.slot("active_pid"), it.sql("SELECT now()")
        it.sql("INSERT INTO t SELECT generate_series(1, 40000), repeat('x', 300)")
        is_behind = f"confirmed_flush_lsn < '{it.sql('SELECT pg_current_wal_lsn()')}'"
        late = f"SELECT reply_time > timestamptz '{start}' + '7 s' FROM pg_stat_replication"
        wait_for(lambda: it.sql(late) == "t", "a report after twice the limit", pause=0.2)
        assert (it.slot("active_pid"), it.slot(is_behind)) == (process, "t")
        it.server.restart()
        it.worker.ask("PUT", path_of("db", "resume"))
        it.wait_until_confirmed()
        assert it.changes() == [f"c{number}" for number in range(1, 40001)]


def prepared_by_administrator(suite):
    """The user owns nothing, may not read one column, and finds a slot older than the publication."""
    with Scene(suite, "pg-prepared") as it:
        it.sql("""
            CREATE USER reader REPLICATION PASSWORD 'its own'; GRANT SELECT (id) ON t TO reader;
            SELECT pg_create_logical_replication_slot('db', 'pgoutput');
            INSERT INTO t VALUES (1, 'private')""")
        keys = {"database_user": "reader", "database_password": "its own"}
        keys |= {"column_exclude_list": "public.t.v", "publication_name": "It's Mine"}
        it.worker.put("db", config(it.server, **keys))
        it.fails_with("an administrator can")
        it.sql("""CREATE PUBLICATION "It's Mine" FOR TABLE t""")
        it.expect("r1")
        it.sql("INSERT INTO t VALUES (2, 'private')")
        it.expect("r1 c2")
        assert "private" not in str(it.values())


def rewritten_in_snapshot(suite):
    """A snapshot sees no rows in a table that was rewritten after it began, so it starts again."""
    with Scene(suite, "pg-rewritten") as it:
        it.sql("INSERT INTO t VALUES (1)")
        with it.held_snapshot("a") as keys:
            it.run(**keys)
            it.sql("ALTER TABLE t ALTER id TYPE bigint")
        it.expect("r1")
        assert "was rewritten" in it.worker.said()


def snapshot_modes(suite):
    with Scene(suite, "pg-modes") as it:
        it.sql("INSERT INTO t VALUES (1), (2)")
        it.run(snapshot_mode="initial_only")
        it.expect("r1 r2")
        assert it.slot("1") == ""
        it.stop()
        it.worker.ask("DELETE", path_of("db", "offsets"))
        query = {"snapshot_select_statement_overrides_public_t": "SELECT id FROM t WHERE id = 2"}
        it.resume(snapshot_select_statement_overrides="public.t", **query)
        wait_for(lambda: it.changes() == ["r1", "r2", "r2"], "the row", pause=0.05)
        it.wait_until_confirmed()
        it.stop()
        it.sql("DELETE FROM t WHERE id = 1; INSERT INTO t VALUES (3); CREATE TABLE beats (a int)")
        beat = {
            "heartbeat_interval_ms": 100,
            "heartbeat_action_query": "INSERT INTO beats VALUES (1)",
        }
        it.resume(snapshot_mode="always", replica_identity_autoset_values="public.t:FULL", **beat)
        it.expect("r1 r2 r2 d1 c3 r2 r3")
        it.sql("UPDATE t SET v = 'new' WHERE id = 3")
        it.expect("r1 r2 r2 d1 c3 r2 r3 u3")
        assert it.values()[-1]["before"] == {"id": 3, "v": None}
        wait_for(lambda: it.values("beats"), "the heartbeat's row", pause=0.05)
        [beats] = read_events(suite, it.broker, "__debezium-heartbeat.db").values()
        assert beats[0]["key"] == {"serverName": "db"}


def killed_in_snapshot(suite, exactly_once):
    """The snapshot waits after the rows of `t`, of which one is then deleted."""
    with Scene(suite, f"pg-snapshot-{exactly_once}", exactly_once=exactly_once) as it:
        it.sql("INSERT INTO t SELECT generate_series(1, 3000)")
        sh(
            suite.tool("kafka-topics"),
            "--bootstrap-server",
            it.broker.bootstrap,
            "--create",
            "--topic",
            "db.public.t",
        )
        offsets = [suite.tool("kafka-get-offsets"), "--bootstrap-server", it.broker.bootstrap]
        with it.held_snapshot("z") as keys:
            it.run(**keys, max_batch_size=100)
            wait_for(lambda: re.search(r"db.public.t:0:\d{4}", sh(*offsets)), "a part", pause=0.05)
            it.worker.kill()
        it.sql(
            "DELETE FROM t WHERE id = 1; INSERT INTO t VALUES (0); UPDATE t SET v = 'new' WHERE id = 2"
        )
        it.worker.start()
        it.run(**keys)
        it.wait_until_confirmed()
        it.assert_mirrored()
        assert len(it.changes()) == 3000 if exactly_once else "d1" in it.changes()


def killed_in_partial_snapshot(suite):
    """The second snapshot replaces neither the changes of a table that it skips, nor messages."""
    with Scene(suite, "pg-partial") as it:
        it.sql("INSERT INTO t VALUES (1, 'old')")
        with it.held_snapshot("z") as keys:
            it.run(**keys, snapshot_include_collection_list="public.z")
            it.sql("DELETE FROM t; INSERT INTO t VALUES (1, 'again'), (2, 'new')")
            it.sql("SELECT pg_logical_emit_message(true, 'outbox', 'x')")
            it.worker.kill()
        it.worker.start()
        it.run(**keys, snapshot_include_collection_list="public.z")
        it.sql("INSERT INTO t VALUES (3, 'last')")
        it.expect("d1 c1 c2 c3")
        assert read_events(suite, it.broker, "db.message")


def killed_under_load(suite):
    """Exactly once, with transactions that overlap and are longer than a batch, and with COPY."""
    with Scene(suite, "pg-kills", exactly_once=True) as it:
        it.sql("INSERT INTO t SELECT generate_series(-500, -1), 'old'")
        is_over, numbers, errors = threading.Event(), itertools.count(0, 1000), []

        def write():
            while not is_over.wait(0.05):
                first = next(numbers)
                rows = "".join(f"{first + index}\tcopied\n" for index in range(150))
                try:
                    it.sql(f"""BEGIN; COPY t FROM STDIN;\n{rows}\\.
                        SELECT pg_sleep(0.05); UPDATE t SET v = 'updated' WHERE id = {first};
                        UPDATE t SET id = id + 500 WHERE id = {first + 1};
                        DELETE FROM t WHERE id = {first + 2}; COMMIT""")
                except AssertionError as error:
                    errors.append(error)

        writers = [threading.Thread(target=write) for _ in range(2)]
        for writer in writers:
            writer.start()
        inside = 0
        try:
            it.run(max_batch_size=7, exactly_once_support="required")
            for _ in range(suite.kills):
                before = it.worker.offsets("db")
                wait_for(lambda: it.worker.offsets("db") != before, "progress")  # noqa: B023
                time.sleep(random.random() / 5)
                inside += "lsn_count" in str(it.worker.offsets("db"))
                it.worker.kill()
                it.worker.start()
        finally:
            is_over.set()
            for writer in writers:
                writer.join()
        assert not errors, errors[0]
        it.run(exactly_once_support="required")
        it.wait_until_confirmed()
        it.assert_mirrored()
        counts = collections.Counter(change.replace("r", "c") for change in it.changes())
        assert max(counts.values()) == 1, counts.most_common(5)
        suite.note(f"{len(counts)} events; {inside} of {suite.kills} kills inside a transaction")


def tls(suite):
    with Scene(suite, "pg-tls") as it:
        assert "has no TLS" in it.worker.refusal(
            "db", config(it.server, database_sslmode="require")
        )
        made, other = (Path(suite.folder(f"pg-tls-{name}")) for name in ("made", "other"))
        for folder in (made, other):
            sh(suite.tool("ottla"), "certificates", folder, "--user", "postgres")
        own = it.server.write("server.pem", (made / "server/server.pem").read_text())
        authority = it.server.write("ca.pem", (made / "server/ca.pem").read_text())
        it.server.settings += ["ssl=on", f"ssl_cert_file={own}", f"ssl_key_file={own}"]
        it.server.settings += [f"ssl_ca_file={authority}"]
        rules = (
            "hostssl template1 all 127.0.0.1/32 cert\nhostssl all all 127.0.0.1/32 scram-sha-256"
        )
        it.server.write("data/pg_hba.conf", rules)
        it.server.restart()
        wrong = {
            "database_sslmode": "verify-full",
            "database_sslrootcert": f"{other}/server/ca.pem",
        }
        assert "sslrootcert" in it.worker.refusal("db", config(it.server, **wrong))
        checked = wrong | {"database_sslrootcert": authority, "database_hostname": "localhost"}
        client = dict.fromkeys(
            ["database_sslcert", "database_sslkey"], f"{made}/users/postgres/client.pem"
        )
        client |= {"database_dbname": "template1", "database_password": ""}
        it.worker.run("by-certificate", config(it.server, "certified", **checked, **client))
        it.run(snapshot_mode="no_data")
        it.sql("INSERT INTO t VALUES (1)")
        it.expect("c1")
        # The JDBC driver, and so every config that comes from Debezium, has the key in DER.
        suite.need("openssl")
        convert = ["openssl", "pkcs8", "-topk8", "-outform", "DER", "-passout", "pass:its own"]
        sh(*convert, "-in", client["database_sslkey"], "-out", made / "client.pk8")
        client |= {"database_sslkey": f"{made}/client.pk8", "database_sslpassword": "its own"}
        it.worker.run("by-der", config(it.server, "der", **checked, **client))


#: Where our events differ from Debezium's on purpose. docs/reference/differences.md lists the reasons.
KNOWN = [
    # Its snapshot garbles dates before Christ and infinite ones. Ours are those of its stream.
    r"optional\[[123]\]\.value\.payload(\.after)?\.c_date:",
    # Its stream has no value for the type `name`.
    r"\.c_name: ours \"e\", Debezium's (null|\"\")",
    # It names the logical messages of a transaction by the address of a Java object.
    r"data_collection: ours \"LOGICAL_DECODING_MESSAGE\"",
    # Its tombstone shares the list of the delete's headers, so it also gets what add.headers gave that.
    r"^\.flat\..*\.headers: ours \"[^ ]*( b[^ ]*)?runId,__op=d\", ",
    # Its snapshot and its stream describe these types differently. Ours follow its stream.
    r"c_numeric\]\.parameters\.__debezium\.source\.column\.(length|scale): ours \"(131089|0)\"",
    r"column\.type: ours \"INT[48]\", Debezium's \"(BIG)?SERIAL\"",
    # In base64, it has null for a large value that an update has not changed.
    r"strings\.public\.toasted\[1\]\.value\.payload\.after\.b:",
    # It reads a partitioned table and its partitions, although only one of them gets the changes.
    r"^\.\w+\.public\.parts(_low)?: ours \"\(absent\)\"",
    # It knows fewer constants as defaults, and gives an optional column a zero for a function.
    r"\.public\.(defaults|generated)\[\d+\]\.value\.schema\..*\]\.default: ours ",
    r"^\.flat\.public\.generated\[2\]\.value\.payload\.(local|day|token|hash|sum):",
    # It drops the last zeros of a numeric without a scale.
    r"\.c_numeric(_array)?(\[\d\])?\.(scale|value): ours ",
    # It adds the parts of an interval in floating point.
    r"\.c_interval: ours -1000001, Debezium's -1000000",
]


def comparable(event):
    """Removes what depends on the time, and on the slot in whose snapshot a row was read."""
    event["headers"] = re.sub(r"runId=[-0-9a-f]{36}", "runId", event["headers"])
    payload = (event["value"] or {}).get("payload") or {}
    times = ["ts_ms", "ts_us", "ts_ns"]
    if "op" in payload:
        own = [*times, "lsn", "txId", "sequence"] if payload["op"] == "r" else []
        for part, keys in ((payload, times), (payload["source"], own)):
            part.update({key: type(part[key]).__name__ for key in keys if key in part})
    return event


def as_debezium(suite):
    server, modes = Postgres(suite, "pg-oracle"), postgres_types.MODES
    server.sql(postgres_types.tables())
    brokers = [Ottla(suite, f"pg-{side}-broker") for side in ("our", "their")]
    workers = [Worker(suite, "pg-ours", brokers[0], *SCHEMAS)]
    workers += [ApacheWorker(suite, "pg-theirs", brokers[1], *SCHEMAS, *debezium_properties(suite))]
    for (side, worker), (mode, keys) in itertools.product(enumerate(workers), modes.items()):
        names = dict.fromkeys(["slot.name", "publication.name"], f"{mode}{side}")
        placeholder = {"unavailable.value.placeholder": "__debezium_unavailable_value"}
        worker.run(mode, config(server, mode) | keys | names | placeholder)

    def have_ended(broker, worker, rows):
        traces = [task.get("trace") for mode in modes for task in worker.status(mode)["tasks"]]
        assert not any(traces), traces
        counts = [len(events) for events in read_events(suite, broker, r".*\.zend").values()]
        return counts == [rows] * len(modes)

    for rows, statements in ((1, postgres_types.changes()), (2, "")):
        sides = list(zip(brokers, workers, [rows, rows]))
        wait_for(lambda: all(have_ended(*it) for it in sides), "zend", 240, pause=0.5)  # noqa: B023
        server.sql(statements)
    for worker in workers:
        worker.stop()
    ours, theirs = (
        {topic: list(map(comparable, events)) for topic, events in found.items()}
        for found in (read_events(suite, broker, "[a-z].*") for broker in brokers)
    )
    lines = list(differences(ours, theirs))
    new = [line for line in lines if not any(re.search(known, line) for known in KNOWN)]
    assert not new, "\n".join([f"{len(new)} differences", *new[:60]])
    assert all(any(re.search(known, line) for line in lines) for known in KNOWN), "KNOWN is stale"
    suite.note(f"{sum(map(len, ours.values()))} events in {len(ours)} topics")
    server.stop()


def after_debezium(suite):
    """Ours continues at Debezium's offset, and Debezium at ours."""
    with Scene(suite, "pg-takeover") as it:
        it.sql("INSERT INTO t VALUES (0)")
        theirs = ApacheWorker(suite, "pg-before", it.broker, *PLAIN, *debezium_properties(suite))
        ours, it.worker = it.worker, theirs
        it.run()
        wanted = "r0"
        for number, successor in ((10, ours), (20, theirs)):
            it.expect(wanted)
            with it.open_transaction(f"INSERT INTO t VALUES ({number + 2})"):
                it.sql(f"INSERT INTO t VALUES ({number}); INSERT INTO t VALUES ({number + 1})")
                it.expect(wanted := f"{wanted} c{number} c{number + 1}")
                it.stop()
            offsets = it.worker.offsets("db")
            it.worker.delete("db")
            it.worker = successor
            stopped = {"name": "db", "config": config(it.server), "initial_state": "STOPPED"}
            successor.ask("POST", "/connectors", stopped)
            successor.ask("PATCH", path_of("db", "offsets"), {"offsets": offsets})
            it.resume()
            wanted += f" c{number + 2}"
        it.expect(wanted)
        ours.stop()


def cpu_seconds(worker):
    fields = Path(f"/proc/{worker.process.pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def flat_memory(suite):
    """A snapshot and a transaction that are each larger than the memory that the worker may take."""
    with Scene(suite, "pg-memory") as it:
        it.sql("INSERT INTO t SELECT generate_series(1, 50000), repeat('x', 1500)")
        before = it.worker.peak_memory_mb()
        it.run()
        it.sql("UPDATE t SET id = id")
        it.wait_until_confirmed()
        grown = it.worker.peak_memory_mb() - before
        suite.note(
            f"{grown:.0f} MB and {cpu_seconds(it.worker):.1f} CPU seconds for 150 MB of rows"
        )
        assert grown < 70, grown


def connect_postgres(suite):
    tests = [first_run, tables_change, gaps, idle_log, server_trouble, worker_does_not_poll]
    tests += [snapshot_modes, killed_under_load, tls, flat_memory, as_debezium, after_debezium]
    tests += [prepared_by_administrator, rewritten_in_snapshot, shared_publication, unseen_changes]
    tests += [unchanged_values, unchanged_before_visible, unchanged_in_flat_memory, partitions]
    tests += [created_before_visible, published_schema, partial_identities, own_queries]
    tests += [killed_in_partial_snapshot, replaced_tables, restored_server]
    cases = {test.__name__.replace("_", "-"): (test,) for test in tests}
    cases["killed-in-snapshot"] = (killed_in_snapshot, False)
    cases["killed-in-snapshot-exactly-once"] = (killed_in_snapshot, True)
    for name, (test, *arguments) in cases.items():
        suite.test(f"connect-postgres-{name}", lambda: test(suite, *arguments))  # noqa: B023
    suite.test("connect-postgres-restored-exactly-once", lambda: restored_server(suite, True))
