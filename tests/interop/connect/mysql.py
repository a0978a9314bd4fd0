"""Change capture from a real MySQL and a real MariaDB: their bad days, and Debezium beside ours."""

import itertools
import json
import random
import re
import subprocess
import threading
import time
from contextlib import contextmanager
from pathlib import Path

from harness import Ottla, sh, wait_for
from harness.connect import ApacheWorker, Worker, path_of
from harness.debezium import debezium_properties, differences, read_events
from harness.mysql import MariaDb, MySql

from connect import mysql_types
from connect.postgres import BROKER, ONCE, QUICK, SCHEMAS

CLASSES = {"mysql": "mysql.MySqlConnector", "mariadb": "mariadb.MariaDbConnector"}
GTIDS = ["--loose-gtid-mode=ON", "--loose-enforce-gtid-consistency=ON"]
TABLE = "CREATE TABLE t (id INT PRIMARY KEY, v LONGTEXT);"
SCENES = itertools.count()


def numbers(count):
    """Returns a query for the numbers from 1, in the column `n`."""
    digits = " UNION ".join(f"SELECT {digit} d" for digit in range(10))
    places = range(len(str(count - 1)))
    total = " + ".join(f"{10**place} * p{place}.d" for place in places)
    tables = ", ".join(f"({digits}) p{place}" for place in places)
    return f"(SELECT 1 + {total} n FROM {tables} HAVING n <= {count} ORDER BY n) numbers"


def events_of(suite, broker, topic):
    listed = sh(suite.tool("kafka-topics"), "--bootstrap-server", broker.bootstrap, "--list").split()
    return read_events(suite, broker, re.escape(topic)).get(topic, []) if topic in listed else []


class Scene:
    """A server with the table `shop.t`, a broker and a worker. The connector is called `db`."""

    def __init__(self, suite, kind, *options, exactly_once=False, properties=QUICK):
        name = f"{kind.kind}-capture-{next(SCENES)}"
        self.suite, self.kind, self.server = suite, kind.kind, kind(suite, name, *options)
        self.servers, self.broker = [self.server], Ottla(suite, f"{name}-broker", *BROKER)
        self.server.sql(f"CREATE DATABASE shop; CREATE DATABASE other; USE shop; {TABLE}")
        more, group = (ONCE, name) if exactly_once else ([], None)
        self.worker = Worker(suite, f"{name}-worker", self.broker, *properties, *more, group=group)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.worker.kill()
        self.broker.stop()
        for server in self.servers:
            server.kill()

    def sql(self, statements):
        return self.server.sql(statements, "shop")

    def config(self, name="db", **keys):
        """Underscores in `keys` stand for dots."""
        return {
            "connector.class": f"io.debezium.connector.{CLASSES[self.kind]}",
            "database.hostname": "127.0.0.1",
            "database.port": self.server.port,
            "database.user": self.server.user,
            "database.password": self.server.password,
            "database.server.id": 184054,
            "database.include.list": "shop",
            "topic.prefix": name,
            "schema.history.internal.kafka.bootstrap.servers": self.broker.bootstrap,
            "schema.history.internal.kafka.topic": f"history-{name}",
        } | {key.replace("_", "."): value for key, value in keys.items()}

    def run(self, **keys):
        self.worker.run("db", self.config(**keys))
        self.catch_up()

    def offset(self, worker=None):
        return next((it["offset"] for it in (worker or self.worker).offsets("db")), {})

    def catch_up(self):
        """Waits until the stored offset has passed a write to a database that is not captured."""
        self.sql("CREATE TABLE IF NOT EXISTS other.marks (id INT)")

        def is_there():
            offset = self.offset()
            if not offset or "snapshot" in offset or "origin" not in offset:
                self.sql("INSERT INTO other.marks VALUES (1)")
                return False
            return (offset["file"], offset["pos"]) >= end

        self.sql("INSERT INTO other.marks VALUES (1)")
        end = self.end()
        try:
            wait_for(is_there, f"the offset {end}", 120, pause=0.1)
        except AssertionError as error:
            raise AssertionError(f"{error}: {self.offset()}, {self.worker.status('db')}") from None

    def end(self):
        file, size, *_ = self.sql("SHOW BINARY LOGS")[-1]
        return file, int(size)

    def stop(self):
        self.worker.ask("PUT", path_of("db", "stop"))
        self.worker.wait_for_state("db", "STOPPED")

    def resume(self, **keys):
        self.worker.put("db", self.config(**keys))
        self.worker.ask("PUT", path_of("db", "resume"))

    def move_to(self, offset):
        offsets = [{"partition": {"server": "db"}, "offset": offset}]
        self.worker.ask("PATCH", path_of("db", "offsets"), {"offsets": offsets})

    def values(self, topic="db.shop.t"):
        """Returns the events of a topic, without tombstones."""
        events = events_of(self.suite, self.broker, topic)
        return [event["value"] for event in events if event["value"]]

    def rows(self, table="t"):
        self.catch_up()
        return [it["after"] for it in self.values(f"db.shop.{table}")]

    def expect(self, changes):
        self.catch_up()
        found = [f"{it['op']}{(it['after'] or it['before'])['id']}" for it in self.values()]
        assert found == changes.split(), found

    def fails_with(self, *words):
        def has_words(status):
            return any(all(it in task.get("trace", "") for it in words) for task in status["tasks"])

        self.worker.wait_for_status("db", has_words, f"failed with {words}")

    def assert_mirrored(self, exactly_once):
        self.catch_up()
        rows = {}
        for event in self.values():
            before, after = event["before"], event["after"]
            key = (after or before)["id"]
            assert not exactly_once or rows.get(key) == before, f"{rows.get(key)} before {event}"
            rows[key] = after
        found = {str(key): row["v"] for key, row in rows.items() if row}
        assert found == dict(self.sql("SELECT id, v FROM t")), "the topic and the table differ"

    def purge(self):
        self.sql("FLUSH BINARY LOGS")

        def is_purged():
            self.sql(f"PURGE BINARY LOGS TO '{self.end()[0]}'")
            return len(self.sql("SHOW BINARY LOGS")) == 1

        wait_for(is_purged, "the purge", pause=0.1)

    @contextmanager
    def load(self):
        """Changes `t` all the time, in transactions of several events with many rows each."""
        is_over, chance = threading.Event(), random.Random(1)

        def write():
            while not is_over.wait(0.02):
                rest = f"id % 7 = {chance.randrange(7)} AND id <= 300"
                self.sql(
                    f"BEGIN; UPDATE t SET v = REPEAT(RAND(), 20) WHERE {rest} - 9; DELETE FROM t"
                    f" WHERE id % 50 = {chance.randrange(50)} AND id <= 300; INSERT IGNORE INTO t"
                    f" SELECT n, 'new' FROM {numbers(300)} WHERE n % 3 = {chance.randrange(3)}; COMMIT"
                )

        writer = threading.Thread(target=write)
        writer.start()
        try:
            yield
        finally:
            is_over.set()
            writer.join()


