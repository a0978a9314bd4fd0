"""The HTTP sink, under both of its class names, on scripted servers."""

import base64
import contextlib
import json
import re
import ssl
import threading
import time
from pathlib import Path
from urllib.parse import parse_qsl

from harness import ROOT, Suite, sh
from harness.connect import Worker
from harness.web import PLAIN_JSON, Response, Rig, Scripted, dead_letters, run_tests

CONFLUENT = "io.confluent.connect.http.HttpSinkConnector"
AIVEN = "io.aiven.kafka.connect.http.HttpSinkConnector"


@contextlib.contextmanager
def receiver(refuse=lambda request: False, tls=None):
    """Gives a server and the requests that it has accepted. `refuse` returns False to accept one."""
    accepted = []

    def answer(request):
        refusal = refuse(request)
        if refusal is not False:
            return refusal
        accepted.append(request)
        return Response(204)

    server = Scripted(answer, tls)
    try:
        yield server, accepted
    finally:
        server.stop()


def config(topic, url, *more):
    keys = {"connector.class": CONFLUENT, "topics": topic, "http.api.url": url}
    keys["retry.backoff.ms"] = "20"
    for others in more:
        keys |= others
    return keys


def bodies(requests):
    return lambda: [request.body.decode() for request in requests]


def basic(login):
    return "Basic " + base64.b64encode(login.encode()).decode()


def batches(rig):
    rig.produce("rows", [("a/b ü", {"n": 1}), ("..?", {"n": 2}), ("a/b ü", None), ("c", {"n": 3})])
    with receiver() as (server, got):
        keys = {"request.body.format": "json", "batch.max.size": "2", "headers": "X-A: 1|X-B:b:c"}
        keys |= {"confluent.topic.bootstrap.servers": "unused:9092", "confluent.license": ""}
        rig.worker.run("arrays", config("rows", server.url + "/in?t=${topic}", PLAIN_JSON, keys))
        rig.expect(bodies(got), ['[{"n":1},{"n":2}]', '[{"n":3}]'])
        assert (got[0].method, got[0].path) == ("POST", "/in?t=rows")
        assert (
            got[0].headers.items()
            >= {"x-a": "1", "x-b": "b:c", "content-type": "application/json"}.items()
        )
    with receiver() as (server, got):
        keys = {"request.method": "PUT", "behavior.on.null.values": "delete", "batch.max.size": "9"}
        rig.worker.run("each", config("rows", server.url + "/items/${key}", keys))
        expected = [
            "PUT /items/a%2Fb%20%C3%BC",
            "PUT /items/..%3F",
            "DELETE /items/a%2Fb%20%C3%BC",
            "PUT /items/c",
        ]
        rig.expect(lambda: [f"{it.method} {it.path}" for it in got], expected)
    with receiver() as (server, got):
        keys = {
            "connector.class": AIVEN,
            "topics": "rows",
            "http.url": server.url,
            "batching.enabled": "true",
        }
        keys |= {"http.authorization.type": "static", "http.headers.authorization": "Token t"}
        rig.worker.run("lines", keys | PLAIN_JSON | {"errors.tolerance": "all"})
        rig.expect(bodies(got), ['{"n":1}\n{"n":2}\n{"n":3}\n'])
        assert got[0].headers["authorization"] == "Token t"


def bad_records(rig):
    rig.produce("picky", [(None, value) for value in ["a", "b", "BAD", "c", "d", "BAD", "e"]])
    with receiver(lambda it: b"BAD" in it.body and Response(422, b"no \x1b[31m")) as (server, got):
        keys = config("picky", server.url, {"batch.max.size": "4"})
        rig.worker.put("picky", keys)
        rig.expect_failure("picky", "422 Unprocessable Entity: no \\u001b[31m")
        rig.expect_committed("picky", 2)
        rig.worker.put("picky", keys | dead_letters("picky"))
        rig.expect_committed("picky", 7)
        assert ",".join(bodies(got)()) == "a,b,c,d,e"
        assert rig.consume("picky-dead", 2) == ["BAD", "BAD"]
        # The sink would skip these records before the worker could write their dead letters.
        skipping = {"behavior.on.error": "log", "errors.deadletterqueue.topic.name": "unused"}
        assert "errors.tolerance=all" in rig.worker.refusal("skipping", keys | skipping)


