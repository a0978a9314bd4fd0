"""Runs frameworks, shippers and Ansible with the configurations of docs/start/clients.md.

The page prints only the connection. The applications and inputs around it are here and in
clients/guide. The examples that the page marks as untested have no test.
"""

import json
import os
import shutil
import textwrap
from pathlib import Path

from harness import HERE, Skip, connects, free_port, sh
from harness.web import Request, fetch

from .client_example import write_program

SOURCES = Path(HERE, "clients/guide")
JAVA = ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]
#: Telegraf and the collector have hundreds of packages, which compile faster without optimization.
QUICK_GO_BUILD = ["-gcflags=all=-N -l -dwarf=false", "-gcflags=std=", "-ldflags=-s -w"]
TELEGRAF_PLUGINS = "inputs.file,inputs.kafka_consumer,outputs.file,outputs.kafka,parsers.influx,serializers.influx"
ANSIBLE_COLLECTION = "StephenSorriaux.ansible_kafka_admin"


def build_with_maven(example, project):
    """Builds a copy of a project, and returns its folder `target`."""
    example.suite.need("java", "mvn")
    copy = shutil.copytree(SOURCES / project, example.folder / project)
    env = os.environ | {"MAVEN_OPTS": " ".join(JAVA[1:])}
    sh("mvn", "-q", "-B", "package", cwd=copy, env=env, timeout=1500)
    return copy / "target"


def build_with_go(example, module, *arguments):
    example.suite.need("go")
    program = Path(example.suite.cache, "go/guide", module)
    words = ["go", "build", "-buildvcs=false", *QUICK_GO_BUILD, "-o", program, *arguments]
    sh(*words, cwd=SOURCES / module, timeout=1500)
    return program


def has_committed(example):
    try:
        example.ottla("lag", "hello", "--max", "0")
    except AssertionError:
        return False
    return True


def run_java_application(example, jar):
    with example.running(*JAVA, "-jar", jar) as wait_until:
        wait_until(lambda: "\nada: hello\n" in example.client_log(), "the greeting")
        wait_until(lambda: has_committed(example), "a committed offset")

    # The producer logs its settings, with -1 for `all`.
    assert "\tacks = -1\n" in example.client_log(), "the producer does not wait for all replicas"


def first_record(example):
    """Waits for the first record of the topic, and returns its value."""
    return example.ottla("consume", "greetings", "--from-beginning", "--follow", "--max-messages", "1")


def spring_boot(example):
    target = build_with_maven(example, "spring")
    [properties] = example.blocks("properties", "Spring Boot")
    (example.folder / "application.properties").write_text(properties)
    run_java_application(example, target / "hello.jar")


def quarkus(example):
    target = build_with_maven(example, "quarkus")
    [properties] = example.blocks("properties", "Quarkus")
    (example.folder / "config").mkdir()
    (example.folder / "config/application.properties").write_text(properties)
    run_java_application(example, target / "quarkus-app/quarkus-run.jar")


def confluent_kafka_go(example):
    example.suite.need("go", "cc")
    module = shutil.copytree(SOURCES / "confluent-go", example.folder / "module")
    [config] = example.blocks("go", "confluent-kafka-go")
    write_program(module / "main.go", (module / "main.go").read_text(), config)
    sh("go", "build", "-buildvcs=false", "-o", "hello", ".", cwd=module)

    assert example.run(module / "hello") == "ada: hello\n"
    assert has_committed(example)


