"""Exchanges seeded values with Apache Avro's library and with Google's for Protobuf.

What a library writes, a topic that checks whole records takes, and `ottla consume`, a Connect sink
and `ottla sql` read. What `ottla produce`, SQL and a Connect source write, the library reads. Each
result is held against the generated value. `SEED=2` gives other schemas and values.
"""

import json
import math
import os
import pickle
import sqlite3
from decimal import Decimal
from pathlib import Path

from harness import HERE, Ottla, Registry, Worker, free_port, sh, wait_for
from harness.web import Response, Scripted

from registry.typed_values import Avro, Float, Protobuf, Types, narrowed

RECORDS = 40
CONVERTERS = {"AVRO": "avro.AvroConverter", "PROTOBUF": "protobuf.ProtobufConverter"}


def parsed(text):
    """Keeps every digit of a fraction, and the sign of a zero."""
    return json.loads(text, parse_float=Decimal)


def printed(value):
    """Returns JSON in which a decimal has all its digits."""
    if isinstance(value, dict):
        return "{" + ",".join(f"{json.dumps(key)}:{printed(it)}" for key, it in value.items()) + "}"
    if isinstance(value, list):
        return "[" + ",".join(map(printed, value)) + "]"
    return str(value) if isinstance(value, Decimal) else json.dumps(value)


def is_same(expected, found):
    """Tells the two zeros apart, and also 1.0 from 1.00 in a decimal. NaN equals itself."""
    if isinstance(expected, float) and type(found) in (float, Decimal):
        found = narrowed(float(found)) if isinstance(expected, Float) else float(found)
        return repr(expected) == repr(found)
    if isinstance(expected, Decimal) and type(found) in (int, Decimal):
        return expected.as_tuple() == Decimal(found).as_tuple()
    return type(expected) is type(found) and expected == found


def differences(expected, found, place=""):
    if isinstance(expected, dict) and isinstance(found, dict) and expected.keys() == found.keys():
        for key in expected:
            yield from differences(expected[key], found[key], f"{place}.{key}")
    elif isinstance(expected, list) and isinstance(found, list) and len(expected) == len(found):
        for index, pair in enumerate(zip(expected, found)):
            yield from differences(*pair, f"{place}[{index}]")
    elif not is_same(expected, found):
        yield f"{place} is {found!r:.200}, and not {expected!r:.200}"


class Services:
    """A broker with its registry and its SQL server, a Connect worker, and the server of a sink."""

    def __init__(self, suite, name):
        self.suite, self.registry = suite, Registry(suite, f"{name}-registry")
        self.sql_url = f"http://127.0.0.1:{free_port()}"
        services = f"schema-registry=127.0.0.1:{self.registry.port},sql={self.sql_url.removeprefix('http://')}"

        class WithServices(Ottla):
            def words(self):
                return [*super().words(), "--with", services]

        self.broker = WithServices(suite, name)
        self.worker = Worker(suite, f"{name}-worker", self.broker)
        self.database = sqlite3.connect(self.worker.dir / "rows.db", isolation_level=None)
        self.posted = {}
        self.server = Scripted(self.take_post)
        wait_for(lambda: "sql ready" in Path(self.broker.log_path).read_text(), "the SQL server", pause=0.05)

    def take_post(self, request):
        self.posted.setdefault(request.path.removeprefix("/"), []).extend(parsed(request.body))
        return Response()

    def stop(self):
        self.worker.stop()
        self.server.stop()
        self.broker.stop()

    def ottla(self, *words, **options):
        cluster = ["--bootstrap-server", self.broker.bootstrap, "--schema-registry", self.registry.url]
        return sh(self.suite.tool("ottla"), *words, *cluster, **options)

    def lines(self, *words):
        return [parsed(line) for line in self.ottla(*words).split("\n") if line]

    def library(self, action, *words, given=None):
        file = self.worker.dir / "values.pickle"
        file.write_bytes(pickle.dumps(given))
        client = [self.suite.python(), Path(HERE, "clients/registry/libraries.py")]
        sh(*client, action, self.broker.bootstrap, self.registry.url, file, *words)
        return pickle.loads(file.read_bytes())

    def create(self, topic, schema=None):
        """Makes a topic that checks whole records, and returns the id of its schema."""
        words = ["--bootstrap-server", self.broker.bootstrap, "--create", "--topic", topic, "--partitions", "1"]
        checks = ["--config", "confluent.value.schema.validation=true", "--config", "value.schema.validation.mode=full"]
        sh(self.suite.tool("kafka-topics"), *words, *checks)
        return schema and self.registry.ask("POST", f"/subjects/{topic}-value/versions", schema)["id"]

    def connect(self, name, schema_type, config):
        converter = {"value.converter": f"io.confluent.connect.{CONVERTERS[schema_type]}"}
        converter |= {"value.converter.schema.registry.url": self.registry.url}
        self.worker.run(name, converter | config)

    def read_by_sink(self, topic, schema_type):
        sink = {"connector.class": "io.confluent.connect.http.HttpSinkConnector", "topics": topic}
        sink |= {"http.api.url": f"{self.server.url}/{topic}", "request.body.format": "json", "batch.max.size": RECORDS}
        self.connect(topic, schema_type, sink)
        self.worker.wait_for_status(topic, lambda _: len(self.posted.get(topic, [])) >= RECORDS, "done")
        self.worker.delete(topic)
        return self.posted[topic]

    def write_by_sql(self, source, topic, schema_type, schema_id):
        """Copies a topic, and writes with the same schema."""
        columns = f"VALUE_FORMAT='{schema_type}', VALUE_SCHEMA_ID={schema_id}"
        columns += ", VALUE_SCHEMA_FULL_NAME='Root'" if schema_type == "PROTOBUF" else ""
        statements = f"""
            SET 'auto.offset.reset'='earliest';
            CREATE STREAM {source} WITH (KAFKA_TOPIC='{source}', {columns});
            CREATE STREAM {topic} WITH (KAFKA_TOPIC='{topic}', {columns}) AS SELECT * FROM {source};"""
        sh(self.suite.tool("ottla"), "sql", self.sql_url, statements)

    def write_by_source(self, topic, schema_type, types):
        """Sends the rows of a table with the schema that Connect derives, and returns them."""
        columns = {
            "BIGINT": lambda: types.number(-(2**63), 2**63 - 1),
            "REAL": lambda: types.real(is_float=False).library,
            "TEXT": lambda: types.text().library,
            "BLOB": lambda: types.bytes().library,
        }

        def cell(draw):
            # SQLite stores neither NaN nor the sign of a zero.
            value = types.random.choice([None, draw(), draw(), draw()])
            return None if isinstance(value, float) and (math.isnan(value) or value == 0) else value

        rows = [{"ID": row} | {f"A_{kind}": cell(draw) for kind, draw in columns.items()} for row in range(1, RECORDS + 1)]
        declared = ", ".join(f"A_{kind} {kind}" for kind in columns)
        self.database.execute(f"CREATE TABLE {topic} (ID INTEGER PRIMARY KEY NOT NULL, {declared})")
        self.database.executemany(f"INSERT INTO {topic} VALUES (?{', ?' * len(columns)})", [[*row.values()] for row in rows])
        source = {"connector.class": "JdbcSource", "connection.url": f"jdbc:sqlite:{self.worker.dir}/rows.db"}
        source |= {"mode": "incrementing", "incrementing.column.name": "ID", "table.whitelist": topic, "topic.prefix": ""}
        if schema_type == "PROTOBUF":
            source |= {"value.converter.optional.for.nullables": True}
            rows = [{name: value for name, value in row.items() if value is not None} for row in rows]
        self.connect(topic, schema_type, source)
        return rows


