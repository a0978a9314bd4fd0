"""The S3 sink on moto, which checks signatures and rights, and the Lambda sink on a stub.

moto runs a function only in Docker, so the stub plays Lambda, and botocore checks its signatures.
"""

import gzip
import json
import os
from pathlib import Path

from harness import Suite, sh
from harness.connect import Worker
from harness.moto import Moto, without_aws
from harness.web import (
    PLAIN_JSON,
    Response,
    Rig,
    Scripted,
    dead_letters,
    fetch,
    run_tests,
)

BYTES = {
    "format.class": "io.confluent.connect.s3.format.bytearray.ByteArrayFormat",
    "value.converter": "org.apache.kafka.connect.converters.ByteArrayConverter",
}
PARTITIONERS = "io.confluent.connect.storage.partitioner"
ARN = "arn:aws:lambda:eu-west-1:123456789012:function:add"


class AwsRig(Rig):
    def __init__(self, suite):
        self.moto, self.home = Moto(suite, "moto"), Path(suite.folder("aws-home"))
        self.home.mkdir()
        super().__init__(suite, "aws", without_aws(str(self.home)))

    def login(self, user="full"):
        return dict(zip(["aws.access.key.id", "aws.secret.access.key"], self.moto.keys[user]))

    def config(self, topic, flush_size, *more):
        config = {"connector.class": "io.confluent.connect.s3.S3SinkConnector", "topics": topic}
        config |= {"storage.class": "io.confluent.connect.s3.storage.S3Storage"}
        config |= {"format.class": "io.confluent.connect.s3.format.json.JsonFormat"}
        config |= {
            "s3.bucket.name": "records",
            "store.url": self.moto.url,
            "flush.size": str(flush_size),
        }
        for keys in (self.login(), {} if BYTES in more else PLAIN_JSON, *more):
            config |= keys
        return config

    def expect_objects(self, prefix, objects, read=bytes.decode):
        self.expect(
            lambda: {name: read(body) for name, body in self.moto.objects(prefix).items()}, objects
        )

    def stop(self):
        super().stop()
        self.moto.stop()


def objects(rig):
    rows = [{"f": "a b+ü/..", "at": 0}, {"f": "c", "at": 1}, {"f": "c", "at": 3_600_000}]
    lines = [json.dumps(row, separators=",:", ensure_ascii=False, sort_keys=True) for row in rows]
    rig.produce("t", [(None, row) for row in rows])

    def sorted_keys(body):
        return [
            json.dumps(json.loads(line), separators=",:", ensure_ascii=False, sort_keys=True)
            for line in body.splitlines()
        ]

    rig.worker.run(
        "usual", rig.config("t", 2, {"s3.ssea.name": "AES256", "s3.send.digest": "true"})
    )
    by_field = {
        "partitioner.class": f"{PARTITIONERS}.FieldPartitioner",
        "partition.field.name": "f",
    }
    rig.worker.run(
        "field", rig.config("t", 3, by_field, {"topics.dir": "a/b", "s3.compression.type": "gzip"})
    )
    by_time = {
        "partitioner.class": f"{PARTITIONERS}.TimeBasedPartitioner",
        "partition.duration.ms": "3600000",
    }
    by_time |= {
        "path.format": "'day'=YYYY-MM-dd/HH",
        "locale": "de-DE",
        "timezone": "UTC",
        "topics.dir": "time",
    }
    by_time |= {
        "timestamp.extractor": "RecordField",
        "timestamp.field": "at",
        "rotate.schedule.interval.ms": "500",
    }
    rig.worker.run("time", rig.config("t", 1000, by_time))

    rig.expect_objects("topics/t/", {"partition=0/t+0+0000000000.json": lines[:2]}, sorted_keys)
    assert [it["sse"] for it in rig.moto.ask("objects", "topics/t/")["objects"].values()] == [
        "AES256"
    ]
    rig.expect_committed("usual", 2)
    expected = {
        "f=a b+ü%2F../t+0+0000000000.json.gz": lines[:1],
        "f=c/t+0+0000000001.json.gz": lines[1:],
    }
    rig.expect_objects("a/b/t/", expected, lambda body: sorted_keys(gzip.decompress(body)))
    expected = {"00/t+0+0000000000.json": lines[:2], "01/t+0+0000000002.json": lines[2:]}
    rig.expect_objects("time/t/day=1970-01-01/", expected, sorted_keys)


