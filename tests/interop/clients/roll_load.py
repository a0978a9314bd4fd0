"""The load on a cluster whose nodes are replaced: `roll_load.py BOOTSTRAP TOPIC PARTITIONS`.

An idempotent producer writes rising numbers with acks=all, and a group reads them. For each line on
standard input the program waits until the group has read 100 more, and prints how many it has read.
At the end of the input it checks that this group and a new one have got each number once, in order.
"""

import sys
import threading
import time

from confluent_kafka import Consumer, Producer

bootstrap, topic, partitions = sys.argv[1], sys.argv[2], int(sys.argv[3])
common = {"bootstrap.servers": bootstrap, "log_level": 0, "reconnect.backoff.max.ms": 500}
ending, failures, sent = threading.Event(), [], []


def delivered(error, _message):
    if error:
        failures.append(error)


def write():
    producer = Producer({**common, "enable.idempotence": True, "message.timeout.ms": 120_000})
    while not ending.wait(0.005):
        number = len(sent)
        producer.produce(topic, str(number), partition=number % partitions, on_delivery=delivered)
        sent.append(number)
        producer.poll(0)
    producer.flush()


class Group(threading.Thread):
    def __init__(self, name):
        super().__init__(daemon=True)
        self.consumer = Consumer({**common, "group.id": name, "auto.offset.reset": "earliest"})
        #: By partition and offset, because a group may read a record again after a rebalance.
        self.read = {}
        self.is_over = False
        self.start()

    def run(self):
        self.consumer.subscribe([topic])
        while not self.is_over:
            message = self.consumer.poll(0.1)
            if message is not None and not message.error():
                place, number = (message.partition(), message.offset()), int(message.value())
                if self.read.setdefault(place, number) != number:
                    failures.append(f"{place} has changed to {number}")
        self.consumer.close()

    def wait_for(self, count):
        end = time.time() + 90
        while len(self.read) < count:
            assert time.time() < end, f"{len(self.read)} of {count} records were read; {failures[:3]}"
            time.sleep(0.01)


writer, group = threading.Thread(target=write, daemon=True), Group("during")
writer.start()
for _ in sys.stdin:
    group.wait_for(len(sent) + 100)
    print(len(group.read), flush=True)
ending.set()
writer.join()
expected = {(number % partitions, number // partitions): number for number in sent}
for reader in (group, Group("afterwards")):
    reader.wait_for(len(sent))
    reader.is_over = True
    reader.join()
    assert reader.read == expected, "records are lost, doubled or out of order"
assert not failures, failures[:3]
print(len(sent))
