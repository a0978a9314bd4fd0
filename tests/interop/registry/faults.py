"""Kills and freezes three registries, and kills their broker, while clients register schemas.

Afterwards no id or version stands for two schemas, every registration that was acknowledged is
there, and all instances agree, also a new one that knows only the topic.
"""

import itertools
import json
import os
import random
import signal
import socket
import struct
import threading
import time

from harness import Apache, Ottla, Registry, sh, wait_for

GROUP = b"schema-registry"
#: The group is to miss a member soon.
BROKER = ["group.min.session.timeout.ms=1000", "offsets.topic.num.partitions=1"]
REGISTRY = ["kafkagroup.session.timeout.ms=2000", "kafkagroup.heartbeat.interval.ms=300"]
REGISTRY += ["schema.compatibility.level=none"]


def elected_port(broker):
    """Returns the port of the writer, from the assignments that DescribeGroups v0 shows."""
    request = struct.pack(">hhihih", 15, 0, 1, -1, 1, len(GROUP)) + GROUP
    with socket.create_connection(("127.0.0.1", broker.port), 10) as connection:
        connection.sendall(struct.pack(">i", len(request)) + request)
        with connection.makefile("rb") as answer:

            def number(size):
                return int.from_bytes(answer.read(size), "big", signed=True)

            def field(size):
                return answer.read(max(number(size), 0))

            answer.read(4 + 4 + 4 + 2)  # size, correlation id, number of groups, error
            _group, state, _type, _protocol = (field(2) for _ in range(4))
            if state != b"Stable":
                return None
            assert number(4) > 0
            _member, _client, _host, _metadata, assignment = map(field, (2, 2, 2, 4, 4))
    return (json.loads(assignment)["master_identity"] or {}).get("port")


def text(name):
    """Returns an Avro schema as the registry prints it."""
    return f'{{"type":"fixed","name":"{name}","size":1}}'


class Load:
    """Two threads for each registry. They share subjects, and now and then a schema."""

    def __init__(self, registries):
        self.registries, self.is_over = registries, threading.Event()
        #: The port, subject, schema and id of each registration that was answered with success.
        self.acknowledged, self.errors, self.numbers = [], [], itertools.count()
        self.threads = [
            threading.Thread(target=self.register, args=(it,), daemon=True) for it in registries * 2
        ]
        for thread in self.threads:
            thread.start()

    def register(self, registry):
        try:
            while not self.is_over.wait(random.uniform(0, 0.04)):
                number = next(self.numbers)
                subject = f"subject-{number // 40}-{random.randrange(3)}"
                schema = text(f"Shared{number // 20}" if number % 4 == 0 else f"Own{number}")
                path = f"/subjects/{subject}/versions"
                answer = registry.attempt("POST", path, {"schema": schema}, seconds=3)
                if answer:
                    self.acknowledged.append((registry.port, subject, schema, answer["id"]))
        except Exception as error:  # noqa: BLE001 (the thread of the test raises it)
            self.errors.append(error)

    def goes_on(self, registries):
        """Waits until each of these has acknowledged some more registrations."""
        start = len(self.acknowledged)

        def has_gone_on():
            assert not self.errors, repr(self.errors[0])
            for registry in registries:
                registry.check_alive()
            ports = [it[0] for it in self.acknowledged[start:]]
            return all(ports.count(it.port) >= 5 for it in registries)

        wait_for(has_gone_on, "registrations through each registry that runs", 120)

    def stop(self):
        self.is_over.set()
        for thread in self.threads:
            thread.join()


class Cluster:
    def __init__(self, suite, name, kind_of_broker):
        self.suite, self.name = suite, name
        self.broker = kind_of_broker(suite, name, *BROKER)
        self.registries = [self.launch(number) for number in range(3)]
        for registry in self.registries:
            registry.wait_until_ready()
        self.load = Load(self.registries)

    def launch(self, number):
        registry = Registry(self.suite, f"{self.name}-{number}")
        registry.configure(self.broker, *REGISTRY)
        registry.launch()
        return registry

    def writer(self):
        ports = {it.port: it for it in self.registries}
        found = []

        def is_elected():
            found.append(ports.get(elected_port(self.broker)))
            return found[-1]

        wait_for(is_elected, "a writer")
        return found[-1]

    def others(self, *gone):
        return [it for it in self.registries if it not in gone]

    def kill(self, *victims):
        for victim in victims:
            victim.process.kill()
            victim.process.wait()
        self.load.goes_on(self.others(*victims))
        for victim in victims:
            victim.launch()

    def kill_writer(self):
        self.kill(self.writer())

    def kill_follower(self):
        self.kill(random.choice(self.others(self.writer())))

    def kill_all(self):
        self.kill(*self.registries)

    def kill_broker(self):
        self.broker.stop(signal.SIGKILL)
        time.sleep(random.random())
        self.broker.launch(self.broker.process.args)
        self.broker.wait_until_listening()

    def freeze_writer(self):
        """The writer wakes up with requests waiting, after its successor has given ids."""
        writer = self.writer()
        writer.process.send_signal(signal.SIGSTOP)
        try:
            wait_for(lambda: self.writer() is not writer, "another writer")
            self.load.goes_on(self.others(writer))
        finally:
            writer.process.send_signal(signal.SIGCONT)

    def check(self):
        assert not self.load.errors, repr(self.load.errors[0])
        acknowledged = self.load.acknowledged
        check_ids([(schema, given) for _, _, schema, given in acknowledged])
        self.registries.append(self.launch("new"))
        self.registries[-1].wait_until_ready()
        views = []

        # Followers lag, and a request whose client gave up may still be under way.
        def agree():
            views[:] = map(view, self.registries)
            return all(it == views[0] for it in views)

        try:
            wait_for(agree, "the registries to agree", 30)
        except AssertionError as error:
            disputed = set.union(*views) - set.intersection(*views)
            raise AssertionError(f"{error}; not all have {sorted(disputed)[:5]}") from None
        stored = [(subject, schema, given) for subject, _, schema, given in views[0]]
        lost = {it[1:] for it in acknowledged} - set(stored)
        assert not lost, f"{len(lost)} acknowledged registrations are lost, such as {min(lost)}"
        assert len(set(stored)) == len(stored), "a subject has one schema as two versions"
        check_ids([it[1:] for it in stored])
        for _, schema, given in random.sample(stored, min(len(stored), 50)):
            for registry in self.registries:
                assert registry.ask("GET", f"/schemas/ids/{given}")["schema"] == schema
        self.suite.note(f"{len(acknowledged)} acknowledged, {len(stored)} versions stored")


