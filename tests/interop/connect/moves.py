"""Moves between ottla's workers and Apache's that are interrupted, or that something else crosses.

A proxy with TLS and a login stands before Apache's worker, and fails or holds one request.
"""

import base64
import http.client
import json
import socket
import ssl
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from types import SimpleNamespace

from harness import Ottla, free_port, sh, wait_for
from harness.connect import ApacheWorker, Worker, path_of

from connect.jars import (
    BROKER,
    CONVERTERS,
    NUMBERS,
    SLOW,
    WORKER,
    Pipe,
    assert_topic,
    command,
    move,
    plugin_path,
    runtime,
)

LOGIN = "Basic " + base64.b64encode(b"ottla:sesame").decode()


class Proxy:
    """`trap` is a method, the end of a path, and what to call in the place of that request once."""

    def __init__(self, folder, port):
        self.trap, proxy = None, self

        class Handler(BaseHTTPRequestHandler):
            def forward(self):
                connection = http.client.HTTPConnection("127.0.0.1", port, timeout=SLOW)
                connection.request(
                    self.command, self.path, self.body, dict(self.headers)
                )
                answer = connection.getresponse()
                return answer.status, answer.read()

            def respond(self):
                self.body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
                method, end, instead = proxy.trap or (None, None, None)
                if self.headers.get("Authorization") != LOGIN:
                    status, body = 401, b""
                elif method == self.command and self.path.endswith(end):
                    proxy.trap = None
                    status, body = instead(self.forward)
                else:
                    status, body = self.forward()
                self.send_response(status)
                self.send_header("Content-Length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)

            do_GET = do_PUT = do_POST = do_PATCH = do_DELETE = respond

            def log_message(self, *_):
                pass

        folder.mkdir()
        self.certificate, key = folder / "certificate.pem", folder / "key.pem"
        words = [
            "req",
            "-x509",
            "-newkey",
            "rsa:2048",
            "-nodes",
            "-subj",
            "/CN=localhost",
        ]
        words += ["-addext", "subjectAltName=IP:127.0.0.1"]
        words += ["-addext", "basicConstraints=critical,CA:FALSE"]
        sh("openssl", *words, "-keyout", key, "-out", self.certificate)
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(self.certificate, key)
        self.server = ThreadingHTTPServer(("127.0.0.1", free_port()), Handler)
        self.server.socket = tls.wrap_socket(self.server.socket, server_side=True)
        # A worker that stops leaves in the middle of an answer.
        self.server.handle_error = lambda *_: None
        self.url = f"https://127.0.0.1:{self.server.server_port}"
        threading.Thread(target=self.server.serve_forever, daemon=True).start()

    def properties(self, password="sesame"):
        properties = ["java.user=ottla", f"java.password={password}"]
        properties += [f"java.ssl.truststore.location={self.certificate}"]
        return [*properties, "java.ssl.truststore.type=PEM", f"java.url={self.url}"]


def refused(_forward):
    return 502, b""


def answer_lost(forward):
    forward()
    return 502, b""


def store(rig, topic, key, value):
    """Writes a record as a worker would that has run earlier."""
    words = [
        rig.suite.tool("kafka-console-producer"),
        "--bootstrap-server",
        rig.broker.bootstrap,
    ]
    words += ["--topic", topic, "--reader-property", "parse.key=true"]
    subprocess.run(words, input=f"{key}\t{json.dumps(value)}\n", text=True, check=True)


def start_pipe(rig, topic):
    pipe = Pipe(rig.suite, rig.name, rig.broker, topic)
    rig.worker.run(f"from-{topic}", {**pipe.source, **CONVERTERS})
    rig.worker.run(f"to-{topic}", {**pipe.sink, **CONVERTERS})
    pipe.check()
    return pipe


def end_pipe(rig, pipe):
    pipe.check()
    for end in ("from", "to"):
        rig.worker.delete(f"{end}-{pipe.topic}")
    assert not [
        it for it in rig.worker.ask("GET", "/connectors") if it.endswith(pipe.topic)
    ]


def interrupt(rig, trap, *words):
    rig.proxy.trap = trap
    done = command(rig.suite, rig.worker, "move", *words)
    assert done.returncode == 1 and "move it again" in done.stderr, done


def resume(rig, name):
    rig.worker.ask("PUT", path_of(name, "resume"))
    rig.worker.wait_for_state(name, "RUNNING", seconds=SLOW)


def repeated_after_each_step(rig):
    pipe, name = start_pipe(rig, "steps"), "from-steps"
    there = [("POST", "/connectors", answer_lost), ("PATCH", "/offsets", refused)]
    there += [("PUT", "/resume", refused)]
    back = [
        ("PUT", "/stop", answer_lost),
        ("DELETE", name, refused),
        ("DELETE", name, answer_lost),
    ]
    for first, second in zip(there, back, strict=True):
        for trap, direction in ((first, ["--java"]), (second, [])):
            interrupt(rig, trap, name, *direction)
            move(rig.suite, rig.worker, name, *direction)
            resume(rig, name)
            assert runtime(rig.worker, name) == ("java" if direction else "native")
            pipe.check()
    end_pipe(rig, pipe)


def rebalancing(rig):
    """During a rebalance, Kafka 4 answers a read of a connector with 500."""
    pipe = start_pipe(rig, "busy")
    message = "Request cannot be completed because a rebalance is expected"
    body = json.dumps({"error_code": 500, "message": message}).encode()
    rig.proxy.trap = ("GET", "from-busy", lambda _forward: (500, body))
    move(rig.suite, rig.worker, "from-busy", "--java")
    assert rig.proxy.trap is None
    pipe.check()

    # A connector that is restarting must not be taken for a stopped one.
    body = json.dumps({"connector": {"state": "UNASSIGNED"}, "tasks": []}).encode()
    rig.proxy.trap = ("GET", "from-busy/status", lambda _forward: (200, body))
    assert "stopped" not in move(rig.suite, rig.worker, "from-busy")
    end_pipe(rig, pipe)


def taken_back(rig):
    """Java's twin has not got the offsets yet, so it must not give ottla's any."""
    pipe = start_pipe(rig, "back")
    interrupt(rig, ("PATCH", "/offsets", refused), "from-back", "--java")
    assert (
        "different offsets"
        in command(rig.suite, rig.worker, "move", "from-back").stderr
    )
    resume(rig, "from-back")
    move(rig.suite, rig.worker, "from-back")
    end_pipe(rig, pipe)


def sink_resumed_first(rig):
    """The twin that runs is a member of the sink's group, which will not become empty."""
    pipe = start_pipe(rig, "twin")
    move(rig.suite, rig.worker, "to-twin", "--java")
    interrupt(rig, ("DELETE", "to-twin", refused), "to-twin")
    resume(rig, "to-twin")
    pipe.check()
    move(rig.suite, rig.worker, "to-twin")
    end_pipe(rig, pipe)


def resumed_meanwhile(rig):
    """Another worker must not start the old connector after its offsets were read."""
    pipe = start_pipe(rig, "crossed")
    follower = rig.start("follower")
    wait_for(lambda: follower.status("from-crossed"), "the follower")
    with ThreadPoolExecutor() as pool:

        def resume_first(forward):
            pool.submit(follower.ask, "PUT", path_of("from-crossed", "resume"))
            pipe.append()
            # Nothing must happen, so there is no condition to wait for.
            threading.Event().wait(8)
            return forward()

        rig.proxy.trap = ("PATCH", "/offsets", resume_first)
        move(rig.suite, rig.worker, "from-crossed", "--java")
    follower.stop()
    end_pipe(rig, pipe)


def taken_over_without_its_class(rig):
    config = {**NUMBERS, "name": "stored", "topic": "stored"}
    store(rig, "new-offset", '["stored",{"of":"numbers"}]', {"next": 15})
    store(rig, "new-config", "connector-stored", {"properties": config})
    rig.worker.wait_for_failure("stored")
    move(rig.suite, rig.worker, "stored", "--java")
    rig.worker.wait_for_state("stored", "RUNNING", seconds=SLOW)
    assert_topic(
        rig.suite, rig.broker, "stored", [str(number) for number in range(15, 20)]
    )
    rig.worker.delete("stored")


def old_filter(rig):
    """Kafka 4 ignores `blacklist`, so after a move other fields would flow."""
    config = {**Pipe(rig.suite, rig.name, rig.broker, "cards").sink, **CONVERTERS}
    config["transforms"] = "r"
    config["transforms.r.type"] = (
        "org.apache.kafka.connect.transforms.ReplaceField$Value"
    )
    rig.worker.put("cards", {**config, "transforms.r.blacklist": "card"})
    done = command(rig.suite, rig.worker, "move", "cards", "--java")
    assert (
        "stays where it is" in done.stderr and "transforms.r.exclude" in done.stderr
    ), done
    rig.worker.put("cards", {**config, "transforms.r.exclude": "card"})
    move(rig.suite, rig.worker, "cards", "--java")
    old = {**config, "transforms.r.blacklist": "card"}
    assert "transforms.r.exclude" in rig.worker.refusal("cards", old)
    of_jar = {**old, **NUMBERS}
    del of_jar["topics"]
    assert "transforms.r.exclude" in rig.worker.refusal("new-cards", of_jar)
    rig.apache.put("cards", old)
    assert (
        "transforms.r.exclude" in command(rig.suite, rig.worker, "move", "cards").stderr
    )
    rig.worker.delete("cards")


def class_that_nobody_has(rig):
    config = {"name": "gone", "connector.class": "demo.Gone"}
    store(rig, "old-config", "connector-gone", {"properties": config})
    rig.apache.wait_for_failure("gone", SLOW)
    done = command(rig.suite, rig.apache, "check", "--output", "json")
    verdict = next(it for it in json.loads(done.stdout) if it["name"] == "gone")
    assert done.returncode == 1 and verdict["runs"] == "cannot", done
    rig.apache.delete("gone")

    # Only the connector itself knows that ottla lacks this driver.
    config = {
        "name": "oracle",
        "connector.class": "io.confluent.connect.jdbc.JdbcSinkConnector",
    }
    config |= {
        "topics": "t",
        "connection.url": "jdbc:oracle:thin:scott/sesame@127.0.0.1:1/x",
    }
    store(rig, "old-config", "connector-oracle", {"properties": config})
    rig.apache.wait_for_failure("oracle", SLOW)
    done = command(rig.suite, rig.apache, "check", "--output", "json")
    verdict = next(it for it in json.loads(done.stdout) if it["name"] == "oracle")
    assert verdict["runs"] == "cannot" and "sesame" not in done.stdout, done
    rig.apache.delete("oracle")


def wrong_login_and_silent_worker(rig):
    worker = Worker(rig.suite, f"{rig.name}-alone", rig.broker, *rig.proxy.properties())
    usual = worker.file.read_text()

    def restart(old, new):
        worker.stop()
        worker.file.write_text(usual.replace(old, new))
        worker.process = rig.suite.start(worker.words(), worker.log_path, None)

    restart("sesame", "barley")
    wait_for(lambda: "refuses the login" in worker.said(), "the refusal")
    wait_for(lambda: worker.attempt("GET", "/health"), "the worker")
    assert worker.call("GET", "/connectors")[0] == 503 and "barley" not in worker.said()

    with socket.create_server(("127.0.0.1", free_port()), backlog=100) as silent:
        address = f"http://127.0.0.1:{silent.getsockname()[1]}"
        restart(
            usual[usual.index("java.user") :], f"java.url={address},{rig.apache.url}\n"
        )
        wait_for(
            lambda: worker.attempt("GET", "/connectors") is not None,
            "the second URL",
            90,
            1,
        )
    worker.stop()


SCENES = [
    repeated_after_each_step,
    rebalancing,
    taken_back,
    sink_resumed_first,
    resumed_meanwhile,
    taken_over_without_its_class,
    old_filter,
    class_that_nobody_has,
    wrong_login_and_silent_worker,
]


def set_up(suite, name):
    suite.need("openssl")
    rig = SimpleNamespace(suite=suite, name=name, broker=Ottla(suite, name, *BROKER))
    properties = [*WORKER, plugin_path(suite, name)]
    rig.apache = ApacheWorker(
        suite, f"{name}-apache", rig.broker, *properties, group="old"
    )
    rig.proxy = Proxy(Path(suite.folder(f"{name}-proxy")), rig.apache.port)
    own = [*WORKER, *rig.proxy.properties(), "java.group.id=old"]
    rig.start = lambda suffix: Worker(
        suite, f"{name}-{suffix}", rig.broker, *own, group="new"
    )
    rig.worker = rig.start("leader")
    return rig


def interrupted(suite, name):
    rig = set_up(suite, name)
    for scene in SCENES:
        scene(rig)
    rig.worker.stop()
    rig.proxy.server.shutdown()
    rig.apache.kill()
    rig.broker.stop()


def connect_moves(suite):
    name = "connect-jars-interrupted"
    suite.test(name, lambda: interrupted(suite, name))
