"""Reads with librdkafka's share consumer; see aged/share_readers.py."""

import sys

import confluent_kafka


def main(bootstrap: str, group: str, acquire_mode: str, *topics: str) -> None:
    assert acquire_mode == "batch_optimized", "librdkafka has no other mode"
    settings = {"bootstrap.servers": bootstrap, "group.id": group, "max.poll.records": 5, "check.crcs": True}
    consumer = confluent_kafka.ShareConsumer(settings)
    consumer.subscribe(list(topics))

    unfinished = set(topics)
    while unfinished:
        for message in consumer.poll(1):
            assert not message.error(), message.error()
            value = (message.value() or b"").decode()
            print(message.topic(), message.offset(), message.key().decode(), value, flush=True)
            if message.key() == b"last":
                unfinished.remove(message.topic())

    consumer.commit_sync()
    consumer.close()


if __name__ == "__main__":
    main(*sys.argv[1:])
