"""The source and the sink for MongoDB, on a real server. The program needs the feature mongodb."""

import json
import re
import signal
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from harness import ROOT, Ottla, Skip, sh, wait_for
from harness.connect import Worker
from harness.mongodb import PASSWORD, MongoDb
from harness.suite import made_once

SOURCE, SINK = (f"com.mongodb.kafka.connect.Mongo{kind}Connector" for kind in ("Source", "Sink"))


class Rig:
    """Groups of tests run at the same time and kill their workers, so each has a rig of its own."""

    def __init__(self, suite, name):
        self.suite, self.broker = suite, Ottla(suite, f"{name}-broker")
        properties = ["exactly.once.source.support=enabled", "errors.restart.delay.max.ms=1000"]
        self.worker = Worker(suite, f"{name}-worker", self.broker, *properties, group="mongodb")
        if SINK not in str(self.worker.ask("GET", "/connector-plugins")):
            raise Skip("needs a build with --features mongodb")
        self.mongo = MongoDb(suite, name)
        self.common = {"connection.uri": self.mongo.uri, "database": "shop"}

    def source(self, collection, more):
        return self.common | {"connector.class": SOURCE, "collection": collection} | more

    def sink(self, topic, collection, more):
        keys = {"connector.class": SINK, "topics": topic, "collection": collection}
        ids = {"document.id.strategy": "ProvidedInKeyStrategy", "delete.on.null.values": "true"}
        return self.common | keys | ids | more

    def tool(self, *words, lines=""):
        server = ["--bootstrap-server", self.broker.bootstrap]
        return sh(self.suite.tool("ottla"), *words, *server, input=lines.encode())

    def values(self, topic, count):
        how = ["--from-beginning", "--isolation-level", "read_committed", "--timeout-ms", "60000"]
        return self.tool("console-consumer", "--topic", topic, "--max-messages", str(count), *how)

    def records(self, topic, count):
        """Returns the keys and values as text, with None for a tombstone's."""
        how = ["--from-beginning", "--isolation-level", "read_committed", "--timeout-ms", "60000"]
        how += ["--max-messages", str(count), "--formatter-property", "print.key=true"]
        lines = self.tool("console-consumer", "--topic", topic, *how).split("\n")[:-1]
        assert len(lines) == count, lines
        pairs = (line.split("\t") for line in lines)
        return [(key, None if value == "null" else value) for key, value in pairs]

    def ledger(self, name):
        entries = self.worker.status(name)["connector"].get("ledger", [])
        return {(it["table"], it["kind"]) for it in entries}

    def expect_ledger(self, name, *entries):
        def has_them(_):
            return self.ledger(name) == set(entries)

        self.worker.wait_for_status(name, has_them, f"with {entries} in its ledger")

    def read_again(self, name, collection):
        """Returns the state in which the request has ended."""

        def ended(status):
            own = [it for it in status.get("snapshots", []) if it["table"] == collection]
            return own and own[-1]["state"] in ("DONE", "FAILED") and own[-1]

        self.worker.ask("POST", f"/connectors/{name}/snapshots", {"tables": [collection]})
        return ended(self.worker.wait_for_status(name, ended, f"done with {collection}"))

    def start_at(self, name, config, partition, offset):
        body = {"name": name, "config": config, "initial_state": "STOPPED"}
        self.worker.ask("POST", "/connectors", body)
        self.worker.wait_for_state(name, "STOPPED")
        offsets = [{"partition": partition, "offset": offset}]
        self.worker.ask("PATCH", f"/connectors/{name}/offsets", {"offsets": offsets})
        self.worker.ask("PUT", f"/connectors/{name}/resume")

    @contextmanager
    def stopped(self, name):
        self.worker.ask("PUT", f"/connectors/{name}/stop")
        self.worker.wait_for_state(name, "STOPPED")
        yield
        self.worker.ask("PUT", f"/connectors/{name}/resume")

    def insert(self, collection, ids):
        self.mongo.run({"insert": collection, "documents": [{"_id": it, "n": 0} for it in ids]})

    def expect_equal(self, first, second):
        documents = self.mongo.documents
        what = f"{second} to equal {first}"
        wait_for(lambda: documents(first) == documents(second), what, 240, pause=0.2)


@made_once
def rig_of(suite):
    return Rig(suite, "mongodb")