def view(registry):
    """Returns the subject, version, schema and id of all that a registry has."""
    found = []
    while page := registry.ask("GET", f"/schemas?offset={len(found)}&limit=1000"):
        found += [(it["subject"], it["version"], it["schema"], it["id"]) for it in page]
    return set(found)


def check_ids(pairs):
    schemas, ids = {}, {}
    for schema, given in pairs:
        assert schemas.setdefault(given, schema) == schema, (
            f"the id {given} stands for {schemas[given]} and for {schema}"
        )
        assert ids.setdefault(schema, given) == given, (
            f"{schema} has the ids {ids[schema]} and {given}"
        )


def under_faults(suite, name, kind_of_broker, faults):
    cluster = Cluster(suite, name, kind_of_broker)
    try:
        cluster.load.goes_on(cluster.registries)
        for fault in faults:
            try:
                fault(cluster)
                cluster.load.goes_on(cluster.registries)
            except AssertionError as error:
                raise AssertionError(f"at {fault.__name__}: {error}") from None
        cluster.load.stop()
        cluster.check()
    finally:
        cluster.load.stop()
        for it in (*cluster.registries, cluster.broker):
            it.process.kill()


def after_compaction(suite):
    """The id of a deleted schema stays taken when the topic no longer has that schema."""
    broker = Ottla(suite, "registry-compaction", "log.cleaner.backoff.ms=100", *BROKER)
    registry = Registry(suite, "registry-compaction-registry")
    topic = ["--bootstrap-server", broker.bootstrap, "--topic", "_schemas"]
    settings = ["cleanup.policy=compact", "segment.ms=100", "min.cleanable.dirty.ratio=0"]
    words = [word for it in (*settings, "delete.retention.ms=0") for word in ("--config", it)]
    sh(suite.tool("kafka-topics"), *topic, "--create", "--partitions", "1", *words)
    registry.configure(broker, *REGISTRY)

    def start_and_register(name):
        registry.launch()
        registry.wait_until_ready()
        return registry.ask("POST", f"/subjects/{name}/versions", {"schema": text(name)})["id"]

    def is_compacted():
        # Only a new record closes a segment.
        registry.ask("PUT", "/config/other", {"compatibility": "FULL"})
        time.sleep(0.2)
        words = ["--from-beginning", "--exit-at-end", "--formatter-property", "print.key=true"]
        records = sh(suite.tool("kafka-console-consumer"), *topic, *words).splitlines()
        return not any('"SCHEMA"' in it and '"Deleted"' in it for it in records)

    deleted = start_and_register("Deleted")
    assert not is_compacted()
    registry.ask("DELETE", "/subjects/Deleted")
    registry.ask("DELETE", "/subjects/Deleted?permanent=true")
    wait_for(is_compacted, "compaction")
    registry.process.kill()
    registry.process.wait()
    assert start_and_register("Next") > deleted, f"the id {deleted} was given again"
    registry.process.kill()
    broker.stop()


def registry_faults(suite):
    suite.test("registry-id-after-compaction", lambda: after_compaction(suite))
    once = [Cluster.kill_writer, Cluster.freeze_writer, Cluster.kill_follower, Cluster.kill_broker]
    many = [*once, Cluster.kill_all] * suite.kills
    random.Random(os.environ.get("SEED", "1")).shuffle(many)
    for name, kind_of_broker, faults in (
        ("registry-faults-once", Ottla, once),
        ("registry-faults-on-ottla", Ottla, many),
        ("registry-faults-on-apache", Apache, many),
    ):
        suite.test(name, lambda it=(name, kind_of_broker, faults): under_faults(suite, *it))
