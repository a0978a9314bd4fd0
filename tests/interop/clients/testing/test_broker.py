"""Tests of the Python package's Broker, and of signals to both packages. guides/testing_guide.py runs them."""

import json
import multiprocessing
import os
import signal
import subprocess
import sys
import tempfile
import time
from urllib.request import Request, urlopen

import ottla
import pytest


@pytest.fixture(autouse=True)
def leaves_no_files(tmp_path, monkeypatch):
    folder = tmp_path / "tmp"
    folder.mkdir()
    monkeypatch.setenv("TMPDIR", str(folder))
    monkeypatch.setattr(tempfile, "tempdir", None)
    monkeypatch.chdir(tmp_path)
    yield
    deadline = time.monotonic() + 120
    while left := os.listdir(folder):
        assert time.monotonic() < deadline, left
        time.sleep(0.05)


def tool(servers, *words, text=""):
    command = [ottla.program(), *words, "--bootstrap-server", servers]
    return subprocess.run(command, input=text, stdout=subprocess.PIPE, text=True, check=True, timeout=120).stdout


def topics(broker):
    exported = json.loads(tool(broker.bootstrap_servers, "topics", "export", "--output", "json"))
    return {it["name"]: (it["partitions"], it["replicationFactor"]) for it in exported["topics"]}


@pytest.mark.parametrize("nodes", [1, 3])
def test_a_restart_keeps_ports_records_and_schemas(nodes):
    with ottla.Broker(topics={"orders": 2, "deleted": 1}, schema_registry=True, nodes=nodes) as broker:
        servers, versions = broker.bootstrap_servers, f"{broker.schema_registry_url}/subjects/a/versions"
        assert len(servers.split(",")) == nodes
        assert topics(broker) == {"orders": (2, nodes), "deleted": (1, nodes)}
        tool(servers, "topics", "--delete", "--topic", "deleted")
        tool(servers, "produce", "orders", text="one\n")
        urlopen(Request(versions, rb'{"schema": "\"int\""}', {"content-type": "application/json"})).close()

        broker.restart()

        assert topics(broker) == {"orders": (2, nodes)}
        assert tool(servers, "console-consumer", "--topic", "orders", "--from-beginning", "--max-messages", "1") == "one\n"
        with urlopen(versions) as response:
            assert json.load(response) == [1]
    assert not os.listdir(tempfile.gettempdir())


def test_topics_come_from_a_list_or_a_file(tmp_path):
    with ottla.Broker({"num.partitions": 4}, topics=["a", "010"]) as broker:
        assert topics(broker) == {"a": (4, 1), "010": (4, 1)}
        assert broker.schema_registry_url is None

    file = tmp_path / "topics.yaml"
    file.write_text("topics: [{name: b, partitions: 2, replicationFactor: 3}]")
    with ottla.Broker(topics=file) as broker:
        assert topics(broker) == {"b": (2, 1)}


def test_named_data_is_kept_and_found_from_another_working_directory(tmp_path):
    with ottla.Broker(None, "kept", topics=["a"]) as broker:
        os.chdir("tmp")
        broker.restart()
        assert list(topics(broker)) == ["a"]
    assert (tmp_path / "kept/meta.properties").exists()


def test_a_restart_brings_back_a_killed_node(tmp_path):
    with ottla.Broker(data="kept", nodes=3, topics=["a"]) as broker:
        os.kill(int((tmp_path / "kept/node-1/process-id").read_text()), signal.SIGKILL)
        tool(broker.bootstrap_servers, "produce", "a", text="one\n")
        broker.restart()
        first = broker.bootstrap_servers.split(",")[0]
        assert tool(first, "console-consumer", "--topic", "a", "--from-beginning", "--max-messages", "1") == "one\n"


@pytest.mark.parametrize(("options", "reason"), [
    ({"properties": {"num.partitions": "many"}}, "num.partitions"),
    ({"topics": ["a b"]}, "a b"),
    ({"topics": "missing.yaml"}, "missing.yaml"),
    ({"nodes": 10}, "--nodes"),
])
def test_a_failed_start_says_why(options, reason):
    with pytest.raises(RuntimeError, match=reason):
        ottla.Broker(**options)


def test_a_start_that_never_ends_fails(monkeypatch, tmp_path):
    monkeypatch.setattr(ottla, "_START_TIMEOUT_SECONDS", 1)
    # The broker waits for this file's content.
    os.mkfifo(tmp_path / "topics.yaml")
    with pytest.raises(RuntimeError, match="not ready after"):
        ottla.Broker(data="kept", topics=tmp_path / "topics.yaml")


def test_a_stopped_broker_stays_stopped():
    with ottla.Broker() as broker:
        broker.stop()
    with pytest.raises(RuntimeError, match="before stop"):
        broker.restart()


def test_a_forked_worker_neither_holds_nor_stops_the_broker():
    fork = multiprocessing.get_context("fork")
    with ottla.Broker(topics=["a"]) as broker:
        worker = fork.Process(target=broker.stop)
        worker.start()
        worker.join()
        assert worker.exitcode == 0
        assert list(topics(broker)) == ["a"]

        pool = fork.Pool(1)
        broker.restart()
    pool.terminate()


# Python runs no handler for a signal that arrives just before a blocking call, until the call returns.
PYTHON_RUNNER = """
import select, signal, sys, ottla
broker = ottla.Broker(nodes=NODES)
signal.signal(signal.SIGINT, lambda *_: print("caught", flush=True))
print(broker.bootstrap_servers, flush=True)
while not select.select([sys.stdin], [], [], 0.1)[0]:
    pass
"""
NODE_RUNNER = """
require("ottla").start({ nodes: NODES }).then((broker) => {
  process.on("SIGINT", () => console.log("caught"));
  console.log(broker.bootstrapServers);
  process.stdin.resume();
});
"""


@pytest.mark.parametrize("nodes", [1, 2])
@pytest.mark.parametrize("runner", [[sys.executable, "-c", PYTHON_RUNNER], ["node", "-e", NODE_RUNNER]], ids=["python", "node"])
def test_signals_to_the_runners_process_group(runner, nodes):
    command = [word.replace("NODES", str(nodes)) for word in runner]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, start_new_session=True) as process:
        servers = process.stdout.readline().strip()
        os.killpg(process.pid, signal.SIGINT)
        assert process.stdout.readline() == "caught\n"
        tool(servers, "topics", "create", "a")

        assert os.listdir(tempfile.gettempdir())
        os.killpg(process.pid, signal.SIGKILL)
