"""Connect's REST API: the same requests to Apache's worker and to ours, compared field by field.

`comparable` removes the differences that docs/reference/differences.md lists, and nothing else. The
other tests run our actions on Apache's worker, and forward requests over TLS with a login.
"""

import base64
import http.client
import json
import os
import ssl
import time
from pathlib import Path

from harness import ApacheWorker, Ottla, Worker, free_port, sh, wait_for

FILE = "org.apache.kafka.connect.file.FileStream"
SOURCE = {"connector.class": f"{FILE}SourceConnector", "file": "DIR/in", "topic": "lines"}
SINK = {"connector.class": "FileStreamSink", "file": "DIR/out", "topics": "lines", "tasks.max": 2}
POSITION = {"partition": {"filename": "DIR/in"}, "offset": {"position": 2}}
SINK_OFFSET = {"partition": {"kafka_topic": "lines", "kafka_partition": 0}, "offset": {"kafka_offset": 1}}
VALIDATE = "/connector-plugins/FileStreamSink/config/validate"
#: Ours words these refusals differently, so only their statuses are compared.
OWN_WORDS = "own words"
#: Apache's standalone worker answers these unlike its distributed one, which ours follows in both modes.
UNLIKE_DISTRIBUTED = ("PUT /connectors/none/stop", "POST /connectors/none/restart", "POST /connectors/none/tasks/0/restart",
                      "POST /connectors/source/tasks/7/restart")


def settled(name, state, tasks):
    return lambda worker: worker.wait_for_state(name, state, tasks)


def has_offset(name, value):
    return lambda worker: wait_for(lambda: any(value in it["offset"].values() for it in worker.offsets(name)), f"the offset of {name}", pause=0.1)


def has_topics(name):
    return lambda worker: wait_for(lambda: worker.ask("GET", f"/connectors/{name}/topics")[name]["topics"], f"the topics of {name}", pause=0.1)


