"""PostgreSQL's types and statements, and a server whose tables are read as text."""

from __future__ import annotations

import json

from harness.postgres import Postgres

from connect import postgres_types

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

#: Some 10 kB that do not compress, so the server stores them outside the row.
LONG = "(SELECT string_agg(md5(i::text), '') FROM generate_series(1, 300) i)"
#: Values besides those of `postgres_types`, as expressions.
MORE_VALUES = {
    "text": [LONG, "repeat('é', 20000)", "'NULL'", "' a '", "'__debezium_unavailable_value'"],
    "bytea": [f"{LONG}::bytea"],
    "json": ["'[1.10, 1e400, \"\\u00e9\"]'", '\'{"a": 1, "a": 2}\''],
    "jsonb": [f"to_jsonb({LONG})", "'[123456789012345678901, 0.10]'", "'null'"],
    "xml": [f"xmlelement(name a, {LONG})"],
    "hstore": [f"hstore('k', {LONG})"],
    "text[]": [f"ARRAY[{LONG}]", "'{{a,b},{c,d}}'"],
    "float8[]": ["ARRAY(SELECT sin(i) FROM generate_series(1, 500) i)"],
    "numeric": ["1e-40", "1e200"],
    "money": ["'92233720368547758.07'"],
    "date": ["'0001-01-01'", "'1582-10-10'", "'9999-12-31'"],
    "timestamp": ["'0001-01-01 00:00:00'", "'9999-12-31 23:59:59.999999'"],
    "interval": ["'1 day'", "'01:02:03'"],
}
#: Types that older servers lack, or that need an extension which a server may lack.
OPTIONAL_TYPES = {
    "int4multirange": postgres_types.TYPES["int4multirange"],
    "vector": ["[1,2.5,-3]", "[1e-30]"],
    "halfvec": ["[1,2.5,-3]"],
    "sparsevec": ["{1:1.5,3:2}/5"],
}
KEY_PARTS = {
    "bit(10)": "'0000000011'",
    "bool": "false",
    "bytea": "'\\x00ff'",
    "char(4)": "'c'",
    "citext": "'Hello'",
    "date": "'1969-12-31'",
    "inet": "'10.0.0.1'",
    "mood": "'so, so'",
    "numeric": "1.5",
    "numeric(10,2)": "-0.5",
    "time": "'01:02:03.456789'",
    "timestamp": "'1969-12-31 23:59:59.999999'",
    "timestamptz": "'2024-02-29 01:02:03.45+02'",
    "uuid": "'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11'",
}
SESSION = "SET timezone = UTC; SET client_min_messages = error;\n"


def plain(sql, *values):
    return Type(sql, [quoted(it) for it in values], [quoted(values[0])])


def functions(kind, *defaults):
    return Type(kind.sql, kind.values, list(defaults))


INT, BIGINT = plain("int", "7", "-3", "0"), plain("bigint", "5000000000", "1")
TEXT, VARCHAR = plain("text", "plain", "Grüße"), plain("varchar(20)", "abcdef", "x")
PRICE, DAY = plain("numeric(10,2)", "12.99", "0.55"), plain("date", "2024-02-29")
LOCAL = plain("timestamp", "2024-02-29 01:02:03.456789")
INSTANT = plain("timestamptz", "2024-02-29 01:02:03.45+02")
UUID = plain("uuid", "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11")
DOUBLE, JSONB = plain("float8", "0.1", "2"), plain("jsonb", '{"a": [1, "b"]}')


