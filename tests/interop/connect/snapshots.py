"""Incremental snapshots and signals on a real PostgreSQL, MariaDB and MySQL.

The connector's user may only read. A scene runs several checks, because its start is the dear part.
"""

import collections
import json
import random
import re
import subprocess
import threading
from contextlib import contextmanager

from harness import sh, wait_for
from harness.connect import path_of
from harness.debezium import read_events
from harness.mysql import MariaDb, MySql

from connect import mysql as connect_mysql
from connect import postgres as connect_postgres

ENDED = ("DONE", "FAILED", "CANCELLED")
SIGNALS = "CREATE TABLE signals (id varchar(42) PRIMARY KEY, type varchar(32), data varchar(2048))"


class Reading:
    """What the checks need of a scene, on either kind of server."""

    def start(self, **keys):
        """Runs the connector, which takes no first snapshot."""
        keys = self.login | {"snapshot_mode": "no_data"} | keys
        self.worker.run("db", self.config_with(**keys))
        wait_for(self.main_offset, "the first offset", pause=0.05)

    def restart(self, **keys):
        self.stop()
        self.resume(**self.login | {"snapshot_mode": "no_data"} | keys)
        self.worker.wait_for_state("db", "RUNNING")

    def main_offset(self):
        offsets = self.worker.offsets("db")
        return next((it["offset"] for it in offsets if it["partition"] == {"server": "db"}), {})

    def stored_rows(self):
        queue = json.loads(self.main_offset().get("incremental_snapshots", '{"jobs": []}'))
        return sum(job["rows"] for job in queue["jobs"])

    def wait_for_plain_offset(self):
        def is_plain():
            return "incremental_snapshots" not in self.main_offset()

        wait_for(is_plain, "an offset without snapshots", pause=0.1)

    def request(self, *tables):
        answer = self.worker.ask("POST", path_of("db", "snapshots"), {"tables": tables})
        return [it["id"] for it in answer["snapshots"]]

    def snapshots(self):
        return (self.worker.status("db") or {}).get("snapshots", [])

    def outcome(self, request):
        """Waits for the snapshot whose id has this text."""

        def found(status):
            own = (it for it in status.get("snapshots", []) if request in it["id"])
            return next((it for it in own if it["state"] in ENDED), None)

        return found(self.worker.wait_for_status("db", found, f"done with {request}", 240))

    def read(self, table):
        """Returns the number of rows, or the error."""
        outcome = self.outcome(self.request(table)[0])
        return outcome["error"] or outcome["rows"]

    def records(self, table):
        topic = f"db.{self.namespace}.{table}"
        return read_events(self.suite, self.broker, re.escape(topic)).get(topic, [])

    def events(self, table):
        return [it["value"] for it in self.records(table) if it["value"]]

    def compacted(self, table):
        last = {json.dumps(it["key"]): it["value"] for it in self.records(table)}
        return [it["after"] for it in last.values() if it and it["after"]]

    def wait_for_warning(self, words):
        wait_for(lambda: words in self.worker.said(), f"the warning {words!r}", pause=0.1)

    def signal(self, name, kind, data=None):
        text = data if isinstance(data, str) else json.dumps(data or {})
        self.sql(f"""INSERT INTO signals VALUES ('{name}', '{kind}', '{text.replace("'", "''")}')""")

    def produce(self, key, message):
        words = [self.suite.tool("kafka-console-producer"), "--topic", "db-signal"]
        words += ["--bootstrap-server", self.broker.bootstrap, "--property", "parse.key=true"]
        sh(*words, input=f"{key}\t{json.dumps(message)}\n".encode())

    @contextmanager
    def session(self, statements):
        """Runs statements in a session that lasts until the end of the block."""
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.DEVNULL, "text": True}
        with subprocess.Popen(self.shell(), **pipes) as client:
            print(f"{statements};", file=client.stdin, flush=True)
            yield