def first_run(suite, kind):
    with Scene(suite, kind) as it:
        refusal = it.worker.refusal("db", it.config(database_password="not-the-secret"))
        assert "check the user and the password" in refusal and "not-the-secret" not in refusal
        misspelled = {"schema_history_internal_producer_lingerms": 1}
        assert "lingerms" in it.worker.refusal("db", it.config(**misspelled))
        for variable, wrong in [("binlog_format", "MIXED"), ("binlog_row_image", "MINIMAL")]:
            it.sql(f"SET GLOBAL {variable} = {wrong}")
            assert f"{variable}={wrong}" in it.worker.refusal("db", it.config())
            it.sql("SET GLOBAL binlog_format = ROW, GLOBAL binlog_row_image = FULL")
        it.sql("INSERT INTO t VALUES (1, 'a'), (2, 'b')")
        it.run()
        it.sql("INSERT INTO t VALUES (3, 'c'); UPDATE t SET v = 'x' WHERE id = 1")
        it.sql("DELETE FROM t WHERE id = 2; UPDATE t SET id = 4 WHERE id = 3")
        it.expect("r1 r2 c3 u1 d2 d3 c4")
        it.worker.kill()
        it.sql("FLUSH BINARY LOGS; INSERT INTO t VALUES (5, 'e'); ALTER TABLE t CHANGE v w TEXT")
        it.sql("INSERT INTO t VALUES (6, 'f')")
        it.worker.start()
        it.run()
        assert it.rows()[-3:] == [{"id": 4, "v": "c"}, {"id": 5, "v": "e"}, {"id": 6, "w": "f"}]
        assert "ALTER TABLE t CHANGE v w TEXT" in [change["ddl"] for change in it.values("db")]


ALTERATIONS = [
    "ALTER TABLE t ADD a VARCHAR(20) FIRST, ADD b VARCHAR(20) CHARACTER SET latin1 AFTER id",
    "ALTER TABLE t CHANGE a b VARCHAR(20), CHANGE b a VARCHAR(20) CHARACTER SET latin1",
    "ALTER TABLE t RENAME COLUMN a TO v, RENAME COLUMN v TO a",
    "ALTER TABLE t MODIFY b TEXT AFTER a, DROP v, ADD `x``é y` CHAR(9) COMMENT 'DROP a'",
    "ALTER TABLE t CONVERT TO CHARACTER SET utf16",
    ("CREATE TABLE other.n LIKE t; ALTER TABLE other.n ADD n TEXT, DROP b;"
    "RENAME TABLE t TO other.o, other.n TO t"),
    "CREATE TABLE u LIKE t; ALTER TABLE u CHANGE n m TEXT; RENAME TABLE t TO s, u TO t, s TO u",
    ("DROP TABLE t; CREATE TABLE t (id INT PRIMARY KEY) SELECT 0 id, 'p' p, 'q' q FROM u LIMIT 0;"
    "ALTER TABLE t MODIFY p TEXT, MODIFY q TEXT; CREATE TABLE IF NOT EXISTS t (id INT, z TEXT)"),
    ("SET sql_mode = 'ANSI_QUOTES'; ALTER /* c */ TABLE \"t\" ADD \"r\" TEXT /*!50100 FIRST */"
    " /*!99999 , DROP p */"),
    "ALTER TABLE t ADD k VARCHAR(30), ADD UNIQUE (k), ADD INDEX (p(3)), ENGINE=InnoDB",
    "ALTER TABLE t DROP INDEX k PARTITION BY HASH (id) PARTITIONS 2",
]


