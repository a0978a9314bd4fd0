"""moto's S3 on loopback, with its checks of signatures and rights. Usage: server.py PORT

It has the bucket `records` and two users: `full` may do all, and `writer` may only put objects.
Paths below /_test need no login:

| Path      | Returns                                                               |
|-----------|-----------------------------------------------------------------------|
| keys      | The access key of each user                                           |
| objects   | Each object whose name begins with the body, and the open uploads     |
| signature | Whether botocore gives the request in the body the signature it has   |
"""

import base64
import hashlib
import io
import json
import sys

from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from moto import settings
from moto.core import DEFAULT_ACCOUNT_ID
from moto.iam.models import iam_backends
from moto.moto_server.werkzeug_app import create_backend_app
from moto.s3.models import s3_backends
from werkzeug.serving import run_simple
from werkzeug.wrappers import Request, Response

s3, iam = s3_backends[DEFAULT_ACCOUNT_ID]["aws"], iam_backends[DEFAULT_ACCOUNT_ID]["aws"]
bucket, keys = s3.create_bucket("records", "us-west-2"), {}
for user, action in (("full", "s3:*"), ("writer", "s3:PutObject")):
    iam.create_user("us-west-2", user)
    statement = {"Effect": "Allow", "Action": action, "Resource": "*"}
    iam.put_user_policy(user, user, json.dumps({"Version": "2012-10-17", "Statement": [statement]}))
    key = iam.create_access_key(user)
    keys[user] = [key.access_key_id, key.secret_access_key]
settings.INITIAL_NO_AUTH_ACTION_COUNT = 0
moto = create_backend_app("s3")


def objects(prefix):
    found = {
        name: {
            "body": base64.b64encode(key.value).decode(),
            "etag": key.etag,
            "sse": key.encryption,
        }
        for name, key in list(bucket.keys.items())
        if name.startswith(prefix)
    }
    return {"objects": found, "uploads": len(bucket.multiparts)}


def signature(text):
    sent = json.loads(text)
    authorization = sent["headers"]["authorization"]
    signed = authorization.split("SignedHeaders=")[1].split(",")[0].split(";")
    headers = {name: sent["headers"][name] for name in signed}
    request = AWSRequest("POST", sent["url"], headers, sent["body"].encode())
    request.context["timestamp"] = headers["x-amz-date"]
    signer = SigV4Auth(Credentials(*keys["full"]), "lambda", sent["region"])
    to_sign = signer.string_to_sign(request, signer.canonical_request(request))
    return authorization.endswith(f"Signature={signer.signature(to_sign, request)}")


def app(environ, start_response):
    request = Request(environ)
    if request.path.startswith("/_test/"):
        answer = {"keys": lambda _: keys, "objects": objects, "signature": signature}
        body = json.dumps(answer[request.path[7:]](request.get_data(as_text=True)))
        return Response(body)(environ, start_response)
    # moto takes this header on trust.
    data = request.get_data()
    assert request.headers["x-amz-content-sha256"] == hashlib.sha256(data).hexdigest()
    return moto(environ | {"wsgi.input": io.BytesIO(data)}, start_response)


run_simple("127.0.0.1", int(sys.argv[1]), app, threaded=True)
