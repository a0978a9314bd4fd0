"""The sink for Elasticsearch and OpenSearch, on a real OpenSearch.

conda-forge's build has no logins, so a relay in front of it checks the password. The relay also
plays a node that goes away.
"""

import base64
import json
import signal

from harness import Suite, free_port
from harness.opensearch import OpenSearch
from harness.web import (
    PLAIN_JSON,
    Response,
    Rig,
    Scripted,
    dead_letters,
    fetch,
    run_tests,
)

CONFLUENT = "io.confluent.connect.elasticsearch.ElasticsearchSinkConnector"
AIVEN = "io.aiven.kafka.connect.opensearch.OpensearchSinkConnector"
LOGIN = {"connection.username": "kafka", "connection.password": "s3cret"}
DELETES = {"behavior.on.null.values": "delete"}


class SearchRig(Rig):
    def __init__(self, suite):
        # With so short a queue, a request for several shards gets 429 for some of its documents.
        limits = ["thread_pool.write.size: 1", "thread_pool.write.queue_size: 1"]
        self.search = OpenSearch(suite, "opensearch", *limits, "http.max_content_length: 1mb")
        self.relay, self.bulks = Scripted(self.forward), []
        super().__init__(suite, "search")

    def forward(self, request):
        if (
            request.headers.get("authorization")
            != "Basic " + base64.b64encode(b"kafka:s3cret").decode()
        ):
            return Response(401)
        response = fetch(self.search.port, request)
        if request.path.startswith("/_bulk"):
            self.bulks.append((request.body, response.body))
        return response

    def config(self, topic, *more):
        config = {"connector.class": CONFLUENT, "topics": topic, "connection.url": self.relay.url}
        for keys in (LOGIN, PLAIN_JSON, *more):
            config |= keys
        return config

    def expect_documents(self, index, documents):
        self.expect(lambda: self.search.documents(index), documents)

    def stop(self):
        super().stop()
        self.relay.stop()
        self.search.stop()


def documents(rig):
    odd = 'a"}\\/ü'
    for topic in ("Docs", "merged", "all"):
        rig.produce(
            topic, [("a", {"n": 1}), (odd, {"n": 2}), ("a", {"m": 3}), ("b", {}), ("b", None)]
        )
    rig.worker.run("Docs", rig.config("Docs", DELETES, {"connection.compression": "true"}))
    rig.expect_documents("docs", {"a": {"m": 3}, odd: {"n": 2}})
    rig.worker.run("merged", rig.config("merged", DELETES, {"write.method": "upsert"}))
    rig.expect_documents("merged", {"a": {"n": 1, "m": 3}, odd: {"n": 2}})
    rig.worker.run("all", rig.config("all", {"connector.class": AIVEN, "key.ignore": "true"}))
    values = [{"n": 1}, {"n": 2}, {"m": 3}, {}]
    rig.expect_documents("all", {f"all+0+{offset}": it for offset, it in enumerate(values)})
    mapped = {"external.resource.usage": "ALIAS_INDEX"}
    mapped["topic.to.external.resource.mapping"] = "Docs:current"
    rig.worker.put("alias", rig.config("Docs", DELETES, mapped))
    rig.expect_failure("alias", "does not exist")
    rig.search.call("PUT", "/behind", {"aliases": {"current": {}}})
    rig.expect_documents("behind", {"a": {"m": 3}, odd: {"n": 2}})


def mappings(rig):
    def logical(field, kind, name, **more):
        return {
            "field": field,
            "type": kind,
            "name": f"org.apache.kafka.connect.data.{name}",
            **more,
        }

    fields = [{"field": "name", "type": "string"}, {"field": "small", "type": "int16"}]
    fields += [logical("day", "int32", "Date"), logical("at", "int64", "Timestamp")]
    fields += [logical("price", "bytes", "Decimal", parameters={"scale": "2"})]
    payload = {"name": "x", "small": 1, "day": 20000, "at": 5, "price": "BNI="}
    first = {"schema": {"type": "struct", "fields": fields}, "payload": payload}
    fields = [*fields, {"field": "added", "type": "boolean"}]
    second = {"schema": {"type": "struct", "fields": fields}, "payload": payload | {"added": True}}
    rig.produce("typed", [("gone", None), ("a", first), ("b", second)])
    rig.worker.run(
        "typed", rig.config("typed", DELETES, {"value.converter.schemas.enable": "true"})
    )
    stored = payload | {"day": 20000 * 86_400_000, "price": 12.34}
    rig.expect_documents("typed", {"a": stored, "b": stored | {"added": True}})
    mapping = rig.search.call("GET", "/typed/_mapping")["typed"]["mappings"]["properties"]
    types = {"name": "text", "small": "short", "day": "date", "at": "date", "price": "double"}
    assert {name: it["type"] for name, it in mapping.items()} == types | {"added": "boolean"}
    assert rig.search.call("GET", "/typed/_count?q=day:2024-10-04")["count"] == 2


