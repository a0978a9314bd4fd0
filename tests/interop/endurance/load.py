"""The clients of run. Each job repeats its round at a steady rate, in its own thread.

A wrong result fails the run. Another error may come from a busy machine, so a job fails only if a
tenth of its rounds have one, or if it cannot complete a round at the end.
"""

import contextlib
import http.cookiejar
import itertools
import json
import logging
import random
import re
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass

from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    KafkaError,
    KafkaException,
    Message,
    Producer,
    TopicPartition,
)
from confluent_kafka.admin import AdminClient, NewTopic
from operations.desk import CONNECT, CONSOLE, METRICS, REGISTRY, SQL, retry

from endurance.nodes import Site

#: Only a hang reaches this.
LIMIT_SECONDS = 240
PARTITIONS = 3
#: alice may use the topics and the groups that begin with shop-.
NUMBERS, TRANSACTIONS, COMPACTED, VISITS, VIEWS = "numbers", "transactions", "compacted", "shop-visits", "views"
COMPACTED_KEYS = 500
#: By this round, the job `remote reads` has read records that are only in the bucket.
ROUNDS_UNTIL_REMOTE = 20
JSON_VALUES = {
    "key.converter": "org.apache.kafka.connect.storage.StringConverter",
    "value.converter": "org.apache.kafka.connect.json.JsonConverter",
    "value.converter.schemas.enable": "false",
}


class WrongResult(Exception):
    """The cluster has done what no delay explains."""


def expect(condition: object, problem: str) -> None:
    if not condition:
        raise WrongResult(problem)


def until(condition: Callable[[], object], what: str) -> None:
    """Repeats a condition, which itself waits for a moment."""
    end = time.monotonic() + LIMIT_SECONDS
    while not condition():
        assert time.monotonic() < end, f"waited {LIMIT_SECONDS} s for {what}"


def poll(consumer: Consumer, seconds: float = 1) -> list[Message]:
    messages = consumer.consume(1000, seconds)
    # The consumer recovers from an error. If it skips records, the checks find that.
    for message in messages:
        if message.error():
            logging.getLogger("clients").warning("%s: %s", message.topic(), message.error())
    return [message for message in messages if not message.error()]


def number(message: Message) -> int:
    return int(message.value().split(b" ", 1)[0])


def node(round: int) -> int:
    return round % 3 + 1


@dataclass
class Job:
    name: str
    seconds: float
    #: Takes the number of the round.
    action: Callable[[int], None]
    passed: int = 0
    failed: int = 0
    wrong_result: str = ""

    def run(self, say: Callable[[str], None]) -> None:
        for round in itertools.count():
            start = time.monotonic()
            try:
                self.action(round)
                self.passed += 1
            except WrongResult as error:
                self.wrong_result = str(error)
                print(f"FAILED  endurance: {self.name}: {error}\n", end="", flush=True)
                return
            except Exception as error:  # noqa: BLE001 (it is counted)
                self.failed += 1
                say(f"{self.name}, round {round}: {error!r:.600}")
            time.sleep(max(0, start + self.seconds - time.monotonic()))


