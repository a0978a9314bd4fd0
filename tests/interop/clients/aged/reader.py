"""Reads with librdkafka or kafka-python; see aged/readers.py."""

import sys

import confluent_kafka
import kafka


def librdkafka(bootstrap, topic, offset):
    settings = {"group.id": "aged", "enable.auto.commit": False, "auto.offset.reset": "error", "check.crcs": True}
    consumer = confluent_kafka.Consumer({"bootstrap.servers": bootstrap, **settings})
    consumer.assign([confluent_kafka.TopicPartition(topic, 0, offset)])
    try:
        while True:
            message = consumer.poll()
            assert not message.error(), message.error()
            yield message.offset(), message.key(), message.value()
    finally:
        consumer.close()


def kafka_python(bootstrap, topic, offset):
    consumer = kafka.KafkaConsumer(bootstrap_servers=bootstrap, isolation_level="read_committed")
    partition = kafka.TopicPartition(topic, 0)
    consumer.assign([partition])
    consumer.seek(partition, offset)
    try:
        for message in consumer:
            yield message.offset, message.key, message.value
    finally:
        consumer.close()


def main(client, bootstrap, *positions):
    read = librdkafka if client == "librdkafka" else kafka_python
    for position in positions:
        topic, start = position.split(":")
        for offset, key, value in read(bootstrap, topic, int(start)):
            print(position, offset, key.decode(), (value or b"").decode(), flush=True)
            if key == b"last":
                break


if __name__ == "__main__":
    main(*sys.argv[1:])
