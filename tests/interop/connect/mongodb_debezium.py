"""Debezium's class for MongoDB and its transforms, on a real server. pymongo is the oracle."""

import json
import sqlite3
from contextlib import closing
from functools import partial

from harness import wait_for
from harness.mongodb import PASSWORD, MongoDb
from harness.suite import made_once

from connect.mongodb import Rig
from connect.mongodb_ledger import JSON, VALUES

PACKAGE = "io.debezium.connector.mongodb"


@made_once
def rig_of(suite):
    return Rig(suite, "mongodb-debezium")


def capture(mongo, database, more=()):
    """Returns a config as in Debezium's tutorial."""
    return {
        "connector.class": f"{PACKAGE}.MongoDbConnector",
        "mongodb.connection.string": f"mongodb://127.0.0.1:{mongo.port}/?replicaSet=rs",
        "mongodb.user": "ottla",
        "mongodb.password": PASSWORD,
        "topic.prefix": "p",
        "database.include.list": database,
        "key.converter": JSON,
        "key.converter.schemas.enable": "false",
        "value.converter": JSON,
        "value.converter.schemas.enable": "false",
    } | dict(more)


def events(rig, topic, count):
    """Returns the id in each key, and the value."""
    records = rig.records(topic, count)
    return [(json.loads(key)["id"], value and json.loads(value)) for key, value in records]


def envelope(rig):
    script = partial(rig.mongo.script, database="inv")
    script("""
        db.create_collection("users", changeStreamPreAndPostImages={"enabled": True})
        db.users.insert_many([{"_id": Int64(1), "a": [1, 2, 3], "pin": 1, "old": 1}, {"_id": "b"}])
        db.hidden.insert_one({})
    """)
    keys = {"capture.mode": "change_streams_update_full_with_pre_image"}
    keys |= {"capture.mode.full.update.type": "post_image", "heartbeat.interval.ms": "60000"}
    keys |= {"collection.exclude.list": "inv.hid.*", "field.exclude.list": "inv.*.pin"}
    rig.worker.run("inv", capture(rig.mongo, "inv", keys))
    rig.records("p.inv.users", 2)
    script("""
        db.hidden.insert_one({})
        db.users.update_one({"_id": 1}, {"$set": {"n": Int64(5), "m": 1, "pin": 2}, "$unset": {"old": 1}})
        with client.start_session() as session, session.start_transaction():
            db.users.replace_one({"_id": "b"}, {"x": ["y" * 99] * 3}, session=session)
            db.users.update_one({"_id": "b"}, [{"$set": {"x": {"$slice": ["$x", 2]}}}], session=session)
        with client.start_session() as session, session.start_transaction():
            db.users.insert_one({"_id": "aborted"}, session=session)
            session.abort_transaction()
        db.users.delete_one({"_id": 1})
    """)
    found = events(rig, "p.inv.users", 7)
    assert [key for key, _ in found] == ["1", '"b"', "1", '"b"', '"b"', "1", "1"]
    read, last, update, replace, cut, delete, tombstone = (value for _, value in found)
    assert list(read) == [
        "before",
        "after",
        "updateDescription",
        "source",
        "op",
        "ts_ms",
        "transaction",
    ]
    assert (
        read["after"] == update["before"] == '{"_id": {"$numberLong": "1"},"a": [1,2,3],"old": 1}'
    )
    places = [(it["op"], it["source"]["snapshot"]) for it in (read, last, update, replace, delete)]
    assert places == [("r", "true"), ("r", "last"), *[(op, "false") for op in "uud"]], places
    described = {
        "removedFields": ["old"],
        "updatedFields": '{"m": 1, "n": 5}',
        "truncatedArrays": None,
    }
    assert update["updateDescription"] == described, update
    assert cut["updateDescription"]["truncatedArrays"] == [{"field": "x", "size": 2}], cut
    assert replace["updateDescription"] is None and replace["source"]["txnNumber"], replace
    assert replace["source"]["lsid"] == cut["source"]["lsid"] != update["source"]["lsid"]
    source = update["source"]
    assert (source["db"], source["collection"], source["ts_ms"]) == (
        "inv",
        "users",
        source["wallTime"],
    )
    assert (delete["before"], delete["after"], tombstone) == (update["after"], None, None)
    assert rig.records("__debezium-heartbeat.p", 1)[0][0] == '{"serverName":"p"}'
    assert "hidden" not in rig.tool("topics", "--list")
    assert rig.ledger("inv") == set()
    rig.worker.delete("inv")


