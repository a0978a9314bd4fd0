"""The Salesforce source, on a mock. No test reaches Salesforce itself."""

import contextlib
import json
import subprocess
import threading
from datetime import UTC, datetime
from pathlib import Path

from harness import Suite, sh
from harness.connect import Worker
from harness.salesforce import Salesforce, error
from harness.web import PLAIN_JSON, Rig, run_tests

APP = {"salesforce.consumer.key": "key", "salesforce.consumer.secret": "s3cret"}
USER = {"salesforce.username": "u@example.com", "salesforce.password": "pa&ss"}


@contextlib.contextmanager
def an_org():
    org = Salesforce()
    try:
        yield org
    finally:
        org.stop()


def config(org, topic, *more):
    keys = {"connector.class": "io.confluent.connect.salesforce.SalesforceBulkApiSourceConnector"}
    keys |= {
        "salesforce.instance": org.login.url,
        "salesforce.object": "Lead",
        "kafka.topic": topic,
    }
    keys |= {"salesforce.grant.type": "CLIENT_CREDENTIALS", "poll.interval.ms": "50"}
    for others in (APP, PLAIN_JSON, *more):
        keys |= others
    return keys


def rows(rig, topic, count):
    return [json.loads(line) for line in rig.consume(topic, count)]


def names(rig, topic, count):
    return [row and row["Name"] for row in rows(rig, topic, count)]


def changes(rig):
    with an_org() as org:
        org.change(9999, age=10 * 86_400, Name="before salesforce.since")
        # Many more rows have one time than fit into a page.
        for number in range(700):
            org.change(number, age=100, Name=str(number))
        since = {"salesforce.since": f"{datetime.fromtimestamp(org.now - 2 * 86_400, UTC):%F}"}
        keys = {"batch.max.rows": "300", "tombstones.on.delete": "true"}
        rig.worker.run("leads", config(org, "sf-${_ObjectType}", since, keys))
        assert names(rig, "sf-lead", 700) == [str(number) for number in range(700)]
        org.change(2, Name="young")
        before = org.used
        rig.expect(lambda: org.used > before + 2, True)
        # A transaction ends after a later one, and after queries that could have seen that one.
        org.change(3, age=30, Name="slow")
        with org.lock:
            org.now += 1
            org.change(1, Name="gone", IsDeleted=True)
            org.now += 100
        assert names(rig, "sf-lead", 704)[700:] == ["slow", "young", "gone", None]


def empty_pages(rig):
    with an_org() as org:
        org.empty_pages = 2
        org.change(1, age=100, Name="behind")
        rig.worker.run("empty", config(org, "sf-empty"))
        assert names(rig, "sf-empty", 1) == ["behind"]
        org.empty_pages = 100
        assert "without a row or an end" in rig.worker.wait_for_failure("empty")


def fields_change(rig):
    with an_org() as org:
        org.change(1, age=100, Name="a")
        rig.worker.run("fields", config(org, "fields"))
        first = {"Id": "00Q000000000000001", "IsDeleted": False, "Name": "a"}
        assert rows(rig, "fields", 1) == [first | {"SystemModstamp": (org.now - 100) * 1000}]
        wide = {f"A_field_with_a_long_name_{number}__c": "double" for number in range(600)}
        for count, (added, removed) in enumerate(
            [({"N__c": "int"}, []), ({}, ["Name"]), (wide, [])], 2
        ):
            with org.lock:
                org.fields = {
                    name: kind for name, kind in (org.fields | added).items() if name not in removed
                }
                org.change(1, N__c=count)
                org.now += 100
            last = rows(rig, "fields", count)[-1]
            assert last["N__c"] == count and set(last) == set(org.fields) - {"Address"}, last
        org.change(1, N__c="text")
        org.now += 100
        rig.expect_failure("fields", "The field N__c of the Lead 00Q000000000000001 does not fit")
        rig.worker.put("fields", config(org, "fields", {"errors.tolerance": "all"}))
        assert rows(rig, "fields", 5)[-1]["N__c"] is None
        rig.expect_ledger("fields", "unconvertible-value")
        rig.worker.run("strings", config(org, "strings", {"salesforce.string.fields": "N__c"}))
        assert rows(rig, "strings", 1)[0]["N__c"] == "text"


def query_timeouts(rig):
    with an_org() as org:
        org.max_scanned = 10
        for number in range(100):
            org.change(number, age=100 + (99 - number) ** 3, Name=str(number))
        rig.worker.run("large", config(org, "large", {"batch.max.rows": "4"}))
        assert names(rig, "large", 100) == [str(number) for number in range(100)]