def restarts(rig):
    """No restart repeats an accepted request, whether the task has failed or is backing off."""
    values = [str(number) for number in range(30)]
    rig.create("paid", 3)
    rig.produce("paid", zip(values, values))
    dates = {"Date": "Thu, 01 Jan 2026 00:00:00 GMT"}
    dates["Retry-After"] = "Thu, 01 Jan 2026 00:00:59 GMT"
    faults = {7: [Response(404), Response(404)], 22: [Response(503, headers=dates)]}

    def refuse(_):
        return bool(faults.get(len(got))) and faults[len(got)].pop()

    with receiver(refuse) as (server, got):
        rig.worker.put("paid", config("paid", server.url))
        rig.expect_log("trying again in 59000 ms")
        rig.worker.ask("POST", "/connectors/paid/tasks/0/restart")
        rig.expect_committed("paid", 30)
        assert sorted(bodies(got)()) == sorted(values), bodies(got)()


def server_errors(rig):
    """A record that gets 500 becomes a dead letter, unless too many do in a row."""
    rig.produce("odd", [(None, "a"), (None, "BAD")])
    server = Scripted(lambda it: Response(500 if b"BAD" in it.body else 200, it.body + b"!"))
    keys = {"max.retries": "1", "batch.max.size": "4", "errors.restart.enable": "false"}
    keys |= {f"reporter.{it}.topic.name": "${connector}-" + it for it in ("result", "error")}
    keys["reporter.result.topic.value.format"] = "string"
    rig.worker.run("odd", config("odd", server.url, keys, dead_letters("odd")))
    rig.expect_committed("odd", 2)
    rig.produce("odd", [(None, value) for value in ("b", "BAD too", "c")])
    rig.expect_committed("odd", 5)
    assert rig.consume("odd-dead", 2) == ["BAD", "BAD too"]
    assert rig.consume("odd-result", 3) == ["a!", "b!", "c!"]
    assert json.loads(rig.consume("odd-error", 1)[0]).endswith("Server Error: BAD!")
    rig.produce("odd", [(None, "BAD")] * 60)
    rig.expect_failure("odd", "Several records in a row")
    rig.expect_committed("odd", 8)
    rig.worker.put("odd", config("odd", server.url, keys, {"errors.tolerance": "all"}))
    rig.worker.ask("POST", "/connectors/odd/tasks/0/restart")
    rig.expect_failure("odd", "without a dead letter queue")
    rig.expect_committed("odd", 8)
    server.stop()


def long_outage(rig):
    """A proxy whose backend stays down makes no more dead letters at each restart."""
    values = [str(number) for number in range(10)]
    rig.produce("down", [(None, value) for value in values])
    # Four records get two attempts each, and then two restarted tasks.
    is_down = iter([False] + [True] * 12 + [False] * 10)
    with receiver(lambda _: next(is_down) and Response(502)) as (server, got):
        keys = {"max.retries": "1"}
        rig.worker.put("down", config("down", server.url, keys, dead_letters("down")))
        rig.expect_committed("down", len(values))
        assert bodies(got)() == ["0", *values[4:]], bodies(got)()
        assert rig.consume("down-dead", 3) == values[1:4]


def partial_recovery(rig):
    """After an outage, one of two backends stays down. No record is dropped."""
    values = [str(number) for number in range(6)]
    rig.produce("half", [(None, value) for value in values])
    is_down = iter([True] * 7 + [False, True] * 20)
    with receiver(lambda _: next(is_down) and Response(502)) as (server, got):
        keys = {"max.retries": "1"}
        rig.worker.put("half", config("half", server.url, keys, {"errors.tolerance": "all"}))
        rig.expect_committed("half", len(values))
        assert sorted(bodies(got)()) == values, bodies(got)()