#: A step is a request (method, path, and perhaps a body and OWN_WORDS), or a wait.
STEPS = [
    ("GET", "/"), ("GET", "/health"), ("GET", "/connectors"), ("GET", "/connectors/"), ("GET", "/connectors?expand=status"),
    ("GET", "/nothing"), ("PUT", "/connectors"), ("GET", "/connectors/a/nothing"), ("GET", "/connectors/a/tasks-config"),
    ("GET", "/connector-plugins"), ("GET", "/connector-plugins?connectorsOnly=false"), ("GET", "/connector-plugins/Nothing/config"),
    *(("GET", f"/connector-plugins/{name}/config") for name in ("FileStreamSource", f"{FILE}SinkConnector", "RegexRouter", "TopicNameMatches")),
    ("PUT", VALIDATE, {"name": "v", **SINK}), ("PUT", VALIDATE, {"name": "v", **SINK, "tasks.max": "0", "errors.tolerance": "some"}),
    ("PUT", VALIDATE, {"connector.class": "FileStreamSink"}), ("PUT", VALIDATE, SOURCE), 
    ("PUT", VALIDATE, {"name": "v", **SINK, "transforms": "r", "transforms.r.type": "org.apache.kafka.connect.transforms.RegexRouter"}),
    ("PUT", "/connector-plugins/FileStreamSource/config/validate", {"name": "v", **SOURCE}),
    *((method, f"/connectors/none{below}") for method, below in [
        ("GET", ""), ("GET", "/config"), ("GET", "/status"), ("GET", "/tasks"), ("GET", "/tasks/0/status"), ("GET", "/tasks/x/status"),
        ("GET", "/topics"), ("GET", "/offsets"), ("DELETE", ""), ("DELETE", "/offsets"), ("PUT", "/pause"), ("PUT", "/resume"),
        ("PUT", "/stop"), ("PUT", "/topics/reset"), ("POST", "/restart"), ("POST", "/restart?includeTasks=true"), ("POST", "/tasks/0/restart"),
    ]),
    ("PATCH", "/connectors/none/config", {"a": "b"}),
    ("POST", "/connectors", {"name": "x", "config": {"connector.class": "Nothing"}}, OWN_WORDS),
    ("POST", "/connectors", {"name": "x", "config": {}}, OWN_WORDS),
    ("POST", "/connectors", {"name": "x", "config": {"connector.class": "FileStreamSource", "file": "DIR/in"}}),
    ("POST", "/connectors", {"name": "x", "config": {**SOURCE, "name": "y"}}),
    ("POST", "/connectors", {"name": " ", "config": SOURCE}, OWN_WORDS),
    ("POST", "/connectors", {"name": " source ", "config": SOURCE}), ("POST", "/connectors", {"name": "source", "config": SOURCE}),
    ("PUT", "/connectors/sink/config", SINK), ("PUT", "/connectors/sink/config", {**SINK, "name": "other"}),
    settled("source", "RUNNING", 1), settled("sink", "RUNNING", 2), has_offset("source", 6), has_offset("sink", 3),
    has_topics("source"), has_topics("sink"),
    ("GET", "/connectors"), ("GET", "/connectors?expand=info&expand=status"), ("GET", "/connectors?expand=nothing"),
    *(("GET", f"/connectors/{name}{below}") for name in ("source", "sink")
      for below in ("", "/config", "/status", "/tasks", "/tasks/0/status", "/tasks/7/status", "/topics", "/offsets")),
    ("PUT", "/connectors/source/topics/reset"), ("DELETE", "/connectors/source/offsets"),
    ("PATCH", "/connectors/source/offsets", {"offsets": [POSITION]}), ("PATCH", "/connectors/source/offsets", {"offsets": []}),
    ("POST", "/connectors/source/restart?onlyFailed=true&includeTasks=true"),
    ("POST", "/connectors/source/tasks/0/restart"), settled("source", "RUNNING", 1),
    ("POST", "/connectors/source/restart"), settled("source", "RUNNING", 1),
    ("POST", "/connectors/source/restart?includeTasks=true"), settled("source", "RUNNING", 1),
    ("PUT", "/connectors/source/config", {**SOURCE, "batch.size": 10}), settled("source", "RUNNING", 1),
    ("PATCH", "/connectors/source/config", {"batch.size": None, "tasks.max": 1}), settled("source", "RUNNING", 1),
    ("PUT", "/connectors/source/pause"), settled("source", "PAUSED", 1), ("GET", "/connectors/source/status"),
    ("PUT", "/connectors/source/resume"), settled("source", "RUNNING", 1),
    ("PUT", "/connectors/source/stop"), ("PUT", "/connectors/sink/stop"), settled("source", "STOPPED", 0), settled("sink", "STOPPED", 0),
    ("GET", "/connectors/source/status"), ("GET", "/connectors/source"), ("GET", "/connectors/source/tasks"),
    ("PATCH", "/connectors/source/offsets", {"offsets": [POSITION]}), ("GET", "/connectors/source/offsets"),
    ("DELETE", "/connectors/source/offsets"), ("GET", "/connectors/source/offsets"),
    ("PATCH", "/connectors/sink/offsets", {"offsets": [SINK_OFFSET]}), ("GET", "/connectors/sink/offsets"),
    ("PATCH", "/connectors/sink/offsets", {"offsets": [POSITION]}, OWN_WORDS),
    ("PATCH", "/connectors/sink/offsets", {"offsets": [{**SINK_OFFSET, "offset": None}]}), ("GET", "/connectors/sink/offsets"),
    ("DELETE", "/connectors/sink/offsets"),
    ("POST", "/connectors", {"name": "a b ü", "config": SOURCE, "initial_state": "stopped"}), settled("a b ü", "STOPPED", 0),
    ("GET", "/connectors/a%20b%20%C3%BC/status"), ("DELETE", "/connectors/a%20b%20%C3%BC"),
    ("POST", "/connectors/source/tasks", [{}], OWN_WORDS), ("PUT", "/connectors/source/fence", None, OWN_WORDS),
    ("POST", "/connectors/source/tasks/7/restart"), ("DELETE", "/connectors/source"), ("DELETE", "/connectors/sink"), ("GET", "/connectors/sink"),
    ("GET", "/admin/loggers/nothing"), ("PUT", "/admin/loggers/root", {}), ("PUT", "/admin/loggers/root", {"level": "loud"}),
]


def exchange(worker, method, path, body=None, content_type="application/json"):
    """Returns all that is compared of an answer, with the worker's port and directory replaced."""
    for _ in range(200):
        connection = http.client.HTTPConnection("127.0.0.1", worker.port, timeout=120)
        data = None if body is None else json.dumps(body).replace("DIR", str(worker.dir))
        connection.request(method, path, data, {"Content-Type": content_type} if content_type else {})
        answer = connection.getresponse()
        text = answer.read().decode()
        connection.close()
        if answer.status != 409 or "already exists" in text:
            break
        time.sleep(0.1)

    def neutral(text):
        return text.replace(str(worker.dir), "DIR").replace(f":{worker.port}", ":PORT")

    return {"status": answer.status, "type": answer.getheader("Content-Type") if text and '"HTTP 40' not in text else None,
            "location": neutral(answer.getheader("Location", "")), "body": json.loads(neutral(text) or "null")}


