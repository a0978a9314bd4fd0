"""A librdkafka producer that runs through a cluster's outages, with a debug log."""

import logging
import threading

from harness import wait_for

TOPIC, PARTITIONS = "steady", 3


class SteadyProducer:
    def __init__(self, site):
        # Only the Python beside the machines has the library.
        from confluent_kafka import Producer

        # If a power cut loses acknowledged records, librdkafka takes the gap in its sequence for fatal.
        site.ask(f"ottla topics create {TOPIC} --partitions {PARTITIONS} --config flush.messages=1")
        log = logging.getLogger("librdkafka")
        log.setLevel(logging.DEBUG)
        handler = logging.FileHandler(site.logs / "librdkafka.log")
        handler.setFormatter(logging.Formatter("%(asctime)s %(message)s"))
        log.addHandler(handler)

        settings = {
            "bootstrap.servers": "kafka-1:9092,kafka-2:9092,kafka-3:9092",
            "security.protocol": "SASL_SSL",
            "ssl.ca.location": str(site.home / "cluster/admin/ca.pem"),
            "sasl.mechanism": "SCRAM-SHA-512",
            "sasl.username": "admin",
            "sasl.password": site.password(),
            "enable.idempotence": True,
            "message.timeout.ms": 10_000,
            "debug": "broker,metadata,topic,eos",
        }
        self.producer = Producer(settings, logger=log)
        self.acknowledged, self.is_over = [], threading.Event()
        self.thread = threading.Thread(target=self.produce, daemon=True)
        self.thread.start()

    def produce(self):
        def on_delivery(error, message):
            if not error:
                self.acknowledged.append(message.partition())

        while not self.is_over.wait(0.3):
            for partition in range(PARTITIONS):
                self.producer.produce(TOPIC, b"x", partition=partition, on_delivery=on_delivery)
            self.producer.poll(0)

    def goes_on(self):
        before = len(self.acknowledged)

        def has_written():
            assert self.thread.is_alive(), "the producer has failed"
            return len(set(self.acknowledged[before:])) == PARTITIONS

        wait_for(has_written, "librdkafka's write to each partition", 180, 0.2)

    def stop(self):
        self.is_over.set()
        self.thread.join()
        self.producer.purge()
        self.producer = None
