"""Writes with `acks=all`, reads, and commits offsets, without transactions; see `plain_clients`.

Arguments: bootstrap servers, topic and group, a prefix for the values.
"""

import itertools
import os
import sys
import threading
import time

from confluent_kafka import (
    OFFSET_END,
    Consumer,
    KafkaError,
    Message,
    Producer,
    TopicPartition,
)

RECORD_INTERVAL_SECONDS = 0.005


def report(step: str, offset: int, value: bytes = b"-") -> None:
    # One write, so that the other thread cannot split the line.
    os.write(sys.stdout.fileno(), b"%s %d %s\n" % (step.encode(), offset, value))


def produce(producer: Producer, topic: str, prefix: str) -> None:
    def on_delivery(error: KafkaError | None, message: Message) -> None:
        if not error:
            report("acknowledged", message.offset(), message.value())

    for number in itertools.count():
        producer.produce(topic, f"{prefix}-{number}", on_delivery=on_delivery)
        producer.poll(0)
        time.sleep(RECORD_INTERVAL_SECONDS)


def consume(consumer: Consumer, topic: str) -> None:
    consumer.assign([TopicPartition(topic, 0, OFFSET_END)])
    while True:
        messages = [message for message in consumer.consume(100, 0.02) if not message.error()]
        for message in messages:
            report("read", message.offset(), message.value())

        if messages:
            [partition] = consumer.commit(messages[-1], asynchronous=False)
            if not partition.error:
                report("committed", partition.offset)


def main() -> None:
    bootstrap, topic, prefix = sys.argv[1:]
    settings = {"bootstrap.servers": bootstrap, "log_level": 0}
    producer = Producer({**settings, "enable.idempotence": True})
    consumer = Consumer({**settings, "group.id": topic, "enable.auto.commit": False})

    threading.Thread(target=produce, args=(producer, topic, prefix), daemon=True).start()
    consume(consumer, topic)


if __name__ == "__main__":
    main()
