"""MongoDB's source and sink deliver each value as it is, or say in the ledger that they have not."""

import json
from functools import partial

from harness import wait_for
from harness.suite import made_once

from connect.mongodb import Rig

JSON = "org.apache.kafka.connect.json.JsonConverter"
WHOLE = {
    "startup.mode": "copy_existing",
    "publish.full.document.only": "true",
    "publish.full.document.only.tombstone.on.delete": "true",
}
#: Defines `values`, which has every type of BSON, and `ids`. pymongo writes no deprecated type.
VALUES = r"""
def raw(kind, data):
    body = bytes([kind]) + b"v\0" + data + b"\0"
    return RawBSONDocument((len(body) + 4).to_bytes(4, "little") + body)
text, oid = b"\2\0\0\0a\0", ObjectId("5f15aab12435743f9bd126a4")
ids = [1, Int64(2**62), 1.5, "1", "", "a\tb😀", oid, True, DatetimeMS(-1), Binary(b"a" * 16, 4)]
ids += [b"\0", Decimal128("1.10"), {"b": 1, "a": {"c": 2}}, Timestamp(1, 2), MinKey(), MaxKey()]
values = [*ids, None, -0.0, 1e300, float("nan"), float("-inf"), Decimal128("NaN"), [], {}, [[1], None]]
values += [DatetimeMS(2**62), Binary(b"ab", 2), Binary(b"", 128), Regex("a\\.", "im"), Code("f")]
values += [Code("f", {"x": Int64(1)}), DBRef("a", 1), {"a.b": 1, "$c": 2, "": 3}, "\0\u2028"]
values += [raw(6, b""), raw(14, text), raw(12, text + oid.binary)]
"""
DIFFERENCES = """
options = CodecOptions(document_class=RawBSONDocument)
first, second = ({{it.raw for it in db.get_collection(name, options).find()}} for name in {})
result = [repr(it) for it in first ^ second]
"""


@made_once
def rig_of(suite):
    return Rig(suite, "mongodb-ledger")


def expect_same_bytes(rig, *names):
    found = []

    def is_same():
        found[:] = rig.mongo.script(DIFFERENCES.format(names))
        return not found

    try:
        wait_for(is_same, f"{names} to be equal", pause=0.5)
    except AssertionError as error:
        raise AssertionError(f"{error}: {found}") from None


def every_type(rig):
    fill = "db.j.insert_many([{'_id': it} for it in ids] + [{'v': it} for it in values])"
    rig.mongo.script(VALUES + fill)
    rig.worker.run("from-j", rig.source("j", WHOLE))
    rig.worker.run("to-j2", rig.sink("shop.j", "j2", {}))
    expect_same_bytes(rig, "j", "j2")
    changes = "db.j.update_many({}, {'$set': {'w': values}})\n"
    rig.mongo.script(VALUES + changes + "db.j.delete_many({'_id': {'$in': ids[::2]}})")
    expect_same_bytes(rig, "j", "j2")
    assert rig.ledger("to-j2") == set()
    assert rig.ledger("from-j") == set()
    for name in ("from-j", "to-j2"):
        rig.worker.delete(name)


def changes_without_events(rig):
    """The cure for a replaced collection is followed, with a source that has been away."""
    rig.insert("k", [1, 2])
    rig.worker.run("from-k", rig.source("k", WHOLE))
    rig.worker.run("to-k2", rig.sink("shop.k", "k2", {}))
    rig.expect_equal("k", "k2")
    with rig.stopped("from-k"):
        rig.mongo.script("""
            db.k.insert_one({"_id": 3, "query": {"$regex": "a", "$options": "i"}})
            db.k.update_one({"_id": 1}, {"$set": {"n": 1}})
            db.k.drop()
            db.staged.insert_many([{"_id": 7}, {"_id": 8}])
            db.staged.aggregate([{"$out": "k"}])
        """)
    kinds = ("ambiguous-json", "dropped-collection", "replaced-collection")
    rig.expect_ledger("from-k", *(("shop.k", kind) for kind in kinds))
    wait_for(lambda: len(rig.mongo.documents("k2")) == 3, "the last insert")
    rig.mongo.run({"drop": "k2"})
    assert rig.read_again("from-k", "shop.k")["state"] == "DONE"
    rig.expect_equal("k", "k2")
    assert rig.read_again("from-k", "shop.staged")["state"] == "FAILED"
    for name in ("from-k", "to-k2"):
        rig.worker.delete(name)


