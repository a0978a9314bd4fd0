"""The clients of each language and our console tools read each other's records by schema.

Every schema refers to a second one. Each client writes to the one topic of a format, and then
each reads all of it.
"""

import copy
import json
import os
import random
from pathlib import Path

from harness import HERE, KAFKA, Apache, Ottla, Registry, Skip, sh

CLIENTS = Path(HERE, "clients/registry")
#: For each type of schema: the extension of its files, its name in the console tools, and the name
#: under which an order refers to its customer.
FORMATS = {
    "AVRO": ("avsc", "avro", "shop.Customer"),
    "PROTOBUF": ("proto", "protobuf", "customer.proto"),
    "JSON": ("json", "json-schema", "customer.json"),
}
TEXTS = ["Ada", "Zoë Ørsted", "東京", "🦦", 'a "quote" and \\', "tab\tline\n", "x" * 200]


class Topic:
    """A new topic for one format, with the schema of the customer registered."""

    def __init__(self, suite, broker, registry, kind):
        extension, self.tool, reference = FORMATS[kind]
        self.broker, self.registry, self.kind = broker, registry, kind
        self.name, self.file = f"orders-{extension}", f"{registry.file.parent}/order.{extension}"
        self.subject = f"{self.name}-value"
        schemas = CLIENTS / "schemas"
        Path(self.file).write_text((schemas / f"order.{extension}").read_text())
        if kind == "PROTOBUF":
            protoc = [suite.python(), "-m", "grpc_tools.protoc", f"-I{schemas}"]
            sh(*protoc, "--include_imports", f"-o{self.file}.descriptors", "order.proto")
        customer = {"schemaType": kind, "schema": (schemas / f"customer.{extension}").read_text()}
        registry.ask("POST", f"/subjects/{reference}/versions", customer)
        self.references = json.dumps([{"name": reference, "subject": reference, "version": 1}])
        words = ["--create", "--topic", self.name, "--partitions", "1"]
        sh(suite.tool("kafka-topics"), "--bootstrap-server", broker.bootstrap, *words)

    def as_bytes(self):
        topic = copy.copy(self)
        topic.kind = "BYTES"
        return topic

    def orders(self, writer, count):
        """Returns records in the form that most clients print. No field has Protobuf's default."""
        pick = random.Random(writer)
        for _ in range(count):
            order = {
                # JavaScript's numbers are exact up to 2^53, and its Avro doubles them.
                "number": pick.choice((1, -1)) * pick.randint(1, 2 ** pick.randint(1, 51)),
                "writer": writer,
                "customer": {"name": pick.choice(TEXTS)},
                "price": pick.uniform(1, 10) * 10 ** pick.randint(-8, 8),
                "paid": pick.random() < 0.5,
                "state": pick.choice(("OPEN", "SENT")),
                "sizes": pick.sample((0, -1, 64, 2**31 - 1, -(2**31)), pick.randint(1, 5)),
                "labels": {key: pick.choice(TEXTS) for key in pick.sample(TEXTS, 2)},
                "note": pick.choice((None, *TEXTS)),
            }
            if self.kind == "PROTOBUF":
                order["number"] = str(order["number"])
                order["placed"] = f"2013-01-{pick.randint(10, 31)}T05:15:00.250Z"
                del order["labels"]
                if order["note"] is None:
                    del order["note"]
            yield order


class Client:
    """A program with the verbs of clients/registry/python_client.py."""

    kinds = tuple(FORMATS)
    #: Whether it uses Avro's JSON encoding, in which a value of a union names its type.
    names_branches = False
    reads_headers = True

    def __init__(self, *command, **options):
        self.command, self.options = command, options

    def run(self, verb, topic, *words, **options):
        place = topic.broker.bootstrap, topic.registry.url, topic.name, topic.kind
        return sh(*self.command, verb, *place, *words, timeout=120, **self.options, **options)

    def write(self, topic, lines):
        self.run("write", topic, topic.file, topic.references, input=lines)

    def read(self, topic, count):
        return self.run("read", topic, str(count), topic.file)