def every_type(rig):
    """pymongo reads each key and each document back from the JSON."""
    fill = "db.a.insert_many([{'_id': it, 'v': values[:-3]} for it in ids]); result = len(ids)"
    count = rig.mongo.script(VALUES + fill, "types")
    rig.worker.run("types", capture(rig.mongo, "types"))
    found = [(key, value["after"]) for key, value in events(rig, "p.types.a", count)]
    check = f"""
        from bson import json_util
        options = json_util.JSONOptions(datetime_conversion=DatetimeConversion.DATETIME_MS)
        raw = db.get_collection("a", CodecOptions(document_class=RawBSONDocument))
        read = lambda text: json_util.loads(text, json_options=options)
        result = [key for key, after in {found} if raw.find_one({{"_id": read(key)}}).raw != encode(read(after))]
    """
    assert rig.mongo.script(check, "types") == []
    assert rig.ledger("types") == set()
    rig.worker.delete("types")


def modes(rig):
    """Each key that chooses what is read does so."""
    script = partial(rig.mongo.script, database="modes")
    start = script("""
        time = db.command("insert", "a", documents=[{"_id": 1, "n": 1}])["operationTime"]
        db.a.insert_one({"_id": 2, "n": 2})
        db.a.update_one({"_id": 2}, {"$set": {"n": 3}})
        db.a.delete_one({"_id": 1})
        db.a.insert_one({"_id": 3, "n": 4})
        result = time.time << 32 | time.inc
    """)
    keys = {"topic.prefix": "since", "snapshot.mode": "no_data", "capture.start.op.time": start}
    keys |= {"capture.mode": "change_streams", "skipped.operations": "c"}
    keys |= {"tombstones.on.delete": "false", "field.renames": "modes.a.n:m"}
    keys |= {"filters.match.mode": "literal", "collection.include.list": "modes.a"}
    keys |= {"mongodb.connection.string": f"{rig.mongo.uri}?replicaSet=rs"}
    rig.worker.run("since", capture(rig.mongo, "modes", keys))
    (_, update), (_, delete) = events(rig, "since.modes.a", 2)
    assert (update["after"], update["updateDescription"]["updatedFields"]) == (None, '{"m": 3}')
    assert delete["op"] == "d" and rig.ledger("since") == set()

    keys = {"topic.prefix": "once", "snapshot.mode": "initial_only"}
    keys |= {"capture.scope": "collection", "capture.target": "modes.a"}
    keys |= {"snapshot.collection.filter.overrides": "modes.a"}
    keys |= {"snapshot.collection.filter.overrides.modes.a": '{"n": {"$gt": 3}}'}
    keys |= {f"{side}.converter.schemas.enable": "true" for side in ("key", "value")}
    rig.worker.run("once", capture(rig.mongo, "modes", keys))
    unwrap = {"transforms": "u", "transforms.u.add.fields": "op,collection"}
    unwrap |= {"transforms.u.type": f"{PACKAGE}.transforms.ExtractNewDocumentState"}
    unwrap |= {"key.converter": JSON, "value.converter": JSON, "delete.on.null.values": "false"}
    rig.worker.run("to-once", rig.sink("once.modes.a", "once", unwrap))
    expected = [{"_id": 3, "n": 4, "__op": "r", "__collection": "a"}]
    wait_for(lambda: rig.mongo.documents("once") == expected, "the unwrapped document")
    for name in ("since", "once", "to-once"):
        rig.worker.delete(name)


