"""The Redis sink, under both of its class names, on a real Redis."""

from __future__ import annotations

import contextlib
import socket
import threading
from collections.abc import Callable
from functools import partial

from harness import Ottla, Suite, free_port, sh, wait_for
from harness.connect import Worker
from harness.redis import Redis
from harness.suite import made_once

TYPED = "com.redis.kafka.connect.RedisSinkConnector"
PLAIN = "com.github.jcustenborder.kafka.connect.redis.RedisSinkConnector"
OBJECTS = {
    "value.converter": "org.apache.kafka.connect.json.JsonConverter",
    "value.converter.schemas.enable": "false",
}


class Rig:
    """A server, a broker and a worker. A test names its topics and connectors alike."""

    def __init__(self, suite: Suite) -> None:
        self.suite, self.redis = suite, Redis(suite, "redis")
        self.broker = Ottla(suite, "redis-broker", "group.min.session.timeout.ms=100")
        quick = ["consumer.session.timeout.ms=3000", "consumer.heartbeat.interval.ms=300"]
        self.worker = Worker(suite, "redis-worker", self.broker, *quick)

    def config(self, topic: str, kind: str, more: dict[str, str] | None = None) -> dict[str, str]:
        uri = f"redis://:{self.redis.password}@127.0.0.1:{self.redis.port}"
        keys = {"connector.class": TYPED, "topics": topic, "redis.type": kind, "redis.uri": uri}
        return keys | {"redis.connection.retry.delay.ms": "100"} | (more or {})

    def tool(self, *words: str, lines: str = "") -> str:
        ottla = self.suite.tool("ottla")
        return sh(ottla, *words, "--bootstrap-server", self.broker.bootstrap, input=lines.encode())

    def produce(self, topic: str, *records: str) -> None:
        """Each record is `KEY VALUE`, where `-` is a null."""
        lines = "".join(record.replace(" ", "\t", 1) + "\n" for record in records)
        reader = ["--reader-property", "parse.key=true", "--reader-property", "null.marker=-"]
        self.tool("console-producer", "--topic", topic, *reader, lines=lines)

    def expect(self, command: str, reply: str, database: int = 0) -> None:
        def ask() -> str:
            return " ".join(self.redis.call(*command.split(), database=database))

        try:
            wait_for(lambda: ask() == reply, command, pause=0.05)
        except AssertionError:
            raise AssertionError(f"{command}: {ask()}\n{self.worker.said()[-1000:]}") from None

    def expect_trace(self, name: str, words: str) -> None:
        trace = self.worker.wait_for_failure(name)
        assert words in trace, trace


@made_once
def rig_of(suite: Suite) -> Rig:
    return Rig(suite)


def types(rig: Rig) -> None:
    rig.produce("plain", "a 1", "b 2", "a -", "b -", "b 3", "c 1")
    hosts = {"redis.hosts": f"127.0.0.1:{rig.redis.port}", "redis.password": rig.redis.password}
    rig.worker.run("plain", {"connector.class": PLAIN, "topics": "plain", **hosts})
    for kind in ("STRING", "LIST", "SET", "ZSET"):
        more = {"redis.keyspace": kind, "redis.key.ttl": "1000", "redis.multiexec": "true"}
        rig.worker.run(kind, rig.config("plain", kind, more))
    rig.produce("objects", 'a {"x":1}', 'b {"x":2,"y":"z"}', "a -", 'b {"x":3,"y":null}')
    for kind in ("HASH", "STREAM"):
        rig.worker.run(kind, rig.config("objects", kind, OBJECTS))
    rig.expect("MGET a b c", "3 1", database=1)
    rig.expect("MGET STRING:a STRING:b STRING:c", "3 1")
    rig.expect("LRANGE LIST 0 -1", "a b b c")
    rig.expect("SORT SET ALPHA", "b c")
    rig.expect("ZRANGE ZSET 0 -1 WITHSCORES", "c 1 b 3")
    rig.expect("HGETALL objects:b", "x 3")
    rig.expect("EXISTS objects:a", "0")
    rig.expect("XLEN objects", "3")
    assert all(int(rig.redis.call("TTL", key)[0]) > 0 for key in ("STRING:b", "LIST"))


