"""Puts the same rows into a topic and into a table of DuckDB."""

import io
import json
import random
import urllib.request
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from pathlib import Path

import fastavro
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic
from duckdb import DuckDBPyConnection
from tables import FIRST_RECORD_MS, Row, Table

PARTITIONS = 3
EPOCH = datetime(1970, 1, 1, tzinfo=UTC)


def record(name: str, /, **fields: object) -> dict[str, object]:
    optional = [
        {"name": field, "type": ["null", of], "default": None} for field, of in fields.items()
    ]
    return {"type": "record", "name": name, "fields": optional}


def array(items: object) -> dict[str, object]:
    return {"type": "array", "items": ["null", items]}


#: A type of the grammar in DuckDB, in a declared stream, and in Avro.
TYPES: dict[str, tuple[str, str, object]] = {
    "int": ("INT", "INT", "int"),
    "big": ("BIGINT", "BIGINT", "long"),
    "huge": ("DECIMAL(38, 0)", "", None),
    "double": ("DOUBLE", "DOUBLE", "double"),
    "wild": ("DOUBLE", "", "double"),
    # Up to 18 digits, DuckDB would compute in 64 bits and overflow.
    "decimal": (
        "DECIMAL(20, 2)",
        "DECIMAL(15, 2)",
        {"type": "bytes", "logicalType": "decimal", "precision": 15, "scale": 2},
    ),
    "text": ("VARCHAR", "STRING", "string"),
    "bool": ("BOOLEAN", "BOOLEAN", "boolean"),
    "iso": ("TIMESTAMP", "", None),
    "date": ("DATE", "DATE", {"type": "int", "logicalType": "date"}),
    "timestamp": ("TIMESTAMP", "TIMESTAMP", {"type": "long", "logicalType": "timestamp-millis"}),
    "ints": ("INT[]", "ARRAY<INT>", array("int")),
    "texts": ("VARCHAR[]", "ARRAY<STRING>", array("string")),
    "map": ("MAP(VARCHAR, INT)", "MAP<STRING, INT>", {"type": "map", "values": ["null", "int"]}),
    "items": (
        "STRUCT(sku VARCHAR, qty INT)[]",
        "ARRAY<STRUCT<sku STRING, qty INT>>",
        array(record("Item", sku="string", qty="int")),
    ),
    "struct": (
        "STRUCT(name VARCHAR, age INT, home STRUCT(city VARCHAR))",
        "STRUCT<name STRING, age INT, home STRUCT<city STRING>>",
        record("Who", name="string", age="int", home=record("Home", city="string")),
    ),
}


def declaration(table: Table) -> str:
    columns = ", ".join(f"{name} {TYPES[kind][1]}" for name, kind in table.columns.items())
    return f"CREATE STREAM {table.name} ({columns}) WITH (KAFKA_TOPIC='{table.name}', VALUE_FORMAT='JSON');"


def in_utc(text: str) -> datetime:
    """Returns the time of a text in ISO 8601, without a zone as DuckDB gives it."""
    time = datetime.fromisoformat(text)
    return time.astimezone(UTC).replace(tzinfo=None) if time.tzinfo else time


def as_in_streams(value: object) -> object:
    """Returns the JSON of a declared type. These decimals are short enough to pass as floats."""
    if isinstance(value, datetime):
        return (value - EPOCH) // timedelta(milliseconds=1)
    if isinstance(value, date):
        return (value - EPOCH.date()).days
    assert isinstance(value, Decimal), value
    return float(value)


class Loader:
    def __init__(
        self, bootstrap: str, registry: str, database: DuckDBPyConnection, folder: Path
    ) -> None:
        self.registry, self.database, self.folder = registry, database, folder
        config: dict[str, str | int] = {"bootstrap.servers": bootstrap, "log_level": 4}
        self.admin = AdminClient({**config})
        self.producer = Producer({**config, "enable.idempotence": True})

    def load(self, table: Table, rows: list[Row], chance: random.Random) -> None:
        topic = NewTopic(table.name, PARTITIONS, config={"retention.ms": "-1"})
        self.admin.create_topics([topic])[table.name].result()
        values = (
            self.avro(table, rows)
            if table.format == "avro"
            else [self.json(row, chance) for row in rows]
        )
        ends, placed, errors = [0] * PARTITIONS, [], []
        for row, value in zip(rows, values):
            partition, time = (
                chance.randrange(PARTITIONS),
                FIRST_RECORD_MS + 1000 * chance.randrange(45),
            )
            self.producer.produce(
                table.name,
                value,
                partition=partition,
                timestamp=time,
                on_delivery=lambda error, _: errors.append(error),
            )
            placed.append(
                row | {"rowtime": time, "rowpartition": partition, "rowoffset": ends[partition]}
            )
            ends[partition] += 1
        assert self.producer.flush(300) == 0 and not any(errors), (
            f"{table.name} lacks records: {set(errors)}"
        )
        self.insert(table, placed)

    def json(self, row: Row, chance: random.Random) -> bytes:
        """Leaves out half of the fields that are NULL."""
        fields = {
            name: value for name, value in row.items() if value is not None or chance.random() < 0.5
        }
        return json.dumps(
            fields, default=as_in_streams, ensure_ascii=chance.random() < 0.5
        ).encode()

    def avro(self, table: Table, rows: list[Row]) -> list[bytes]:
        schema = record("Row", **{name: TYPES[kind][2] for name, kind in table.columns.items()})
        request = urllib.request.Request(
            f"{self.registry}/subjects/{table.name}-value/versions",
            json.dumps({"schema": json.dumps(schema)}).encode(),
            {"Content-Type": "application/json"},
        )
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request) as response:
            header = b"\0" + json.load(response)["id"].to_bytes(4)
        parsed, values = fastavro.parse_schema(schema), []
        for row in rows:
            out = io.BytesIO()
            fastavro.schemaless_writer(out, parsed, row)
            values.append(header + out.getvalue())
        return values

    def insert(self, table: Table, rows: list[Row]) -> None:
        types = {name: TYPES[kind][0] for name, kind in table.columns.items()}
        types |= {"rowtime": "BIGINT", "rowpartition": "INT", "rowoffset": "BIGINT"}
        for name, kind in table.columns.items():
            if kind == "int" and table.format == "guessed":
                types[name] = "BIGINT"
            elif kind == "iso":
                types[f"{name}_text"] = "VARCHAR"
                for row in rows:
                    row[f"{name}_text"], row[name] = row[name], row[name] and in_utc(row[name])
            elif kind == "huge":
                for row in rows:
                    row[name] = row[name] and str(row[name])
        path = self.folder / f"{table.name}.jsonl"
        path.write_text("".join(json.dumps(row, default=str) + "\n" for row in rows))
        self.database.execute(
            f"CREATE TABLE {table.name} AS FROM read_json(?, columns = {types})", [str(path)]
        )