def into_a_table(rig):
    """A row loses the fields that its document has lost. The sink is that of debezium-examples."""
    script = partial(rig.mongo.script, database="rows")
    script("db.a.insert_many([{'_id': it, 'n': 1, 'tags': ['a', 'b']} for it in range(3)])")
    keys = {"transforms": "u", "transforms.u.type": f"{PACKAGE}.transforms.ExtractNewDocumentState"}
    keys |= {"transforms.u.flatten.struct": "true", "transforms.u.array.encoding": "document"}
    keys |= {f"{side}.converter.schemas.enable": "true" for side in ("key", "value")}
    rig.worker.run("rows", capture(rig.mongo, "rows", keys))
    rig.records("p.rows.a", 3)
    script("""
        db.a.update_one({"_id": 0}, {"$unset": {"n": 1}})
        db.a.update_one({"_id": 1}, {"$pull": {"tags": "a"}})
        db.a.replace_one({"_id": 2}, {"id": 77})
    """)
    file = f"{rig.suite.folder('mongodb-rows')}.db"
    sink = {"connector.class": "JdbcSinkConnector", "connection.url": f"jdbc:sqlite:{file}"}
    sink |= {"topics": "p.rows.a", "table.name.format": "a", "auto.create": "true"}
    sink |= {"insert.mode": "upsert", "pk.mode": "record_key"}
    rig.worker.run("to-rows", sink | {"key.converter": JSON, "value.converter": JSON})
    rig.expect_ledger("to-rows", ("a", "hidden-field"))
    with closing(sqlite3.connect(file, timeout=60)) as copy:
        rows = copy.execute("SELECT id, n, tags__0, tags__1 FROM a ORDER BY id").fetchall()
    assert rows == [(0, None, "a", "b"), (1, 1, "b", None), (2, None, None, None)], rows
    for name in ("rows", "to-rows"):
        rig.worker.delete(name)


def unlike_documents(rig):
    """A table keeps the user's own column, and what its types change is in the ledger."""
    rig.mongo.script("db.a.insert_many([{'_id': 1, 'zip': '01067'}, {'_id': '2'}])", "unlike")
    schemas = {f"{side}.converter.schemas.enable": "true" for side in ("key", "value")}
    rig.worker.run("unlike", capture(rig.mongo, "unlike", schemas))
    file = f"{rig.suite.folder('mongodb-unlike')}.db"
    with closing(sqlite3.connect(file, timeout=60)) as copy:
        copy.executescript("""CREATE TABLE a (id INT PRIMARY KEY, _id, zip INT, note TEXT);
            INSERT INTO a VALUES (1, 1, 5, 'mine'), (2, 2, 5, NULL)""")
        sink = {"connector.class": "io.debezium.connector.jdbc.JdbcSinkConnector"}
        sink |= {"connection.url": f"jdbc:sqlite:{file}", "topics": "p.unlike.a"}
        sink |= {"collection.name.format": "a", "key.converter": JSON, "value.converter": JSON}
        sink |= {"insert.mode": "upsert", "primary.key.mode": "record_key"}
        rig.worker.put("to-unlike", sink)
        transform = f"{PACKAGE}.transforms.ExtractNewDocumentState"
        assert transform in rig.worker.wait_for_failure("to-unlike")
        sink |= {"transforms": "u", "transforms.u.type": transform}
        rig.worker.put("to-unlike", sink)
        rig.worker.wait_for_status("to-unlike", lambda it: "no field note" in str(it), "asking")
        rig.worker.put("to-unlike", sink | {"field.exclude.list": "note"})
        kinds = ("converted-text", "converted-key")
        rig.expect_ledger("to-unlike", *(("a", kind) for kind in kinds))
        rows = copy.execute("SELECT id, zip, note FROM a ORDER BY id").fetchall()
    assert rows == [(1, 1067, "mine"), (2, None, None)], rows
    for name in ("unlike", "to-unlike"):
        rig.worker.delete(name)


def idle_filters(rig):
    """No entry of a filter and no pipeline is passed over without a word."""
    fill = """
        db.users.insert_one({"_id": 1, "cards": {"pin": 1}})
        db.fs.files.insert_one({})
        db.create_collection("open", viewOn="users", pipeline=[])
    """
    rig.mongo.script(fill, "idle")
    keys = {"collection.include.list": "idle.users, idle.open, fs.files"}
    keys |= {"cursor.pipeline": '[{"$match": {"fullDocument.tenant": 1}}]'}
    rig.worker.put("idle", capture(rig.mongo, "idle", keys | {"field.exclude.list": "users.cards.pin"}))
    assert "DATABASE.users.cards.pin" in rig.worker.wait_for_failure("idle")
    keys |= {"field.exclude.list": "idle.users.cards.pin"}
    rig.worker.run("idle", capture(rig.mongo, "idle", keys))
    assert "pin" not in events(rig, "p.idle.users", 1)[0][1]["after"]
    rig.expect_ledger("idle", ("idle.open", "view"), ("idle.fs.files", "unmatched-name"))
    refusal = rig.read_again("idle", "idle.users")
    assert refusal["state"] == "FAILED" and "cursor.pipeline" in str(refusal), refusal
    rig.worker.delete("idle")
    keys |= {"snapshot.collection.filter.overrides": "idle.users", "topic.prefix": "again"}
    keys |= {"snapshot.collection.filter.overrides.idle.users": "{}"}
    keys |= {"collection.include.list": "idle.users, idle.fs.files"}
    rig.worker.run("again", capture(rig.mongo, "idle", keys))
    events(rig, "again.idle.fs.files", 1)
    assert "list idle.fs.files in snapshot.collection.filter.overrides" in rig.worker.said()
    assert rig.read_again("again", "idle.users")["state"] == "DONE"
    rig.worker.delete("again")