def collector(example):
    program = build_with_go(example, "collector", ".")
    port = free_port()
    [exporters] = example.blocks("yaml", "OpenTelemetry Collector")
    receivers = {"otlp": {"protocols": {"http": {"endpoint": f"127.0.0.1:{port}"}}}}
    service = {
        "pipelines": {"logs": {"receivers": ["otlp"], "exporters": ["kafka"]}},
        "telemetry": {"metrics": {"level": "none"}},
    }
    config = f"{exporters}receivers: {json.dumps(receivers)}\nservice: {json.dumps(service)}\n"
    (example.folder / "collector.yaml").write_text(config)

    logs = {"resourceLogs": [{"scopeLogs": [{"logRecords": [{"body": {"stringValue": "hello"}}]}]}]}
    request = Request("POST", "/v1/logs", {"Content-Type": "application/json"}, json.dumps(logs).encode())
    with example.running(program, "--config", "collector.yaml") as wait_until:
        wait_until(lambda: connects(port), "the receiver's port")
        fetch(port, request)
        assert "hello" in first_record(example)


def telegraf(example):
    package = "github.com/influxdata/telegraf/cmd/telegraf"
    program = build_with_go(example, "telegraf", "-tags", f"custom,{TELEGRAF_PLUGINS}", package)
    [output] = example.blocks("toml", "Telegraf")
    metric = 'greeting text="hello" 1700000000000000000\n'
    (example.folder / "metric.txt").write_text(metric)
    agent = '[agent]\nomit_hostname = true\nflush_interval = "1s"\n'

    file_input = '[[inputs.file]]\nfiles = ["metric.txt"]\ndata_format = "influx"\n'
    (example.folder / "producer.conf").write_text(agent + file_input + output)
    example.run(program, "--config", "producer.conf", "--once")

    consumer = output.replace("outputs.kafka", "inputs.kafka_consumer")
    consumer = consumer.replace('topic = "greetings"', 'topics = ["greetings"]\nconsumer_group = "hello"')
    consumer = f"{agent}[[outputs.file]]\n{consumer}"

    # Once the default version works, the page no longer needs to mention `kafka_version`.
    (example.folder / "consumer.conf").write_text(consumer)
    with example.running(program, "--config", "consumer.conf") as wait_until:
        wait_until(lambda: "Fetch version 3 is too old" in example.broker.said(), "a rejected Fetch")

    (example.folder / "consumer.conf").write_text(f'{consumer}kafka_version = "4.0.0"\n')
    with example.running(program, "--config", "consumer.conf") as wait_until:
        wait_until(lambda: metric in example.client_log(), "the metric")


def fluentd(example):
    example.suite.need("fluentd")
    [match] = example.blocks("apache", "Fluentd")
    source = '<source>\n@type sample\ntag app.test\nsample {"text": "hello"}\n</source>\n'
    (example.folder / "fluent.conf").write_text(source + match)

    # Fluentd flushes its buffer once a minute.
    with example.running("fluentd", "--no-supervisor", "--config", "fluent.conf") as wait_until:
        wait_until(lambda: "worker is now running" in example.client_log(), "its start")
        assert json.loads(first_record(example)) == {"text": "hello"}


def ansible(example):
    example.suite.need("ansible-playbook", "ansible-galaxy")
    if ANSIBLE_COLLECTION not in example.run("ansible-galaxy", "collection", "list"):
        raise Skip(f"the collection {ANSIBLE_COLLECTION} is not installed")

    [grant] = example.blocks("sh", "Configs as code")
    example.shell(grant)
    [task] = example.blocks("yaml", "Ansible")
    task = task.replace("replica_factor: 3", "replica_factor: 1")

    def has_changed(task):
        play = f"- hosts: localhost\n  gather_facts: false\n  tasks:\n{textwrap.indent(task, '  ')}"
        (example.folder / "play.yaml").write_text(play)
        return "changed=1" in example.run("ansible-playbook", "play.yaml")

    assert has_changed(task)
    assert not has_changed(task), "the second run must find nothing to change"
    assert has_changed(task.replace("86400000", "3600000").replace("partitions: 6", "partitions: 7"))

    described = example.ottla("topics", "--describe", "--topic", "orders")
    assert "PartitionCount: 7" in described and "retention.ms=3600000" in described, described


CONFIGURATIONS = (spring_boot, quarkus, confluent_kafka_go, collector, telegraf, fluentd, ansible)