def bad_records(rig: Rig) -> None:
    """A key of another type fails the task, because its record is not to blame."""
    rig.redis.call("MSET", "bad:taken", "x", "bad", "x")
    rig.produce("bad", 'a {"x":1}', 'taken {"x":2}', '- {"x":3}', "b 4", 'c {"x":5}')
    dead = OBJECTS | {"errors.tolerance": "all", "errors.deadletterqueue.topic.name": "dead"}
    dead |= {"redis.key.ttl": "1000"}
    rig.worker.put("bad", rig.config("bad", "HASH", dead))
    rig.expect_trace("bad", "offset 1 of bad-0; delete that key")
    # Keys that belong to others must not get the time to live.
    rig.expect("TTL bad:taken", "-1")
    rig.redis.call("DEL", "bad:taken")
    rig.expect("EXISTS bad:a bad:taken bad:c", "3")
    words = ["--topic", "dead", "--from-beginning", "--max-messages", "2", "--timeout-ms", "60000"]
    assert sorted(rig.tool("console-consumer", *words).split()) == ["4", '{"x":3}']
    for kind, cause in (("STREAM", "WRONGTYPE"), ("JSON", "needs Redis 8")):
        rig.worker.put(f"bad-{kind}", rig.config("bad", kind, dead))
        rig.expect_trace(f"bad-{kind}", cause)
    rig.expect("TTL bad", "-1")
    assert int(rig.redis.call("TTL", "bad:c")[0]) > 0


def partial_failure(rig: Rig) -> None:
    """Restarts because of one list do not append to another again."""
    rig.redis.call("SET", "shut", "x")
    for topic in ("shut", "free"):
        rig.produce(topic, "a 1", "b 2")
    rig.worker.put("both", rig.config("shut,free", "LIST"))
    rig.expect_trace("both", "WRONGTYPE")
    rig.redis.call("DEL", "shut")
    rig.expect("LRANGE shut 0 -1", "a b")
    rig.expect("LRANGE free 0 -1", "a b")


def logins(rig: Rig) -> None:
    rig.produce("login", "a 1")
    rig.redis.call("ACL", "SETUSER", "app", "on", ">app-secret", "~login:*", "+set")
    app = {"redis.username": "app", "redis.password": "app-secret"}
    rig.worker.run("app", rig.config("login", "STRING", app))
    rig.expect("GET login:a", "1")
    cases = {
        "WRONGPASS": {"redis.password": "not-this-one"},
        "NOAUTH": {"redis.uri": f"redis://127.0.0.1:{rig.redis.port}"},
        "NOPERM": app | {"redis.keyspace": "other", "errors.tolerance": "all"},
        "fewer replicas": {"redis.wait.replicas": "1", "redis.wait.timeout": "10"},
    }
    for at, (cause, more) in enumerate(cases.items()):
        rig.worker.put(f"login-{at}", rig.config("login", "STRING", more))
        rig.expect_trace(f"login-{at}", cause)
    assert "not-this-one" not in rig.worker.said()


def missing_replica(rig: Rig) -> None:
    """A task that keeps failing for want of a replica does not fill a list with copies."""
    rig.produce("unconfirmed", "a 1")
    more = {"redis.wait.replicas": "1", "redis.wait.timeout": "10"}
    rig.worker.put("unconfirmed", rig.config("unconfirmed", "LIST", more))
    rig.expect_trace("unconfirmed", "fewer replicas")
    assert rig.redis.call("LLEN", "unconfirmed") == ["0"], rig.redis.call("LLEN", "unconfirmed")


def tls(rig: Rig) -> None:
    folder, port = rig.suite.folder("redis-certificates"), free_port()
    sh(rig.suite.tool("ottla"), "certificates", folder)
    names = ("server/ca", "server/server", "users/admin/client")
    authority, node, client = (f"{folder}/{name}.pem" for name in names)
    files = ["--tls-cert-file", node, "--tls-key-file", node, "--tls-ca-cert-file", authority]
    redis = Redis(rig.suite, "redis-tls", "--tls-port", str(port), *files)
    rig.produce("tls", "a 1")
    keys = {"redis.uri": f"rediss://:{redis.password}@localhost:{port}"}
    keys |= {"redis.key.cert": client, "redis.key.file": client}
    rig.worker.put("distrust", rig.config("tls", "STRING", keys))
    rig.expect_trace("distrust", "redis.cacert")
    rig.worker.run("tls", rig.config("tls", "STRING", keys | {"redis.cacert": authority}))
    wait_for(lambda: redis.call("GET", "tls:a") == ["1"], "the key", pause=0.05)
    redis.stop()