def takes_over(rig):
    """It continues from an offset as Debezium stores it, also when its lists have changed since."""
    tokens = """
        import base64
        with client.watch() as stream:
            with client.start_session() as session, session.start_transaction():
                for number, name in enumerate(["a", "old", "a"]):
                    db[name].insert_one({"_id": number}, session=session)
            token = [stream.next(), stream.next()][1]["_id"]
        result = [base64.b64encode(encode(token)).decode(), token["_data"]]
    """
    for index, token in enumerate(rig.mongo.script(tokens, "over")):
        name = f"over{index}"
        keys = {"topic.prefix": name, "collection.include.list": "over.a"}
        offset = {"sec": -1, "ord": -1, "resume_token": token}
        rig.start_at(name, capture(rig.mongo, "over", keys), {"server_id": name}, offset)
        [(key, value)] = events(rig, f"{name}.over.a", 1)
        assert (key, value["op"]) == ("2", "c"), value
        rig.worker.delete(name)


def killed_in_the_snapshot(rig):
    """A document that was read before the kill and deleted after it leaves the copy."""
    script = partial(rig.mongo.script, database="kill")
    script("db.a.insert_many([{'_id': it, 'n': 0} for it in range(20_000)])")
    unwrap = {
        "transforms": "u",
        "transforms.u.type": f"{PACKAGE}.transforms.ExtractNewDocumentState",
    }
    unwrap |= {"max.batch.size": "10", "collection.include.list": "kill.a"}
    rig.worker.put("kill", capture(rig.mongo, "kill", unwrap))
    rig.records("p.kill.a", 1)
    assert rig.worker.offsets("kill")[0]["offset"]["initsync"]
    rig.worker.kill()
    script("db.a.delete_many({'_id': {'$not': {'$mod': [1000, 1]}}})")
    script("db.a.update_many({}, {'$inc': {'n': 1}}); db.a.insert_one({'_id': -1, 'n': 1})")
    rig.worker.start()
    rig.worker.put("kill", capture(rig.mongo, "kill", unwrap | {"max.batch.size": "2048"}))

    def is_equal():
        how = ["--from-beginning", "--isolation-level", "read_committed", "--timeout-ms", "2000"]
        how += ["--formatter-property", "print.key=true"]
        lines = rig.tool("console-consumer", "--topic", "p.kill.a", *how).splitlines()
        copy = dict(line.split("\t") for line in lines)
        kept = sorted(
            (json.loads(it) for it in copy.values() if it != "null"), key=lambda it: it["_id"]
        )
        return kept == [{"_id": it, "n": 1} for it in (-1, *range(1, 20_000, 1000))]

    wait_for(is_equal, "the topic to equal the collection", 180)
    assert rig.ledger("kill") == set()
    rig.worker.delete("kill")


