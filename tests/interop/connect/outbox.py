"""An outbox table in a real PostgreSQL, with the config of the manual."""

import re
from pathlib import Path

from harness import ROOT, sh, wait_for
from harness.connect import path_of

from connect.postgres import Scene, config

PAGE = Path(ROOT, "docs/connect/connectors/cdc.md")
HEADING = "## Publish messages from an outbox table"
ORDER = "00000000-0000-0000-0000-00000000000{}"
JSON = "org.apache.kafka.connect.json.JsonConverter"


def block(language):
    section = PAGE.read_text().split(HEADING)[1]
    return re.search(f"```{language}\n(.*?)```", section, re.DOTALL)[1]


def insert(number, payload):
    values = f"'{ORDER.format(number)}', 'order', '42', 'Paid', {payload}"
    return f"INSERT INTO outbox VALUES ({values}, '2024-01-01 00:00:00.5+00', '\\x6869');"


def messages(scene, topic, count):
    """Waits for a topic's records, and returns the key, value, timestamp and headers of each."""
    words = [
        scene.suite.tool("kafka-console-consumer"),
        "--bootstrap-server",
        scene.broker.bootstrap,
    ]
    words += ["--topic", topic, "--from-beginning", "--max-messages", str(count)]
    lines = sh(*words, "--format", "%k\\t%s\\t%T\\t%h\\n").splitlines()
    return [line.split("\t") for line in lines]


def outbox(suite):
    with Scene(suite, "outbox") as it:
        it.sql(block("sql") + "ALTER TABLE outbox ADD at timestamptz, ADD raw bytea;")
        it.sql(insert(1, """'{"total": 12.50}'"""))
        manual = dict(line.split("=", 1) for line in block("properties").splitlines())
        manual["heartbeat.interval.ms"] = 100
        expanded = manual | {
            "transforms.outbox.route.topic.replacement": "expanded",
            "transforms.outbox.table.expand.json.payload": "true",
            "transforms.outbox.table.field.event.timestamp": "at",
            "value.converter": JSON,
            "value.converter.schemas.enable": "false",
        }
        binary = manual | {
            "transforms.outbox.route.topic.replacement": "binary",
            "transforms.outbox.table.field.event.payload": "raw",
            "value.converter": "io.debezium.converters.ByteBufferConverter",
            "value.converter.delegate.converter.type": JSON,
            "value.converter.delegate.converter.type.schemas.enable": "false",
        }
        # The timestamps in this topic are older than the usual retention.
        create = [suite.tool("kafka-topics"), "--bootstrap-server", it.broker.bootstrap, "--create"]
        sh(*create, "--topic", "expanded", "--config", "retention.ms=-1")
        for name, keys in {"manual": manual, "expanded": expanded, "binary": binary}.items():
            it.worker.run(name, config(it.server, name) | keys)
            messages(
                it, keys.get("transforms.outbox.route.topic.replacement", "outbox.event.order"), 1
            )
        it.sql(f"BEGIN; {insert(2, 'NULL')} DELETE FROM outbox WHERE payload IS NULL; COMMIT;")
        it.sql("UPDATE outbox SET type = 'Sent'; TRUNCATE outbox;")
        it.sql(insert(3, "'[0.1234567890123456789]'") + insert(4, """'[1, "a"]'"""))

        plain = messages(it, "outbox.event.order", 4)
        wanted = ['{"total": 12.50}', "", "[0.1234567890123456789]", '[1, "a"]']
        assert [record[:2] for record in plain] == [["42", value] for value in wanted], plain
        assert all(word in plain[0][3] for word in (ORDER.format(1), "eventType", "Paid")), plain
        structs = messages(it, "expanded", 4)
        wanted = ['{"total":12.5}', "null", "[0.12345678901234568]", '"[1, \\"a\\"]"']
        assert [record[1:3] for record in structs] == [[v, "1704067200500"] for v in wanted], (
            structs
        )
        assert [record[1] for record in messages(it, "binary", 4)] == ["hi"] * 4
        assert messages(it, "__debezium-heartbeat.binary", 1)[0][1].startswith('{"ts_ms":')

        def kinds():
            ledger = it.worker.status("expanded")["connector"].get("ledger", [])
            return {(entry["kind"], entry["table"], entry["column"]) for entry in ledger}

        it.worker.ask("POST", path_of("expanded", "snapshots"), {"tables": ["outbox"]})
        entries = {(f"dropped-outbox-{k}", "public.outbox", None) for k in ("update", "snapshot")}
        entries |= {
            (k, "public.outbox", "payload")
            for k in ("rounded-payload-number", "unexpanded-payload")
        }
        wait_for(lambda: entries <= kinds(), "the ledger's entries", pause=0.1)


def connect_outbox(suite):
    suite.test("connect-outbox", lambda: outbox(suite))