def exchange(services, name, types: Types):
    """Returns the first difference of each writer and each reader."""
    (text, draw), schema_type = types.root(), types.schema_type
    values, schema = [draw() for _ in range(RECORDS)], {"schemaType": schema_type, "schema": text}
    for_library, for_tools, for_sink, for_sql = map(list, zip(*values))
    topic, produced, copied, polled = (f"{name}_{writer}" for writer in ("library", "produce", "sql", "source"))
    schema_id = services.create(topic, schema)
    services.create(produced, schema)
    services.create(copied)
    services.create(polled)

    services.library("write", topic, given=(schema | {"id": schema_id}, for_library))
    services.ottla("produce", produced, input="".join(f"{printed(it)}\n" for it in for_tools).encode())
    services.write_by_sql(topic, copied, schema_type, schema_id)
    rows = services.write_by_source(polled, schema_type, types)

    read = services.library("read", str(RECORDS), produced, copied, polled)
    results = {
        "from ottla produce": (for_library, read[produced]),
        "from SQL": (for_library, read[copied]),
        "from a source": (rows, read[polled]),
        "in ottla consume": (for_tools, services.lines("consume", topic)),
        "in a sink": (for_sink, services.read_by_sink(topic, schema_type)),
        "in ottla sql": (for_sql, services.lines("sql", "--output", "json", f"SELECT * FROM {topic}")),
    }
    services.worker.delete(polled)
    firsts = {way: next(differences(*pair), None) for way, pair in results.items()}
    found = [f"{name} {way}: {first}" for way, first in firsts.items() if first]
    return [*found, text] if found else []


def as_libraries(suite, name, numbers):
    seed, services, found = os.environ.get("SEED", "1"), Services(suite, name), []
    try:
        for number in numbers:
            own = f"{seed}-{number}"
            formats = {"avro": Avro(own), "proto2": Protobuf(f"{own}-2", "proto2"), "proto3": Protobuf(f"{own}-3", "proto3")}
            for kind, types in formats.items():
                found += exchange(services, f"{kind}_{number}", types)
    finally:
        services.stop()
    assert not found, "\n".join([f"values differ with SEED={seed}", *found[:20]])


def registry_values(suite):
    suite.test("registry-values-as-libraries", lambda: as_libraries(suite, "registry-values", range(1)))
    suite.test("registry-values-as-libraries-many", lambda: as_libraries(suite, "registry-values-many", range(1, 11)))