class PostgresDialect(Dialect):
    keys = keys_with(KEY_PARTS)
    places = ("",)
    table_options = ("ALTER TABLE {t} REPLICA IDENTITY FULL",)

    def __init__(self, server):
        known = server.sql("SELECT typname FROM pg_type", "template1").split()
        listed = postgres_types.TYPES | OPTIONAL_TYPES
        if "int4multirange" not in known:
            # The same release has brought infinite numerics.
            listed["numeric"] = [it for it in listed["numeric"] if it != "Infinity"]
        usable = [it for it in listed if it in known or it not in OPTIONAL_TYPES]
        self.types = [plain(it, *listed[it]) for it in usable]
        for kind in self.types:
            kind.values += MORE_VALUES.get(kind.sql, [])
        self.types += [
            Type("int GENERATED ALWAYS AS (length(id::text)) STORED", ["DEFAULT"]),
            Type("bigserial", ["DEFAULT"]),
        ]
        self.ordinary_types = [INT, BIGINT, TEXT, VARCHAR, PRICE, DAY, LOCAL, INSTANT, UUID]
        self.ordinary_types += [DOUBLE, JSONB, plain("bool", "t", "f")]
        self.function_defaults = [
            functions(INSTANT, "now()", "clock_timestamp()"),
            functions(DAY, "CURRENT_DATE"),
            functions(UUID, "md5(random()::text)::uuid"),
            functions(TEXT, "current_user", "md5('a')"),
            functions(BIGINT, "60 * 60", "0::bigint"),
        ]
        self.conversions = [
            Conversion(INT, BIGINT),
            Conversion(INT, INT, "{c} * 2"),
            Conversion(INT, TEXT),
            Conversion(VARCHAR, TEXT),
            Conversion(VARCHAR, plain("varchar(3)", "abc"), "left({c}, 3)"),
            Conversion(TEXT, JSONB, "to_jsonb({c})"),
            Conversion(PRICE, plain("numeric(10,1)", "1.5")),
            Conversion(PRICE, plain("numeric(14,4)", "1.2345")),
            Conversion(LOCAL, INSTANT, "{c} AT TIME ZONE 'Asia/Tokyo'"),
            Conversion(LOCAL, DAY),
        ]

    def create(self, table, name):
        text = f"CREATE TABLE {name} {table.definition()}"
        if not table.is_partitioned or name != table.name:
            return text
        partition = (
            f"CREATE TABLE {name}_p{{}} PARTITION OF {name} FOR VALUES FROM ({{}}) TO ({{}})"
        )
        low, high = partition.format(0, 0, LOW_KEYS), partition.format(1, LOW_KEYS, HIGH_KEYS)
        return f"{text} PARTITION BY RANGE (id); {low}; {high}"

    def convert(self, table, column, using):
        text = f"ALTER TABLE {table.name} ALTER {column.name} TYPE {column.type.sql}"
        return f"{text} USING {using.format(c=column.name)}" if using else text

    def require(self, table, column):
        return f"ALTER TABLE {table.name} ALTER {column.name} SET NOT NULL"

    def swap(self, name, new, old):
        renames = f"ALTER TABLE {name} RENAME TO {old}; ALTER TABLE {new} RENAME TO {name}"
        return f"BEGIN; {renames}; COMMIT"

    def attach(self, table, filled):
        keys = f"FOR VALUES FROM ({HIGH_KEYS}) TO (MAXVALUE)"
        return f"ALTER TABLE {table.name} ATTACH PARTITION {filled} {keys}"

    def drop_partition(self, table):
        return f"ALTER TABLE {table.name} DETACH PARTITION {table.name}_p0"

    def truncate_partition(self, table):
        return f"TRUNCATE {table.name}_p0"


class PostgresServer:
    """A server whose zone is not UTC. It asks for no password, which would cost the most CPU."""

    namespace = "public"
    #: With the default keys. A partition is then copied as a table of its own.
    has_topics_of_partitions = True
    #: What the manual advises for the source, besides what it advises for every database.
    advised_keys = (("publish.via.partition.root", "true"),)

    def __init__(self, suite, name, **choice):
        self.server = Postgres(suite, name, "timezone=Asia/Kolkata", "autovacuum=off", **choice)
        (self.server.data / "pg_hba.conf").write_text("host all all 127.0.0.1/32 trust\n")
        setup = f"SELECT pg_reload_conf(); {postgres_types.OWN_TYPES}"
        setup += "SELECT 'CREATE EXTENSION vector' FROM pg_available_extensions"
        self.sql(f"{setup} WHERE name = 'vector' \\gexec", "template1")
        self.user, self.password, self.url = "postgres", self.server.password, self.server.jdbc_url

    def dialect(self):
        return PostgresDialect(self)

    def sql(self, statements, database):
        return self.server.sql(SESSION + statements, database)

    def crash(self):
        self.server.restart(crash=True)

    def end(self):
        self.server.stop(crash=True)

    def renew(self, databases):
        """Drops the slots, and makes these databases anew."""
        is_in_use = "SELECT FROM pg_stat_activity WHERE datname <> 'postgres'"
        wait = f"WHILE EXISTS ({is_in_use}) LOOP PERFORM pg_sleep(0.05), pg_stat_clear_snapshot();"
        text = f"DO $$ BEGIN {wait} END LOOP; END $$;"
        text += "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots;"
        text += "".join(f"DROP DATABASE IF EXISTS {it}; CREATE DATABASE {it};" for it in databases)
        # Otherwise the recovery after a crash would copy each database again.
        self.sql(f"{text} CHECKPOINT", "postgres")

    def capture(self, database):
        return {
            "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
            "database.port": self.server.port,
            "database.dbname": database,
        }

    def position_after(self, statements, database):
        """Runs statements, and returns the end of the log."""
        return int(self.sql(f"{statements} SELECT pg_current_wal_insert_lsn() - '0/0'", database))

    def position_of(self, offset):
        return offset["lsn"]

    def read(self, database):
        """Returns all tables by their names. Unlike a cast, `format` keeps a value's text."""
        catalog = """SELECT relname, attname, format_type(atttypid, atttypmod)
            FROM pg_class c JOIN pg_attribute ON attrelid = c.oid
            WHERE relnamespace = 'public'::regnamespace AND relkind IN ('r', 'p')
            AND attnum > 0 AND NOT attisdropped ORDER BY relname, attnum"""
        tables = {}
        for line in self.sql(catalog, database).splitlines():
            table, column, kind = line.split("|")
            tables.setdefault(table, Contents({}, [])).types[column] = kind
        queries = ""
        for name, table in tables.items():
            texts = [
                f"CASE num_nulls({it}) WHEN 0 THEN format('%s', {it}) END" for it in table.types
            ]
            queries += f"SELECT json_build_array('{name}', {', '.join(texts)}) FROM {name};\n"
        for line in filter(None, self.sql(queries, database).split("\n")):
            name, *values = json.loads(line)
            tables[name].rows.append(dict(zip(tables[name].types, values)))
        return tables
