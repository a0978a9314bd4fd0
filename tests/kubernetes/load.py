"""A verifying producer: numbered records with acks=all and idempotence, which are then read back."""

import collections
import contextlib
import threading
import time

from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

TOPIC, PARTITIONS = "verified", 6


class Load:
    """Remembers every record that a cluster has acknowledged, also in earlier cases."""

    def __init__(self, config, replicas=3):
        self.config = config | {"log_level": 0}
        self.sent, self.acknowledged = 0, set()
        admin = AdminClient(self.config)
        admin.create_topics([NewTopic(TOPIC, PARTITIONS, replicas)])[TOPIC].result()

    @contextlib.contextmanager
    def during(self, what, max_wait=None):
        """Writes 20 records per second while the block runs."""
        producer = Producer(self.config | {"enable.idempotence": True, "delivery.timeout.ms": 600_000})
        for partition in range(PARTITIONS):
            producer.produce(TOPIC, "-1", partition=partition)
        assert producer.flush(120) == 0, "the producer cannot write"
        waits, rejected, done = [], collections.Counter(), threading.Event()

        def delivered(error, record):
            if error:
                rejected[error.name()] += 1
            else:
                self.acknowledged.add(int(record.value()))
                waits.append((record.latency(), time.strftime("%T")))

        def write():
            while not done.wait(0.05):
                producer.produce(TOPIC, str(self.sent), partition=self.sent % PARTITIONS, on_delivery=delivered)
                self.sent += 1
                producer.poll(0)

        writer = threading.Thread(target=write)
        writer.start()
        try:
            yield
        finally:
            done.set()
            writer.join()
        assert producer.flush(180) == 0, "some writes still wait"

        longest, until = max(waits)
        print(f"        {what}: {len(waits)} records, the longest wait {longest:.2f} s until {until}", flush=True)
        assert not rejected, f"writes were rejected: {dict(rejected)}"
        self.expect_stored()
        assert max_wait is None or longest <= max_wait, f"a write waited longer than {max_wait} s"

    def expect_stored(self):
        settings = {"group.id": TOPIC, "enable.partition.eof": True, "enable.auto.commit": False}
        consumer = Consumer(self.config | settings)
        consumer.assign([TopicPartition(TOPIC, partition, 0) for partition in range(PARTITIONS)])
        read, ended, deadline = collections.Counter(), set(), time.time() + 120
        while len(ended) < PARTITIONS:
            assert time.time() < deadline, f"only the partitions {ended} were read to their end"
            for record in consumer.consume(1000, 0.5):
                if not record.error():
                    read[int(record.value())] += 1
                elif record.error().code() == KafkaError._PARTITION_EOF:
                    ended.add(record.partition())
        consumer.close()

        lost = sum(read[number] == 0 for number in self.acknowledged)
        repeated = sum(read[number] > 1 for number in self.acknowledged)
        assert not lost and not repeated, f"of {len(self.acknowledged)} records, {lost} are lost and {repeated} repeated"
