"""What the capture of MySQL and MariaDB cannot deliver is in its ledger, and nothing else is."""

import json
import random
import re
import subprocess
from pathlib import Path

from harness import wait_for
from harness.debezium import read_events
from harness.mysql import MariaDb, MySql

from connect.mysql import Scene
from connect.postgres import SCHEMAS


def ledger(it):
    """Returns the entries as `KIND TABLE` or `KIND TABLE.COLUMN`, without the database."""
    entries = it.worker.status("db")["connector"].get("ledger") or []
    names = (".".join(filter(None, [one["table"], one["column"]])) for one in entries)
    return {f"{one['kind']} {name.removeprefix('shop.')}": one for one, name in zip(entries, names)}


class Entries:
    """Checks which entries each step adds to the ledger."""

    def __init__(self, it):
        self.it, self.known = it, set()

    def after(self, statements, *new):
        self.it.sql(statements)
        self.it.catch_up()
        self.known |= set(new)
        wait_for(lambda: self.known <= set(ledger(self.it)), f"the entries {new}", pause=0.1)
        assert set(ledger(self.it)) == self.known, (statements, set(ledger(self.it)) - self.known)


def rows_without_events(suite, kind):
    with Scene(suite, kind, "--binlog-ignore-db=quiet") as it:
        it.sql("""
            CREATE TABLE other.top (id INT PRIMARY KEY, n INT);
            CREATE TABLE other.middle (id INT PRIMARY KEY, top INT,
                FOREIGN KEY (top) REFERENCES other.top (id) ON DELETE CASCADE);
            CREATE TABLE gone (id INT PRIMARY KEY, middle INT,
                FOREIGN KEY (middle) REFERENCES other.middle (id) ON DELETE CASCADE);
            CREATE TABLE kept (id INT PRIMARY KEY, t INT,
                FOREIGN KEY (t) REFERENCES t (id) ON DELETE SET NULL ON UPDATE CASCADE);
            CREATE TABLE parts (id INT PRIMARY KEY) PARTITION BY LIST (id)
                (PARTITION a VALUES IN (1), PARTITION b VALUES IN (2), PARTITION c VALUES IN (3));
            CREATE TABLE plain (id INT PRIMARY KEY); CREATE TABLE later (id INT PRIMARY KEY);
            INSERT INTO other.top VALUES (1, 1), (2, 2), (3, 3); INSERT INTO other.middle VALUES (1, 1);
            INSERT INTO t VALUES (1, 'a'); INSERT INTO gone VALUES (1, 1); INSERT INTO kept VALUES (1, 1);
            INSERT INTO parts VALUES (1), (2), (3); INSERT INTO later VALUES (1)""")
        keys = {"database_include_list": "shop,quiet", "table_exclude_list": "shop.later"}
        keys["schema_history_internal_store_only_captured_tables_ddl"] = True
        keys["event_deserialization_failure_handling_mode"] = "warn"
        it.run(**keys)
        after = Entries(it).after
        after("""
            UPDATE t SET v = 'b'; UPDATE other.top SET n = 5; INSERT INTO t VALUES (2, 'c');
            ALTER TABLE t ADD a INT, ADD b VARCHAR(5) NOT NULL DEFAULT 'x', ADD INDEX (a);
            ALTER TABLE t MODIFY a BIGINT, CONVERT TO CHARSET utf8mb4; OPTIMIZE TABLE t;
            CREATE TABLE IF NOT EXISTS new (id INT); ALTER TABLE new ADD at DATETIME NOT NULL DEFAULT NOW();
            SET foreign_key_checks = 0; DELETE FROM other.top WHERE id = 3""")

        after("UPDATE t SET id = 3 WHERE id = 1", "cascaded-values kept.t")
        place = ledger(it)["cascaded-values kept.t"]["first"]["offset"]
        assert place.startswith(f"{it.end()[0]}:"), place
        after("RENAME TABLE other.top TO other.root; DELETE FROM other.root WHERE id = 1", "cascaded-rows gone")
        after("""ALTER TABLE gone DROP FOREIGN KEY gone_ibfk_1; DELETE FROM other.root;
            ALTER TABLE parts DROP PARTITION a""", "moved-rows parts")
        assert ledger(it)["cascaded-rows gone"]["count"] == 1
        after("ALTER TABLE parts EXCHANGE PARTITION b WITH TABLE plain", "replaced-table plain")
        after("TRUNCATE gone", "skipped-truncate gone")
        after("ALTER TABLE t ADD at DATETIME DEFAULT NOW(), CHANGE b c CHAR(5)", "added-column t.at", "renamed-column t.c")
        after("RENAME TABLE other.middle TO middle, plain TO other.plain", "unread-table middle", "dropped-table plain")
        statement = "SET binlog_format = STATEMENT;"
        after(statement + "CREATE TABLE made SELECT 1 id", "unread-table made")
        after(statement + "DELETE FROM kept", "skipped-change kept", "logged-as-statement db")
        after("SET binlog_row_image = MINIMAL; DELETE FROM middle; UPDATE t SET v = 'm'", "skipped-change t")

        # The server's settings are checked while the task runs.
        it.sql("SET GLOBAL binlog_row_image = NOBLOB")
        after("CREATE DATABASE quiet; USE quiet; CREATE TABLE q (id INT)", "unlogged-table quiet.q")
        assert "has binlog_row_image=NOBLOB" in it.worker.said()
        it.sql("SET GLOBAL binlog_row_image = FULL")

        it.stop()
        it.resume(**keys | {"table_exclude_list": ""})
        after("DO 0", "unread-table later")