def tables_change(suite, kind):
    """Each row holds its columns' names, so a wrong name shows."""

    def alter_all(first):
        for number, statements in enumerate(ALTERATIONS, first):
            it.sql(statements)
            names = [row[0] for row in it.sql("SHOW COLUMNS FROM t")]
            wanted.append({name: number if name == "id" else name for name in names})
            it.sql(f"INSERT INTO t VALUES ({', '.join(map(repr, wanted[-1].values()))})")
        it.sql(f"DROP TABLE t, u, other.o; {TABLE}")

    with Scene(suite, kind) as it:
        wanted = []
        it.run()
        start = it.offset()
        alter_all(1)
        assert it.rows() == wanted, it.rows()
        it.stop()
        alter_all(100)
        # Reading again stores each statement a second time.
        for _ in range(2):
            it.move_to(start)
            it.resume()
            assert it.rows()[-len(wanted) :] == wanted, it.rows()
            it.stop()

        # A history that is gone does no harm while the tables have not changed since the offset.
        it.sql("INSERT INTO t VALUES (200, 'v')")
        it.resume(schema_history_internal_kafka_topic="empty")
        assert it.rows()[-1] == {"id": 200, "v": "v"}
        it.stop()
        it.sql("INSERT INTO t VALUES (201, 'v'); ALTER TABLE t CHANGE v w LONGTEXT")
        it.resume(schema_history_internal_kafka_topic="also-empty")
        it.fails_with("the columns of shop.t", "are unknown", "new snapshot")
        it.resume()
        assert it.rows()[-1] == {"id": 201, "v": "v"}

        it.sql("SET sql_log_bin = 0; ALTER TABLE t ADD x TEXT")
        it.sql("INSERT INTO t VALUES (202, 'w', 'x')")
        it.fails_with("its rows have 3 columns", "snapshot.mode=recovery")
        it.resume(snapshot_mode="recovery")
        assert it.rows()[-1] == {"id": 202, "w": "w", "x": "x"}
        it.stop()
        it.sql("SET sql_log_bin = 0; ALTER TABLE t RENAME COLUMN x TO y")
        it.resume()
        it.fails_with("other names than the schema history")
        it.sql("SET GLOBAL binlog_row_metadata = FULL")
        it.sql("INSERT INTO t VALUES (203, 'w', 'y')")
        assert it.rows()[-1] == {"id": 203, "w": "w", "y": "y"}


def every_type(suite, kind):
    """The snapshot, the stream, and the stream with the binlog's own names give the same values."""
    own = [("INET6", "'::ffff:1.2.3.4'"), ("INET6", "'2001:db8::'"), ("INET4", "'10.0.0.0'")]
    own = [*own, ("TEXT COMPRESSED", "REPEAT('ab', 200)"), ("TEXT UNIQUE", "RAND()")]
    own += [("UUID", "'123e4567-e89b-12d3-a456-426655440000'")]
    own = own if kind is MariaDb else [("INT INVISIBLE", "5"), ("TEXT, INDEX ((id + 1))", "'a'")]
    own += [("FLOAT", "1.2345678"), ("YEAR", "0"), ("TIMESTAMP NULL", "0"), ("ENUM('a,b')", "1")]
    names = ", ".join(f"c{place}" for place in range(len(own)))

    def insert(first):
        it.sql(mysql_types.insert(it.kind, "typed", first))
        values = ", ".join(value for _, value in own).replace("RAND()", f"'{first}'")
        it.sql(f"SET sql_mode = ''; INSERT INTO own (id, {names}) VALUES ({first}, {values})")

    def plain(row):
        parsed = {key: json.loads(value) for key, value in row.items() if key in jsons and value}
        times = {key: value for key, value in row.items() if re.search(r":\d\d\.\d+Z$", str(value))}
        return row | parsed | {key: re.sub(r"\.?0*Z", "Z", it) for key, it in times.items()} | {"id": 0}

    with Scene(suite, kind, "--default-time-zone=-03:00", properties=SCHEMAS) as it:
        jsons = [f"c{at}" for at, column in enumerate(mysql_types.BOTH) if column[0] == "JSON"]
        listed = ", ".join(f"c{place} {column}" for place, (column, _) in enumerate(own))
        it.sql(mysql_types.create(it.kind, "typed") + f"CREATE TABLE own (id INT KEY, {listed})")
        insert(10)
        it.run()
        insert(20)
        it.sql("SET GLOBAL binlog_row_metadata = FULL")
        insert(30)
        it.catch_up()
        found = []
        for table, count, ignored in [("typed", 3, "id"), ("own", 1, "c4")]:
            events, jsons = it.values(f"db.shop.{table}"), jsons if table == "typed" else []
            assert len(events) == 3 * count, len(events)
            for place, event in enumerate(events[count:]):
                ours, first = (plain(one["payload"]["after"]) | {ignored: 0} for one in (event, events[place % count]))
                found += differences([ours, event["schema"]], [first, events[0]["schema"]], table)
        assert not found, "\n".join(found)
        wanted = ["::ffff:1.2.3.4", "2001:db8::", "10.0.0.0", "ab" * 200, "10", own[5][1][1:-1]]
        wanted = [10, *(wanted if kind is MariaDb else [5, "a"]), 1.2345678, 0, None, "a,b"]
        assert list(events[0]["payload"]["after"].values()) == wanted, events[0]["payload"]


def statements_that_mislead(suite, kind):
    """The server does not always make the table that its statement describes."""
    tables = {
        "copy": """CREATE TEMPORARY TABLE brief (id BIGINT, v VARCHAR(9)) CHARSET utf16;
            CREATE TABLE copy LIKE brief""",
        "labels": """CREATE TABLE labels (id BIGINT, v ENUM('é') NOT NULL) CHARSET utf8mb4;
            ALTER TABLE labels CONVERT TO CHARACTER SET latin1""",
    }
    if kind is MySql:
        tables["keyed"] = """SET sql_generate_invisible_primary_key = ON;
            CREATE TABLE keyed (v VARCHAR(9)); ALTER TABLE keyed ADD id BIGINT FIRST"""
    else:
        tables["moved"] = """CREATE TABLE moved (id BIGINT);
            ALTER TABLE moved ADD v VARCHAR(9), ADD w VARCHAR(9), MODIFY v VARCHAR(20)"""
    with Scene(suite, kind) as it:
        it.run()
        for name, statements in tables.items():
            value = "1" if name == "labels" else "'é'"
            it.sql(f"{statements}; INSERT INTO {name} (id, v) VALUES (7, {value})")
            found = [[str(row["id"]), row["v"]] for row in it.rows(name)]
            assert found == it.sql(f"SELECT id, v FROM {name}"), (name, found)
        # This statement can be trusted, although its procedure has used a temporary table.
        body = "CREATE TEMPORARY TABLE aid (n INT); INSERT INTO aid VALUES (1);"
        body += " CREATE TABLE made (id BIGINT, v VARCHAR(9));"
        it.sql(f"DELIMITER //\nCREATE PROCEDURE make() BEGIN {body} END//\n")
        it.stop()
        it.sql("CALL make(); INSERT INTO made VALUES (7, 'é'); ALTER TABLE made ADD x INT")
        it.resume()
        assert it.rows("made") == [{"id": 7, "v": "é"}]