def slow_server(rig):
    """The records of one poll take longer than the group waits for a member."""
    values = [str(number) for number in range(40)]
    rig.produce("slow", [(None, value) for value in values])
    with receiver(lambda _: time.sleep(0.2) or False) as (server, got):
        keys = {"consumer.override.max.poll.interval.ms": "6000"}
        rig.worker.run("slow", config("slow", server.url, keys))
        rig.expect_committed("slow", len(values))
        assert bodies(got)() == values, bodies(got)()


def slow_server_and_a_strict_worker(rig):
    """The same, where the worker's properties say how long the group waits."""
    values = [str(number) for number in range(40)]
    rig.produce("strict", [(None, value) for value in values])
    keys = ["consumer.max.poll.interval.ms=6000", "consumer.heartbeat.interval.ms=300"]
    worker = Worker(rig.suite, "http-strict-worker", rig.broker, *keys)
    with receiver(lambda _: time.sleep(0.2) or False) as (server, got):
        worker.run("strict", config("strict", server.url))
        done = [{"kafka_offset": len(values)}]
        rig.expect(lambda: [it["offset"] for it in worker.offsets("strict")], done)
        worker.stop()
        assert bodies(got)() == values, bodies(got)()


def logins(rig):
    rig.produce("guarded", [(None, "a")])
    with receiver(
        lambda it: it.headers.get("authorization") != basic("u:s3cret") and Response(401)
    ) as (server, got):
        keys = config(
            "guarded", server.url + "/hook/t0ken", {"auth.type": "BASIC", "connection.user": "u"}
        )
        # A wrong password skips no record, whatever the keys for errors say.
        keys |= {"errors.tolerance": "all", "behavior.on.error": "ignore"}
        rig.worker.put("basic", keys | {"connection.password": "wr0ng"})
        rig.expect_failure(
            "basic", "401 Unauthorized; check connection.user and connection.password"
        )
        rig.expect_failure("basic", "it restarts by itself")
        rig.worker.put("basic", keys | {"connection.password": "s3cret"})
        rig.expect(bodies(got), ["a"])
        rig.worker.delete("basic")
    tokens = []

    def guard(request):
        if request.path != "/token":
            return request.headers.get("authorization") != f"Bearer {tokens[-1]}" and Response(401)
        form = dict(parse_qsl(request.body.decode()))
        in_form = (form.get("client_id"), form.get("client_secret")) == ("id", "s3cret&")
        if not in_form and request.headers.get("authorization") != basic("id:s3cret&"):
            return Response(401, {"error": "invalid_client", "echo": form})
        assert (form["grant_type"], form["scope"]) == ("client_credentials", "a b")
        tokens.append(f"t0ken{len(tokens)}")
        return Response(200, {"access_token": tokens[-1], "expires_in": 3600})

    with receiver(guard) as (server, got):
        keys = {
            "auth.type": "OAUTH2",
            "oauth2.token.url": server.url + "/token",
            "oauth2.client.id": "id",
        }
        keys = config("guarded", server.url, keys, {"oauth2.client.scope": "a b"})
        rig.worker.put(
            "oauth", keys | {"oauth2.client.secret": "wr0ng", "oauth2.client.auth.mode": "url"}
        )
        rig.expect_failure("oauth", "invalid_client")
        rig.worker.put("oauth", keys | {"oauth2.client.secret": "s3cret&"})
        rig.produce("guarded", [(None, "b")])
        rig.expect(bodies(got), ["a", "b"])
        assert len(tokens) == 1
        tokens.append("another")
        rig.produce("guarded", [(None, "c")])
        rig.expect(bodies(got), ["a", "b", "c"])
    assert not [secret for secret in ("s3cret", "wr0ng", "t0ken") if secret in rig.worker.said()]