ORDERS = "CREATE TABLE IF NOT EXISTS orders (id INT PRIMARY KEY, state ENUM('open', 'paid'))"


def definitions(suite, kind):
    """A definition is the server's, whatever the statements in the binlog seem to say."""

    def states():
        return {row["state"] for row in it.rows("orders")}

    with Scene(suite, kind) as it:
        history = Path(it.worker.dir, "history")
        keys = {"database_include_list": "shop,old,new", "table_exclude_list": "shop.swap.*"}
        keys["schema_history_internal_store_only_captured_tables_ddl"] = True
        keys["schema_history_internal"] = "io.debezium.storage.file.history.FileSchemaHistory"
        keys["schema_history_internal_file_filename"] = str(history)
        it.sql(f"{ORDERS}; INSERT INTO orders VALUES (1, 'paid')")
        it.run(**keys)
        after = Entries(it).after
        swap = f"""CREATE TABLE swap (id INT PRIMARY KEY, state ENUM('draft', 'open', 'paid'));
            RENAME TABLE orders TO swapped, swap TO orders; {ORDERS};"""
        after(swap + "INSERT INTO orders VALUES (2, 'paid')", "replaced-table orders")
        assert states() == {"paid"}

        if kind is MySql:
            # An older release has stored the statements, and did not ask the server.
            it.stop()
            entries = [json.loads(line) for line in history.read_text().splitlines()]
            old = [{key: one[key] for key in one if key != "is_certain"} for one in entries if "draft" not in one["ddl"]]
            history.write_text("".join(json.dumps(one) + "\n" for one in old))
            it.resume(**keys)
            after("INSERT INTO orders VALUES (3, 'paid')", "wrong-definition orders")

        relabel = "SET sql_log_bin = 0; ALTER TABLE orders MODIFY state ENUM('paid', 'open', 'draft');"
        after(relabel + "SET sql_log_bin = 1; INSERT INTO orders VALUES (4, 'paid')", "wrong-definition orders.state")
        assert states() == {"paid"}

        it.sql("SET sql_log_bin = 0; CREATE DATABASE old CHARSET koi8r; CREATE TABLE hidden (v ENUM('x', 'y'))")
        it.sql("""CREATE DATABASE IF NOT EXISTS old CHARSET latin1; CREATE TABLE old.t (v TEXT);
            INSERT INTO old.t VALUES ('Ж'); ALTER TABLE old.t ADD n INT;
            CREATE TABLE IF NOT EXISTS hidden (v ENUM('y', 'x')); INSERT INTO hidden VALUES ('x')""")
        assert it.rows("hidden") == [{"v": "x"}]
        assert [event["after"] for event in it.values("db.old.t")] == [{"v": "Ж"}]

        # These statements have made what they name, which is gone before the connector reads them.
        it.stop()
        it.resume(**keys | {"schema_history_internal_store_only_captured_tables_ddl": False})
        it.catch_up()
        it.stop()
        it.sql("CREATE DATABASE IF NOT EXISTS new CHARSET utf16")
        for engine in ("InnoDB", "MyISAM"):
            it.sql(f"CREATE TABLE IF NOT EXISTS new.t (v TEXT, b BOOL) ENGINE={engine}")
            it.sql("INSERT INTO new.t VALUES ('é', 1); DROP TABLE new.t")
        it.sql("DROP DATABASE new")
        if kind is MariaDb:
            it.sql("""CREATE TABLE period (period INT, b INT); ALTER TABLE .period DROP period.b, ADD shop.period.c INT;
                INSERT INTO period VALUES (1, 2); ALTER TABLE period DROP .c""")
        it.resume(**keys | {"schema_history_internal_store_only_captured_tables_ddl": False})
        it.catch_up()
        assert [event["after"] for event in it.values("db.new.t")] == [{"v": "é", "b": True}] * 2
        assert kind is MySql or it.rows("period") == [{"period": 1, "c": 2}]