def every_character(suite, kind):
    """Each code of each character set must become the character that the server makes of it."""
    single = ["latin1", "latin2", "latin5", "latin7", "greek", "hebrew", "tis620", "cp1250"]
    single += ["cp1251", "cp1256", "cp1257", "cp866", "koi8r", "koi8u", "macroman"]
    double = ["big5", "gb2312", "gbk", "sjis", "cp932", "ujis", "eucjpms", "euckr"]
    with Scene(suite, kind) as it:
        double += [row[0] for row in it.sql("SHOW CHARACTER SET LIKE 'gb18030'")]
        it.sql(f"CREATE TABLE other.n SELECT n FROM {numbers(65_535)} WHERE n > 32")
        codes = "SELECT CHAR(n) c FROM other.n WHERE n < 256"
        pairs = "SELECT CHAR(n) FROM other.n WHERE n > 32768 AND n % 256 > 63"
        triples = "SELECT CHAR(143, n) FROM other.n WHERE n > 41376 AND n % 256 > 160"
        it.sql("CREATE TABLE moods (v ENUM('😀') CHARSET utf8mb4)")
        it.run()
        wanted = {}
        for name in single + double:
            parts = [codes] + [pairs] * (name in double) + [triples] * (name in ("ujis", "eucjpms"))
            text = f"CONVERT(CONVERT(c USING {name}) USING utf8mb4)"
            rows = it.sql(
                f"SELECT HEX(c), HEX({text}) FROM ({' UNION ALL '.join(parts)}) codes"
                f" WHERE CHAR_LENGTH({text}) = 1 AND HEX({text}) NOT IN ('3F', 'EFBFBD')"
            )
            wanted[name] = {code: bytes.fromhex(utf8).decode() for code, utf8 in rows}
            value = f"_{name} x'{'20'.join(wanted[name])}'"
            it.sql(f"CREATE TABLE {name} (v LONGTEXT CHARSET {name}); INSERT INTO {name} VALUES ({value})")
        it.catch_up()
        wrong = {}
        for topic, [event] in read_events(suite, it.broker, r"db\.shop\..*").items():
            name, found = topic.split(".")[-1], event["value"]["after"]["v"].split(" ")
            for (code, right), got in zip(wanted.pop(name).items(), found, strict=True):
                if right != got:
                    wrong.setdefault(name, []).append((code, got, right))
        assert not wrong and not wanted, {name: codes[:5] for name, codes in wrong.items()}

        it.sql("INSERT INTO moods VALUES (1)")
        assert it.rows("moods") == [{"v": "😀"}] or "shop.moods.v: a label has a ?" in it.worker.said()

        # MariaDB's JSON is text, so it is converted too.
        it.sql("CREATE TABLE j (v JSON); ALTER TABLE j CONVERT TO CHARACTER SET latin1")
        it.sql("""INSERT INTO j VALUES ('"é"')""")
        assert it.rows("j") == [{"v": '"é"'}], it.rows("j")


def odd_transactions(suite, kind):
    with Scene(suite, kind) as it:
        xa = "XA START '{0}'; INSERT INTO t VALUES ({0}, ''); XA END '{0}'; XA PREPARE '{0}';".format
        it.sql(xa(1))
        it.sql("FLUSH BINARY LOGS")
        it.run()
        it.sql(xa(2))
        it.sql(xa(3))
        it.sql(xa(4) + "XA COMMIT '4'; XA ROLLBACK '2'; XA COMMIT '1'")
        it.sql("XA START 'o'; INSERT INTO t VALUES (5, ''); XA END 'o'; XA COMMIT 'o' ONE PHASE")
        it.expect("c4 c1 c5")
        it.stop()
        it.sql("XA COMMIT '3'")
        it.resume()
        it.expect("c4 c1 c5 c3")

        # A table without transactions makes MariaDB log what it rolls back.
        it.sql("CREATE TABLE other.m (id INT) ENGINE=MyISAM")
        it.sql(
            "BEGIN; INSERT INTO t VALUES (6, ''); SAVEPOINT a; INSERT INTO t VALUES (7, '');"
            "SAVEPOINT b; INSERT INTO t VALUES (8, '');"
            "INSERT INTO other.m VALUES (1); ROLLBACK TO b; INSERT INTO t VALUES (9, ''); COMMIT"
        )
        events = [row[-1] for row in it.sql(f"SHOW BINLOG EVENTS IN '{it.end()[0]}'")]
        assert "ROLLBACK TO `b`" in events or kind is MySql, events
        it.expect("c4 c1 c5 c3 c6 c7 c9")

        compress = "SET binlog_transaction_compression = ON;"
        if kind is MariaDb:
            compress = "SET GLOBAL log_bin_compress = ON, GLOBAL log_bin_compress_min_len = 10;"
            compress += "SET binlog_alter_two_phase = ON;"
        it.sql(compress + "ALTER TABLE t ADD j JSON; INSERT INTO t VALUES (10, REPEAT('c', 999), NULL)")
        it.sql(compress + "UPDATE t SET j = '[1]' WHERE id = 10; DELETE FROM t WHERE id = 10")
        assert it.rows()[-2:] == [{"id": 10, "v": "c" * 999, "j": "[1]"}, None]
        if kind is MySql:
            document = {"a": [1, 2, {"b c": "x" * 50}], "d": "y" * 500, "e": 1}
            it.sql(f"INSERT INTO t VALUES (11, '', '{json.dumps(document)}')")
            update = "JSON_REMOVE(JSON_SET(j, '$.a[2].\"b c\"', 'z', '$.a[last-1]', 7), '$.e', '$.a[0]')"
            it.sql(f"SET binlog_row_value_options = PARTIAL_JSON; UPDATE t SET j = {update} WHERE id = 11")
            assert "Update_rows_partial" in str(it.sql(f"SHOW BINLOG EVENTS IN '{it.end()[0]}'"))
            assert json.loads(it.rows()[-1]["j"]) == {"a": [7, {"b c": "z"}], "d": "y" * 500}

        for variable in ["binlog_format = STATEMENT", "binlog_row_image = MINIMAL"]:
            it.resume()
            it.sql(f"SET {variable}; UPDATE t SET v = CONCAT(v, 'x') WHERE id = 1")
            it.fails_with("shop.t", variable.split()[0])
            it.resume(event_deserialization_failure_handling_mode="warn")
            it.catch_up()