def without(entry, *keys):
    return {key: value for key, value in entry.items() if key not in keys}


def is_version(key):
    return key.endswith("plugin.version")


def key_of(definition):
    return without(definition, "documentation", "group", "order_in_group", "width", "display_name", "dependents")


def comparable(value, path):
    if isinstance(value, list):
        items = [comparable(item, path) for item in value]
        if path.startswith("/connector-plugins") and all(isinstance(item, dict) and "class" in item for item in items):
            return {f"{it['type']} {it['class']}": it for it in items}
        if items and all(isinstance(item, dict) and "documentation" in item for item in items):
            return {it["name"]: key_of(it) for it in items if not is_version(it["name"])}
        return sorted(items) if path.rstrip("/") == "/connectors" and all(isinstance(item, str) for item in items) else items
    if not isinstance(value, dict):
        return value
    if "error_count" in value:
        configs = {it["value"]["name"]: {**key_of(it["definition"] or {}), **it["value"], "errors": sorted({error for error in it["value"]["errors"] if "is null" not in error})}
                   for it in value["configs"] if it["value"] and not is_version(it["value"]["name"])}
        return {"name": value["name"], "is_wrong": value["error_count"] > 0, "configs": configs}
    own = ("commit", "kafka_cluster_id") if path == "/" else ("version",)
    return {key: "*" if key in own else comparable(item, path) for key, item in without(value, "last_error").items()}


def differences(apaches, ours, place):
    if isinstance(apaches, dict) and isinstance(ours, dict):
        # Ours has more plugins, and more keys in each.
        may_add = place.startswith(("GET /connector-plugins", "PUT /connector-plugins")) and place.endswith((".body", ".configs"))
        keys = apaches if may_add else {**apaches, **ours}
        return [line for key in keys for line in differences(apaches.get(key, "(missing)"), ours.get(key, "(missing)"), f"{place}.{key}")]
    if place.endswith((".converter.recommended_values", ".type.recommended_values")):
        # It recommends its further plugins too.
        ours = [name for name in ours if name.startswith("org.apache.kafka.")]
    if isinstance(apaches, list) and isinstance(ours, list) and len(apaches) == len(ours):
        return [line for at, pair in enumerate(zip(apaches, ours)) for line in differences(*pair, f"{place}[{at}]")]
    return [] if apaches == ours else [f"{place}\n      Apache: {str(apaches)[:400]}\n      ottla:  {str(ours)[:400]}"]


def play(worker):
    (worker.dir / "in").write_text("a\nb\nc\n")
    answers = []
    for step in STEPS:
        if callable(step):
            step(worker)
            continue
        method, path, body, wording = (*step, None, None)[:4]
        answer = exchange(worker, method, path, body)
        if wording == OWN_WORDS and answer["status"] >= 400:
            answer["body"]["message"] = "*"
        answers.append((f"{method} {path}", {**answer, "body": comparable(answer["body"], path)}))
    for content_type in ("text/plain", None, "application/json; charset=utf-8"):
        answers.append((f"with the type {content_type}", exchange(worker, "PUT", VALIDATE, {"name": "v", **SINK}, content_type)["status"]))
    return answers


def actions_work(suite, broker, worker):
    """Runs our actions on a worker, which may be Apache's."""
    def run(*words):
        return sh(suite.tool("ottla"), "connect", *words, "--url", worker.url, env={**os.environ, "XDG_CONFIG_HOME": str(worker.dir)})

    def with_brokers(*words):
        return json.loads(run(*words, "--bootstrap-server", broker.bootstrap, "--output", "json"))

    config = {"name": "json", "connector.class": "FileStreamSink", "topics": "lines", "file": str(worker.dir / "json"),
              "value.converter": "org.apache.kafka.connect.json.JsonConverter"}
    file = worker.dir / "json.json"
    file.write_text(json.dumps(config))
    run("create", file)
    worker.wait_for_failure("json")
    [row] = with_brokers("status")
    assert row["lag"] == 3 and row["last_error"] and "\n" not in row["last_error"], row
    queue = {"tolerance": "all", "deadletterqueue.topic.name": "dead", "deadletterqueue.context.headers.enable": "true",
             "deadletterqueue.topic.replication.factor": "1"}
    file.write_text(json.dumps({**config, **{f"errors.{key}": value for key, value in queue.items()}}))
    run("apply", file)
    wait_for(lambda: sum(cause["count"] for cause in with_brokers("dead-letters", "json")) == 3, "three dead letters", pause=0.2)
    run("stop", "json")
    worker.wait_for_state("json", "STOPPED")
    worker.ask("PATCH", "/connectors/json/config", {"value.converter": "org.apache.kafka.connect.storage.StringConverter"})
    assert [target["count"] for target in with_brokers("resend", "json", "--yes", "--allow-duplicates")] == [3]
    run("resume", "json")
    wait_for(lambda: (worker.dir / "json").read_text().endswith("a\nb\nc\n"), "the dead letters in the file")
    assert "FileStreamSinkConnector" in run("plugins") and "batch.size" in run("plugins", "FileStreamSource")
    run("restart", "json")
    run("delete", "json", "--yes")


