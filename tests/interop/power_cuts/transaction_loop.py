"""Runs transactions with librdkafka, which uses transaction version 1; see `producers`.

Arguments: bootstrap servers, transactional id, number of the first transaction.
"""

import os
import random
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

VALUE = b"x" * 4000
PARTITIONS = [("busy", 0)] * 4 + [("busy", 1)] * 4 + [("quiet", 0)]
SEND_OFFSET_SECONDS = 30


def report(line: str) -> None:
    # One write, so that a line of librdkafka's log cannot split it.
    os.write(sys.stdout.fileno(), f"{line}\n".encode())


def retry(call: Callable[[], object]) -> None:
    """Repeats a call while its error is retriable, as librdkafka's manual asks."""
    while True:
        try:
            call()
            return
        except KafkaException as error:
            if not error.args[0].retriable():
                raise


def send_offset(producer: Producer, consumer: Consumer, offset: int) -> None:
    """Raises TimeoutError if the call hangs, after which the producer is unusable.

    librdkafka 2.16 ignores the call's timeout if the group's coordinator was recently missing from
    the metadata, because it waits for a connection that it has closed. Apache Kafka triggers that too.
    """
    offsets = [TopicPartition("quiet", 0, offset)]
    send = partial(producer.send_offsets_to_transaction, offsets, consumer.consumer_group_metadata())

    executor = ThreadPoolExecutor(1)
    try:
        executor.submit(retry, send).result(SEND_OFFSET_SECONDS)
    finally:
        executor.shutdown(wait=False)


def run_transaction(producer: Producer, consumer: Consumer, name: str, number: int) -> None:
    report(f"begin {number}")
    producer.begin_transaction()
    try:
        for index, (topic, partition) in enumerate(PARTITIONS):
            producer.produce(topic, VALUE, f"{name}:{number}:{index}", partition)
        send_offset(producer, consumer, number)
        producer.flush()

        if number % 5 != 0:
            report(f"committing {number}")
            retry(producer.commit_transaction)
            report(f"committed {number}")
            return
    except KafkaException as error:
        report(f"error {error}")

    # This fails after a fatal error.
    retry(producer.abort_transaction)
    report(f"aborted {number}")


def main() -> None:
    bootstrap, name, first_number = sys.argv[1:]
    settings = {"bootstrap.servers": bootstrap, "reconnect.backoff.max.ms": 1000, "log_level": 2}
    consumer = Consumer({**settings, "group.id": name})
    producer = Producer({**settings, "transactional.id": name})

    number = int(first_number)
    try:
        retry(producer.init_transactions)
        while True:
            run_transaction(producer, consumer, name, number)
            number += 1
            time.sleep(random.uniform(0, 0.15))
    except (KafkaException, TimeoutError) as error:
        report(f"fatal {error!r}")

    # librdkafka 2.16 can crash while it destroys a producer that has failed, so start anew instead.
    time.sleep(0.5)
    os.execv(sys.executable, [sys.executable, __file__, bootstrap, name, str(number + 1)])


if __name__ == "__main__":
    main()