def bad_records(rig):
    large = {"text": "x" * 900_000}
    records = [("a", {"n": 1}), ("b", {"n": "one"}), (None, {}), ("c", "7"), ("d", large)]
    rig.produce("bad", [*records, ("e", large), ("f", {"_id": 1}), ("g", {"n": 2})])
    rig.worker.put("bad", rig.config("bad"))
    rig.expect_failure("bad", "mapper_parsing_exception")
    rig.worker.put("bad", rig.config("bad", dead_letters("bad")))
    rig.expect_documents("bad", {"a": {"n": 1}, "d": large, "e": large, "g": {"n": 2}})
    assert rig.consume("bad-dead", 4) == ['{"n": "one"}', "{}", "7", '{"_id": 1}']
    # An index that takes nothing is not the fault of a record.
    rig.search.call("PUT", "/bad/_settings", {"index.blocks.write": True})
    rig.produce("bad", [("h", {"n": 3})])
    rig.expect_failure("bad", "cluster_block_exception")
    rig.search.call("PUT", "/bad/_settings", {"index.blocks.write": False})
    rig.expect(lambda: rig.search.documents("bad").get("h"), {"n": 3})


def versions(rig):
    rig.produce("again", [("a", {"n": number}) for number in range(20)] + [("b", {"n": 0})])
    config = rig.config("again", DELETES, {"batch.size": "1"})
    rig.worker.run("again", config)
    rig.expect_committed("again", 21)
    # In a replay, only the last record of a key is written.
    rig.bulks.clear()
    rig.worker.run("replay", config)
    rig.expect_committed("replay", 21)
    assert [b'"error"' in response for _, response in rig.bulks] == [True] * 19 + [False] * 2
    for name in ("again", "replay"):
        rig.worker.delete(name)
    # In a topic that was made again, the same keys have lower offsets.
    rig.tool("topics", "--delete", "--topic", "again")
    rig.produce("again", [("a", {"n": "100"}), ("b", None), ("a", {"n": 101})])
    rig.worker.run("anew", config)
    rig.expect_documents("again", {"a": {"n": 101}})
    rig.expect_committed("anew", 3)
    rig.expect_log("a topic was made again")
    # With more partitions, keys move to ones with lower offsets.
    keys = [str(number) for number in range(50)]
    rig.produce("again", [(key, {"n": 1}) for key in keys])
    rig.expect_committed("anew", 53)
    rig.tool("topics", "--alter", "--topic", "again", "--partitions", "4", "--yes")
    rig.produce("again", [(key, {"n": 2}) for key in keys])
    rig.worker.run("anew", config | {"tasks.max": "2"}, tasks=2)
    rig.expect_documents("again", {"a": {"n": 101}} | {key: {"n": 2} for key in keys})


def cut_off(rig):
    """A task that reaches no broker does not undo what a successor may have written."""
    rig.search.call("PUT", "/cut/_doc/a?version=9&version_type=external", {"n": 9})

    def cut(request):
        if request.path.startswith("/_bulk") and not rig.bulks:
            rig.broker.process.send_signal(signal.SIGSTOP)
        return rig.forward(request)

    def failed_commits():
        return rig.worker.said().count("cut-0: cannot commit offsets")

    rig.bulks.clear()
    rig.produce("cut", [("a", {"n": 0})])
    relay = Scripted(cut)
    try:
        patient = {"connection.url": relay.url, "consumer.override.session.timeout.ms": "45000"}
        rig.worker.put("cut", rig.config("cut", patient))
        rig.expect(lambda: failed_commits() >= 2, True)
        assert rig.search.documents("cut") == {"a": {"n": 9}}
        # The task turns out to have its partition, so its record is the latest.
        rig.broker.process.send_signal(signal.SIGCONT)
        rig.expect_documents("cut", {"a": {"n": 0}})
    finally:
        rig.broker.process.send_signal(signal.SIGCONT)
        relay.stop()