class Python(Client):
    def __init__(self, suite, **options):
        super().__init__(suite.python(), CLIENTS / "python_client.py", **options)


class PythonWithGuids(Python):
    def __init__(self, suite):
        super().__init__(suite, env={**os.environ, "ID_IN_HEADER": "1"})


class JavaScript(Client):
    def __init__(self, suite):
        folder = suite.node_packages("registry/node")
        super().__init__("node", CLIENTS / "node/client.mjs", cwd=folder)


class Go(Client):
    def __init__(self, suite):
        super().__init__(suite.go_program("registry/go"))


class Java(Client):
    kinds, names_branches, reads_headers = ("AVRO",), True, False

    def __init__(self, suite):
        env = {**os.environ, "MORE_JARS": suite.jars("registry/java")}
        super().__init__(KAFKA, "program", CLIENTS / "java/RegistryClient.java", env=env)


class Rust(Client):
    """The crate schema_registry_converter. Its build takes a minute, so the gate leaves it out."""

    kinds, reads_headers = ("AVRO",), False

    def __init__(self, suite):
        suite.need("cargo")
        target = Path(suite.cache, "rust")
        sh("cargo", "build", "-q", "--locked", "--examples", "--target-dir", target, cwd=CLIENTS / "rust")
        super().__init__(target / "debug/examples/registry-client")
        self.carrier = suite.client(Python)

    def write(self, topic, lines):
        records = self.run("write", topic, input=lines)
        self.carrier.write(topic.as_bytes(), records.encode())

    def read(self, topic, count):
        return self.run("read", topic, input=self.carrier.read(topic.as_bytes(), count).encode())


class ConsoleTools(Client):
    """Ours, under Confluent's names and with Confluent's options."""

    names_branches = True

    def __init__(self, suite):
        self.suite = suite

    def words(self, topic, role, option, *properties):
        words = [self.suite.tool(f"kafka-{topic.tool}-console-{role}"), "--topic", topic.name]
        words += ["--bootstrap-server", topic.broker.bootstrap]
        properties = (f"schema.registry.url={topic.registry.url}", *properties)
        return words + [word for it in properties for word in (option, it)]

    def write(self, topic, lines):
        properties = [f"value.schema.file={topic.file}", f"value.refs={topic.references}"]
        if topic.kind == "PROTOBUF":
            # The JavaScript client finds only types with full names.
            properties += ["value.schema.full.name=shop.Order", "normalize.schemas=true"]
        sh(*self.words(topic, "producer", "--reader-property", *properties), input=lines)

    def read(self, topic, count):
        words = ["--from-beginning", "--max-messages", str(count), "--timeout-ms", "60000"]
        return sh(*self.words(topic, "consumer", "--formatter-property"), *words)


IN_GATE = (Python, JavaScript, Go, Java, ConsoleTools)
ALL = (*IN_GATE, Rust)


def install_registry_clients(suite):
    for client in IN_GATE:
        suite.client(client)


def as_seen_by(client, topic, orders):
    if topic.kind != "AVRO" or not client.names_branches:
        return orders
    return [{**it, "note": it["note"] and {"string": it["note"]}} for it in orders]


def exchange(suite, topic, writers, readers, count):
    """Lets each writer write so many records, and each reader read them all."""
    missing = []

    def able(kinds_of_client):
        for kind in kinds_of_client:
            try:
                if topic.kind in kind.kinds:
                    yield kind.__name__, suite.client(kind)
            except Skip as skip:
                missing.append(str(skip))

    written = []
    for name, client in able(writers):
        orders = list(topic.orders(name, count))
        lines = (json.dumps(it, ensure_ascii=False) for it in as_seen_by(client, topic, orders))
        client.write(topic, "".join(f"{line}\n" for line in lines).encode())
        written += orders
    for name, client in able(readers):
        lines = client.read(topic, len(written)).removesuffix("\n").split("\n")
        assert len(lines) == len(written), f"{name} read {len(lines)} of {len(written)} records"
        for line, order in zip(lines, as_seen_by(client, topic, written)):
            assert json.loads(line) == order, f"{name} read {line}\ninstead of {order}"
    if missing:
        raise Skip(f"the other clients passed, but {missing[0]}")


