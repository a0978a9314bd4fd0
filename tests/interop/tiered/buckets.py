"""`ottla serve --remote` on a server of each cloud: uploads, reads, a restore and deletions."""

from __future__ import annotations

import json
import shutil
import subprocess
from pathlib import Path

from harness import Suite, sh, wait_for
from harness.azurite import Azurite
from harness.brokers import Broker
from harness.ceph import Ceph
from harness.minio import KEY_ID, SECRET, Minio
from harness.web import Request, Response, Scripted, fetch

SOON = [
    "remote.log.manager.task.interval.ms=200",
    "remote.log.delete.delay.ms=0",
    "log.retention.check.interval.ms=200",
    "log.initial.task.delay.ms=0",
]


class MinioAsGcs(Minio):
    """The emulators of GCS cannot upload through its XML API. That API is S3's with generations in
    place of ETags, so a relay translates those for a bucket of MinIO that needs no login."""

    def __init__(self, suite: Suite, name: str) -> None:
        suite.need("curl")
        super().__init__(suite, name)
        places = ["arn:aws:s3:::records", "arn:aws:s3:::records/*"]
        rule = {"Effect": "Allow", "Principal": "*", "Action": "s3:*", "Resource": places}
        policy = json.dumps({"Version": "2012-10-17", "Statement": [rule]})
        login = ["--aws-sigv4", "aws:amz:us-east-1:s3", "--user", f"{KEY_ID}:{SECRET}"]
        login += ["-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]
        sh("curl", "-fsS", *login, "-X", "PUT", "-d", policy, f"{self.url}/records?policy=")
        self.relay = Scripted(self.translate)
        self.env["STORAGE_EMULATOR_HOST"] = self.relay.url

    def translate(self, request: Request) -> Response:
        if wanted := request.headers.pop("x-goog-if-generation-match", None):
            request.headers |= {"if-none-match": "*"} if wanted == "0" else {"if-match": wanted}
        response = fetch(self.port, request)
        response.headers["x-goog-generation"] = response.headers.get("ETag", "")
        return response

    def stop(self) -> None:
        self.relay.stop()
        super().stop()


def whole_life(suite: Suite, scheme: str, store: Minio | Azurite | Ceph) -> None:
    node, ottla = Broker(suite, suite.folder(f"bucket-{scheme}")), suite.tool("ottla")
    serve = [ottla, "serve", "--data", node.dir, "--listen", node.bootstrap]
    serve += [f"--override={setting}" for setting in SOON]
    wrong = [*serve, "--remote", f"{scheme}://missing"]
    refused = subprocess.run(wrong, env=store.env, capture_output=True, check=False, timeout=180)
    assert refused.returncode == 1 and b"://missing" in refused.stderr, refused

    url = f"{scheme}://records/a b+ü"
    node.launch([*serve, "--remote", url], store.env)
    node.wait_until_listening()

    def tool(name: str, *words: str, lines: str = "") -> str:
        place = ["--bootstrap-server", node.bootstrap, "--topic", "t"]
        return sh(suite.tool(f"kafka-{name}"), *place, *words, input=lines.encode())

    # A segment of this size goes up in two parts.
    tool("topics", "--create", "--config=segment.bytes=9500000", "--config=local.retention.bytes=1")
    lines = "".join(f"{number:05}" * 20_000 + "\n" for number in range(100))
    tool("console-producer", lines=lines)
    first = Path(node.dir, "t-0", f"{0:020}.log")
    wait_for(lambda: not first.exists(), "the first segment to leave the disk", 180, 0.1)
    assert tool("console-consumer", "--from-beginning", "--max-messages", "100") == lines
    uploaded = sh(ottla, "consume", "--remote", url, "t", env=store.env)
    assert len(uploaded) > 9_000_000 and lines.startswith(uploaded), len(uploaded)

    node.stop()
    shutil.rmtree(node.dir)
    sh(ottla, "restore", "--from", url, "--data", node.dir, "--yes", env=store.env)
    node.launch([*serve, "--remote", url], store.env)
    node.wait_until_listening()
    count = str(uploaded.count("\n"))
    assert tool("console-consumer", "--from-beginning", "--max-messages", count) == uploaded

    def objects() -> list[str]:
        return list(filter(lambda key: key.startswith("a b+ü/t-"), store.keys()))

    assert objects()
    tool("configs", "--alter", "--add-config", "retention.ms=1")
    wait_for(lambda: not objects(), "the objects to expire", 180, 0.2)
    node.stop()
    store.stop()


def buckets(suite: Suite) -> None:
    suite.test("bucket-minio", lambda: whole_life(suite, "s3", Minio(suite, "s3")))
    suite.test("bucket-ceph", lambda: whole_life(suite, "s3", Ceph(suite, "ceph")))
    suite.test("bucket-azurite", lambda: whole_life(suite, "az", Azurite(suite, "azurite")))
    suite.test("bucket-gcs-on-minio", lambda: whole_life(suite, "gs", MinioAsGcs(suite, "gcs")))