#: A type, a value, and the event's field or the kind of the ledger's entry.
VALUES = [
    ("REAL", "1234567.89", 1234567.89),
    ("FLOAT(10,6)", "52.520008", 52.520008),
    ("DOUBLE(5,2)", "1.14", 1.14),
    ("INT AS (id * 0 + 5) VIRTUAL", "DEFAULT", 5),
    ("BIGINT UNSIGNED", "18446744073709551615", "negative-bigint"),
    ("DATE", "'0001-01-01'", "moved-year"),
    ("DATE", "'2020-00-10'", "zero-date"),
    ("DATETIME NOT NULL", "0", "zero-date"),
    ("TIMESTAMP NULL", "0", "zero-date"),
    ("DATE", "'2020-02-30'", "unconvertible-value"),
    ("TIME", "'25:00:00'", "unconvertible-value"),
    ("TIME(6)", "'01:00:00.000001'", "cut-fraction"),
    ("DATETIME(6)", "'2020-01-01 01:00:00.000001'", "cut-fraction"),
    ("DECIMAL(30,2)", "12345678901234567.89", "rounded-decimal"),
    ("ENUM('a')", "'b'", "invalid-label"),
    ("TEXT CHARSET greek", "x'ff'", "unmapped-character"),
]
DOCUMENT = "JSON_ARRAY(12345678.9e0, 1e23, 1e-7, REPEAT(x'ab', 70), TIME '01:02:03', TIMESTAMP '2020-01-02 03:04:05.6')"
DEFAULTS = [
    "ENUM('Yes', 'No') DEFAULT 'no '",
    "ENUM('0', '1') DEFAULT 1",
    "SET('a', 'B') DEFAULT 'b,A'",
    "CHAR(5) DEFAULT 'a  '",
    "VARCHAR(9) DEFAULT -.50",
    "VARCHAR(9) DEFAULT _latin1 x'e9'",
    "BINARY(3) DEFAULT 'a'",
    "BIT(8) DEFAULT '1'",
    "INT DEFAULT x'31'",
    "INT DEFAULT 2.5",
    "INT DEFAULT 2.5e0",
    "FLOAT(5,2) DEFAULT 1.006",
    "DECIMAL(5,1) DEFAULT 1.25",
    "YEAR DEFAULT '0'",
    "DATE DEFAULT '70/1/2'",
    "DATETIME DEFAULT 20200102030405",
    "TIME DEFAULT 105",
    "TIMESTAMP NULL DEFAULT '2020-01-01 00:00:00'",
]


def values(suite, kind):
    """The snapshot and the binlog give the same value, or the same entry."""

    def table(name):
        columns = ", ".join(f"c{place} {column}" for place, (column, _, _) in enumerate(VALUES))
        row = ", ".join(value for _, value, _ in VALUES)
        document = DOCUMENT if kind is MySql else "'[1.10]'"
        it.sql(f"""SET sql_mode = 'ALLOW_INVALID_DATES'; CREATE TABLE {name} (id INT PRIMARY KEY, {columns}, j JSON, b BOOL);
            INSERT INTO {name} VALUES (1, {row}, {document}, 2)""")

    def last(name):
        return it.values(f"db.shop.{name}")[-1]

    with Scene(suite, kind, properties=SCHEMAS) as it:
        table("old")
        it.run(time_precision_mode="connect", decimal_handling_mode="double")
        table("new")
        kinds = {f"c{place}": wanted for place, (_, _, wanted) in enumerate(VALUES) if isinstance(wanted, str)}
        entries = [f"{wanted} {name}.{column}" for column, wanted in kinds.items() for name in ("old", "new")]
        after = Entries(it).after
        after("DO 0", *entries, "number-as-boolean new.b")
        assert ledger(it)["moved-year old.c5"]["first"]["offset"] == "snapshot"
        old, new = (last(name)["payload"]["after"] for name in ("old", "new"))
        documents = [json.loads(row.pop("j"), parse_int=float) for row in (old, new)]
        assert old | {"b": True} == new and documents[0] == documents[1], (old, new, documents)
        assert [old[f"c{place}"] for place in range(4)] == [wanted for _, _, wanted in VALUES[:4]], old

        columns = ", ".join(f"c{place} {column}" for place, column in enumerate(DEFAULTS))
        after(f"""SET time_zone = '+05:30'; CREATE TABLE defaults ({columns}, at DATETIME DEFAULT NOW());
            INSERT INTO defaults (at) VALUES (NULL)""")
        event = last("defaults")
        found = {field["field"]: field.get("default") for field in event["schema"]["fields"][1]["fields"]}
        assert found == event["payload"]["after"], (found, event["payload"]["after"])


