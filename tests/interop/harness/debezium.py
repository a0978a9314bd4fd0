"""Installs Debezium's connectors for Apache's Connect, and reads and compares change events."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any

from .brokers import Broker
from .processes import sh
from .suite import Suite, made_once

JSON = "org.apache.kafka.connect.json.JsonConverter"


@made_once
def install_debezium(suite: Suite) -> str:
    """Returns the `plugin.path` with the connectors for PostgreSQL, MySQL and MariaDB."""
    suite.need_java()
    words = ["mvn", "-q", "-B", "dependency:copy-dependencies", "-DincludeScope=runtime"]
    words += ["-DexcludeGroupIds=org.apache.kafka,org.slf4j", "-DoutputDirectory=plugins/debezium"]
    return suite.installed("debezium/pom.xml", lambda place: sh(*words, cwd=place)) + "/plugins"


def debezium_properties(suite: Suite) -> list[str]:
    """Returns what an `ApacheWorker` needs to run Debezium. Not scanning the jars saves seconds."""
    return [f"plugin.path={install_debezium(suite)}", "plugin.discovery=service_load"]


def read_events(suite: Suite, broker: Broker, topics: str) -> dict[str, list[dict[str, Any]]]:
    """Returns the committed JSON records of the topics that match: `key`, `value` and `headers`."""
    words = [suite.tool("kafka-console-consumer"), "--bootstrap-server", broker.bootstrap]
    words += ["--include", topics, "--from-beginning", "--exit-at-end", "--quiet"]
    words += ["--isolation-level", "read_committed", "--format", "%t\\t%k\\t%s\\t%h\\n"]
    events: dict[str, list[dict[str, Any]]] = {}
    for line in sh(*words).split("\n")[:-1]:
        topic, key, value, headers = line.split("\t")
        event = {"key": json.loads(key or "null"), "value": json.loads(value or "null")}
        events.setdefault(topic, []).append(event | {"headers": headers})
    return events


def differences(ours: Any, theirs: Any, path: str = "") -> Iterator[str]:
    """Yields a line for each place where two JSON values differ."""
    if isinstance(ours, dict) and isinstance(theirs, dict):
        for key in {**ours, **theirs}:
            pair = (side.get(key, "(absent)") for side in (ours, theirs))
            yield from differences(next(pair), next(pair), f"{path}.{key}")
    elif isinstance(ours, list) and isinstance(theirs, list) and len(ours) == len(theirs):
        for index, (one, other) in enumerate(zip(ours, theirs)):
            name = one.get("field", index) if isinstance(one, dict) else index
            yield from differences(one, other, f"{path}[{name}]")
    elif ours != theirs:
        yield f"{path}: ours {json.dumps(ours)[:300]}, Debezium's {json.dumps(theirs)[:300]}"