def logins(rig):
    rig.suite.need("openssl")
    folder = Path(rig.suite.folder("salesforce-keys"))
    folder.mkdir()
    words = [
        "-x509",
        "-newkey",
        "rsa:2048",
        "-nodes",
        "-subj",
        "/CN=app",
        "-keyout",
        "key",
        "-out",
        "app",
    ]
    sh("openssl", "req", *words, cwd=folder)
    sh(
        "openssl",
        "pkcs12",
        "-export",
        "-in",
        "app",
        "-inkey",
        "key",
        "-passout",
        "pass:st0re",
        "-out",
        "p12",
        cwd=folder,
    )

    def is_signed(data, signature):
        (folder / "signature").write_bytes(signature)
        verify = ["openssl", "dgst", "-sha256", "-prverify", "key", "-signature", "signature"]
        return not subprocess.run(
            verify, input=data, cwd=folder, capture_output=True, check=False
        ).returncode

    with an_org() as org:
        org.is_signed = is_signed
        org.change(1, age=100, Name="a")
        by_password = config(org, "password", USER, {"salesforce.grant.type": "PASSWORD"})
        rig.worker.put("password", by_password)
        rig.expect_failure("password", "invalid_grant authentication failure")
        rig.expect_failure("password", "does not restart by itself")
        by_password["salesforce.password.token"] = "TOKEN"
        rig.worker.put("password", by_password | {"salesforce.object": "Leed"})
        rig.expect_failure("password", "check salesforce.object")
        assert "API name" in rig.worker.refusal(
            "password", by_password | {"salesforce.object": "Lead,User"}
        )
        rig.worker.put("password", by_password)
        by_key = {
            "salesforce.grant.type": "JWT_BEARER",
            "salesforce.jwt.keystore.path": str(folder / "p12"),
        }
        rig.worker.put(
            "jwt", config(org, "jwt", USER, by_key, {"salesforce.jwt.keystore.password": "wr0ng"})
        )
        rig.expect_failure("jwt", "has another password")
        rig.worker.put(
            "jwt", config(org, "jwt", USER, by_key, {"salesforce.jwt.keystore.password": "st0re"})
        )
        assert names(rig, "password", 1) == names(rig, "jwt", 1) == ["a"]
        with org.lock:
            org.sessions.clear()
            before = len(org.grants)
            org.change(2, Name="b")
            org.now += 100
        assert names(rig, "password", 2) == names(rig, "jwt", 2) == ["a", "b"]
        assert len(org.grants) == before + 2 and "INVALID_SESSION_ID" not in rig.worker.said()
    assert not [
        it for it in ("s3cret", "pa&ss", "st0re", "wr0ng", "t0ken") if it in rig.worker.said()
    ]


def limits_and_outages(rig):
    with an_org() as org:
        org.change(1, age=100, Name="a")
        org.used, org.limit = 10_000, 10_000
        keys = {"salesforce.api.limit.backoff.ms": "100", "connection.timeout": "2000"}
        rig.worker.run("limited", config(org, "limited", keys))
        rig.expect_log("has reached its limit of requests")
        org.used = 9500
        rig.expect_log("of its 10000 requests, which is over 90 %")
        org.used, org.limit = 0, 1_000_000
        assert names(rig, "limited", 1) == ["a"]
        released = threading.Event()
        org.faults += [
            lambda: error(503, "SERVER_UNAVAILABLE", "later"),
            lambda: released.wait() and None,
        ]
        rig.expect_log("no response within 2000 ms")
        released.set()
        org.org.stop()
        rig.expect_log("connection refused")
        org.change(2, Name="b")
        org.now += 100
        org.org.start()
        assert names(rig, "limited", 2) == ["a", "b"]


def silent_from_the_start(rig):
    """The status has the cause long before the request's time is up."""
    with an_org() as org:
        released = threading.Event()
        org.faults.append(lambda: released.wait() and None)
        try:
            rig.worker.put("silent", config(org, "silent"))
            rig.worker.wait_for_status("silent", lambda it: "not answered" in str(it), "warned")
        finally:
            released.set()


def exactly_once(rig):
    """A worker that is killed in the middle of rows with one time reads each row once."""
    worker = Worker(
        rig.suite,
        "salesforce-once",
        rig.broker,
        "exactly.once.source.support=enabled",
        group="once",
    )
    with an_org() as org:
        total = 2000 * rig.suite.kills
        for number in range(total):
            org.change(number, age=100, Name=str(number))
        worker.run(
            "once",
            config(org, "once", {"exactly.once.support": "required", "batch.max.rows": "20"}),
        )
        for _ in range(rig.suite.kills):
            before = org.used
            rig.expect(lambda before=before: org.used > before + 10, True)
            worker.kill()
            worker.start()
        org.change(total, age=90, Name=str(total))
        assert names(rig, "once", total + 1) == [str(number) for number in range(total + 1)]
        rig.expect(lambda: worker.offsets("once")[0]["offset"]["id"], f"00Q{total:015}")
        worker.stop()


def connect_salesforce(suite: Suite) -> None:
    tests = [changes, empty_pages, fields_change, logins, limits_and_outages]
    tests += [query_timeouts, silent_from_the_start, exactly_once]
    run_tests(suite, "connect-salesforce", lambda: Rig(suite, "salesforce"), *tests)
