"""The types and statements of MySQL and MariaDB, and a server whose tables are read as text."""

from __future__ import annotations

import re

from connect import mysql_types

from .model import (
    HIGH_KEYS,
    LOW_KEYS,
    Contents,
    Conversion,
    Dialect,
    Type,
    keys_with,
    quoted,
)

SHAPES = "point|linestring|polygon|geometry|multi|geomcollection"
#: Values besides those of `mysql_types`.
MORE_VALUES = {
    "BIT(64)": ["18446744073709551615"],
    "FLOAT": ["0.1", "3.4e38", "16777216"],
    "REAL": ["1234567.89"],
    "YEAR": ["0"],
    "DATE": ["'0001-01-01'", "'1582-10-10'"],
    "TINYTEXT": ["'NULL'", "' a '", "'\\\\\\t\\r'"],
}
MORE_TYPES = [
    Type("FLOAT(10, 6)", ["52.520008", "-13.404954"]),
    Type("TINYINT(1)", ["1", "-7"]),
    Type("MEDIUMBLOB", ["''", "REPEAT(x'00ff', 9000)"]),
    Type("LINESTRING", ["ST_GeomFromText('LINESTRING(0 0, 1.5 1)')"]),
    Type("MULTIPOINT", ["ST_GeomFromText('MULTIPOINT(0 0, 1 1)')"]),
    Type("INT AS (LENGTH(id)) STORED", ["DEFAULT"]),
    Type("INT AS (LENGTH(id) + 1) VIRTUAL", ["DEFAULT"]),
]
OF_MARIADB = [Type("INET4", ["'10.0.0.0'"]), Type("INET6", ["'::1'", "'2001:db8::'"])]
KEY_PARTS = {
    "BINARY(4)": "x'01000000'",
    "BIT(10)": "3",
    "BOOLEAN": "1",
    "CHAR(4) CHARACTER SET latin1": "'é'",
    "DATE": "'1969-12-31'",
    "DATETIME(6)": "'1969-12-31 23:59:59.999999'",
    "DECIMAL(10, 2)": "-0.5",
    "ENUM('b', 'a')": "'a'",
    "INT UNSIGNED": "4294967295",
    "TIME(2)": "'-01:02:03.45'",
    "TIMESTAMP(3)": "'2024-02-29 01:02:03.450'",
    "VARBINARY(8)": "x'00ff'",
    "YEAR": "2024",
}
#: Old applications have written zero dates and the like, which only this mode allows.
SESSION = "SET sql_mode = '', time_zone = '+00:00';\n"


def plain(sql, *values):
    return Type(sql, [quoted(it) for it in values], [quoted(values[0])])


def functions(kind, *defaults):
    return Type(kind.sql, kind.values, list(defaults))


def listed(definition, *values):
    """Returns the type of one of the columns in `mysql_types`."""
    sql = re.split(" NOT NULL| NULL| DEFAULT", definition)[0]
    values = [it for it in values if it != "NULL"] + MORE_VALUES.get(sql, [])
    takes_default = not re.match(rf"\w*(text|blob)|json|{SHAPES}", sql, re.IGNORECASE)
    return Type(sql, values, values[:1] if takes_default else [])


INT, BIGINT = plain("INT", "7", "-3", "0"), plain("BIGINT", "5000000000", "1")
VARCHAR, TEXT = plain("VARCHAR(20)", "abcdef", "Grüße"), Type("TEXT", ["'plain'"])
PRICE, DAY = plain("DECIMAL(10, 2)", "12.99", "0.55"), plain("DATE", "2024-02-29")
LOCAL = plain("DATETIME(6)", "2024-02-29 01:02:03.456789")
INSTANT, DOUBLE = plain("TIMESTAMP", "2024-02-29 01:02:03"), plain("DOUBLE", "0.1", "2")
STATE = plain("ENUM('new', 'paid')", "new", "paid")