def logged_rollbacks(suite, kind):
    """MariaDB logs the rows of these transactions, and then ROLLBACK."""
    with Scene(suite, kind) as it:
        it.sql("CREATE TABLE other.m (id INT) ENGINE=MyISAM")
        it.run()
        insert = "INSERT INTO t VALUES ({}, '');".format
        it.sql(f"BEGIN; CREATE TEMPORARY TABLE work (id INT); {insert(1)} ROLLBACK; {insert(2)}")
        it.sql(
            f"BEGIN; SAVEPOINT a; {insert(3)} INSERT INTO other.m VALUES (1);"
            f"ROLLBACK TO a; {insert(4)} COMMIT"
        )
        events = [row[-1] for row in it.sql(f"SHOW BINLOG EVENTS IN '{it.end()[0]}'")]
        assert "ROLLBACK" in events or kind is MySql, events
        it.expect("c2 c4")


def gtids_out_of_order(suite):
    """A replica's own writes get higher numbers than the next transactions of its primary."""
    with Scene(suite, MariaDb) as it:
        it.sql("CREATE TABLE e (id INT PRIMARY KEY, state ENUM('new', 'paid'))")
        it.run()
        it.sql("SET gtid_seq_no = 9000; INSERT INTO other.marks VALUES (1)")
        primary = "SET server_id = 2, gtid_seq_no = {};".format
        it.sql(primary(5000) + "ALTER TABLE e MODIFY state ENUM('draft', 'new', 'paid')")
        it.sql("FLUSH BINARY LOGS;" + primary(5001) + "INSERT INTO e VALUES (1, 'new')")
        wait_for(lambda: it.offset().get("gtids") == "0-2-5001", "the offset", pause=0.1)
        it.stop()
        it.sql(primary(5002) + "INSERT INTO e VALUES (2, 'new')")
        it.resume()
        assert [row["state"] for row in it.rows("e")] == ["new", "new"]


def key_of_a_prefix(suite, kind):
    """The binlog's metadata lacks such a key, and a delete must still find the snapshot's row."""
    with Scene(suite, kind, "--binlog-row-metadata=FULL") as it:
        it.sql("CREATE TABLE pages (url VARCHAR(300) NOT NULL, UNIQUE KEY (url(50)))")
        it.sql("INSERT INTO pages VALUES ('a')")
        it.run()
        it.sql("DELETE FROM pages")
        it.catch_up()
        keys = [event["key"] for event in events_of(suite, it.broker, "db.shop.pages")]
        assert keys == [{"url": "a"}] * 3, keys


def binlog_is_gone(suite, kind):
    with Scene(suite, kind) as it:
        it.run()
        it.stop()
        it.sql("INSERT INTO t VALUES (1, 'a')")
        it.purge()
        it.resume()
        it.fails_with("has been purged", "when_needed")
        it.resume(snapshot_mode="when_needed")
        it.expect("r1")

        # After a reset, the files and positions are there again, with other changes.
        it.stop()
        stored = it.offset()
        time.sleep(1)
        it.sql("RESET MASTER" if kind is MariaDb else "RESET BINARY LOGS AND GTIDS")
        while it.end()[0] < stored["file"]:
            it.sql("FLUSH BINARY LOGS")
        it.sql("INSERT INTO t VALUES (2, REPEAT('b', 50000))")
        it.resume()
        it.fails_with("its file of that name is another one")

        it.server.kill()
        it.servers.append(kind(suite, f"{it.kind}-stranger", "--server-id=2", port=it.server.port))
        it.fails_with("it is another server")