class OnPostgres(Reading, connect_postgres.Scene):
    namespace, takes_locks = "public", False
    login = {"database_user": "reader", "database_password": "secret"}  # noqa: RUF012
    #: For each table its columns besides `v`, and their values for the number `n`.
    keys = {  # noqa: RUF012
        "texts": ("a text COLLATE words", "(ARRAY['a', 'B', 'ä''', 'Z\\'])[n % 4 + 1] || n"),
        "pairs": ("a int, b varchar(9), c bool", "-n % 3, 'k' || n / 2, n % 2 = 0"),
        "bytes": ("a bytea, b uuid", "int4send(n % 5 * 100), md5(n::text)::uuid"),
        "times": ("a timestamptz, b interval", "to_timestamp(n / 2 * 0.25), n * '-1 s'::interval"),
        "floats": ("a float4, b numeric", "n / 2 / 10.0, n / 7.0"),
        "labels": ("a mood, b int[]", "(enum_range(NULL::mood))[n % 3 + 1], ARRAY[n, 1]"),
    }

    def __init__(self, suite, name, exactly_once):
        standby = ["synchronous_standby_names=absent", "synchronous_commit=local"]
        super().__init__(suite, name, *standby, exactly_once=exactly_once)
        self.sql("""
            CREATE USER reader REPLICATION PASSWORD 'secret'; GRANT SELECT ON t TO reader;
            ALTER USER reader SET default_transaction_read_only = on;
            ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO reader;
            CREATE TYPE mood AS ENUM ('z', 'a', 'm');
            CREATE PUBLICATION dbz_publication FOR ALL TABLES""")
        # Not every build has ICU.
        icu = self.sql("SELECT collname FROM pg_collation WHERE collname = 'und-x-icu'")
        self.sql(f'CREATE COLLATION words FROM "{icu or "C"}"')

    def config_with(self, **keys):
        return connect_postgres.config(self.server, **keys)

    def shell(self):
        return self.server.psql()

    def numbers(self, count):
        return f"generate_series(1, {count}) n"

    def table(self, query):
        return [line.split("|") for line in self.sql(query).splitlines()]

    def catch_up(self):
        self.wait_until_confirmed()

    @contextmanager
    def hidden_commit(self, statement):
        prefix = "SET synchronous_commit = on; SET client_min_messages = error"
        with self.session(f"{prefix}; {statement}"):
            try:
                yield
            finally:
                waiting = "pg_stat_activity WHERE wait_event = 'SyncRep'"
                self.sql(f"SELECT pg_cancel_backend(pid) FROM {waiting}")


class OnMySql(Reading, connect_mysql.Scene):
    namespace = "shop"
    login = {"database_user": "reader", "database_password": "secret"}  # noqa: RUF012
    keys = {  # noqa: RUF012
        "texts": (
            "a varchar(9) CHARSET latin1 COLLATE latin1_german2_ci, b char(3) CHARSET utf16",
            "CONCAT(ELT(n % 4 + 1, 'a', 'B', 'ä''', 'Z\\\\'), n DIV 8), CONCAT('😀', n)",
        ),
        "pairs": ("a tinyint, b bigint unsigned, c boolean", "-n % 3, ~(n DIV 2), n % 2"),
        "bytes": ("a varbinary(9), b binary(4), c bit(9)", "CHAR(n % 3 * 100), CHAR(n % 2), n"),
        "times": (
            "a timestamp(3), b time(2), c date",
            "FROM_UNIXTIME(9 + n DIV 4 * 0.25), SEC_TO_TIME(-(n DIV 2)), FROM_DAYS(730000 + n)",
        ),
        "floats": ("a float, b decimal(30, 20), c year", "n DIV 4 / 10, n DIV 2 / -7, 1990 + n"),
        "labels": ("a enum('z', 'a', 'm'), b set('y', 'b'), c int", "n % 3 + 1, n % 4, n"),
    }

    def __init__(self, suite, kind, options, exactly_once):
        self.takes_locks = kind is MySql and not options
        if kind is MySql:
            options = [*options, "--plugin-load-add=semisync_source.so"]
        super().__init__(suite, kind, *options, exactly_once=exactly_once)
        self.sql("""
            CREATE USER reader@'127.0.0.1' IDENTIFIED BY 'secret';
            GRANT SELECT, RELOAD, REPLICATION SLAVE, REPLICATION CLIENT ON *.* TO reader@'127.0.0.1'
        """)

    def config_with(self, **keys):
        return self.config(**keys)

    def offset(self, worker=None):
        return self.main_offset()

    def shell(self):
        return self.server.shell("shop")

    def numbers(self, count):
        return connect_mysql.numbers(count)

    def table(self, query):
        return self.sql(query)

    @contextmanager
    def hidden_commit(self, statement):
        prefix = f"GLOBAL rpl_semi_sync_{'source' if self.kind == 'mysql' else 'master'}"
        self.sql(f"SET {prefix}_timeout = 900000, {prefix}_wait_point = AFTER_SYNC")
        self.sql(f"SET {prefix}_enabled = ON")
        with self.session(statement):
            try:
                yield
            finally:
                self.sql(f"SET {prefix}_enabled = OFF")


def create(it, table, columns, values, count):
    it.sql(f"CREATE TABLE {table} ({columns})")
    it.sql(f"INSERT INTO {table} SELECT {values} FROM {it.numbers(count)}")