def avro(rig):
    """fastavro reads files of several blocks, and a new schema begins a new file."""
    fields = [
        {"field": "n", "type": "int64"},
        {"field": "text", "type": "string", "optional": True},
    ]
    old = [{"n": number, "text": "ü" * number if number else None} for number in range(500)]
    new = {"n": 500, "text": "", "added": True}
    wider = [*fields, {"field": "added", "type": "boolean"}]
    rows = [(fields, row) for row in old] + [(wider, new)]
    rig.produce(
        "avro",
        [(None, {"schema": {"type": "struct", "fields": it}, "payload": row}) for it, row in rows],
    )
    program = "import fastavro, json, sys; r = fastavro.reader(sys.stdin.buffer); print(json.dumps([r.codec, *r]))"
    for codec in ("null", "deflate", "snappy"):
        keys = {
            "format.class": "io.confluent.connect.s3.format.avro.AvroFormat",
            "avro.codec": codec,
        }
        keys |= {"value.converter.schemas.enable": "true", "topics.dir": codec}
        rig.worker.run(codec, rig.config("avro", 1000, keys, {"rotate.interval.ms": "3000"}))
        rig.expect_committed(codec, 501)
        files = sorted(rig.moto.objects(f"{codec}/avro/partition=0/").items())
        read = [json.loads(sh(rig.suite.python(), "-c", program, input=body)) for _, body in files]
        assert [row for it in read[:-1] for row in it[1:]] == old and read[-1] == [codec, new]
        assert files[-1][0] == "avro+0+0000000500.avro"


def large_objects(rig):
    """A task that holds 240 MB of twelve partitions needs memory for a fraction of that."""
    partitions, each, size = 12, 200, 100_000
    rig.create("large", partitions)
    values = [f"{number:05}{os.urandom(size // 2).hex()[5:]}" for number in range(each)]
    producer = ["console-producer", "--topic", "large", "--partition"]
    keys = {"s3.part.size": str(5 << 20), "consumer.override.fetch.max.bytes": str(2 << 20)}
    keys["consumer.override.max.poll.records"] = "20"
    rig.worker.stop()
    rig.worker.start()
    idle = rig.worker.peak_memory_mb()
    rig.worker.run("large", rig.config("large", each, BYTES, keys))
    for part in (values[:-1], values[-1:]):
        for partition in range(partitions):
            rig.tool(*producer, str(partition), lines="\n".join(part))
    rig.expect_committed("large", partitions * each)
    for partition in range(partitions):
        prefix = f"topics/large/partition={partition}/"
        assert list(rig.moto.objects(prefix).values()) == [
            "".join(f"{it}\n" for it in values).encode()
        ]
    found = rig.moto.ask("objects", "topics/large/partition=0/")
    assert found["uploads"] == 0 and all(
        it["etag"].endswith('-4"') for it in found["objects"].values()
    )
    grown = rig.worker.peak_memory_mb() - idle
    rig.suite.note(f"the worker's memory grew by {grown:.0f} MB")
    assert grown < 120