def outages(rig: Rig) -> None:
    """The server restarts, hangs and is full, and then the worker is killed."""
    config = rig.config("flow", "STRING", {"redis.timeout": "1", "errors.tolerance": "all"})
    rig.worker.run("flow", config)
    troubles: list[tuple[Callable[[], object], str, Callable[[], object]]] = [
        (rig.redis.stop, "cannot connect", rig.redis.start),
        (rig.redis.freeze, "has not answered within 1000 ms", rig.redis.thaw),
        (
            partial(rig.redis.call, "CONFIG", "SET", "maxmemory", "1"),
            "OOM",
            partial(rig.redis.call, "CONFIG", "SET", "maxmemory", "0"),
        ),
    ]
    for at, (begin, cause, end) in enumerate(troubles):
        begin()
        try:
            rig.produce("flow", f"{at} x")
            rig.worker.wait_for_status(
                "flow", partial(lambda *it: it[0] in str(it[1]), cause), cause
            )
        finally:
            end()
        rig.expect(f"GET flow:{at}", "x")
    rig.produce("flow", *(f"{number % 100} {number}" for number in range(100_000)))
    rig.worker.kill()
    rig.worker.start()
    rig.worker.run("flow", config)
    keys = " ".join(f"flow:{number}" for number in range(100))
    rig.expect(f"MGET {keys}", " ".join(str(number) for number in range(99_900, 100_000)))


def silent_from_the_start(rig: Rig) -> None:
    """The status has the cause while the task's start still tries again."""
    with socket.create_server(("127.0.0.1", 0)) as silent:
        more = {"redis.uri": f"redis://127.0.0.1:{silent.getsockname()[1]}", "redis.timeout": "1"}
        more |= {"redis.connection.attempts": "1000"}
        rig.worker.put("silent", rig.config("silent", "HASH", more))
        rig.worker.wait_for_status("silent", lambda it: "not answered" in str(it), "warned")
        assert rig.worker.status("silent")["tasks"][0]["state"] == "UNASSIGNED"
        rig.worker.delete("silent")
        # Here not even the first try ends.
        rig.worker.put("mute", rig.config("mute", "HASH", more | {"redis.timeout": "600"}))
        rig.worker.wait_for_status("mute", lambda it: "has not started" in str(it), "warned")
        rig.worker.delete("mute")


def late_batch(rig: Rig) -> None:
    """A batch that the network has held up does not arrive after its connection was given up."""

    def pump(source: socket.socket, target: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                target.sendall(data)

    with socket.socket() as relay, contextlib.ExitStack() as sockets:

        def accept() -> tuple[socket.socket, socket.socket]:
            client = sockets.enter_context(relay.accept()[0])
            client.settimeout(30)
            server = socket.create_connection(("127.0.0.1", rig.redis.port), 30)
            return client, sockets.enter_context(server)

        relay.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 2048)
        relay.bind(("127.0.0.1", 0))
        relay.listen()
        relay.settimeout(30)
        rig.produce("late", "filler " + "x" * 12000, "a 1")
        uri = f"redis://:{rig.redis.password}@127.0.0.1:{relay.getsockname()[1]}"
        rig.worker.put("late", rig.config("late", "STRING", {"redis.timeout": "3", "redis.uri": uri}))
        # Only the login of the first connection passes.
        client, server = accept()
        server.sendall(client.recv(999))
        client.sendall(server.recv(999))
        second = accept()
        for ends in (second, second[::-1]):
            threading.Thread(target=pump, args=ends, daemon=True).start()
        rig.produce("late", "a 2")
        rig.expect("GET late:a", "2")
        pump(client, server)
        server.shutdown(socket.SHUT_WR)
        while server.recv(999):
            pass
        assert rig.redis.call("GET", "late:a") == ["2"], "the late batch has undone a newer one"


def connect_redis(suite: Suite) -> None:
    used: list[Rig] = []

    def run(test: Callable[[Rig], None]) -> None:
        used[:] = [rig_of(suite)]
        try:
            test(used[0])
        finally:
            for name in used[0].worker.ask("GET", "/connectors"):
                used[0].worker.delete(name)

    tests = [types, bad_records, logins, missing_replica, tls, outages, silent_from_the_start]
    for test in [*tests, partial_failure, late_batch]:
        suite.test(f"connect-redis-{test.__name__.replace('_', '-')}", partial(run, test))
    for rig in used:
        rig.worker.stop()
        rig.broker.stop()
        rig.redis.stop()
