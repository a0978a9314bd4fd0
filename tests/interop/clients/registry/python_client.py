"""confluent-kafka's serializers. The clients of the other languages have the same two verbs.

    write BOOTSTRAP URL TOPIC TYPE SCHEMA_FILE REFERENCES   sends each JSON line of its input
    read  BOOTSTRAP URL TOPIC TYPE COUNT SCHEMA_FILE        prints a JSON line for each record

TYPE is AVRO, PROTOBUF or JSON, and REFERENCES is JSON as in the REST API. SCHEMA_FILE.descriptors
has what protoc makes of a .proto file. With ID_IN_HEADER=1 this client names a schema by its GUID.
With the TYPE BYTES a line is an array of the bytes of a record, for those who have no Kafka client.
"""

import json
import os
import sys
from pathlib import Path

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka import schema_registry as sr
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import (
    ProtobufDeserializer,
    ProtobufSerializer,
)
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, json_format, message_factory

verb, bootstrap, url, topic, kind, *rest = sys.argv[1:]
registry = sr.SchemaRegistryClient({"url": url})


def order_class(descriptors):
    files = descriptor_pb2.FileDescriptorSet.FromString(descriptors).file
    return message_factory.GetMessages(files)["shop.Order"]


def write(file, references):
    in_header = {"schema.id.serializer": sr.header_schema_id_serializer}
    settings = in_header if os.environ.get("ID_IN_HEADER") else {}
    orders = [json.loads(line) for line in sys.stdin.buffer]
    if kind == "BYTES":
        serialize = lambda numbers, _context: bytes(numbers)
    elif kind == "PROTOBUF":
        # This serializer registers the imports itself, and sends descriptors instead of text.
        order = order_class(Path(f"{file}.descriptors").read_bytes())
        serialize = ProtobufSerializer(order, registry, settings)
        orders = [json_format.ParseDict(it, order()) for it in orders]
    else:
        references = [sr.SchemaReference(**it) for it in json.loads(references)]
        schema = sr.Schema(Path(file).read_text(), kind, references)
        serializer = AvroSerializer if kind == "AVRO" else JSONSerializer
        serialize = serializer(schema_registry_client=registry, schema_str=schema, conf=settings)
    producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True})
    for it in orders:
        context = SerializationContext(topic, MessageField.VALUE, [])
        producer.produce(topic, serialize(it, context), headers=context.headers)
    assert producer.flush(60) == 0


def read(count, file):
    if kind == "BYTES":
        deserialize = lambda data, _context: list(data)
    elif kind == "PROTOBUF":
        order = order_class(Path(f"{file}.descriptors").read_bytes())
        deserialize = ProtobufDeserializer(order, {}, registry)
    elif kind == "AVRO":
        deserialize = AvroDeserializer(registry)
    else:
        deserialize = JSONDeserializer(None, schema_registry_client=registry)
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": "python"})
    consumer.assign([TopicPartition(topic, 0, 0)])
    for record in consumer.consume(int(count), 60):
        context = SerializationContext(topic, MessageField.VALUE, record.headers())
        value = deserialize(record.value(), context)
        print(json.dumps(json_format.MessageToDict(value) if kind == "PROTOBUF" else value))
    consumer.close()


{"write": write, "read": read}[verb](*rest)
