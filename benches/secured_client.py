"""A client of the secured cluster that sends exactly the requests that its caller asks for.

Produce, Fetch and OffsetCommit have the encoding of today's clients, with topic ids where they can.
"""

import base64
import hashlib
import hmac
import secrets
import ssl
import struct
import time
import uuid
from dataclasses import dataclass

import bench
from secured_nodes import MECHANISM, PASSWORD, SecuredNodes

PRODUCE, FETCH, OFFSET_COMMIT, JOIN_GROUP, SYNC_GROUP = 0, 1, 8, 11, 14
SASL_HANDSHAKE, INIT_PRODUCER_ID, SASL_AUTHENTICATE = 17, 22, 36
#: COORDINATOR_LOAD_IN_PROGRESS, COORDINATOR_NOT_AVAILABLE and NOT_COORDINATOR.
NOT_READY = (14, 15, 16)
TIMEOUT_MS = 600_000
KEY, VALUE = b"key-100", bytes(range(250)) * 2
NO_TAGS = NULL = b"\0"


def length(count: int) -> bytes:
    """Encodes the length of a compact string or array."""
    rest, encoded = count + 1, bytearray()
    while rest > 0x7F:
        encoded.append(rest & 0x7F | 0x80)
        rest >>= 7
    return bytes([*encoded, rest])


def compact(data: bytes) -> bytes:
    return length(len(data)) + data


def structs(*items: bytes) -> bytes:
    return length(len(items)) + b"".join(item + NO_TAGS for item in items)


def check(error: int, what: str) -> None:
    if error:
        raise SystemExit(f"{what} failed with error {error}")


@dataclass
class Topic:
    name: str
    id: uuid.UUID
    #: The end offset of each partition, which the producer keeps up to date.
    ends: list[int]


class Client:
    """One connection with TLS and SCRAM."""

    def __init__(self, nodes: SecuredNodes, node: int, user: str) -> None:
        self.connection = bench.Connection(nodes.ports[node], TIMEOUT_MS / 1000)
        context = ssl.create_default_context(cafile=nodes.ca)
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT  # The cluster's CA has no key usage.
        self.connection.socket = context.wrap_socket(self.connection.socket, server_hostname="127.0.0.1")
        self.log_in(user)

    def call(self, api: int, version: int, body: bytes) -> bytes:
        """Exchanges a request of a version without tagged fields."""
        return bytes(self.connection.call(api, version, body))

    def send(self, api: int, version: int, body: bytes) -> None:
        self.connection.send(api, version, NO_TAGS + body + NO_TAGS)

    def receive(self) -> bytes:
        return bytes(self.connection.receive()[len(NO_TAGS) :])

    def authenticate(self, message: str) -> str:
        response = bench.Reader(self.call(SASL_AUTHENTICATE, 0, struct.pack(">i", len(message)) + message.encode()))
        check(response.int16(), "the login")
        response.string()
        return str(response.data[response.at + 4 :].decode())

    def log_in(self, user: str) -> None:
        self.call(SASL_HANDSHAKE, 1, bench.string(MECHANISM))
        first = f"n={user},r={secrets.token_hex(16)}"
        challenge = self.authenticate(f"n,,{first}")
        fields = dict(field.split("=", 1) for field in challenge.split(","))

        salted = hashlib.pbkdf2_hmac("sha512", PASSWORD.encode(), base64.b64decode(fields["s"]), int(fields["i"]))
        key = hmac.digest(salted, b"Client Key", "sha512")
        final = f"c=biws,r={fields['r']}"
        signature = hmac.digest(hashlib.sha512(key).digest(), f"{first},{challenge},{final}".encode(), "sha512")
        proof = bytes(left ^ right for left, right in zip(key, signature))
        self.authenticate(f"{final},p={base64.b64encode(proof).decode()}")

    def call_when_ready(self, api: int, version: int, body: bytes, error_at: int) -> bytes:
        """Repeats a request while its coordinator starts, and returns what follows the error code."""
        deadline = time.monotonic() + 120
        while True:
            response = self.call(api, version, body)
            (error,) = struct.unpack_from(">h", response, error_at)
            if error not in NOT_READY or time.monotonic() > deadline:
                check(error, f"a request of API {api}")
                return response[error_at + 2 :]
            time.sleep(0.1)