def failover(suite, kind):
    """A replica takes over. Its binlog has other files and positions."""
    with Scene(suite, kind, *GTIDS) as it:
        replica = kind(suite, f"{it.kind}-replica", *GTIDS, "--server-id=2", "--log-slave-updates")
        it.servers.append(replica)
        source = f"HOST='127.0.0.1', _PORT={it.server.port}, _USER='ottla', _PASSWORD='ottla-secret'"
        if kind is MariaDb:
            change = "MASTER TO MASTER_" + source.replace(" _", " MASTER_") + ", MASTER_USE_GTID=slave_pos"
        else:
            change = "REPLICATION SOURCE TO SOURCE_" + source.replace(" _", " SOURCE_")
            change += ", SOURCE_AUTO_POSITION=1, SOURCE_SSL=1"
        replica.sql(f"FLUSH BINARY LOGS; CHANGE {change}; START REPLICA")
        it.run()
        it.sql("ALTER TABLE t CHANGE v w TEXT; INSERT INTO t VALUES (1, 'w')")
        it.expect("c1")
        it.stop()
        it.sql("INSERT INTO t VALUES (2, 'w'); ALTER TABLE t CHANGE w x TEXT; CREATE TABLE last (i INT)")
        wait_for(lambda: replica.sql("SHOW TABLES IN shop LIKE 'last'"), "the replica", pause=0.1)
        it.server.kill()
        it.server = replica
        it.sql("STOP REPLICA; INSERT INTO t VALUES (3, 'x')")
        for number in (4, 5):
            it.resume()
            it.sql(f"INSERT INTO t VALUES ({number}, 'x')")
            wait_for(lambda: it.offset()["server_id"] == 2, "the replica's offset", pause=0.1)
            rows = it.rows()
            it.stop()
        assert rows == [{"id": n, name: name} for n, name in enumerate("wwxxx", 1)], rows


def server_trouble(suite, kind):
    def says(words):
        """The task goes on trying, so it has no trace."""
        it.worker.wait_for_status("db", lambda status: words in str(status["tasks"]), words)

    with Scene(suite, kind) as it:
        limits = {"connect_keep_alive_interval_ms": 1000, "connect_timeout_ms": 2000}
        limits |= {"errors_retry_delay_max_ms": 300}
        it.run(**limits)
        for number, end in enumerate([it.server.stop, it.server.kill], 1):
            end()
            says("cannot connect to")
            it.server.start()
            it.sql(f"INSERT INTO t VALUES ({number}, '')")
            it.catch_up()
        it.server.freeze()
        says("has not answered")
        assert "neither an event nor a heartbeat" in it.worker.said()
        it.server.thaw()
        it.sql("INSERT INTO t VALUES (3, '')")
        it.expect("c1 c2 c3")

        # The server gives up a reader that does not take what it sends.
        it.resume(binlog_net_write_timeout=1, **limits)
        it.catch_up()
        it.worker.ask("PUT", path_of("db", "pause"))
        it.worker.wait_for_state("db", "PAUSED")
        failures = it.worker.said().count("connecting again")
        # This must not fit into the sockets' buffers, which Linux lets grow to 36 MiB.
        it.sql(f"INSERT INTO t SELECT n + 3, REPEAT('p', 14000) FROM {numbers(3000)}")
        wait_for(lambda: "Binlog Dump" not in str(it.sql("SHOW PROCESSLIST")), "a time-out", pause=0.2)
        it.worker.ask("PUT", path_of("db", "resume"))
        it.expect(" ".join(f"c{number}" for number in range(1, 3004)))
        assert it.worker.said().count("connecting again") > failures


def snapshot_modes(suite, kind):
    def changes(name, count, **keys):
        it.worker.run(name, it.config(name, **keys))
        topic = f"{name}.shop.t"
        wait_for(lambda: len(it.values(topic)) >= count, f"{count} events in {topic}", pause=0.1)
        it.worker.delete(name)
        return "".join(event["op"] for event in it.values(topic))

    with Scene(suite, kind) as it:
        it.sql("INSERT INTO t VALUES (1, 'a'), (2, 'b')")
        assert changes("only", 2, snapshot_mode="initial_only") == "rr"
        assert changes("always", 2, snapshot_mode="always") == "rr"
        assert changes("always", 4, snapshot_mode="always") == "rrrr"
        for mode in ("none", "extended"):
            assert changes(mode, 2, snapshot_locking_mode=mode) == "rr"
        query = {"snapshot.select.statement.overrides.shop.t": "SELECT v, id FROM shop.t WHERE id = 2"}
        changes("some", 1, snapshot_select_statement_overrides="shop.t", **query)
        assert [event["after"] for event in it.values("some.shop.t")] == [{"id": 2, "v": "b"}]

        # This user cannot take the global lock, as on a managed server.
        user = "few@'127.0.0.1'"
        it.sql(f"CREATE USER {user} IDENTIFIED BY 'p'; GRANT SELECT, LOCK TABLES ON shop.* TO {user}")
        it.sql(f"GRANT REPLICATION SLAVE, REPLICATION CLIENT ON *.* TO {user}")
        assert changes("few", 2, database_user="few", database_password="p") == "rr"

        keys = {"snapshot_mode": "no_data", "table_include_list": "shop.t"}
        keys["schema_history_internal_store_only_captured_tables_ddl"] = True
        keys["schema_history_internal"] = "io.debezium.storage.file.history.FileSchemaHistory"
        keys["schema_history_internal_file_filename"] = f"{it.worker.dir}/history"
        it.run(**keys)
        it.sql("CREATE TABLE n (id INT KEY, w TEXT); RENAME TABLE t TO o, n TO t; INSERT INTO t VALUES (3, 'w')")
        assert it.rows() == [{"id": 3, "w": "w"}]
        it.stop()
        it.sql("INSERT INTO t VALUES (4, 'w'); ALTER TABLE t DROP w; INSERT INTO o VALUES (5, 'v')")
        it.resume(**keys | {"table_include_list": "shop.t,shop.o"})
        assert it.rows()[1:] + it.rows("o") == [{"id": 4, "w": "w"}, {"id": 5, "v": "v"}]