def logins(rig):
    rig.produce("guarded", [(None, 1)])
    config = rig.config("guarded", 1, dead_letters("guarded"))
    rig.worker.put("guarded", config | {"aws.secret.access.key": "wr0ng"})
    rig.expect_failure("guarded", "SignatureDoesNotMatch")
    rig.expect_failure("guarded", "it restarts by itself")
    rig.worker.put("guarded", config | {"s3.bucket.name": "missing"})
    rig.expect_failure("guarded", "NoSuchBucket")
    rig.worker.put(
        "guarded", {key: value for key, value in config.items() if not key.startswith("aws.")}
    )
    rig.expect_failure("guarded", "there are no AWS credentials")
    ran = rig.home / "ran"
    (rig.home / "config").write_text(f"[default]\ncredential_process = touch {ran}\n")
    rig.expect_failure("guarded", "a server runs no commands")
    assert not ran.exists()
    key, secret = rig.moto.keys["writer"]
    (rig.home / "config").write_text(
        f"[default]\naws_access_key_id = {key}\naws_secret_access_key = {secret}\n"
    )
    rig.expect_objects("topics/guarded/partition=0/", {"guarded+0+0000000000.json": "1\n"})
    rig.expect_log("allow s3:GetObject")
    assert "wr0ng" not in rig.worker.said() and secret not in rig.worker.said()


def roles(rig):
    """One mock on loopback plays ECS's agent, EC2's metadata service, STS and the bucket."""
    signers = []

    def keys(name):
        ends = {"Expiration": "2100-01-01T00:00:00Z"}
        return {"AccessKeyId": name, "SecretAccessKey": "s", "Token": "t", "SessionToken": "t"} | ends

    def answer(request):
        signer = request.headers.get("authorization", "").partition("=")[2].split("/")[0]
        if request.path.endswith(("/agent", "/ec2")):
            return Response(200, keys(request.path.rpartition("/")[2]))
        if request.path.startswith("/latest/"):
            return Response(200, b"ec2")
        if b"ExternalId=123" in request.body:
            fields = keys(f"assumed-by-{signer}").items()
            return Response(200, "".join(f"<{tag}>{it}</{tag}>" for tag, it in fields).encode())
        signers.append(signer)
        return Response(403, b"<Error><Code>InvalidAccessKeyId</Code></Error>")

    server = Scripted(answer)
    env = without_aws(str(rig.home / "none")) | {
        "AWS_CONTAINER_CREDENTIALS_FULL_URI": server.url + "/agent",
        "AWS_EC2_METADATA_SERVICE_ENDPOINT": server.url,
        "AWS_EC2_METADATA_DISABLED": "false",
        "AWS_ENDPOINT_URL_STS": server.url,
    }
    worker = Worker(rig.suite, "aws-roles", rig.broker, env=env)
    config = rig.config("roles", 1, {"store.url": server.url})
    config = {key: value for key, value in config.items() if not key.startswith("aws.")}
    role = {"class": "io.confluent.connect.s3.auth.AwsAssumeRoleCredentialsProvider"}
    role |= {"sts.role.arn": "arn:aws:iam::1:role/r", "sts.role.external.id": "123"}
    instance = {"class": "InstanceProfileCredentialsProvider"}
    for name, more in {"agent": {}, "ec2": instance, "assumed-by-agent": role}.items():
        worker.put(name, config | {f"s3.credentials.provider.{k}": v for k, v in more.items()})
        trace = worker.wait_for_failure(name)
        assert signers[-1:] == [name], (signers, trace)
    worker.stop()
    server.stop()


def projection(rig):
    old = [{"field": "n", "type": "int32"}]
    new = [*old, {"field": "added", "type": "int32", "default": 7}]
    rows = [(old, {"n": 0}), (new, {"n": 1, "added": 1}), (old, {"n": 2})]
    values = [
        {"schema": {"type": "struct", "fields": it, "version": len(it)}, "payload": row}
        for it, row in rows
    ]
    rig.produce("mixed", [(None, value) for value in values])
    keys = {"schema.compatibility": "BACKWARD", "value.converter.schemas.enable": "true"}
    rig.worker.run("mixed", rig.config("mixed", 2, keys))
    expected = {"0.json": '{"n":0}\n', "1.json": '{"n":1,"added":1}\n{"n":2,"added":7}\n'}
    rig.expect_objects("topics/mixed/partition=0/mixed+0+000000000", expected)