class Load:
    def __init__(self, site: Site, say: Callable[[str], None]) -> None:
        self.site, self.say = site, say
        self.passwords = {"admin": site.password(), "alice": site.password("alice.properties")}
        logging.basicConfig(filename=site.logs / "clients.log", format="%(asctime)s %(message)s")

        self.admin = AdminClient(self.settings())
        for topic in (NUMBERS, TRANSACTIONS, VISITS, VIEWS):
            self.create(topic)
        self.create(COMPACTED, {"cleanup.policy": "compact"})
        self.start_pipeline()

        self.producer = self.new_producer()
        self.transactional = self.new_producer({"transactional.id": "steady", "transaction.timeout.ms": 600_000})
        self.transactional.init_transactions(LIMIT_SECONDS)
        self.readers = {topic: self.reader(topic) for topic in (NUMBERS, TRANSACTIONS)}
        #: For each partition, how many records were acknowledged, and how many of them were read.
        self.written = {topic: [0] * PARTITIONS for topic in self.readers}
        self.read = {topic: [0] * PARTITIONS for topic in self.readers}
        self.compacting_producer = self.new_producer()
        self.latest: dict[bytes, bytes | None] = {}
        self.counted_views = 0

        self.jobs = [
            Job("numbers", 0.5, self.write_numbers),
            Job("numbers' reader", 1, lambda _: self.read_on(NUMBERS)),
            Job("transactions", 2, self.write_transaction),
            Job("transactions' reader", 1, lambda _: self.read_on(TRANSACTIONS)),
            Job("compaction", 2, self.update_keys),
            Job("remote reads", 20, self.read_oldest),
            Job("new producers", 4, self.produce_once),
            Job("classic groups", 30, lambda round: self.join_and_leave("classic", round)),
            Job("consumer groups", 30, lambda round: self.join_and_leave("consumer", round)),
            Job("new topics", 25, self.use_new_topic),
            Job("failed logins", 15, self.fail_to_log_in),
            Job("registry", 5, self.use_registry),
            Job("connect", 30, self.use_connect),
            Job("sql", 20, self.use_sql),
            Job("ad-hoc sql", 60, self.query_ad_hoc),
            Job("console", 15, self.use_console),
            Job("metrics", 10, lambda round: self.scrape(node(round))),
        ]
        for job in self.jobs:
            threading.Thread(target=job.run, args=[say], daemon=True).start()

    def finish(self) -> list[str]:
        """Waits for a further round of each job and for the readers, and returns what is wrong."""
        before = [job.passed for job in self.jobs]
        written = {topic: list(counts) for topic, counts in self.written.items()}

        def pending() -> list[str]:
            jobs = [job for job, passed in zip(self.jobs, before) if job.passed == passed and not job.wrong_result]
            return [f"{job.name} completes no round" for job in jobs] + [
                f"{read} of {count} acknowledged records of {topic}-{partition} were read"
                for topic, counts in written.items()
                for partition, (count, read) in enumerate(zip(counts, self.read[topic]))
                if read < count
            ]

        end = time.monotonic() + LIMIT_SECONDS
        while (problems := pending()) and time.monotonic() < end:
            time.sleep(1)

        for job in self.jobs:
            self.say(f"{job.name}: {job.passed} rounds, and {job.failed} with an error")
            if job.wrong_result:
                problems.append(f"{job.name}: {job.wrong_result}")
            if 10 * job.failed > job.passed + job.failed:
                problems.append(f"{job.name} had an error in {job.failed} rounds")
        self.say(f"records that were read once and in order: {({it: sum(self.read[it]) for it in self.read})}")
        return problems

    # Clients

    def settings(self, user: str = "admin") -> dict[str, object]:
        return {
            "bootstrap.servers": "kafka-1:9092,kafka-2:9092,kafka-3:9092",
            "security.protocol": "SASL_SSL",
            "ssl.ca.location": str(self.site.home / "cluster/admin/ca.pem"),
            "sasl.mechanism": "SCRAM-SHA-512",
            "sasl.username": user,
            "sasl.password": self.passwords[user],
            "client.id": f"client-{random.getrandbits(48):x}",
            "logger": logging.getLogger("clients"),
        }

    def new_producer(self, settings: dict[str, object] | None = None, user: str = "admin") -> Producer:
        """Returns an idempotent producer. Outside a transaction it never gives up on a record."""
        own = settings or {"delivery.timeout.ms": 0}
        return Producer(self.settings(user) | {"enable.idempotence": True, "linger.ms": 50} | own)

    def reader(self, topic: str, offsets: dict[int, int] | None = None) -> Consumer:
        """Returns a consumer of committed records that joins no group, so no rebalance repeats any."""
        own = {"group.id": "unused", "enable.auto.commit": False, "auto.offset.reset": "earliest", "check.crcs": True}
        consumer = Consumer(self.settings() | own | {"isolation.level": "read_committed", "queued.min.messages": 1000})
        offsets = offsets or dict.fromkeys(range(PARTITIONS), OFFSET_BEGINNING)
        consumer.assign([TopicPartition(topic, *place) for place in offsets.items()])
        return consumer

    def create(self, topic: str, config: dict[str, str] | None = None) -> None:
        new = NewTopic(topic, PARTITIONS, config=config or {})
        self.admin.create_topics([new], request_timeout=LIMIT_SECONDS)[topic].result()

    # Records that are checked

    def write_numbers(self, _: int) -> None:
        """Writes records whose number is the offset that they must get."""
        reports = []
        for partition, first in enumerate(self.written[NUMBERS]):
            for offset in range(first, first + 8):
                value = b"%d %s" % (offset, random.randbytes(1000))
                self.producer.produce(NUMBERS, value, partition=partition, on_delivery=lambda *it: reports.append(it))
        self.producer.flush()

        for error, message in reports:
            expect(not error, f"a write has failed: {error}")
            expect(message.offset() == number(message), f"record {number(message)} got offset {message.offset()}")
            self.written[NUMBERS][message.partition()] += 1

    def write_transaction(self, round: int) -> None:
        """Writes the next number to each partition. Every fifth transaction writes -1, and aborts."""
        producer, counts, is_aborted = self.transactional, self.written[TRANSACTIONS], round % 5 == 4
        producer.begin_transaction()
        try:
            for partition, count in enumerate(counts):
                producer.produce(TRANSACTIONS, b"%d" % (-1 if is_aborted else count), partition=partition)
            producer.flush()
            # Without a timeout, these calls retry until the outcome is known.
            if is_aborted:
                producer.abort_transaction()
            else:
                producer.commit_transaction()
                counts[:] = [count + 1 for count in counts]
        except KafkaException as error:
            expect(error.args[0].txn_requires_abort(), f"a transaction has failed: {error}")
            producer.abort_transaction()
            raise

    def read_on(self, topic: str) -> None:
        for message in poll(self.readers[topic]):
            partition, found = message.partition(), number(message)
            due = self.read[topic][partition]
            expect(found == due, f"{topic}-{partition} has {found} at offset {message.offset()}, and not {due}")
            self.read[topic][partition] += 1

    def update_keys(self, round: int) -> None:
        """Overwrites and deletes keys, and now and then reads the whole topic."""
        errors = []
        for index in random.sample(range(COMPACTED_KEYS), 20):
            key, value = b"%d" % index, None if random.random() < 0.1 else random.randbytes(100)
            self.compacting_producer.produce(COMPACTED, value, key, on_delivery=lambda error, _: errors.append(error))
            self.latest[key] = value
        self.compacting_producer.flush()
        expect(not any(errors), f"a write has failed: {errors}")
        if round % 30 != 29:
            return

        stored, ends = {}, set()
        for partition in range(PARTITIONS):
            self.compacting_producer.produce(COMPACTED, b"%d" % round, b"end", partition=partition)
        self.compacting_producer.flush()

        def is_at_end() -> bool:
            for message in poll(consumer):
                stored[message.key()] = message.value()
                if (message.key(), message.value()) == (b"end", b"%d" % round):
                    ends.add(message.partition())
            return len(ends) == PARTITIONS

        with contextlib.closing(self.reader(COMPACTED)) as consumer:
            until(is_at_end, "the end of the compacted topic")
        wrong = [key for key, value in self.latest.items() if stored.get(key) != value]
        expect(not wrong, f"these keys lack their last value: {wrong}")

    def read_oldest(self, round: int) -> None:
        """Reads from the older half of a partition, which soon is only in the bucket."""
        partition, messages = round % PARTITIONS, []
        low, high = self.readers[NUMBERS].get_watermark_offsets(TopicPartition(NUMBERS, partition), LIMIT_SECONDS)
        with contextlib.closing(self.reader(NUMBERS, {partition: random.randint(low, (low + high) // 2)})) as consumer:
            until(lambda: messages.extend(poll(consumer)) or len(messages) >= 100, "old records")
        for message in messages:
            expect(number(message) == message.offset(), f"offset {message.offset()} has record {number(message)}")

        if round == ROUNDS_UNTIL_REMOTE:
            metrics = retry(lambda: "".join(map(self.scrape, (1, 2, 3))), "the metrics")
            counts = re.findall(r"^\w*remotefetchbytes\S* (\S+)$", metrics, re.MULTILINE | re.IGNORECASE)
            expect(any(map(float, counts)), "no node has read from the bucket")

    # Clients that come and go

    def produce_once(self, round: int) -> None:
        """Writes with a new producer id, and every fourth time with a new transactional id."""
        if round % 4:
            self.deliver(self.new_producer(user="alice"), VISITS, round)
            return
        producer = self.new_producer({"transactional.id": f"once-{round}"})
        producer.init_transactions(LIMIT_SECONDS)
        producer.begin_transaction()
        self.deliver(producer, VISITS, round)
        producer.commit_transaction(LIMIT_SECONDS)

    def deliver(self, producer: Producer, topic: str, round: int) -> None:
        errors, partition = [], round % PARTITIONS
        producer.produce(topic, b"value", b"key", partition, on_delivery=lambda error, _: errors.append(error))
        producer.flush(LIMIT_SECONDS)
        assert errors == [None], f"the write to {topic} ended with {errors}"

    @contextlib.contextmanager
    def member(self, protocol: str, group: str) -> Iterator[Consumer]:
        own = {"group.protocol": protocol, "group.id": group, "auto.offset.reset": "earliest"}
        with contextlib.closing(Consumer(self.settings("alice") | own)) as consumer:
            consumer.subscribe([VISITS])
            yield consumer

    def join_and_leave(self, protocol: str, round: int) -> None:
        """Two members share a group, and commit as they leave. Every other group is a new one."""
        group = f"shop-{protocol}-{round if round % 2 else 'lasting'}"
        with self.member(protocol, group) as first:
            until(lambda: poll(first), f"a record in {group}")
            with self.member(protocol, group) as second:
                until(lambda: [poll(first, 0.5), poll(second, 0.5)] and second.assignment(), f"a rebalance of {group}")

    def use_new_topic(self, round: int) -> None:
        """Every other topic is compacted. The others roll at once, so some have a remote segment."""
        topic = f"shop-new-{round}"
        self.create(topic, {"cleanup.policy": "compact"} if round % 2 else {"remote.upload.interval.ms": "1000"})
        try:
            self.deliver(self.new_producer(user="alice"), topic, round)
            time.sleep(15)
        finally:
            self.admin.delete_topics([topic], request_timeout=LIMIT_SECONDS)[topic].result()

    def fail_to_log_in(self, round: int) -> None:
        codes = []
        own = {"sasl.password": "mistyped", "error_cb": lambda error: codes.append(error.code())}
        own |= {"sasl.username": f"unknown-{round}"} if round % 2 else {}
        producer = Producer(self.settings("alice") | own | {"log_level": 0})
        until(lambda: producer.poll(0.2) >= 0 and KafkaError._AUTHENTICATION in codes, "the rejection of a login")

    # The services

    def start_pipeline(self) -> None:
        """A connector generates page views, and a persistent query counts them for each user."""
        source = {"connector.class": "DatagenConnector", "kafka.topic": VIEWS, "quickstart": "pageviews"}
        source |= JSON_VALUES | {"max.interval": "500"}
        retry(lambda: self.site.request(1, CONNECT, "connectors/views/config", source, "PUT"), "the connector")
        for statement in (
            f"CREATE STREAM IF NOT EXISTS views (userid STRING) WITH (KAFKA_TOPIC='{VIEWS}', VALUE_FORMAT='JSON');",
            "CREATE TABLE IF NOT EXISTS counts AS SELECT userid, COUNT(*) AS n FROM views GROUP BY userid;",
        ):
            retry(lambda it=statement: self.site.request(1, SQL, "ksql", {"ksql": it}), statement)

    def use_registry(self, round: int) -> None:
        subject = f"subjects/subject-{round}"
        schema = json.dumps({"type": "record", "name": f"Record{round}", "fields": [{"name": "n", "type": "long"}]})
        id = json.loads(self.site.request(node(round), REGISTRY, f"{subject}/versions", {"schema": schema}))["id"]
        stored = retry(lambda: self.site.request(node(round + 1), REGISTRY, f"schemas/ids/{id}"), f"schema {id}")
        expect(f"Record{round}" in stored, f"schema {id} is {stored}")
        for path in (subject, f"{subject}?permanent=true"):
            self.site.request(node(round), REGISTRY, path, method="DELETE")

    def use_connect(self, round: int) -> None:
        """Runs a sink for a while, beside the source that always runs."""

        def expect_running(name: str) -> None:
            status = json.loads(self.site.request(node(round), CONNECT, f"connectors/{name}/status"))
            assert [task["state"] for task in status["tasks"]] == ["RUNNING"], status

        sink = {"connector.class": "FileStreamSink", "topics": VIEWS, "file": "/dev/null", **JSON_VALUES}
        self.site.request(node(round), CONNECT, "connectors/sink/config", sink, "PUT")
        for name in ("views", "sink"):
            retry(lambda name=name: expect_running(name), f"the connector {name}")
        time.sleep(15)
        self.site.request(node(round), CONNECT, "connectors/sink", method="DELETE")

    def use_sql(self, round: int) -> None:
        """Runs a push query, and a pull query that shows whether the persistent query advances."""

        def rows(sql: str) -> list[list[object]]:
            lines = self.site.request(node(round), SQL, "query-stream", {"sql": sql}).splitlines()
            found = [json.loads(line) for line in lines[1:]]
            assert all(isinstance(row, list) for row in found), found
            return found

        def expect_more() -> None:
            count = sum(row[0] for row in rows("SELECT n FROM counts;"))
            assert count > self.counted_views, f"the count is {count} after {self.counted_views}"
            self.counted_views = count

        assert len(rows("SELECT userid FROM views EMIT CHANGES LIMIT 3;")) == 3
        retry(expect_more, "the persistent query")

    def query_ad_hoc(self, _: int) -> None:
        assert "User_" in self.site.ask(f"ottla sql 'SELECT userid, COUNT(*) FROM {VIEWS} GROUP BY userid'")

    def use_console(self, round: int) -> None:
        cookies, headers = http.cookiejar.CookieJar(), {}
        user = "alice" if round % 2 else "admin"

        def call(route: str, **body: str) -> str:
            return self.site.request(node(round), CONSOLE, f"api/{route}", body, headers=headers, cookies=cookies)

        headers["x-ottla-key"] = json.loads(call("login", user=user, password=self.passwords[user]))["key"]
        for route in ("overview", "topics", "groups"):
            call(route)
        assert VISITS in call("topic", topic=VISITS)
        call("logout")

    def scrape(self, id: int) -> str:
        login = "prometheus:" + (self.site.home / "cluster/admin/metrics-password").read_text()
        return self.site.request(id, METRICS, "metrics", login=login)
