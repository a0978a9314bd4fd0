"""Reads records and offsets as a `read_committed` application does."""

from collections import defaultdict
from functools import partial

from cluster import TOPICS, Cluster, wait_until
from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    ConsumerGroupTopicPartitions,
    IsolationLevel,
    TopicPartition,
)
from confluent_kafka.admin import OffsetSpec

#: An offset for each topic and partition.
Offsets = dict[tuple[str, int], int]


def end_offsets(cluster: Cluster, isolation: IsolationLevel) -> Offsets:
    """Returns the last stable offsets or the high watermarks, also of the internal topics."""
    topics = cluster.admin.list_topics(timeout=10).topics
    request = {
        TopicPartition(name, index): OffsetSpec.latest()
        for name, topic in topics.items()
        for index in topic.partitions
    }
    answers = cluster.admin.list_offsets(request, isolation_level=isolation, request_timeout=10)
    return {(key.topic, key.partition): answer.result().offset for key, answer in answers.items()}


def wait_for_stable_offsets(cluster: Cluster) -> Offsets:
    """Waits until the last stable offsets have reached the high watermarks, and returns those."""
    targets = wait_until(
        lambda: end_offsets(cluster, IsolationLevel.READ_UNCOMMITTED), "the high watermarks"
    )

    def is_stable(partition: tuple[str, int]) -> bool:
        return end_offsets(cluster, IsolationLevel.READ_COMMITTED)[partition] >= targets[partition]

    for partition in targets:
        wait_until(partial(is_stable, partition), f"the last stable offset of {partition}")
    return targets


def read_committed(cluster: Cluster, ends: Offsets) -> dict[tuple[str, int], list[int]]:
    """Returns the indexes of the visible records, by transactional id and transaction number.

    Reads until a record at or beyond each of `ends`, so the producers must be running.
    """
    settings = {"group.id": "reader", "enable.auto.commit": False, "isolation.level": "read_committed"}
    consumer = Consumer({**cluster.client_settings, **settings})
    unfinished = {(topic, index) for topic, index in ends if topic in TOPICS}
    consumer.assign([TopicPartition(topic, index, OFFSET_BEGINNING) for topic, index in unfinished])
    transactions = defaultdict(list)

    def read_more() -> bool:
        for message in consumer.consume(100_000, timeout=0.5):
            assert not message.error(), message.error()
            name, number, index = message.key().decode().split(":")
            transactions[name, int(number)].append(int(index))

            partition = (message.topic(), message.partition())
            if message.offset() >= ends[partition]:
                unfinished.discard(partition)
        return not unfinished

    try:
        wait_until(read_more, "a read_committed consumer to catch up")
    finally:
        consumer.close()
    return transactions


def group_offset(cluster: Cluster, group: str, topic: str, require_stable: bool) -> int:
    """Returns a group's offset in a topic's first partition, or a negative number if it has none."""

    def fetch() -> TopicPartition | None:
        request = [ConsumerGroupTopicPartitions(group, [TopicPartition(topic, 0)])]
        answers = cluster.admin.list_consumer_group_offsets(request, require_stable=require_stable)
        [partition] = answers[group].result().topic_partitions
        return None if partition.error else partition

    return wait_until(fetch, f"the offset of the group {group}").offset