def as_apaches(suite, mode):
    answers = []
    for kind in (ApacheWorker, Worker):
        name = f"connect-api-{mode}-{kind.__name__}"
        broker = Ottla(suite, f"{name}-broker")
        worker = kind(suite, name, broker, group="api" if mode == "distributed" else None)
        wait_for(lambda worker=worker: worker.attempt("GET", "/health"), "a healthy worker", pause=0.1)
        answers.append(play(worker))
        actions_work(suite, broker, worker)
        worker.stop()
        broker.stop()
    unlike = UNLIKE_DISTRIBUTED if mode == "standalone" else ()
    found = [line for (place, apaches), (_, ours) in zip(*answers) if place not in unlike for line in differences(apaches, ours, place)]
    assert not found, f"{len(found)} differences:\n    " + "\n    ".join(found)
    suite.note(f"{len(answers[0])} requests")


def secured(suite):
    """Two workers with TLS that demands a certificate, and with the login of Kafka's extension."""
    broker, folder = Ottla(suite, "connect-api-secured-broker"), Path(suite.folder("connect-api-secured"))
    sh(suite.tool("ottla"), "certificates", folder)
    (folder / "passwords").write_text("ann=secret\n")
    module = "org.apache.kafka.connect.rest.basic.auth.extension.PropertyFileLoginModule"
    (folder / "jaas").write_text(f'KafkaConnect {{ {module} required file="{folder}/passwords"; }};')
    env = {**os.environ, "KAFKA_OPTS": f"-Djava.security.auth.login.config={folder}/jaas"}
    properties = [f"rest.extension.classes={module.rsplit('.', 1)[0]}.BasicAuthSecurityRestExtension", "listeners.https.ssl.client.auth=required"]
    for store, file in (("keystore", "server.pem"), ("truststore", "ca.pem")):
        properties += [f"listeners.https.ssl.{store}.type=PEM", f"listeners.https.ssl.{store}.location={folder}/server/{file}"]
    context = ssl.create_default_context(cafile=folder / "server/ca.pem")
    context.load_cert_chain(folder / "users/admin/client.pem")

    class Secured(Worker):
        login = b"ann:secret"

        def start(self):
            self.file.write_text(self.file.read_text().replace("\nlisteners=http:", "\nlisteners=https:"))
            super().start()

        def call(self, method, path, body=None, seconds=120):
            connection = http.client.HTTPSConnection("127.0.0.1", self.port, timeout=seconds, context=context)
            headers = {"Content-Type": "application/json", "Authorization": f"Basic {base64.b64encode(self.login).decode()}"}
            connection.request(method, path, None if body is None else json.dumps(body), headers)
            answer = connection.getresponse()
            return answer.status, json.loads(answer.read() or "null")

    admin_port = free_port()
    leader = Secured(suite, "connect-api-leader", broker, *properties, f"admin.listeners=http://127.0.0.1:{admin_port}", group="secured", env=env)
    wait_for(lambda: leader.attempt("GET", "/health"), "a leader", pause=0.02)
    follower = Secured(suite, "connect-api-follower", broker, *properties, group="secured", env=env)
    for name in "ab":
        follower.run(name, {**SINK, "file": str(folder / name)}, tasks=2)
    assert {follower.status(name)["connector"]["worker_id"] for name in "ab"} == {f"127.0.0.1:{it.port}" for it in (leader, follower)}
    for worker in (leader, follower):
        for task in (0, 1):
            worker.ask("POST", f"/connectors/a/tasks/{task}/restart")
    admin = http.client.HTTPConnection("127.0.0.1", admin_port)
    admin.request("GET", "/admin/loggers")
    assert (admin.getresponse().status, leader.call("GET", "/admin/loggers")[0]) == (401, 404)
    follower.login = b"ann:wrong"
    assert follower.call("DELETE", "/connectors/a")[0] == 401
    for process in (follower, leader, broker):
        process.stop()


def connect_api(suite):
    suite.test("connect-api-secured", lambda: secured(suite))
    for mode in ("distributed", "standalone"):
        suite.test(f"connect-api-{mode}-as-apaches", lambda mode=mode: as_apaches(suite, mode))