def beside_broker(suite, name):
    """Returns a broker and its registry, both started by `ottla serve --with schema-registry`."""
    registry = Registry(suite, f"{name}-registry")

    class WithRegistry(Ottla):
        def words(self):
            return [*super().words(), "--with", f"schema-registry=127.0.0.1:{registry.port}"]

    broker = WithRegistry(suite, name)
    registry.process, registry.log_path = broker.process, broker.log_path
    registry.wait_until_ready()
    return broker, registry


def with_each_other(suite, kind, clients, count):
    broker, registry = beside_broker(suite, f"registry-clients-{kind}")
    topic = Topic(suite, broker, registry, kind)
    exchange(suite, topic, clients, clients, count)
    # Each client spells the schema in its own way, and all get one id. Only protoc's descriptors
    # differ from the text, because they give each field a json_name.
    versions = registry.ask("GET", f"/subjects/{topic.subject}/versions")
    assert versions == ([1, 2] if kind == "PROTOBUF" else [1]), f"the versions are {versions}"
    broker.stop()


def guids(suite, kind):
    broker, registry = beside_broker(suite, f"registry-guids-{kind}")
    readers = [client for client in ALL if client.reads_headers]
    exchange(suite, Topic(suite, broker, registry, kind), [PythonWithGuids, Python], readers, 20)
    broker.stop()


def our_serializers(suite):
    """examples/avro_orders.rs reads what Python wrote with an older schema, and Python reads it."""
    example, python = suite.example("avro_orders"), suite.client(Python)
    broker, registry = beside_broker(suite, "registry-example")
    topic = Topic(suite, broker, registry, "AVRO")
    fields = [{"name": "quantity", "type": "int"}, {"name": "item", "type": "string"}]
    older = {"type": "record", "name": "shop.Order", "fields": fields}
    Path(topic.file).write_text(json.dumps(older))
    topic.references, first = "[]", {"item": "crème", "quantity": -7}
    python.write(topic, json.dumps(first).encode())
    printed = sh(example, broker.bootstrap, registry.url, topic.name).splitlines()
    assert printed[0] == 'Order { item: "crème", quantity: -7, note: None }', printed
    assert len(printed) == 4, printed
    read = [json.loads(line) for line in python.read(topic, 4).splitlines()]
    ours = (("tea", 2, None), ("jam", 1, "a gift"), ("bread", 3, None))
    assert read == [first, *(dict(zip(("item", "quantity", "note"), it)) for it in ours)], read
    broker.stop()


def on_apache(suite, clients):
    broker, registry = Apache(suite, f"registry-on-apache-{len(clients)}"), Registry(suite, "registry-of-apache")
    registry.configure(broker)
    registry.launch()
    registry.wait_until_ready()
    for kind in FORMATS:
        exchange(suite, Topic(suite, broker, registry, kind), clients, clients, 20)
    words = ["--bootstrap-server", broker.bootstrap, "--describe", "--topic", "_schemas"]
    described = sh(suite.tool("kafka-topics"), *words)
    assert "PartitionCount: 1\t" in described and "cleanup.policy=compact" in described, described
    before = registry.ask("GET", "/schemas")
    registry.process.terminate()
    registry.process.wait(60)
    registry.launch()
    registry.wait_until_ready()
    assert registry.ask("GET", "/schemas") == before, "a restart has changed the schemas"
    registry.process.kill()
    broker.process.kill()


def registry_clients(suite):
    for kind in FORMATS:
        name = kind.lower()
        suite.test(f"registry-clients-{name}", lambda it=kind: with_each_other(suite, it, IN_GATE, 20))
        suite.test(f"registry-many-{name}", lambda it=kind: with_each_other(suite, it, ALL, 2000))
        suite.test(f"registry-guids-{name}", lambda it=kind: guids(suite, it))
    suite.test("registry-clients-example", lambda: our_serializers(suite))
    suite.test("registry-on-apache", lambda: on_apache(suite, [ConsoleTools]))
    suite.test("registry-on-apache-all-clients", lambda: on_apache(suite, ALL))