def copy_and_follow(rig):
    """A collection reaches another one through a topic, while worker and server have a bad day."""
    types = {
        "_id": {"$oid": "5f15aab12435743f9bd126a4"},
        "long": {"$numberLong": "9007199254740993"},
        "decimal": {"$numberDecimal": "1.10"},
        "date": {"$date": "2020-01-02T03:04:05.678Z"},
        "binary": {"$binary": {"base64": "AP8=", "subType": "80"}},
        "nested": [{"a": None, "b": 1.5}, "ä\n"],
    }
    rig.mongo.run({"insert": "a", "documents": [types]})
    rig.insert("a", range(3000))
    whole = {"publish.full.document.only": "true", "startup.mode": "copy_existing"}
    whole |= {"publish.full.document.only.tombstone.on.delete": "true"}
    rig.worker.run("from-a", rig.source("a", whole | {"connection.timeout.ms": "3000"}))
    rig.worker.run("to-b", rig.sink("shop.a", "b", {}))
    rig.expect_equal("a", "b")

    rig.mongo.run({"update": "a", "updates": [{"q": {}, "u": {"$inc": {"n": 1}}, "multi": True}]})
    rig.worker.kill()
    rig.mongo.run({"delete": "a", "deletes": [{"q": {"_id": {"$lt": 100}}, "limit": 0}]})
    rig.worker.start()
    rig.expect_equal("a", "b")

    rig.mongo.process.send_signal(signal.SIGSTOP)
    assert "has not answered" in rig.worker.wait_for_failure("from-a")
    rig.mongo.process.kill()
    rig.mongo.process.wait()
    rig.mongo.start()
    rig.mongo.wait_until_primary()
    rig.insert("a", range(3000, 3010))
    rig.expect_equal("a", "b")


def example_of_the_manual(rig):
    """The first two configs of the page copy a collection, and follow its changes."""
    page = Path(ROOT, "docs/connect/connectors/mongodb.md").read_text()
    page = page.replace("mongodb://localhost:27017", rig.mongo.uri)
    rig.mongo.script("""
        db.orders.insert_many([{"_id": 1, "price": 10, "paid": None}, {"_id": 2}, {"n": Int64(3)}])
    """)
    blocks = re.findall(r"```properties\n(.*?)```", page, re.DOTALL)[:2]
    configs = [dict(line.split("=", 1) for line in block.splitlines()) for block in blocks]
    for config in configs:
        rig.worker.run(config["name"], config)

    def is_copied():
        return rig.mongo.script("""
            read = lambda database: sorted(map(encode, database.orders.find()))
            result = read(db) == read(client.archive)
        """)

    wait_for(is_copied, "the existing documents")
    with rig.stopped("orders"):
        rig.mongo.script("""
            db.orders.update_one({"_id": 1}, {"$set": {"price": 9.99}, "$unset": {"paid": 1}})
            db.orders.update_one({"_id": 2}, {"$set": {"price": 1}})
            db.orders.delete_one({"_id": 2})
            db.orders.insert_one({"_id": 4})
        """)
    wait_for(is_copied, "the changes")
    for config in configs:
        assert not rig.ledger(config["name"])
        rig.worker.delete(config["name"])


def usual_settings(rig):
    uri = f"{rig.mongo.uri}/?socketTimeoutMS=30000&compressors=zlib&retryWrites=true"
    keys = {"connection.uri": uri, "heartbeat.interval.ms": "10000"}
    rig.worker.run("usual", rig.source("usual", keys))
    rig.worker.wait_for_status("usual", lambda it: "socketTimeoutMS" in str(it), "warned")
    rig.worker.delete("usual")
    keys = {"connection.uri": f"{uri}&tlsAllowInvalidHostnames=true"}
    refusal = rig.worker.refusal("usual", rig.source("usual", keys))
    assert "tlsAllowInvalidHostnames" in refusal and PASSWORD not in refusal, refusal


def exactly_once(rig):
    rig.insert("c", [-1])
    rig.worker.run("from-c", rig.source("c", {"exactly.once.support": "required"}))
    wait_for(lambda: rig.worker.offsets("from-c"), "the first offset")
    for first in range(0, 6000, 2000):
        rig.insert("c", range(first, first + 2000))
        rig.worker.kill()
        rig.worker.start()
    # The stream ends with its collection, and the next one continues after that.
    rig.mongo.run({"drop": "c"})
    rig.insert("c", [6000])
    events = [json.loads(line) for line in rig.values("shop.c", 6002).splitlines()]
    found = [event.get("documentKey", {"_id": event["operationType"]})["_id"] for event in events]
    assert found == [*range(6000), "drop", 6000]


def bad_records(rig):
    rig.mongo.run({"create": "d", "validator": {"n": {"$type": "int"}}})
    records = [(1, '{"n": 1}'), (2, '{"n": "x"}'), (3, "no JSON"), (4, '{"$set": {"n": 4}}')]
    lines = [f'{{"_id": {key}}}\t{value}\n' for key, value in records]
    lines += ['{"_id": {"$ne": null}}\t{"n": 9}\n', '{"_id": 5}\t{"n": 5}\n']
    keyed = ["--reader-property", "parse.key=true"]
    rig.tool("console-producer", "--topic", "d", *keyed, lines="".join(lines))
    # Nothing after a fatal record is written, because the next task would repeat it.
    rig.worker.put("strict", rig.sink("d", "d", {}))
    assert "offset 1 of d-0" in rig.worker.wait_for_failure("strict")
    assert rig.mongo.documents("d") == [{"_id": 1, "n": 1}]
    rig.worker.delete("strict")
    tolerant = {"errors.tolerance": "all", "errors.deadletterqueue.topic.name": "dead"}
    rig.worker.run("to-d", rig.sink("d", "d", tolerant))
    dead = sorted(rig.values("dead", 4).splitlines())
    assert dead == ["no JSON", '{"$set": {"n": 4}}', '{"n": "x"}', '{"n": 9}'], dead
    assert rig.mongo.documents("d") == [{"_id": 1, "n": 1}, {"_id": 5, "n": 5}]


