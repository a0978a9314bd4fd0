"""Prints Avro records as JSON lines with confluent-kafka, for benches/schema-registry.

avro_consumer.py BOOTSTRAP REGISTRY_URL TOPIC COUNT
"""

import json
import sys

from confluent_kafka import OFFSET_BEGINNING, Consumer, TopicPartition
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer
from confluent_kafka.serialization import MessageField, SerializationContext

bootstrap, url, topic, count = sys.argv[1:]
decode = AvroDeserializer(SchemaRegistryClient({"url": url}))
context = SerializationContext(topic, MessageField.VALUE)
consumer = Consumer(
    {"bootstrap.servers": bootstrap, "group.id": "bench", "enable.auto.commit": False}
)
consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
left = int(count)
while left:
    messages = consumer.consume(min(left, 1000), 30)
    assert messages, f"{left} records did not arrive"
    sys.stdout.writelines(f"{json.dumps(decode(it.value(), context))}\n" for it in messages)
    left -= len(messages)
consumer.close()