def filtered_drop(rig):
    """The stream goes on after a drop whose events the pipeline hides."""
    rig.insert("l", [1])
    inserts = {"pipeline": '[{"$match": {"operationType": "insert"}}]'}
    rig.worker.run("from-l", rig.source("l", WHOLE | inserts))
    rig.records("shop.l", 1)
    rig.mongo.script("db.l.drop(); db.l.insert_one({'_id': 2})")
    assert rig.records("shop.l", 2)[1][0] == '{"_id": 2}'
    rig.worker.delete("from-l")


def changed_pipeline(rig):
    """The source continues when a new pipeline hides the event of its offset."""
    token = """
        with db.o.watch() as stream:
            db.o.insert_many([{"_id": 1}, {"_id": 2}])
            result = json.dumps(stream.next()["_id"])
    """
    keys = {"pipeline": '[{"$match": {"documentKey._id": 2}}]', "offset.partition.name": "o"}
    rig.start_at("from-o", rig.source("o", keys), {"ns": "o"}, {"_id": rig.mongo.script(token)})
    assert rig.records("shop.o", 1)[0][0] == '{"_id": 2}'
    rig.worker.delete("from-o")


def large_event(rig):
    """The cure for an event above 16 MB is followed, and the document keeps its key."""
    rig.insert("m", [1])
    pipeline = [{"$set": {"fullDocument.n": "$updateDescription.updatedFields.text"}}]
    keys = WHOLE | {"pipeline": json.dumps(pipeline), "errors.restart.enable": "false"}
    keys |= {"producer.override.max.request.size": "20000000"}
    keys |= {"producer.override.compression.type": "lz4"}
    rig.worker.run("from-m", rig.source("m", keys))
    rig.records("shop.m", 1)
    rig.mongo.script("db.m.update_one({}, {'$set': {'text': 'x' * 6_000_000}})")
    assert "$changeStreamSplitLargeEvent" in rig.worker.wait_for_failure("from-m")
    pipeline += [{"$changeStreamSplitLargeEvent": {}}]
    rig.worker.run("from-m", rig.source("m", keys | {"pipeline": json.dumps(pipeline)}))
    key, value = rig.records("shop.m", 2)[1]
    assert (key, len(json.loads(value)["text"])) == ('{"_id": 1}', 6_000_000), key
    rig.worker.delete("from-m")


def changed_by_the_sink(rig):
    values = ['{"_id": 1, "n": 123456789012345678901}', '{"_id": null}', '{"a.b": 1}']
    values += ['{"t": {"$timestamp": {"t": 0, "i": 0}}, "b": {"$binary": "AP8=", "$type": "80"}}']
    lines = "".join(f'{{"_id": {key}}}\t{value}\n' for key, value in enumerate(values, 1))
    rig.tool("console-producer", "--topic", "n", "--reader-property", "parse.key=true", lines=lines)
    rig.worker.run("to-n", rig.sink("n", "n", {"document.id.strategy": "FullKeyStrategy"}))
    kinds = ("rounded-integer", "replaced-null-id", "undeletable-document", "empty-timestamp")
    rig.expect_ledger("to-n", *(("shop.n", kind) for kind in kinds))

    keys = {"writemodel.strategy": "UpdateOneDefaultStrategy", "errors.tolerance": "all"}
    keys |= {"value.converter": JSON, "value.converter.schemas.enable": "false"}
    rig.worker.run("to-n2", rig.sink("n", "n2", keys))
    wait_for(lambda: [it for it in rig.mongo.documents("n2") if "b" in it], "the last document")
    assert rig.mongo.documents("n2")[-1] == {
        "_id": 4,
        "b": {"$binary": {"base64": "AP8=", "subType": "80"}},
        "t": {"$timestamp": {"t": 0, "i": 0}},
    }
    wait_for(lambda: ("shop.n2", "dotted-field") in rig.ledger("to-n2"), "the dotted field")
    for name in ("to-n", "to-n2"):
        rig.worker.delete(name)


def connect_mongodb_ledger(suite):
    for test in (
        every_type,
        changes_without_events,
        filtered_drop,
        changed_pipeline,
        large_event,
        changed_by_the_sink,
    ):
        name = f"connect-mongodb-ledger-{test.__name__.replace('_', '-')}"
        suite.test(name, partial(lambda test: test(rig_of(suite)), test))