def data_streams(rig):
    times = [{"at": f"2026-01-0{day}T00:00:00Z"} for day in (1, 2)]
    rig.produce("events", [(None, value) for value in times])
    rig.search.call("PUT", "/_index_template/l", {"index_patterns": ["logs-*"], "data_stream": {}})
    stream = {"data.stream.type": "LOGS", "data.stream.dataset": "app", "key.ignore": "true"}
    config = rig.config("events", stream, {"data.stream.timestamp.field": "missing,at"})
    expected = {f"events+0+{n}": it | {"@timestamp": it["at"]} for n, it in enumerate(times)}
    for name in ("events", "events-replay"):
        rig.worker.run(name, config)
        rig.expect_committed(name, 2)
        rig.expect_documents("logs-app-events", expected)
        rig.worker.delete(name)
    aiven = {"connector.class": AIVEN, "data.stream.enabled": "true", "key.ignore": "true"}
    rig.worker.run("aiven", rig.config("events", aiven, {"data.stream.prefix": "own"}))
    rig.expect(
        lambda: [list(it) for it in rig.search.documents("own-events").values()],
        [["at", "@timestamp"]] * 2,
    )
    assert rig.search.call("GET", "/_data_stream/own-events")["data_streams"]
    rig.worker.delete("aiven")
    rig.tool("topics", "--delete", "--topic", "events")
    rig.produce("events", [(None, times[1])])
    rig.worker.put("events-anew", config)
    rig.expect_committed("events-anew", 1)
    stored = rig.search.documents("logs-app-events").values()
    assert sorted(it["at"] for it in stored) == [times[n]["at"] for n in (0, 1, 1)], stored
    rig.expect_ledger("events-anew")


def keyed_streams(rig):
    """Each event of a repeated key is stored. A replay repeats only the first of each key."""
    rig.search.call("PUT", "/_index_template/k", {"index_patterns": ["k-*"], "data_stream": {}})
    classes = {
        "k-app-hosts": {"data.stream.type": "k", "data.stream.dataset": "app"},
        "hosts": {"connector.class": AIVEN, "data.stream.enabled": "true"},
    }

    def copy(name, numbers, repeated):
        rig.produce("hosts", [(f"host{n % 5}", {"n": n}) for n in numbers])
        for stream, keys in classes.items():
            rig.worker.run(f"{name}-{stream}", rig.config("hosts", keys))
            rig.expect_committed(f"{name}-{stream}", numbers.stop)
            rig.worker.delete(f"{name}-{stream}")
            # Backing indexes can have the same ids, so this does not collect documents by id.
            rig.search.call("POST", f"/{stream}/_refresh")
            hits = rig.search.call("GET", f"/{stream}/_search?size=1000")["hits"]["hits"]
            found = sorted(hit["_source"]["n"] for hit in hits)
            assert found == sorted([*range(numbers.stop), *range(repeated)]), (stream, found)

    copy("first", range(100), 0)
    copy("replay", range(100, 120), 5)
    for stream in classes:
        assert rig.search.call("POST", f"/{stream}/_rollover")["rolled_over"]
    copy("replay", range(120, 140), 5)


def stream_of_days(rig):
    rig.search.call("PUT", "/_index_template/m", {"index_patterns": ["m-*"], "data_stream": {}})
    day = {"field": "day", "type": "int32", "name": "org.apache.kafka.connect.data.Date"}
    schema = {"type": "struct", "fields": [day]}
    rig.produce("days", [(None, {"schema": schema, "payload": {"day": 20000}})])
    stream = {"data.stream.type": "m", "data.stream.dataset": "app", "key.ignore": "true"}
    typed = {"data.stream.timestamp.field": "day", "value.converter.schemas.enable": "true"}
    rig.worker.run("days", rig.config("days", stream, typed))
    rig.expect_committed("days", 1)
    expected = {"days+0+0": dict.fromkeys(["day", "@timestamp"], 20000 * 86_400_000)}
    assert rig.search.documents("m-app-days") == expected, rig.search.documents("m-app-days")


def enriched_replays(rig):
    """An ingest pipeline has changed the document that a replay meets."""
    # This server has no processors, so the test stores the pipeline's result itself.
    rig.search.call("PUT", "/_ingest/pipeline/enrich", {"processors": []})
    template = {"data_stream": {}, "template": {"settings": {"default_pipeline": "enrich"}}}
    rig.search.call("PUT", "/_index_template/n", {"index_patterns": ["n-*"]} | template)
    value = {"@timestamp": 5, "event": {"kind": "a"}}
    stored = value | {"event": {"ingested": 6}}
    rig.search.call("PUT", "/n-app-rich/_create/rich%2B0%2B0", stored)
    rig.produce("rich", [(None, value)])
    stream = {"data.stream.type": "n", "data.stream.dataset": "app", "key.ignore": "true"}
    rig.worker.put("rich", rig.config("rich", stream))
    rig.expect_committed("rich", 1)
    assert rig.search.documents("n-app-rich") == {"rich+0+0": stored}
    rig.expect_ledger("rich")