def failed_upload(rig):
    """The objects before a failed one are committed, and the failed one is written whole."""
    puts = []

    def relay(request):
        if request.method == "PUT":
            puts.append(request.body)
            if len(puts) == 2:
                return Response(400, b"<Error><Code>Odd</Code></Error>")
        return fetch(rig.moto.port, request)

    server = Scripted(relay)
    rig.produce("half", [(None, number) for number in range(4)])
    rig.worker.put("half", rig.config("half", 2, {"store.url": server.url}))
    rig.expect_committed("half", 4)
    assert puts == [b"0\n1\n", b"2\n3\n", b"2\n3\n"], puts
    server.stop()


def topic_made_again(rig):
    rig.produce("again", [(None, 1)])
    for name in ("first", "replay"):
        rig.worker.run(name, rig.config("again", 1))
        rig.expect_committed(name, 1)
        rig.worker.delete(name)
    rig.tool("topics", "--delete", "--topic", "again")
    rig.produce("again", [(None, 2)])
    rig.worker.put("second", rig.config("again", 1))
    rig.expect_failure("second", "holds other records")
    assert list(rig.moto.objects("topics/again/").values()) == [b"1\n"]


def archived_object(rig):
    """S3 answers with 403 for an object in Glacier too, but no right is missing."""
    methods = set()

    def relay(request):
        methods.add(request.method)
        if request.method == "GET" and request.path.endswith(".json"):
            return Response(403, b"<Error><Code>InvalidObjectState</Code></Error>")
        return fetch(rig.moto.port, request)

    server = Scripted(relay)
    rig.produce("cold", [(None, 1)])
    rig.worker.put("cold", rig.config("cold", 1, {"store.url": server.url}))
    rig.expect_failure("cold", "is archived")
    assert methods == {"GET"}, methods
    server.stop()


def outages(rig):
    faults = {"partNumber=2": [Response(503, b"<Error><Code>SlowDown</Code></Error>"), None]}
    faults["partNumber=1"] = [Response(400, b"<Error><Code>Odd</Code></Error>")]
    faults["?uploadId="] = [Response(200, b"<Error><Code>InternalError</Code></Error>")]

    def relay(request):
        for part, left in faults.items():
            if part in request.path and left and request.method != "DELETE":
                return left.pop(0)
        return fetch(rig.moto.port, request)

    server = Scripted(relay)
    values = [str(number) * 600_000 for number in range(10)]
    rig.produce("shaky", [(None, value) for value in values])
    keys = {"store.url": server.url, "s3.part.size": str(5 << 20), "s3.retry.backoff.ms": "10"}
    rig.worker.put("shaky", rig.config("shaky", 10, BYTES, keys, dead_letters("shaky")))
    rig.expect_committed("shaky", 10)
    assert not any(faults.values()) and rig.moto.ask("objects", "none")["uploads"] == 0
    assert list(rig.moto.objects("topics/shaky/").values()) == ["\n".join([*values, ""]).encode()]
    keys |= {"s3.request.timeout.ms": "2000", "s3.part.retries": "0"}
    rig.worker.run("shaky", rig.config("shaky", 1, BYTES, keys, dead_letters("shaky")))
    server.stop()
    rig.produce("shaky", [(None, "a")])
    rig.expect_failure("shaky", "connection refused")
    rig.moto.freeze(True)
    try:
        server.start()
        rig.expect_failure("shaky", "no response within 2000 ms")
    finally:
        rig.moto.freeze(False)
    rig.expect_objects("topics/shaky/partition=0/shaky+0+000000001", {"0.bin": "a\n"})
    server.stop()


