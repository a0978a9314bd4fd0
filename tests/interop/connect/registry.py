"""The converters for Avro, Protobuf and JSON Schema, with a registry and Confluent's Python client."""

import json
import sqlite3
from functools import partial

from harness import Ottla, sh, wait_for
from harness.connect import Worker
from harness.registry import Registry

CLASSES = {"avro": "avro.Avro", "protobuf": "protobuf.Protobuf", "json": "json.JsonSchema"}
#: Prints the first value of a topic.
READ = """
import json, sys
from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.schema_registry import SchemaRegistryClient, avro, json_schema
from confluent_kafka.serialization import SerializationContext
servers, url, topic = sys.argv[1:]
consumer = Consumer({"bootstrap.servers": servers, "group.id": topic})
consumer.assign([TopicPartition(topic, 0, 0)])
registry = SchemaRegistryClient({"url": url})
read = avro.AvroDeserializer(registry) if topic == "avro" else json_schema.JSONDeserializer(None, schema_registry_client=registry)
print(json.dumps(read(consumer.consume(1, 60)[0].value(), SerializationContext(topic, "value"))))
"""


def with_python(suite):
    """Rows go to a topic in each format, and on to a file. No row is skipped while the registry is away."""
    broker, registry = Ottla(suite, "converters-broker"), Registry(suite, "converters-registry")
    registry.configure(broker)
    worker = Worker(suite, "converters-worker", broker, "errors.restart.delay.max.ms=500")
    database = sqlite3.connect(worker.dir / "shop.db", isolation_level=None)
    database.execute("CREATE TABLE orders (id INTEGER PRIMARY KEY NOT NULL, note TEXT, price REAL)")
    database.execute("INSERT INTO orders VALUES (7, NULL, 1.5)")
    for topic, name in CLASSES.items():
        common = {"value.converter": f"io.confluent.connect.{name}Converter", "errors.tolerance": "all"}
        common |= {"value.converter.schema.registry.url": registry.url, "value.converter.max.retries": 0}
        common |= {"value.converter.optional.for.nullables": True} if topic == "protobuf" else {}
        source = {"connector.class": "JdbcSource", "connection.url": f"jdbc:sqlite:{worker.dir}/shop.db"}
        source |= {"mode": "incrementing", "incrementing.column.name": "id", "table.whitelist": "orders"}
        source |= {"transforms": "to", "transforms.to.type": "org.apache.kafka.connect.transforms.RegexRouter"}
        source |= {"transforms.to.regex": ".*", "transforms.to.replacement": topic, "topic.prefix": "x"}
        worker.put(f"to-{topic}", common | source)
        sink = {"connector.class": "FileStreamSink", "topics": topic, "file": str(worker.dir / topic)}
        worker.run(f"from-{topic}", common | sink)
    assert registry.url in worker.wait_for_failure("to-avro")
    registry.launch()
    for topic in CLASSES:
        file = worker.dir / topic
        wait_for(lambda file=file: file.read_text(), f"the row in {topic}")
        assert file.read_text() == "Struct{id=7,price=1.5}\n", file.read_text()
    for topic in ("avro", "json"):
        read = sh(suite.python(), "-c", READ, broker.bootstrap, registry.url, topic)
        assert json.loads(read) == {"id": 7, "note": None, "price": 1.5}, read


def connect_registry(suite):
    suite.test("connect-registry-with-python", partial(with_python, suite))
