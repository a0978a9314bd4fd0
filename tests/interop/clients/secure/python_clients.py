"""confluent-kafka or kafka-python, as the argument says; ../../security_clients.py describes the input and the output."""
import contextlib, itertools, json, sys, time, types

import confluent_kafka, kafka
from kafka.net.sasl.oauth import AbstractTokenProvider


def confluent(case):
    """Produces, and then yields the key and the value of each record in the topic."""
    errors = []
    producer = confluent_kafka.Producer(case.librdkafka | {"error_cb": errors.append})
    for _ in range(case.count):
        producer.produce(case.topic, case.value, case.name, on_delivery=lambda error, _: error and errors.append(error))
        while producer.flush(0.1) and not errors:
            pass
        if errors:
            raise confluent_kafka.KafkaException(errors)
        time.sleep(case.pauseMs / 1000)
    with contextlib.closing(confluent_kafka.Consumer(case.librdkafka | {"group.id": case.name, "fetch.wait.max.ms": 10})) as consumer:
        consumer.assign([confluent_kafka.TopicPartition(case.topic, 0, 0)])
        while True:
            record = consumer.poll()
            if record.error():
                raise confluent_kafka.KafkaException(record.error())
            yield record.key(), record.value()


def kafka_python(case):
    """Does the same as `confluent`."""
    class Tokens(AbstractTokenProvider):
        def token(self):
            return case.jwt

    options = dict(bootstrap_servers=case.bootstrap, security_protocol=case.protocol, ssl_cafile=case.ca or None,
                   ssl_certfile=case.certificate or None, ssl_keyfile=case.certificate or None, sasl_mechanism=case.mechanism or None,
                   sasl_plain_username=case.user, sasl_plain_password=case.password, sasl_oauth_token_provider=Tokens())
    # kafka-python repeats a refused login until this time is over.
    options["bootstrap_timeout_ms"] = 3000 if case.password.startswith("wrong") else 60_000
    with contextlib.closing(kafka.KafkaProducer(**options)) as producer:
        for _ in range(case.count):
            producer.send(case.topic, case.value.encode(), case.name.encode()).get(60)
            time.sleep(case.pauseMs / 1000)
    with contextlib.closing(kafka.KafkaConsumer(case.topic, auto_offset_reset="earliest", fetch_max_wait_ms=10, **options)) as consumer:
        yield from ((record.key, record.value) for record in consumer)


client = {"confluent": confluent, "kafka-python": kafka_python}[sys.argv[1]]
for case in (types.SimpleNamespace(**fields) for fields in json.load(sys.stdin)):
    try:
        with contextlib.closing(client(case)) as records:
            own = (value.decode() for key, value in records if key.decode() == case.name)
            print(list(itertools.islice(own, case.count)).count(case.value))
    except (confluent_kafka.KafkaException, kafka.errors.KafkaError) as error:
        print(repr(error))
