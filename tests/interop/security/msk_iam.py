"""Holds the signatures for Amazon MSK and for STS against those of AWS's own libraries, offline.

A tool logs in to a mock on loopback, which keeps its messages. Then botocore and AWS's signer for
MSK sign the same requests, with the same files and the same time.
"""

import base64
import json
import os
import socketserver
import struct
import subprocess
import threading
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from urllib.parse import parse_qsl, urlsplit

from harness import sh

SASL_HANDSHAKE, API_VERSIONS, SASL_AUTHENTICATE = 17, 18, 36
SASL_AUTHENTICATION_FAILED = 58
CREDENTIALS = """
[default]
aws_access_key_id = AKIDDEFAULT
aws_secret_access_key = de/fault+secret
[session]
  AWS_ACCESS_KEY_ID=ASIASESSION
  aws_secret_access_key=session/secret
  aws_session_token=a+b/c=d~e*f==
"""
CONFIG = """
[profile session]
aws_access_key_id = AKIDOVERRIDDEN
aws_secret_access_key = overridden
[profile process]
credential_process = echo '{"Version": 1, "AccessKeyId": "AKIDPROCESS", "SecretAccessKey": "p q"}'
[profile role]
role_arn = arn:aws:iam::123456789012:role/msk
source_profile = session
"""
FORMS = {
    "AWS_MSK_IAM": "sasl.jaas.config=software.amazon.msk.auth.iam.IAMLoginModule required;",
    "OAUTHBEARER": "sasl.login.callback.handler.class="
    "software.amazon.msk.auth.iam.IAMOAuthBearerLoginCallbackHandler",
}

# Signs at a given time. It reads what to sign as JSON, and prints a URL or a header.
SIGN = """
import base64, datetime, json, sys
import botocore.auth, botocore.session
from aws_msk_iam_sasl_signer import MSKAuthTokenProvider
from botocore.awsrequest import AWSRequest
asked = json.load(sys.stdin)
time = datetime.datetime.strptime(asked["time"], "%Y%m%dT%H%M%SZ")
botocore.auth.get_current_datetime = lambda *_, **__: time
keys = botocore.session.Session().get_credentials()
if asked["form"] == "OAUTHBEARER":
    token, _ = MSKAuthTokenProvider.generate_auth_token("eu-west-1")
    print(base64.urlsafe_b64decode(token + "==").decode())
elif asked["form"] == "AWS_MSK_IAM":
    request = AWSRequest("GET", "https://127.0.0.1/", params={"Action": "kafka-cluster:Connect"})
    botocore.auth.SigV4QueryAuth(keys, "kafka-cluster", "eu-west-1", 900).add_auth(request)
    print(request.url)
else:
    request = AWSRequest("POST", asked["url"], asked["headers"], asked["body"])
    botocore.auth.SigV4Auth(keys, "sts", "eu-west-1").add_auth(request)
    print(request.headers["Authorization"])
"""


class Broker(socketserver.StreamRequestHandler):
    """Takes a connection as far as the first message of its login, keeps that, and refuses it."""

    def handle(self):
        while size := self.rfile.read(4):
            frame = self.rfile.read(int.from_bytes(size, "big"))
            key, version, correlation_id, id_length = struct.unpack_from(">hhih", frame)
            if key == API_VERSIONS:
                apis = [(SASL_HANDSHAKE, 0, 1), (API_VERSIONS, 0, 0), (SASL_AUTHENTICATE, 0, 0)]
                # The error UNSUPPORTED_VERSION makes the client ask again at version 0.
                body = struct.pack(">hi", 35 if version else 0, len(apis))
                body += b"".join(struct.pack(">hhh", *api) for api in apis)
            elif key == SASL_HANDSHAKE:
                body = struct.pack(">hi", 0, 0)
            else:
                self.server.kept.append(frame[14 + max(id_length, 0) :].decode())
                body = struct.pack(">hhi", SASL_AUTHENTICATION_FAILED, -1, 0)
            self.wfile.write(struct.pack(">ii", len(body) + 4, correlation_id) + body)


class Sts(BaseHTTPRequestHandler):
    """Keeps a request, and refuses it."""

    def do_POST(self):
        body = self.rfile.read(int(self.headers["content-length"])).decode()
        self.server.kept.append((self.headers, body))
        self.send_error(403)

    def log_message(self, *_):
        pass


def serve(handler):
    server = socketserver.TCPServer(("127.0.0.1", 0), handler)
    server.kept, server.address = [], f"127.0.0.1:{server.server_address[1]}"
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return server


def parameters(url):
    """Returns the host and the signed parameters, with the names that the JSON gives them."""
    pairs = {name.lower(): value for name, value in parse_qsl(urlsplit(url).query)}
    pairs.pop("user-agent", None)
    return {"host": urlsplit(url).netloc, **pairs}


def signatures(suite):
    folder, broker, sts = Path(suite.folder("msk")), serve(Broker), serve(Sts)
    folder.mkdir()
    (folder / "credentials").write_text(CREDENTIALS)
    (folder / "config").write_text(CONFIG)
    environment = {
        "PATH": os.environ["PATH"],
        "HOME": str(folder),
        "AWS_EC2_METADATA_DISABLED": "true",
        "AWS_SHARED_CREDENTIALS_FILE": str(folder / "credentials"),
        "AWS_CONFIG_FILE": str(folder / "config"),
        "AWS_ENDPOINT_URL_STS": f"http://{sts.address}",
        "AWS_REGION": "eu-west-1",
    }

    def ours(form, profile, server):
        file = folder / "client.properties"
        file.write_text(f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism={form}\n{FORMS[form]}")
        words = ["topics", "--list", "--bootstrap-server", broker.address, "--command-config", file]
        variables = {**environment, "AWS_PROFILE": profile}
        done = subprocess.run(
            [suite.tool("ottla"), *words], env=variables, capture_output=True, timeout=60, check=False
        )
        assert server.kept, done.stderr
        return server.kept.pop()

    def theirs(profile, **asked):
        variables, text = {**environment, "AWS_PROFILE": profile}, json.dumps(asked).encode()
        return sh(suite.python(), "-I", "-c", SIGN, input=text, env=variables).strip()

    try:
        for profile in ("default", "session", "process"):
            message = json.loads(ours("AWS_MSK_IAM", profile, broker))
            assert message.pop("version") == "2020_10_22" and message.pop("user-agent")
            token = ours("OAUTHBEARER", profile, broker).split("Bearer ")[1].rstrip("\x01")
            of_token = parameters(base64.urlsafe_b64decode(token + "==").decode())
            for form, signed in (("AWS_MSK_IAM", message), ("OAUTHBEARER", of_token)):
                expected = parameters(theirs(profile, form=form, time=signed["x-amz-date"]))
                assert signed == expected, (signed, expected)
        headers, body = ours("AWS_MSK_IAM", "role", sts)
        request = {"url": f"http://{sts.address}/", "headers": {"content-type": headers["content-type"]}}
        expected = theirs("session", form="STS", time=headers["x-amz-date"], body=body, **request)
        assert headers["authorization"] == expected, (headers["authorization"], expected)
    finally:
        for server in (broker, sts):
            server.shutdown()
            server.server_close()


def msk_iam(suite):
    suite.test("msk-signatures-as-aws", lambda: signatures(suite))