def kills(rig):
    keys = {"partitioner.class": f"{PARTITIONERS}.FieldPartitioner", "partition.field.name": "f"}
    config, total = rig.config("flow", 100, keys), 0
    rig.worker.run("flow", config)
    for _ in range(rig.suite.kills):
        before = len(rig.moto.objects("topics/flow/"))
        rig.produce("flow", [(None, {"f": n % 3, "n": n}) for n in range(total, total + 2000)])
        total += 2000
        rig.expect(lambda before=before: len(rig.moto.objects("topics/flow/")) > before, True)
        rig.kill_and_start("flow", config)
    rig.expect_committed("flow", total)
    lines = b"".join(rig.moto.objects("topics/flow/").values()).splitlines()
    assert sorted(json.loads(line)["n"] for line in lines) == list(range(total))


def functions(rig):
    calls, faults = [], [Response(429, {"message": "Rate Exceeded."})]

    def invoke(request):
        signed = {
            "url": server.url + request.path,
            "headers": request.headers,
            "region": "eu-west-1",
        }
        if not rig.moto.ask("signature", json.dumps(signed | {"body": request.body.decode()})):
            return Response(
                403, {"message": "No match"}, {"x-amzn-ErrorType": "InvalidSignatureException"}
            )
        if faults:
            return faults.pop()
        payloads = [it["payload"] for it in json.loads(request.body)]
        if len(payloads) > 2:
            late = {"errorType": "Sandbox.Timedout"}
            return Response(200, late, {"X-Amz-Function-Error": "Unhandled"})
        if any(it["value"] == "bad" for it in payloads):
            error = {"errorType": "TypeError", "errorMessage": "not a number"}
            return Response(200, error, {"X-Amz-Function-Error": "Unhandled"})
        calls.append((request.path, request.headers["x-amz-invocation-type"], payloads))
        return Response(200, [])

    server = Scripted(invoke)
    rig.produce("calls", [("k", {"a": 1}), (None, '"bad"'), ("k", None)])
    config = {
        "connector.class": "io.confluent.connect.aws.lambda.AwsLambdaSinkConnector",
        "topics": "calls",
    }
    config |= {
        "aws.lambda.function.name": ARN,
        "aws.lambda.endpoint.url": server.url,
        "retry.backoff.ms": "10",
    }
    config |= rig.login() | PLAIN_JSON | dead_letters("calls")
    rig.worker.put("calls", config | {"aws.secret.access.key": "wr0ng"})
    rig.expect_failure("calls", "InvalidSignatureException")
    faults.append(
        Response(
            200, {"errorType": "Runtime.ImportModuleError"}, {"X-Amz-Function-Error": "Unhandled"}
        )
    )
    rig.worker.put("calls", config)
    rig.expect_committed("calls", 3)
    assert "Runtime.ImportModuleError" in rig.worker.said() and rig.consume("calls-dead", 1) == [
        '"bad"'
    ]
    path = f"/2015-03-31/functions/{ARN.replace(':', '%3A')}/invocations"
    assert {call[:2] for call in calls} == {(path, "RequestResponse")}
    payloads = [payload for call in calls for payload in call[2]]
    assert all(payload.pop("timestamp") > 0 for payload in payloads)
    place = {"topic": "calls", "partition": 0, "key": "k"}
    assert payloads == [
        place | {"offset": 0, "value": {"a": 1}},
        place | {"offset": 2, "value": None},
    ]
    rig.worker.run("calls", config | {"aws.lambda.invocation.type": "async"})
    server.stop()
    rig.produce("calls", [(None, 4)])
    rig.expect_failure("calls", "connection refused")
    server.start()
    rig.expect(lambda: (calls[-1][1], calls[-1][2][0]["value"]), ("Event", 4))
    server.stop()


def connect_aws(suite: Suite) -> None:
    tests = [objects, avro, large_objects, logins, topic_made_again, archived_object]
    tests += [roles, projection, failed_upload, outages, kills, functions]
    run_tests(suite, "connect-aws", lambda: AwsRig(suite), *tests)