def json_upserts(rig):
    """A JSON column is replaced, while the fields of other writers stay."""
    fields = [{"field": "a/b", "type": "string", "name": "io.debezium.data.Json"}]
    schema, total = {"type": "struct", "fields": fields}, 0
    rig.search.call("PUT", "/json/_doc/k", {"other": 1})
    keys = {"write.method": "upsert", "value.converter.schemas.enable": "true"}
    for values in ([{"x": 1}, {"y": {"p": 1, "q": 2}}], [{"y": {"p": 1}}], [{}], [[1]], [{"z": 1}]):
        rows = [{"schema": schema, "payload": {"a/b": json.dumps(it)}} for it in values]
        rig.produce("json", [("k", row) for row in rows])
        rig.worker.run("json", rig.config("json", keys))
        total += len(rows)
        rig.expect_committed("json", total)
        rig.expect_documents("json", {"k": {"other": 1, "a/b": values[-1]}})
    # An upsert that the mapping rejects does not clear the column.
    mapping = {"properties": {"a/b": {"properties": {"z": {"type": "long"}}}}}
    rig.search.call("PUT", "/mapped", {"mappings": mapping})
    rows = [{"schema": schema, "payload": {"a/b": it}} for it in ('{"x": 1}', '{"z": "one"}')]
    rig.produce("mapped", [("k", row) for row in rows])
    rig.worker.run("mapped", rig.config("mapped", keys, dead_letters("mapped")))
    rig.expect_committed("mapped", 2)
    assert rig.search.documents("mapped") == {"k": {"a/b": {"x": 1}}}


def partial_failure(rig):
    """Restarts because of one index do not add documents to another again."""
    rig.search.call("PUT", "/shut", {"settings": {"index.blocks.write": True}})
    for topic in ("shut", "free"):
        rig.produce(topic, [(None, {"n": 1})])
    keys = {"connector.class": AIVEN, "key.ignore": "true", "key.ignore.id.strategy": "none"}
    rig.worker.put("both", rig.config("shut,free", keys))
    rig.expect_failure("both", "cluster_block_exception")
    rig.search.call("PUT", "/shut/_settings", {"index.blocks.write": False})
    rig.expect_committed("both", 2)
    assert [len(rig.search.documents(index)) for index in ("shut", "free")] == [1, 1]


def busy_shards(rig):
    rig.search.call("PUT", "/busy", {"settings": {"number_of_shards": 6, "number_of_replicas": 0}})
    rig.produce("busy", [(number % 40, {"n": number}) for number in range(1000)])
    rig.bulks.clear()
    rig.worker.run("busy", rig.config("busy", {"retry.backoff.ms": "10"}))
    rig.expect_committed("busy", 1000)
    assert rig.search.documents("busy") == {str(n % 40): {"n": n} for n in range(960, 1000)}
    statuses = {
        item["index"]["status"]
        for _, body in rig.bulks
        for item in json.loads(body).get("items", [])
    }
    assert 429 in statuses, statuses


def outages(rig):
    rig.worker.put(
        "away", rig.config("away", {"connection.password": "wr0ng"}, dead_letters("away"))
    )
    rig.expect_failure("away", "401 Unauthorized; check connection.username")
    refusal = rig.worker.refusal(
        "away", rig.config("away", {"connection.url": "http://u:wr0ng@localhost"})
    )
    assert "holds a login" in refusal and "wr0ng" not in refusal + rig.worker.said(), refusal
    # The first node is down all the time.
    urls = {"connection.url": f"http://127.0.0.1:{free_port()},{rig.relay.url}"}
    impatient = {"max.retries": "1", "read.timeout.ms": "3000"}
    rig.produce("away", [("a", {})])
    rig.worker.put("away", rig.config("away", urls, impatient, dead_letters("away")))
    rig.expect_documents("away", {"a": {}})
    rig.relay.stop()
    rig.produce("away", [("b", {})])
    rig.expect_failure("away", "connection refused")
    rig.relay.start()
    rig.expect_documents("away", {"a": {}, "b": {}})
    rig.search.freeze(True)
    try:
        rig.produce("away", [("c", {})])
        rig.expect_log("no response within 3000 ms")
    finally:
        rig.search.freeze(False)
    rig.expect_documents("away", {"a": {}, "b": {}, "c": {}})


def kills(rig):
    rig.create("flow", 3)
    config, expected, total = rig.config("flow", DELETES, {"batch.size": "50"}), {}, 0
    rig.worker.run("flow", config)
    for _ in range(rig.suite.kills):
        records = [
            (str(n % 101), None if n % 7 == 0 else {"n": n}) for n in range(total, total + 3000)
        ]
        expected, total, before = expected | dict(records), total + len(records), len(rig.bulks)
        rig.produce("flow", records)
        rig.expect(lambda before=before: len(rig.bulks) > before + 3, True)
        rig.kill_and_start("flow", config)
    rig.expect_committed("flow", total)
    assert rig.search.documents("flow") == {key: value for key, value in expected.items() if value}


def connect_search(suite: Suite) -> None:
    tests = [documents, mappings, bad_records, versions, data_streams]
    tests += [keyed_streams, stream_of_days]
    tests += [cut_off, enriched_replays, json_upserts, partial_failure, busy_shards, outages, kills]
    run_tests(suite, "connect-search", lambda: SearchRig(suite), *tests)