class MySqlDialect(Dialect):
    keys = keys_with(KEY_PARTS)
    places = ("", " FIRST", " AFTER id")
    table_options = ("ALTER TABLE {t} DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin",)

    def __init__(self, kind):
        self.types = [listed(*it) for it in mysql_types.columns(kind)] + MORE_TYPES
        self.ordinary_types = [INT, BIGINT, VARCHAR, TEXT, PRICE, DAY, LOCAL, INSTANT, DOUBLE]
        self.ordinary_types += [STATE, Type("BOOLEAN", ["1", "0"])]
        self.function_defaults = [
            functions(INSTANT, "CURRENT_TIMESTAMP"),
            functions(LOCAL, "CURRENT_TIMESTAMP(6)"),
            functions(DAY, "(CURRENT_DATE)"),
            functions(BIGINT, "(60 * 60)"),
        ]
        if kind == "mariadb":
            self.types += OF_MARIADB
            self.function_defaults.append(functions(plain("CHAR(36)", "none"), "(UUID())"))
        self.conversions = [
            Conversion(INT, BIGINT),
            Conversion(INT, plain("INT UNSIGNED", "4000000000")),
            Conversion(INT, VARCHAR),
            Conversion(VARCHAR, TEXT),
            Conversion(VARCHAR, plain("VARCHAR(3)", "abc")),
            Conversion(VARCHAR, plain("VARCHAR(20) CHARACTER SET ascii", "abc")),
            Conversion(PRICE, plain("DECIMAL(10, 1)", "1.5")),
            Conversion(PRICE, plain("DECIMAL(14, 4)", "1.2345")),
            Conversion(LOCAL, DAY),
            Conversion(STATE, plain("ENUM('refunded', 'new', 'paid')", "refunded", "paid")),
            Conversion(STATE, plain("ENUM('new', 'sent')", "sent")),
        ]

    def create(self, table, name):
        text = f"CREATE TABLE {name} {table.definition()}"
        if not table.is_partitioned or name != table.name:
            return text
        ends = enumerate([LOW_KEYS, HIGH_KEYS])
        partitions = ", ".join(f"PARTITION p{n} VALUES LESS THAN ({end})" for n, end in ends)
        return f"{text} PARTITION BY RANGE (id) ({partitions})"

    def convert(self, table, column, using):
        return f"ALTER TABLE {table.name} MODIFY {column.definition()}"

    def require(self, table, column):
        return self.convert(table, column, None)

    def swap(self, name, new, old):
        return f"RENAME TABLE {name} TO {old}, {new} TO {name}"

    def attach(self, table, filled):
        alter = f"ALTER TABLE {table.name}"
        add = f"{alter} ADD PARTITION (PARTITION p2 VALUES LESS THAN MAXVALUE)"
        return f"{add}; {alter} EXCHANGE PARTITION p2 WITH TABLE {filled}"

    def drop_partition(self, table):
        return f"ALTER TABLE {table.name} DROP PARTITION p0"

    def truncate_partition(self, table):
        return f"ALTER TABLE {table.name} TRUNCATE PARTITION p0"


def text_of(column, kind):
    """Returns an expression for a value's whole text. A FLOAT's own has only six digits."""
    if re.match(rf"\w*(binary|blob)|{SHAPES}", kind):
        return f"HEX({column})"
    if kind.startswith("bit"):
        return f"{column} + 0"
    return f"CAST({column} AS DOUBLE)" if kind.startswith("float") else column


class MySqlServer:
    """A server whose zone is not UTC. `kind` is one of the harness's classes."""

    namespace = "shop"
    has_topics_of_partitions = False
    advised_keys = ()

    def __init__(self, suite, name, kind):
        self.server = kind(suite, name, "--default-time-zone=+02:00")
        self.user, self.password, self.url = self.server.user, self.server.password, self.server.url

    def dialect(self):
        return MySqlDialect(self.server.kind)

    def sql(self, statements, database):
        return self.server.sql(SESSION + statements, database)

    def crash(self):
        self.server.kill()
        self.server.start()

    def end(self):
        self.server.kill()

    def renew(self, databases):
        """Makes these databases anew, and deletes the binlog."""
        renew = "DROP DATABASE IF EXISTS {0}; CREATE DATABASE {0} CHARACTER SET utf8mb4;"
        reset = "RESET MASTER" if self.server.kind == "mariadb" else "RESET BINARY LOGS AND GTIDS"
        dumps = "SELECT id FROM information_schema.processlist WHERE command LIKE 'Binlog Dump%'"
        if self.sql(dumps, ""):
            # The server notices a dead reader only when it writes, and keeps its files until then.
            self.crash()
        self.sql("".join(map(renew.format, databases)) + reset, "")

    def capture(self, database):
        name = "mariadb.MariaDb" if self.server.kind == "mariadb" else "mysql.MySql"
        return {
            "connector.class": f"io.debezium.connector.{name}Connector",
            "database.port": self.server.port,
            "database.include.list": database,
        }

    def position_after(self, statements, database):
        """Runs statements, and returns the end of the binlog."""
        log = "MASTER" if self.server.kind == "mariadb" else "BINARY LOG"
        file, position, *_ = self.sql(f"{statements} SHOW {log} STATUS", database)[-1]
        return file, int(position)

    def position_of(self, offset):
        return offset["file"], offset["pos"]

    def read(self, database):
        """Returns all tables by their names. The client would mangle values but for hex."""
        catalog = f"""SELECT table_name, column_name, column_type FROM information_schema.columns
            WHERE table_schema = '{database}' ORDER BY table_name, ordinal_position"""
        tables = {}
        for table, column, kind in self.sql(catalog, database):
            tables.setdefault(table, Contents({}, [])).types[column] = kind
        queries = ""
        for name, table in tables.items():
            texts = [f"HEX(CONVERT({text_of(*it)} USING utf8mb4))" for it in table.types.items()]
            queries += f"SELECT '{name}', {', '.join(texts)} FROM {name};\n"
        for name, *values in self.sql(queries, database):
            texts = [it and bytes.fromhex(it).decode() for it in values]
            tables[name].rows.append(dict(zip(tables[name].types, texts)))
        return tables