def killed_under_load(it, exactly_once):
    """Writers change the table during its snapshot, and the worker is killed twice."""
    count, is_over, chance = 3000, threading.Event(), random.Random(49)
    create(it, "busy", "id int PRIMARY KEY, version int", "n, 0", count)
    it.start(incremental_snapshot_chunk_size=25)
    place = [0]

    def write(writer):
        """The writers have different rows, and keep close to where the snapshot is."""
        with subprocess.Popen(it.shell(), stdin=subprocess.PIPE, text=True) as client:
            for fresh in range(count + 2 + writer, 10**9, 2):
                row = (place[0] + chance.randrange(400)) // 2 * 2 + writer
                raised = "UPDATE busy SET version = version + 1 WHERE id"
                statements = [f"{raised} = {row}", f"{raised} IN ({row}, {row + 20}, {row + 40})"]
                statements += [f"DELETE FROM busy WHERE id = {row}"]
                statements += [f"UPDATE busy SET id = {-fresh} WHERE id = {row}"]
                statements += [f"INSERT INTO busy VALUES ({fresh}, 0)"]
                print(f"{chance.choice(statements)};", file=client.stdin, flush=True)
                if is_over.wait(0.02):
                    break

    def has_reached(rows):
        place[0] = max(place[0], it.stored_rows())
        return place[0] >= rows or any(s["state"] in ENDED for s in it.snapshots())

    writers = [threading.Thread(target=write, args=(number,)) for number in range(2)]
    for writer in writers:
        writer.start()
    try:
        (request,) = it.request("busy")
        for rows in (300, 1200):
            wait_for(lambda: has_reached(rows), f"{rows} rows", 240, pause=0.05)  # noqa: B023
            it.worker.kill()
            it.worker.start()
            it.start(incremental_snapshot_chunk_size=25)
        outcome = it.outcome(request)
    finally:
        is_over.set()
        for writer in writers:
            writer.join()
    assert outcome["state"] == "DONE", outcome
    it.catch_up()
    found = sorted((str(row["id"]), str(row["version"])) for row in it.compacted("busy"))
    assert found == sorted(map(tuple, it.table("SELECT * FROM busy"))), "the topic differs"

    newest, reads = {}, collections.Counter()
    for event in it.events("busy"):
        row = event["after"] or event["before"]
        if event["op"] == "r":
            assert event["source"]["snapshot"] == "incremental", event
            assert row["version"] >= newest.get(row["id"], 0), f"{row} follows a newer change"
            reads[row["id"]] += 1
        version = row["version"] if event["after"] else float("inf")
        assert not exactly_once or version >= newest.get(row["id"], 0), f"{event} comes too late"
        newest[row["id"]] = max(version, newest.get(row["id"], 0))
    if exactly_once:
        assert reads.total() == len(reads) == outcome["rows"], (reads.most_common(3), outcome)
    assert reads.total() < count + 1000, "the snapshot has begun again"
    it.wait_for_plain_offset()


def commit_is_in_the_log_first(it):
    """The stream has a delete that queries do not see yet, also after a restart."""
    for table in ("hidden", "calm"):
        create(it, table, "id int PRIMARY KEY", "n", 9)
    with it.hidden_commit("DELETE FROM hidden WHERE id = 5"):
        wait_for(lambda: len(it.events("hidden")) == 10, "the delete", pause=0.1)
        assert it.table("SELECT id FROM hidden WHERE id = 5"), "queries see the delete"
        if it.takes_locks:
            assert it.read("calm") == 9
        (request,) = it.request("hidden")
        warning = f"the snapshot of {it.namespace}.hidden stands still"
        it.wait_for_warning(warning)
        before = it.worker.said().count(warning)
        it.worker.ask("POST", path_of("db", "tasks", "0", "restart"))
        wait_for(lambda: it.worker.said().count(warning) > before, "the next task", pause=0.1)
    assert it.outcome(request)["rows"] == 8
    assert sorted(row["id"] for row in it.compacted("hidden")) == [1, 2, 3, 4, 6, 7, 8, 9]


def open_transaction(it):
    """A writer that has not committed holds nothing up."""
    create(it, "held", "id int PRIMARY KEY", "n", 9)
    with it.session("BEGIN; DELETE FROM held WHERE id = 5"):
        is_open = "SELECT 1 FROM information_schema.INNODB_TRX WHERE trx_rows_modified"
        if it.namespace == "public":
            is_open = "SELECT 1 FROM pg_stat_activity WHERE state = 'idle in transaction'"
        wait_for(lambda: it.table(is_open), "the transaction", pause=0.2)
        assert it.read("held") == 9