class Producer(Client):
    """An idempotent producer with acks=all, and the only one of its topic."""

    def __init__(self, nodes: SecuredNodes, node: int, user: str, topic: Topic) -> None:
        super().__init__(nodes, node, user)
        self.topic = topic
        response = self.call_when_ready(INIT_PRODUCER_ID, 1, struct.pack(">hi", -1, TIMEOUT_MS), error_at=4)
        self.id, self.epoch = struct.unpack(">qh", response)

    def batch(self, sequence: int) -> bytes:
        record = b"\0\0\0" + b"".join(bench.varint(len(it)) + it for it in (KEY, VALUE)) + b"\0"
        now_ms = int(time.time() * 1000)
        body = struct.pack(">hiqqqhii", 0, 0, now_ms, now_ms, self.id, self.epoch, sequence, 1)
        body += bytes(bench.varint(len(record))) + record
        header = struct.pack(">qiibI", 0, 9 + len(body), -1, 2, bench.crc32c(body))
        return header + body

    def produce(self) -> None:
        """Writes one record to the next partition in turn."""
        ends = self.topic.ends
        partition = sum(ends) % len(ends)
        records = struct.pack(">i", partition) + compact(self.batch(sequence=ends[partition]))
        self.send(PRODUCE, 13, NULL + struct.pack(">hi", -1, TIMEOUT_MS) + structs(self.topic.id.bytes + structs(records)))

        error, offset = struct.unpack_from(">x16xx4xhq", self.receive())
        check(error, f"a produce to {self.topic.name}")
        assert offset == ends[partition], f"offset {offset} instead of {ends[partition]}"
        ends[partition] += 1


class Consumer(Client):
    """A fetch session with all partitions of a topic, which begins at their ends."""

    def __init__(self, nodes: SecuredNodes, node: int, user: str, topic: Topic) -> None:
        super().__init__(nodes, node, user)
        self.topic, self.session, self.epoch = topic, 0, 0
        self.offsets: dict[int, int] = {}
        self.send_fetch(wait_ms=0)
        self.receive_fetch()

    def send_fetch(self, wait_ms: int = TIMEOUT_MS) -> None:
        """Names only the partitions that have grown since the last request."""
        changed = {partition: end for partition, end in enumerate(self.topic.ends) if self.offsets.get(partition) != end}
        self.offsets |= changed
        partitions = [struct.pack(">iiqiqi", partition, -1, end, -1, -1, 1 << 20) for partition, end in changed.items()]
        topics = structs(self.topic.id.bytes + structs(*partitions)) if partitions else structs()
        head = struct.pack(">iiibii", wait_ms, 1, 50 << 20, 0, self.session, self.epoch)
        self.send(FETCH, 17, head + topics + structs() + compact(b""))

    def receive_fetch(self) -> int:
        """Returns the number of records."""
        response = self.receive()
        error, self.session = struct.unpack_from(">4xhi", response)
        check(error, f"a fetch of {self.topic.name}")
        assert self.session, "the node opened no fetch session"
        self.epoch += 1
        return response.count(VALUE)


class Member(Client):
    """The only member of the classic group that has its user's name."""

    def __init__(self, nodes: SecuredNodes, node: int, user: str) -> None:
        super().__init__(nodes, node, user)
        self.group, self.offset = user, 0

        join = bench.string(self.group) + struct.pack(">i", TIMEOUT_MS) + bench.string("") + bench.string("consumer")
        subscription = struct.pack(">hii", 0, 0, -1)
        protocols = struct.pack(">i", 1) + bench.string("range") + struct.pack(">i", len(subscription)) + subscription
        joined = bench.Reader(self.call_when_ready(JOIN_GROUP, 0, join + protocols, error_at=0))
        self.generation, _protocol, _leader, self.id = joined.int32(), joined.string(), joined.string(), joined.string()

        member = struct.pack(">i", self.generation) + bench.string(self.id.decode())
        self.call_when_ready(SYNC_GROUP, 0, bench.string(self.group) + member + struct.pack(">i", 0), error_at=0)

    def commit(self, topic: Topic) -> None:
        """Commits a new offset for every partition."""
        self.offset += 1
        partitions = range(len(topic.ends))
        offsets = [struct.pack(">iqi", partition, self.offset, 0) + compact(b"") for partition in partitions]
        member = compact(self.group.encode()) + struct.pack(">i", self.generation) + compact(self.id) + NULL
        name = compact(topic.name.encode())
        self.send(OFFSET_COMMIT, 9, member + structs(name + structs(*offsets)))

        results = [struct.pack(">ih", partition, 0) for partition in partitions]
        response = self.receive()
        assert response[4:] == structs(name + structs(*results)) + NO_TAGS, f"a commit failed: {response.hex()}"