def everyday_documents(rig):
    """A new task clears a removed field, and skips an update whose document is already gone."""
    script = partial(rig.mongo.script, database="daily")
    script("""db.a.insert_many([
        {"_id": 1, "n": 10, "paid": None}, {"_id": 2, "n": 9.99, "paid": 5}, {"_id": 3, "to": [1]}
    ])""")
    schemas = {f"{side}.converter.schemas.enable": "true" for side in ("key", "value")}
    rig.worker.run("daily", capture(rig.mongo, "daily", schemas))
    file = f"{rig.suite.folder('mongodb-daily')}.db"
    sink = {"connector.class": "JdbcSinkConnector", "connection.url": f"jdbc:sqlite:{file}"}
    sink |= {"topics": "p.daily.a", "table.name.format": "a", "auto.create": "true"}
    sink |= {"auto.evolve": "true", "insert.mode": "upsert", "pk.mode": "record_key"}
    sink |= {"delete.enabled": "true", "key.converter": JSON, "value.converter": JSON}
    sink |= {"transforms": "u", "transforms.u.type": f"{PACKAGE}.transforms.ExtractNewDocumentState"}
    rig.worker.run("to-daily", sink)

    def is_committed():
        return any(it["offset"]["kafka_offset"] >= 3 for it in rig.worker.offsets("to-daily"))

    wait_for(is_committed, "the snapshot")
    with rig.stopped("to-daily"), rig.stopped("daily"):
        script("""
            db.a.update_one({"_id": 2}, {"$unset": {"paid": 1}})
            db.a.update_one({"_id": 3}, {"$inc": {"to.0": 1}})
            db.a.delete_one({"_id": 3})
        """)
    with closing(sqlite3.connect(file, timeout=60)) as copy:
        rows = [(1, 1, 10, None, None), (2, 2, 9.99, None, None)]
        wait_for(lambda: copy.execute("SELECT * FROM a ORDER BY id").fetchall() == rows, "the rows")
    for name in ("daily", "to-daily"):
        assert not rig.ledger(name)
        rig.worker.delete(name)


def ledger(rig):
    script = partial(rig.mongo.script, database="led")
    script("""
        db.a.insert_many([{"_id": 1}, {"_id": 2}])
        db.create_collection("series", timeseries={"timeField": "t"})
    """)
    keys = {"capture.mode": "change_streams_update_full_with_pre_image"}
    keys |= {"capture.scope": "database", "capture.target": "led"}
    keys |= {"cursor.oversize.handling.mode": "skip", "cursor.oversize.skip.threshold": "1000"}
    rig.worker.run("led", capture(rig.mongo, "led", keys))
    rig.records("p.led.a", 2)
    with rig.stopped("led"):
        script("""
            db.a.insert_one({"_id": 3, "text": "x" * 1000})
            db.a.update_one({"_id": 1}, {"$set": {"n": 1}})
            db.a.rename("b")
        """)
    kinds = ("skipped-large-event", "missing-pre-image", "dropped-collection")
    others = [("led.series", "time-series"), ("led.b", "replaced-collection")]
    rig.expect_ledger("led", *(("led.a", kind) for kind in kinds), *others)
    assert rig.read_again("led", "led.b")["state"] == "DONE"
    assert [key for key, _ in events(rig, "p.led.b", 3)] == ["1", "2", "3"]
    script("client.drop_database('led'); db.b.insert_one({'_id': 4})")
    assert events(rig, "p.led.b", 4)[3][0] == "4"
    rig.worker.delete("led")


def large_event(rig):
    script = partial(rig.mongo.script, database="large")
    script("db.a.insert_one({'_id': 1})")
    keys = {"errors.restart.enable": "false", "producer.override.max.request.size": "20000000"}
    keys |= {"producer.override.compression.type": "lz4"}
    rig.worker.run("large", capture(rig.mongo, "large", keys))
    rig.records("p.large.a", 1)
    script("db.a.update_one({}, {'$set': {'text': 'x' * 8_500_000}})")
    assert "cursor.oversize.handling.mode=split" in rig.worker.wait_for_failure("large")
    keys |= {"cursor.oversize.handling.mode": "split"}
    rig.worker.run("large", capture(rig.mongo, "large", keys))
    _, update = events(rig, "p.large.a", 2)[1]
    texts = (update["after"], update["updateDescription"]["updatedFields"])
    assert [len(json.loads(it)["text"]) for it in texts] == [8_500_000] * 2
    rig.worker.delete("large")