def every_kind_of_key(it):
    """Each row comes once, with the key and the values that the stream has given it."""
    it.restart(
        incremental_snapshot_chunk_size=7,
        message_key_columns=".*[.]shared:owner;.*[.]chosen:a;.*[.]twins:a",
        column_exclude_list=".*[.]shared[.]secret",
        **{"column.mask.with.3.chars": ".*[.]shared[.]name"},
    )
    for table, (columns, values) in it.keys.items():
        key = ", ".join(re.findall(r"(?:^|, )([abc]) ", columns))
        create(it, table, f"{columns}, v int, PRIMARY KEY ({key})", f"{values}, n", 40)
    columns = "id int PRIMARY KEY, owner int, name varchar(9), secret int"
    create(it, "shared", columns, "n, n % 3, 'name', n", 40)
    create(it, "chosen", "a int, v int", "-n, n", 40)
    create(it, "heap", "a int, v int", "n % 2, n", 40)
    tables = [*it.keys, "shared", "chosen", "heap"]
    for table, request in zip(tables, it.request(*tables), strict=True):
        outcome = it.outcome(request)
        assert (outcome["rows"], outcome["error"]) == (40, None), outcome
        rows = {"c": [], "r": []}
        for record in it.records(table):
            rows[record["value"]["op"]].append(json.dumps([record["key"], record["value"]["after"]]))
        assert sorted(rows["r"]) == sorted(rows["c"]), (table, set(rows["r"]) ^ set(rows["c"]))

    create(it, "twins", "a int", "n % 3", 9)
    assert "is not unique" in it.read("twins")
    it.sql(f"INSERT INTO heap SELECT n, n FROM {it.numbers(10_000)}")
    assert "has no key" in it.read("heap")
    assert f"{it.namespace}.pairs" in it.read("pair")
    create(it, "large", "id int PRIMARY KEY, v text", "n, ''", 14)
    if it.namespace == "shop":
        it.sql("ALTER TABLE large MODIFY v LONGTEXT")
    it.sql("UPDATE large SET v = repeat('x', 900000) WHERE id < 9")
    assert it.read(f"{it.namespace}.large") == 14


def partitions(it):
    it.sql("""
        CREATE TABLE log (id int PRIMARY KEY) PARTITION BY RANGE (id);
        CREATE TABLE log1 PARTITION OF log FOR VALUES FROM (0) TO (10);
        CREATE TABLE log2 PARTITION OF log FOR VALUES FROM (10) TO (99);
        INSERT INTO log SELECT generate_series(1, 30)""")
    assert it.read("log") == 30
    reads = [sum(e["op"] == "r" for e in it.events(table)) for table in ("log", "log1", "log2")]
    assert reads == [0, 9, 21], reads
    if int(it.sql("SHOW server_version_num")) >= 130_000:
        it.sql("ALTER PUBLICATION dbz_publication SET (publish_via_partition_root = true)")
        assert it.read("log") == 30 == len(it.events("log"))