def killed_in_snapshot(suite, kind, exactly_once=False):
    """The last row of the snapshot's query waits for a lock, so the kill comes in its middle."""
    with Scene(suite, kind, exactly_once=exactly_once) as it:
        it.sql(f"INSERT INTO t SELECT n, REPEAT('s', 100) FROM {numbers(5000)}")
        gate = subprocess.Popen(it.server.shell(), stdin=subprocess.PIPE, stdout=subprocess.DEVNULL)
        gate.stdin.write(b"SELECT GET_LOCK('gate', 0);\n")
        gate.stdin.flush()
        wait_for(lambda: it.sql("SELECT IS_FREE_LOCK('gate')") == [["0"]], "the lock")
        query = "SELECT * FROM shop.t WHERE GET_LOCK(IF(id < 5000, 'free', 'gate'), 600) >= 0"
        keys = {"snapshot.select.statement.overrides.shop.t": query, "max_batch_size": 100}
        config = it.config(snapshot_select_statement_overrides="shop.t", **keys)
        it.worker.run("db", config)
        wait_for(lambda: events_of(suite, it.broker, "db") or exactly_once, "a topic", pause=0.1)
        words = [suite.tool("kafka-get-offsets"), "--bootstrap-server", it.broker.bootstrap]
        wait_for(lambda: re.search(r"db.shop.t:0:\d{4}", sh(*words)), "the first rows", pause=0.1)
        wait_for(lambda: exactly_once or it.offset(), "the offset", pause=0.1)
        it.worker.kill()
        gate.communicate()
        it.sql("DELETE FROM t WHERE id = 1; UPDATE t SET v = 'new' WHERE id = 2")
        it.worker.start()
        it.worker.run("db", config)
        it.assert_mirrored(exactly_once)


def killed_in_snapshot_exactly_once(suite, kind):
    killed_in_snapshot(suite, kind, exactly_once=True)


def begins_before_the_interval(suite, kind):
    """Without rows, only the first offset keeps a kill from losing the changes that follow it."""
    with Scene(suite, kind, exactly_once=True) as it:
        keys = {"transaction_boundary": "interval", "transaction_boundary_interval_ms": 600_000}
        keys["producer_override_transaction_timeout_ms"] = 900_000
        it.worker.run("db", it.config(snapshot_mode="no_data", **keys))
        wait_for(it.offset, "the first offset", pause=0.1)


def killed_under_load(suite, kind):
    """With exactly-once, each event's `before` is the `after` of the one before it."""
    with Scene(suite, kind, exactly_once=True) as it:
        it.sql(f"INSERT INTO t SELECT n, 'old' FROM {numbers(3000)}")
        inside = 0
        with it.load():
            it.worker.run("db", it.config(max_batch_size=3, exactly_once_support="required"))
            for _ in range(suite.kills * 2):
                before = it.offset()
                wait_for(lambda: it.offset() != before, "progress", pause=0.05)  # noqa: B023
                time.sleep(random.random() / 3)
                inside += "row" in it.offset()
                it.worker.kill()
                it.worker.start()
                it.worker.wait_for_state("db", "RUNNING")
        it.resume(exactly_once_support="required")
        it.assert_mirrored(exactly_once=True)
        suite.note(f"{inside} offsets stood within an event, among {len(it.values())} changes")


def flat_memory(suite, kind):
    """A snapshot and a transaction that are each larger than the memory that the worker may take."""
    with Scene(suite, kind) as it:
        it.sql(f"INSERT INTO t SELECT n, REPEAT('x', 10000) FROM {numbers(10000)}")
        before = it.worker.peak_memory_mb()
        it.run()
        it.sql("DELETE FROM t")
        it.catch_up()
        grown = it.worker.peak_memory_mb() - before
        suite.note(f"{grown:.0f} MB for 200 MB of rows")
        assert grown < 70, grown


def tls(suite, kind):
    made, other = (Path(suite.folder(f"{kind.kind}-tls-{name}")) for name in ("made", "other"))
    for folder in (made, other):
        sh(suite.tool("ottla"), "certificates", folder, "--user", "app")
    own, authority = made / "server/server.pem", made / "server/ca.pem"
    with Scene(suite, kind, f"--ssl-cert={own}", f"--ssl-key={own}", f"--ssl-ca={authority}") as it:
        it.sql("ALTER USER ottla@'127.0.0.1' REQUIRE X509; INSERT INTO t VALUES (1, '')")
        keys = {"database_ssl_mode": "verify_identity", "database_ssl_truststore": str(authority)}
        assert "Access denied" in it.worker.refusal("db", it.config(**keys))
        keys["database_ssl_keystore"] = f"{made}/users/app/client.pem"
        wrong = keys | {"database_ssl_truststore": f"{other}/server/ca.pem"}
        assert "check the truststore" in it.worker.refusal("db", it.config(**wrong))
        it.run(**keys)
        it.sql("INSERT INTO t VALUES (2, '')")
        it.expect("r1 c2")


MODES = {
    "plain": {"provide_transaction_metadata": True, "skipped_operations": "none"},
    "other": {
        "decimal_handling_mode": "string",
        "binary_handling_mode": "hex",
        "bigint_unsigned_handling_mode": "precise",
        "enable_time_adjuster": False,
        "include_schema_changes": False,
        "column_propagate_source_type": ".*",
    },
}


def comparable(event):
    """Removes the times at which a connector did something, and its run's id."""
    payload = (event["value"] or {}).get("payload", {})
    is_read = payload.get("source", {}).get("snapshot") not in (None, "false")
    for part in [payload, *([payload["source"]] if is_read else [])]:
        part.update({key: 0 for key in ("ts_ms", "ts_us", "ts_ns") if key in part})
    return event | {"headers": re.sub(r"runId=[^,]*", "", event["headers"])}