#: Types, each with a value that others may not keep.
TYPES = {
    "TINYINT": "-5",
    "INT": "0",
    "INT NOT NULL": "70000",
    "INT UNSIGNED": "4000000000",
    "BIGINT": "5000000000",
    "DECIMAL(6,3)": "123.456",
    "DECIMAL(6,4)": "1.2345",
    "FLOAT": "1.5",
    "DOUBLE": "1234567.891",
    "DOUBLE(12,1)": "1.5",
    "BIT(8)": "200",
    "YEAR": "2020",
    "DATE": "'2020-01-02'",
    "TIME(3)": "'01:02:03.456'",
    "TIME": "'100:00:00'",
    "DATETIME(6)": "'2020-01-02 03:04:05.678901'",
    "DATETIME": "'1960-01-02 03:04:05'",
    "TIMESTAMP NULL": "'2020-01-02 03:04:05'",
    "TIMESTAMP NOT NULL DEFAULT NOW()": "'2020-01-02 03:04:05'",
    "CHAR(9)": "'b'",
    "VARCHAR(3)": "'b  '",
    "VARCHAR(300)": "REPEAT('😀', 100)",
    "VARCHAR(300) CHARSET latin1": "REPEAT('é', 200)",
    "VARCHAR(300) CHARSET utf8mb3": "'Ж'",
    "TINYTEXT": "'a'",
    "TINYTEXT CHARSET latin1": "REPEAT('é', 200)",
    "TEXT": "CONCAT('a', SPACE(400))",
    "BINARY(4)": "'a'",
    "BINARY(6)": "'abcdef'",
    "VARBINARY(5)": "x'ff00'",
    "BLOB": "'abcdefg'",
    "ENUM('a', 'b')": "'b'",
    "ENUM('b', 'a', 'c')": "'c'",
    "ENUM('A', 'B')": "'A'",
    "SET('a', 'b')": "'a,b'",
    "SET('b', 'a')": "'a,b'",
    "JSON": """'{"b":1,  "a":2}'""",
}


def rewrites(suite, kind, count=60):
    """Whenever the server changes a value as it changes a column's type, the ledger has the column."""

    def value(text):
        try:
            return float(text)
        except ValueError:
            return re.sub(rb"(:\d\d)\.0+$", rb"\1", text)

    pairs = [(old, new, mode) for old in TYPES for new in TYPES for mode in ("", "STRICT_ALL_TABLES")]
    statements = []
    for number, (old, new, mode) in enumerate(cases := random.Random(1).sample(pairs, count)):
        show = f"SELECT {number}, HEX(GROUP_CONCAT(IFNULL(c, 'null') ORDER BY id SEPARATOR '|')) FROM t;"
        statements.append(f"""SET sql_mode = ''; DELETE FROM t; ALTER TABLE t ADD c{number} {old};
            INSERT INTO t (id, c{number}) VALUES (1, {TYPES[old]}), (2, {"NULL" if number % 2 else TYPES[old]});
            {show} SET sql_mode = '{mode}'; ALTER TABLE t MODIFY c{number} {new};
            {show} ALTER TABLE t DROP c{number};""".replace("(c,", f"(c{number},"))
    with Scene(suite, kind) as it:
        it.sql("ALTER TABLE t CONVERT TO CHARSET utf8mb4")
        it.run()
        # A strict session refuses many of these changes.
        words, script = [*it.server.shell("shop"), "--force"], "\n".join(statements).encode()
        lines = subprocess.run(words, input=script, capture_output=True, check=False).stdout.decode().splitlines()
        shown = [bytes.fromhex(line.split("\t")[1]).split(b"|") for line in lines if line[:1].isdigit()]
        assert len(shown) == 2 * count, len(shown)
        changed = [number for number in range(count) if [*map(value, shown[2 * number])] != [*map(value, shown[2 * number + 1])]]
        it.sql("TRUNCATE t")
        wait_for(lambda: "skipped-truncate t" in ledger(it), "the last entry", 120, pause=0.2)
        entries = ledger(it)
        missed = [cases[number] for number in changed if f"rewritten-column t.c{number}" not in entries]
        assert changed and not missed, missed


def timestamp_key(suite, kind):
    """A snapshot and the stream give a row the same key."""
    with Scene(suite, kind) as it:
        it.sql("""
            CREATE TABLE stamped (at TIMESTAMP(3) DEFAULT '2020-01-01' PRIMARY KEY, n INT);
            INSERT INTO stamped VALUES ('2024-01-01 00:00:00.120', 0)""")
        it.run()
        it.sql("UPDATE stamped SET n = 1")
        it.catch_up()
        read, updated = read_events(suite, it.broker, "db.shop.stamped")["db.shop.stamped"]
        assert read["key"] == updated["key"], (read["key"], updated["key"])


def connect_mysql_ledger(suite):
    for kind in (MariaDb, MySql):
        for test in (rows_without_events, definitions, values, rewrites, timestamp_key):
            name = f"connect-{kind.kind}-capture-ledger-{test.__name__.replace('_', '-')}"
            suite.test(name, lambda: test(suite, kind))  # noqa: B023