def signals(it):
    it.sql(SIGNALS)
    keys = {"signal_data_collection": f"{it.namespace}.signals", "table_include_list": ".*[.]s[0-9]"}
    keys |= {"signal_enabled_channels": "source,kafka", "incremental_snapshot_chunk_size": 5}
    refusal = it.worker.refusal("db", it.config_with(**keys | {"signal_enabled_channels": "jmx"}))
    assert "The channel jmx is not supported" in refusal, refusal
    for table in ("s1", "s2", "s3"):
        create(it, table, "id int PRIMARY KEY, color varchar(9), third int", "n, 'red', n % 3", 30)
    it.sql("UPDATE s1 SET color = 'blue' WHERE id > 18")
    it.catch_up()
    it.restart(**keys)

    def execute(name, table, **more):
        data = {key.replace("_", "-"): value for key, value in more.items()}
        it.signal(name, "execute-snapshot", {"data-collections": [f"{it.namespace}.{table}"]} | data)

    blue = [{"data-collection": f"{it.namespace}.s1", "filter": "color = 'blue' -- only"}]
    execute("first", "s[12]", additional_conditions=blue, surrogate_key="third", type="incremental")
    assert [it.outcome(f"first-000{number}")["rows"] for number in (1, 2)] == [12, 30]
    execute("older", "s2", additional_condition="id < 4")
    assert it.outcome("older")["rows"] == 3
    execute("wrong", "s2", additional_condition="colour = 1")
    assert "colour" in it.outcome("wrong")["error"]
    execute("unknown", "t")
    assert "no captured table" in it.outcome("unknown")["error"]
    it.signal("broken", "execute-snapshot", "{")
    it.wait_for_warning("the signal broken has no effect: it is not JSON")
    it.signal("hello", "log", {"message": "through the table"})

    # A pause holds a snapshot for a migration, a drop or a stop.
    def paused(name, table):
        execute(name, table, additional_condition=slow)
        wait_for(lambda: it.stored_rows() > 0, "the first chunk", pause=0.02)
        it.signal(f"pause-{name}", "pause-snapshot")
        wait_for(lambda: '"paused":true' in it.main_offset()["incremental_snapshots"], "the pause")

    slow = "SLEEP(0.1) = 0" if it.namespace == "shop" else "pg_sleep(0.1 + 0 * third) IS NOT NULL"
    it.sql(f"INSERT INTO s3 SELECT 30 + n, 'red', 0 FROM {it.numbers(40)}")
    it.wait_for_plain_offset()
    paused("migrated", "s3")
    text = "MODIFY id varchar(9)" if it.namespace == "shop" else "ALTER id TYPE varchar(9)"
    it.sql(f"ALTER TABLE s3 {text}, ADD size int DEFAULT 7")
    it.signal("go", "resume-snapshot")
    assert it.outcome("migrated")["state"] == "DONE", it.snapshots()
    ids = [row["id"] for row in it.compacted("s3") if row.get("size") == 7]
    assert sorted(ids) == sorted(str(number) for number in range(1, 71)), ids
    it.wait_for_plain_offset()
    paused("cancelled", "s3")
    command = [it.suite.tool("ottla"), "connect", "snapshot", "db", "--url", it.worker.url]
    assert "s3" in sh(*command, "--cancel")
    it.wait_for_plain_offset()
    assert it.outcome("signal-cancelled")["state"] == "CANCELLED", it.snapshots()
    for name, words in (("stopped", "has stopped it"), ("dropped", "s3")):
        it.wait_for_plain_offset()
        paused(name, "s3")
        if name == "dropped":
            it.sql("DROP TABLE s3")
        it.signal(f"end-{name}", "stop-snapshot" if name == "stopped" else "resume-snapshot")
        assert words in it.outcome(f"signal-{name}")["error"], it.snapshots()

    data = {"data-collections": [f"{it.namespace}.s1"]}
    it.produce("other", {"id": "foreign", "type": "execute-snapshot", "data": data})
    it.wait_for_warning("this connector's signals have the key db")
    it.produce("db", {"id": "kafka", "type": "execute-snapshot", "data": data})
    assert it.outcome("kafka")["rows"] == 30
    it.wait_for_plain_offset()
    it.restart(**keys)
    it.produce("db", {"id": "last", "type": "execute-snapshot", "data": data})
    assert it.outcome("last")["rows"] == 30
    assert sum(event["op"] == "r" for event in it.events("s1")) == 12 + 30 + 30
    assert "through the table" in it.worker.said()


def behind_a_migration(it):
    """The stream has yet to read an update that lacks a new column."""
    create(it, "late", "id int PRIMARY KEY, v int", "n, 0", 20)
    it.catch_up()
    it.stop()
    it.sql("UPDATE late SET v = 1; ALTER TABLE late ADD w int DEFAULT 7")
    (request,) = it.request("late")
    it.worker.ask("PUT", path_of("db", "resume"))
    assert it.outcome(request)["rows"] == 20
    assert it.compacted("late") == [{"id": id, "v": 1, "w": 7} for id in range(1, 21)]


def scene(suite, make, exactly_once):
    with make(exactly_once) as it:
        killed_under_load(it, exactly_once)
        commit_is_in_the_log_first(it)
        open_transaction(it)
        if not exactly_once:
            return
        behind_a_migration(it)
        every_kind_of_key(it)
        if it.namespace == "public":
            partitions(it)
        else:
            it.sql("FLUSH BINARY LOGS")
        command = [suite.tool("ottla"), "connect", "snapshot", "db", "late", "--url", it.worker.url]
        assert "late again" in sh(*command)
        it.outcome(max(request["id"] for request in it.snapshots()))
        signals(it)


def connect_snapshots(suite):
    servers = {
        "postgres": lambda once: OnPostgres(suite, f"pg-snapshots-{once}", once),
        "mariadb": lambda once: OnMySql(suite, MariaDb, [], once),
        "mysql": lambda once: OnMySql(suite, MySql, connect_mysql.GTIDS if once else [], once),
    }
    for server, make in servers.items():
        for name, once in (("exactly-once", True), ("at-least-once", False)):
            case = f"connect-snapshots-{server}-{name}"
            suite.test(case, lambda: scene(suite, make, once))  # noqa: B023