def as_debezium(suite, kind):
    """Both read the same server into brokers of their own. Then ours takes over from Debezium."""
    unlike = mysql_types.UNLIKE_DEBEZIUM
    with Scene(suite, kind, *GTIDS, properties=SCHEMAS) as it:
        it.sql(mysql_types.create(it.kind, "old", unlike) + mysql_types.insert(it.kind, "old", 1, unlike))
        it.sql("INSERT INTO t VALUES (1, 'a'), (2, 'b'); DROP DATABASE other")
        broker = Ottla(suite, f"{it.kind}-debezium-broker", *BROKER)
        properties = [*SCHEMAS, *debezium_properties(suite)]
        theirs = ApacheWorker(suite, f"{it.kind}-debezium", broker, *properties)
        history = {"schema_history_internal_kafka_bootstrap_servers": broker.bootstrap}

        def count(side, topic):
            return len(events_of(suite, side, topic))

        try:
            for number, (name, keys) in enumerate(MODES.items()):
                it.worker.run(name, it.config(name, database_server_id=10 + number, **keys))
                theirs.run(name, it.config(name, database_server_id=20 + number, **history, **keys))
                for side in (it.broker, broker):
                    wait_for(lambda: count(side, f"{name}.shop.t") == 2, "snapshots", 180, pause=1)  # noqa: B023
            it.sql(mysql_types.create(it.kind, "new", unlike))
            for table in ("old", "new"):
                it.sql(mysql_types.insert(it.kind, table, 4, unlike))
                it.sql(f"UPDATE {table} SET c0 = 1 WHERE id = 4; DELETE FROM {table} WHERE id = 5")
            it.sql("UPDATE t SET id = 3 WHERE id = 2; ALTER TABLE t ADD w INT DEFAULT 3; TRUNCATE TABLE t")
            it.sql("CREATE TABLE last (a INT NOT NULL, UNIQUE (a)); INSERT INTO last VALUES (1)")
            for name, side in [(name, side) for name in MODES for side in (it.broker, broker)]:
                wait_for(lambda: count(side, f"{name}.shop.last"), "the last row", 180, pause=1)  # noqa: B023
            topics = "(plain|other)(\\..*)?"
            ours, real = (read_events(suite, side, topics) for side in (it.broker, broker))
            Path(f"{theirs.dir}.json").write_text(json.dumps([ours, real]))
            wait_for(lambda: theirs.offsets("plain"), "Debezium's offset", pause=0.5)
            theirs.ask("PUT", path_of("other", "stop"))
            theirs.wait_for_state("other", "STOPPED")
            offset = theirs.offsets("other")[0]["offset"]
        finally:
            theirs.kill()

        it.sql("INSERT INTO t VALUES (7, 'v', 8); ALTER TABLE t CHANGE v x TEXT; CREATE DATABASE other")
        it.worker.delete("other")
        keys = {"topic_prefix": "other", "schema_history_internal_kafka_topic": "history-other"}
        it.worker.ask("POST", "/connectors", {"name": "db", "config": it.config(**history, **keys), "initial_state": "STOPPED"})
        it.worker.wait_for_state("db", "STOPPED")
        offsets = [{"partition": {"server": "other"}, "offset": offset}]
        it.worker.ask("PATCH", path_of("db", "offsets"), {"offsets": offsets})
        before = count(it.broker, "other.shop.last")
        it.worker.ask("PUT", path_of("db", "resume"))
        it.catch_up()
        broker.stop()
        assert it.values("other.shop.t")[-1]["payload"]["after"] == {"id": 7, "v": "v", "w": 8}
        assert count(it.broker, "other.shop.last") == before, "the last row has come again"

        if kind is MariaDb:
            # There Debezium also begins a transaction for each statement, and never ends it.
            marks = [(event["value"]["payload"], event) for event in real["plain.transaction"]]
            ended = {mark["id"] for mark, _ in marks if mark["status"] == "END"}
            real["plain.transaction"] = [event for mark, event in marks if mark["id"] in ended]
            real["plain.shop.t"][-1]["value"]["payload"]["transaction"] = None
        found = []
        for topic in sorted({*ours, *real}):
            sides = ([comparable(event) for event in side.get(topic, [])] for side in (ours, real))
            found += differences(*sides, topic)
        assert not found, "\n".join(found[:60])


def history_among_events(suite, kind):
    """The history is in the topic that also gets the events about changes of schemas."""
    with Scene(suite, kind) as it:
        it.run(schema_history_internal_kafka_topic="db")
        it.sql("ALTER TABLE t ADD more INT")
        it.catch_up()
        it.stop()
        it.sql("INSERT INTO t (id, more) VALUES (1, 7)")
        it.resume(schema_history_internal_kafka_topic="db")
        assert [row["more"] for row in it.rows()] == [7]


def connect_mysql(suite):
    tests = [first_run, tables_change, every_type, odd_transactions, binlog_is_gone, failover]
    tests += [server_trouble, snapshot_modes, killed_in_snapshot, killed_in_snapshot_exactly_once]
    tests += [begins_before_the_interval]
    tests += [killed_under_load, flat_memory, tls, as_debezium, every_character]
    tests += [statements_that_mislead, logged_rollbacks, key_of_a_prefix, history_among_events]
    for kind in (MariaDb, MySql):
        for test in tests:
            name = f"connect-{kind.kind}-capture-{test.__name__.replace('_', '-')}"
            suite.test(name, lambda: test(suite, kind))  # noqa: B023
    suite.test("connect-mariadb-capture-gtids-out-of-order", lambda: gtids_out_of_order(suite))