def tls(rig):
    folder = rig.suite.folder("http-certificates")
    sh(rig.suite.tool("ottla"), "certificates", folder)
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=f"{folder}/server/ca.pem")
    context.load_cert_chain(f"{folder}/server/server.pem")
    context.verify_mode = ssl.CERT_REQUIRED
    rig.produce("secured", [(None, "a")])
    with receiver(tls=context) as (server, got):
        rig.worker.put("secured", config("secured", server.url))
        rig.expect_failure("secured", "certificate")
        keys = {"https.ssl.truststore.type": "PEM", "https.ssl.keystore.type": "PEM"}
        keys["https.ssl.truststore.location"] = f"{folder}/users/admin/ca.pem"
        keys["https.ssl.keystore.location"] = f"{folder}/users/admin/client.pem"
        missing = {"https.ssl.keystore.location": f"{folder}/missing"}
        assert "ssl.keystore.location" in rig.worker.refusal(
            "secured", config("secured", server.url, keys, missing)
        )
        rig.worker.put("secured", config("secured", server.url, keys))
        rig.expect(bodies(got), ["a"])


def outages(rig):
    released = threading.Event()
    faults = [Response(503), Response(429, headers={"Retry-After": "1"}), None, "hang"]
    faults.append(Response(307, headers={"Location": "/elsewhere"}))

    def unwell(_):
        fault = faults.pop(0) if faults else False
        return (released.wait() and None) if fault == "hang" else fault

    rig.produce("shaky", [(None, "a")])
    with receiver(unwell) as (server, got):
        keys = {"http.request.timeout.ms": "2000", "max.retries": "4", "errors.tolerance": "all"}
        rig.worker.put("shaky", config("shaky", server.url, keys))
        rig.expect(bodies(got), ["a"])
        released.set()
        for words in (
            "503 Service",
            "trying again in 1000 ms",
            "no response within",
            "not followed",
        ):
            assert words in rig.worker.said(), words
        server.stop()
        rig.produce("shaky", [(None, "b")])
        rig.expect_failure("shaky", "connection refused")
        server.start()
        rig.expect(lambda: list(dict.fromkeys(bodies(got)())), ["a", "b"])
        assert {request.path for request in got} == {"/"}


def kills(rig):
    total = 3000 * rig.suite.kills
    rig.produce("flow", [(None, number) for number in range(total)])
    with receiver() as (server, got):
        keys = config(
            "flow", server.url, PLAIN_JSON, {"request.body.format": "json", "batch.max.size": "5"}
        )
        rig.worker.put("flow", keys)
        for _ in range(rig.suite.kills):
            before = len(got)
            rig.expect(
                lambda before=before: (
                    len(got) > before or got and str(total - 1) in bodies(got)()[-1]
                ),
                True,
            )
            rig.kill_and_start("flow", keys)
        rig.expect_committed("flow", total)
        assert list(dict.fromkeys(n for it in got for n in json.loads(it.body))) == list(
            range(total)
        )


def examples(rig):
    """The configs on the pages of all connectors over HTTP are valid. Validation reaches no server."""
    pages = [
        Path(ROOT, f"docs/connect/connectors/{name}.md").read_text()
        for name in ("search", "http", "s3", "lambda", "salesforce")
    ]
    blocks = re.findall(r"```properties\n(.*?)```", "".join(pages), re.DOTALL)
    assert len(blocks) == 6
    for block in blocks:
        keys = dict(line.split("=", 1) for line in block.splitlines())
        checked = rig.worker.ask(
            "PUT", f"/connector-plugins/{keys['connector.class']}/config/validate", keys
        )
        assert not [it["value"]["errors"] for it in checked["configs"] if it["value"]["errors"]], (
            block
        )


def connect_http(suite: Suite) -> None:
    run_tests(
        suite,
        "connect-http",
        lambda: Rig(suite, "http"),
        batches,
        bad_records,
        restarts,
        server_errors,
        long_outage,
        partial_recovery,
        slow_server,
        slow_server_and_a_strict_worker,
        logins,
        tls,
        outages,
        kills,
        examples,
    )