def ids(rig):
    """Records do not share a document for a null id, or for the same offset in two topics."""
    for topic in ("e1", "e2"):
        lines = f'{{"_id": null, "from": "{topic}"}}\n'
        rig.tool("console-producer", "--topic", topic, lines=lines)
    keys = {"document.id.strategy": "KafkaMetaDataStrategy", "delete.on.null.values": "false"}
    keys |= {"transforms": "one", "transforms.one.regex": ".*", "transforms.one.replacement": "e"}
    keys["transforms.one.type"] = "org.apache.kafka.connect.transforms.RegexRouter"
    rig.worker.run("to-e", rig.sink("e1,e2", "e", keys))
    expected = [{"_id": f"{topic}#0#0", "from": topic} for topic in ("e1", "e2")]
    wait_for(lambda: rig.mongo.documents("e") == expected, "two documents")


def unsuitable_schema(rig):
    schema = {"type": "struct", "fields": [{"field": "id", "type": "int32"}]}
    line = json.dumps({"schema": schema, "payload": {"id": 1}})
    rig.tool("console-producer", "--topic", "f", lines=f"{line}\n")
    keys = {"document.id.strategy": "ProvidedInValueStrategy", "delete.on.null.values": "false"}
    keys |= {"value.converter": "org.apache.kafka.connect.json.JsonConverter"}
    rig.worker.put("to-f", rig.sink("f", "f", keys | {"errors.tolerance": "all"}))
    assert "the field _id is missing" in rig.worker.wait_for_failure("to-f")
    rig.worker.delete("to-f")


def no_silent_new_start(rig):
    """Neither a failure over the first event nor other hosts make the source skip changes."""
    rig.insert("g", range(500))
    slowly = {"q": {"$where": "sleep(20) || true"}, "u": {"$inc": {"n": 1}}, "multi": True}
    with ThreadPoolExecutor() as pool:
        changes = pool.submit(rig.mongo.run, {"update": "g", "updates": [slowly]})
        wait_for(lambda: rig.mongo.documents("g")[0]["n"], "the first change")
        failing = {"topic.prefix": "not a topic", "errors.restart.enable": "false"}
        rig.worker.put("from-g", rig.source("g", failing))
        assert "not a topic" in rig.worker.wait_for_failure("from-g")
        assert changes.result()["nModified"] == 500
    [stored] = rig.worker.offsets("from-g")
    moved = rig.source("g", {"connection.uri": rig.mongo.uri.replace("127.0.0.1", "localhost")})
    rig.worker.put("from-g", moved)
    rig.worker.wait_for_status("from-g", lambda it: "for other hosts" in str(it), "refused")
    rig.worker.put("from-g", moved | {"offset.partition.name": stored["partition"]["ns"]})
    assert json.loads(rig.values("shop.g", 1))["operationType"] == "update"
    at = {"startup.mode.timestamp.start.at.operation.time": "1"}
    assert "needs startup.mode=timestamp" in rig.worker.refusal("at", rig.source("g", at))


def failing_copy(rig):
    """A copy that meets a document too large for a record does not begin again by itself."""
    documents = [{"_id": it, "text": "x" * (2_000_000 if it == 5 else 1)} for it in range(10)]
    rig.mongo.run({"insert": "h", "documents": documents})
    worker = Worker(rig.suite, "mongodb-standalone", rig.broker)
    keys = {"startup.mode": "copy_existing", "poll.max.batch.size": "2"}
    worker.put("from-h", rig.source("h", keys))
    trace = worker.wait_for_failure("from-h")
    assert "does not restart by itself" in trace, trace
    worker.stop()


def dollar_names(rig):
    """A field of the user's that is named as in Extended JSON stays a field."""
    rig.insert("i", [1])
    rig.worker.run("from-i", rig.source("i", {"publish.full.document.only": "true"}))
    inner = {"$setField": {"field": {"$literal": "$oid"}, "input": {"a": 1}, "value": "text"}}
    rig.mongo.run({"update": "i", "updates": [{"q": {}, "u": [{"$set": {"x": inner}}]}]})
    assert json.loads(rig.values("shop.i", 1))["x"] == {"a": 1, "$oid": "text"}


def wrong_password(rig):
    uri = rig.mongo.uri.replace(PASSWORD, "wrong-secret")
    refusal = rig.worker.refusal("wrong", rig.sink("d", "d", {"connection.uri": uri}))
    assert "refused the login" in refusal, refusal
    assert "-secret" not in refusal + rig.worker.said()


def connect_mongodb(suite):
    tests = [bad_records, ids, unsuitable_schema, no_silent_new_start, failing_copy, dollar_names]
    tests += [example_of_the_manual, usual_settings]
    for test in (*tests, wrong_password, exactly_once, copy_and_follow):
        name = f"connect-mongodb-{test.__name__.replace('_', '-')}"
        suite.test(name, partial(lambda test: test(rig_of(suite)), test))