def outbox(rig):
    """The config is that of debezium-examples."""
    keys = {
        "collection.include.list": "box.outboxevent",
        "database.history.kafka.bootstrap.servers": "unused",
        "transforms": "outbox",
        "transforms.outbox.type": f"{PACKAGE}.transforms.outbox.MongoEventRouter",
        "transforms.outbox.route.topic.replacement": "${routedByValue}.events",
        "transforms.outbox.collection.expand.json.payload": "true",
        "transforms.outbox.collection.field.event.timestamp": "timestamp",
        "transforms.outbox.collection.fields.additional.placement": "type:header:eventType",
    }
    rig.worker.run("box", capture(rig.mongo, "box", keys))
    message = """
        import time
        event = {"aggregatetype": "order", "aggregateid": "k", "type": "Created", "payload": {"n": [1]}}
        db.outboxevent.insert_one(event | {"timestamp": Int64(time.time() * 1000)})
        db.outboxevent.delete_many({})
    """
    wait_for(lambda: rig.worker.offsets("box"), "the first offset")
    rig.mongo.script(message, "box")
    assert rig.records("order.events", 1) == [('"k"', '{"n":[1]}')]
    rig.worker.delete("box")


def lost_history(rig):
    """The task fails when the oplog has rolled over, and the cure in its message works."""
    mongo = MongoDb(rig.suite, "mongodb-small-oplog", "--oplogSize=1", "--syncdelay=1")
    mongo.script("db.a.insert_one({'_id': 1})", "lost")
    keys = {"errors.restart.enable": "false", "errors.tolerance": "all"}
    rig.worker.run("lost", capture(mongo, "lost", keys))
    rig.records("p.lost.a", 1)
    with rig.stopped("lost"):
        fill = """
            import os, time
            db.a.insert_one({"_id": 2})
            end = time.time() + 120
            while client.local.oplog.rs.find_one({"ns": "lost.a"}) and time.time() < end:
                client.other.filler.insert_one({"bytes": os.urandom(500_000)})
                time.sleep(0.3)
        """
        mongo.script(fill, "lost")
    assert "snapshot.mode=when_needed" in rig.worker.wait_for_failure("lost")
    rig.expect_ledger("lost", ("*.*", "lost-history"))
    rig.worker.run("lost", capture(mongo, "lost", keys | {"snapshot.mode": "when_needed"}))
    assert [key for key, _ in events(rig, "p.lost.a", 3)] == ["1", "1", "2"]
    rig.worker.delete("lost")
    mongo.process.kill()


def few_rights(rig):
    """A user who may follow all changes, but list only the captured database, gets a snapshot."""
    rig.mongo.script("""
        client.few.a.insert_one({"_id": 1})
        client.unlisted.a.insert_one({})
        everywhere = {"resource": {"db": "", "collection": ""}, "actions": ["find", "changeStream"]}
        cluster = {"resource": {"cluster": True}, "actions": ["listDatabases"]}
        client.admin.command("createRole", "follow", privileges=[everywhere, cluster], roles=[])
        roles = ["follow", {"role": "read", "db": "few"}]
        client.admin.command("createUser", "few", pwd="few", roles=roles)
    """)
    login = {"mongodb.user": "few", "mongodb.password": "few"}
    rig.worker.run("few", capture(rig.mongo, "few", login))
    assert events(rig, "p.few.a", 1)[0][0] == "1"
    rig.mongo.script("client.admin.command('revokeRolesFromUser', 'few', roles=['follow'])")
    assert "capture.scope=database" in rig.worker.wait_for_failure("few")
    rig.worker.delete("few")


def refusals(rig):
    for keys, expected in (
        ({"mongodb.password": "wrong-secret"}, "refused the login in mongodb.user"),
        ({"table.include.list": "a.b"}, "MongoDB has no tables"),
        ({"collection.include.list": "users"}, "DATABASE.users"),
        ({"signal.data.collection": "a.signals"}, "ottla connect snapshot"),
        ({"mongodb.ssl.truststore": "store.p12"}, "tlsCAFile"),
    ):
        refusal = rig.worker.refusal("refused", capture(rig.mongo, "a", keys))
        assert expected in refusal and "-secret" not in refusal, refusal


def connect_mongodb_debezium(suite):
    tests = [refusals, envelope, every_type, takes_over, ledger, large_event, outbox, lost_history]
    tests += [modes, few_rights, into_a_table, unlike_documents, everyday_documents, idle_filters]
    for test in (*tests, killed_in_the_snapshot):
        name = f"connect-mongodb-debezium-{test.__name__.replace('_', '-')}"
        suite.test(name, partial(lambda test: test(rig_of(suite)), test))
