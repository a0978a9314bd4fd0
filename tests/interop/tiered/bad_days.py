"""Bad days of a tiered cluster: three real nodes, and MinIO behind proxies that fail on demand.

Node 1 is the controller, and nodes 2 and 3 have the partition. Each day ends with the judgement of
ledger.py.
"""

import contextlib
import itertools
import random
import shutil
import signal
import socket
import struct
import threading
import time
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from urllib.parse import unquote

from harness import Skip, Suite
from harness.stores import Call, Proxied, Settings, encryption, need_plugin
from harness.tiered import METADATA_TOPIC, Cluster, Node, soon
from harness.web import Response

from tiered.ledger import OBJECT, QUICK, SEGMENT_BYTES, SMALL_CHUNKS, TIERED, Ledger

#: Time for ten rounds of the brokers' tasks, in which they could do what they must not.
ROUNDS_SECONDS = 3
#: The objects of a segment, in the order of their upload.
SUFFIXES = ("log", "indexes", "rsm-manifest")

Answer = Callable[[Call], Response | None]


def step(call: Call) -> tuple[str, str]:
    """Returns the method of a request, and the suffix if it concerns an object of a segment."""
    method, names = call.request.method, unquote(call.request.path)
    if "?delete" in names:
        method, names = "DELETE", call.request.body.decode()
    found = OBJECT.search(names)
    return method, found[3] if found else ""


def refusal(status: int, code: str) -> Response:
    return Response(status, f"<Error><Code>{code}</Code></Error>".encode())


class Day(Ledger):
    """A partition with records in both tiers, and the means to trouble it."""

    def __init__(self, cluster: Cluster) -> None:
        self.spare, self.leader, self.follower = cluster.nodes
        super().__init__(cluster, self.leader, self.follower)
        self.move(self.leader, self.follower)
        self.fill()

    @contextlib.contextmanager
    def store_answers(self, answer: Answer) -> Iterator[None]:
        self.cluster.store.answer = answer
        yield
        self.cluster.store.answer = Call.forward

    @contextlib.contextmanager
    def held(
        self, node: Node, at: tuple[str, str], cause: Callable[[], object], is_late: bool = False
    ) -> Iterator[None]:
        """Stops a node at a request. The store has acted on it, or with `is_late` acts afterwards."""
        reached, released = threading.Event(), threading.Event()

        def answer(call: Call) -> Response:
            if call.node != node.id or step(call) != at or reached.is_set():
                return call.forward()
            response = None if is_late else call.forward()
            reached.set()
            released.wait(300)
            return response or call.forward()

        with self.store_answers(answer):
            cause()
            soon(reached.is_set, f"{at} by node {node.id}")
            yield
            released.set()

    def fail_over(self, with_signal: int) -> None:
        self.leader.process.send_signal(with_signal)
        self.leader, self.follower = self.follower, self.leader
        self.wait_for_isr(self.leader)

    def bring_back(self, node: Node) -> None:
        node.restart()
        self.move(self.leader, self.follower)

    def expire_some(self) -> None:
        self.delete_before(self.start + 37)

    def expect_log(self, node: Node, words: str) -> None:
        soon(lambda: words in node.said(), f"node {node.id} to log {words}")

    def expect_no_offload(self) -> None:
        """Writes several segments, and checks that both replicas keep them."""
        first = self.last_offset + 1
        self.write()
        time.sleep(ROUNDS_SECONDS)
        for node in (self.leader, self.follower):
            assert self.first_local_offset(node) <= first, f"node {node.id} has deleted {first}"


# Kills and changes of the leader


def kills_in_a_copy(day: Day) -> None:
    for suffix, is_late in [("log", True), *((suffix, False) for suffix in SUFFIXES)]:
        with day.held(day.leader, ("PUT", suffix), day.write, is_late):
            day.fail_over(signal.SIGKILL)
        day.offload()
        day.check_records()
        day.bring_back(day.follower)


def kills_in_an_expiry(day: Day) -> None:
    for suffix in SUFFIXES:
        day.fill()
        with day.held(day.leader, ("DELETE", suffix), day.expire_some):
            day.fail_over(signal.SIGKILL)
        day.judge()
        day.bring_back(day.follower)


def kills_in_a_rebuild(day: Day) -> None:
    for suffix in ("rsm-manifest", "indexes"):
        day.move(day.leader)
        day.fill()
        with day.held(day.follower, ("GET", suffix), lambda: day.assign(day.leader, day.follower)):
            day.follower.kill()
        day.leader, day.follower = day.follower, day.leader
        day.bring_back(day.leader)
        day.judge()


def paused_leaders(day: Day) -> None:
    """The old leader's request reaches the store when the new leader has long gone on."""
    upload, expiry = ("PUT", day.write), ("DELETE", day.expire_some)
    for method, cause in (upload, upload, expiry):
        with day.held(day.leader, (method, "rsm-manifest"), cause, is_late=True):
            day.fail_over(signal.SIGSTOP)
            day.connect()
            day.fill()
        day.follower.process.send_signal(signal.SIGCONT)
        day.move(day.leader, day.follower)
        day.check_records()
    day.move(day.follower, day.leader)


def unclean_elections(day: Day) -> None:
    """Twice, a replica leads whose log ends below the highest remote offset."""
    for _ in range(2):
        day.send(3)
        end = day.last_offset + 1
        day.follower.stop()
        day.wait_for_isr(day.leader)
        day.fill()
        day.leader.stop()
        day.leader, day.follower = day.follower, day.leader
        day.leader.restart()
        day.elect(day.leader, "unclean")
        day.forget_from(end)
        day.check_records()
        day.fill()
        day.check_records()
        day.bring_back(day.follower)
        day.move(day.follower, day.leader)
        day.check_records()
        day.move(day.leader, day.follower)
    day.fill()
    day.check_times()
    day.delete_before(day.last_offset - 40)


# The store


def outage(day: Day, answer: Answer, reason: str) -> None:
    with day.store_answers(answer):
        day.expect_no_offload()
        day.expect_health(reason)
        day.bring_back(day.leader)
        assert day.read(0, ROUNDS_SECONDS), "records came without the store"
        day.expect_no_offload()
        assert not day.read(day.offset("earliest-local"))
    day.offload()


def store_is_down(day: Day) -> None:
    outage(day, lambda _: None, day.cluster.store.url)


def credentials_expire(day: Day) -> None:
    outage(day, lambda _: refusal(400, "ExpiredToken"), "ExpiredToken")


def store_is_unreliable(day: Day) -> None:
    def slowly(call: Call) -> Response:
        time.sleep(1)
        return call.forward()

    def half(call: Call) -> Response:
        whole = call.forward()
        body = whole.body[: len(whole.body) // 2]
        return Response(whole.status, body, whole.headers | {"Connection": "close"})

    def loses_answer(call: Call) -> None:
        call.forward()

    faults = itertools.cycle([lambda _: refusal(503, "SlowDown"), slowly, half, loses_answer])
    with day.store_answers(lambda it: next(faults)(it) if random.random() < 0.25 else it.forward()):
        for node in (day.spare, day.follower):
            day.fill()
            day.expire_some()
            day.move(node)
            day.check_records()


def store_drops_uploads(day: Day) -> None:
    """The store says that it has an object which it has not stored."""
    accepted = Response(200, b"", {"ETag": '"0"'})
    with day.store_answers(lambda it: accepted if step(it) == ("PUT", "log") else it.forward()):
        day.expect_no_offload()
    day.offload()


def store_refuses_deletes(day: Day) -> None:
    denied = refusal(403, "AccessDenied")
    with day.store_answers(lambda it: denied if step(it)[0] == "DELETE" else it.forward()):
        day.expire_some()
        day.expect_log(day.leader, "AccessDenied")
        day.fill()
        day.check_records()


def damaged_objects(day: Day) -> None:
    """A consumer waits at the damage, and goes on when the object is whole again."""

    def answer(damage: str, key: str, call: Call) -> Response:
        response = call.forward()
        if call.request.method != "GET" or key not in unquote(call.request.path):
            return response
        if damage == "missing":
            return refusal(404, "NoSuchKey")
        body = bytearray(response.body)
        if damage == "short":
            del body[-10:]
        else:
            body[len(body) // 2] ^= 1
        return Response(response.status, bytes(body), response.headers | {"Content-Length": len(body)})

    def is_handled(key: str) -> bool:
        # A read needs the index only if it begins inside the segment.
        inside = int(OBJECT.search(key)[1]) + 1
        if day.read(0, ROUNDS_SECONDS) or day.read(inside, ROUNDS_SECONDS):
            return key in day.leader.said()
        # The damage in another object may be in a part that no read needs.
        return not key.endswith(".log")

    day.fill()
    day.fill()
    cases = itertools.product(("missing", "short", "flipped"), SUFFIXES)
    for segment, (damage, suffix) in enumerate(cases):
        key = [key for key in day.cluster.store.objects() if key.endswith(f".{suffix}")][segment]
        # The restart empties the caches.
        day.bring_back(day.leader)
        with day.store_answers(partial(answer, damage, key)):
            soon(partial(is_handled, key), f"the log to name the {damage} object {key}")
        day.check_records()


# The metadata topic


def metadata_topic_is_offline(day: Day) -> None:
    host = day.cluster.add("ottla")
    day.cluster.start(host)
    for partition in day.cluster.metadata_partitions():
        soon(lambda partition=partition: partition.move(host) is None, "the new broker")
    host.stop()
    day.expect_no_offload()
    day.bring_back(day.leader)
    day.read(0, ROUNDS_SECONDS)
    day.expect_no_offload()
    host.restart()
    day.offload()


def metadata_topic_is_lost(day: Day) -> None:
    for node in reversed(day.cluster.nodes):
        node.stop()
    for file in day.cluster.folder.glob(f"node-*/{METADATA_TOPIC}-*/*"):
        if file.name != "partition.metadata":
            file.unlink()
    day.cluster.start()
    day.check_records()
    day.fill()


# The operator


def other_prefix(day: Day) -> None:
    """A broker with a wrong prefix follows and then leads, but nothing leaves a disk for it."""
    stray, right = day.follower, dict(day.follower.settings)
    stray.settings["rsm.config.key.prefix"] = f"wrong-{day.cluster.store.prefix}"
    day.bring_back(stray)
    day.fill()
    day.move(stray, day.leader)
    day.expect_no_offload()
    day.read(0, ROUNDS_SECONDS)
    day.expect_health("wrong-")
    stray.settings = right
    day.bring_back(stray)
    day.offload()


def neighbour(day: Day, size: int) -> Cluster:
    """Returns another cluster on the same prefix."""
    suite, name = day.cluster.suite, day.cluster.store.prefix.rstrip("/")
    return Cluster(suite, f"{name}-second", Proxied(suite, name), ["ottla"] * size, QUICK)


def two_clusters(day: Day) -> None:
    with neighbour(day, 1) as second:
        second.start()
        theirs = Ledger(second, *second.nodes)
        theirs.write()
        day.expect_log(second.nodes[0], day.cluster.id)
        day.fill()
        theirs.check_records()
        theirs.delete_topic()
        time.sleep(ROUNDS_SECONDS)


def clone(day: Day) -> None:
    """A copy of all disks starts beside the cluster, and someone deletes the topic there."""
    with neighbour(day, 3) as second:
        second.id = day.cluster.id
        for node, copy in reversed(list(zip(day.cluster.nodes, second.nodes))):
            node.stop()
            shutil.copytree(node.dir, copy.dir)
        day.cluster.start()
        day.fill()
        second.start()
        second.tool("topics", f"--delete --topic {day.topic}")
        said = lambda: "".join(node.said() for node in second.nodes)
        soon(lambda: "remote.log.storage.takeover" in said(), "the clone to notice")
        time.sleep(ROUNDS_SECONDS)
        day.fill()


def topic_is_made_again(day: Day) -> Ledger:
    """The topic is deleted while none of its replicas runs."""
    for node in (day.leader, day.follower):
        node.stop()
    day.delete_topic()
    old = set(day.stored())
    again = Ledger(day.cluster, day.spare)
    again.fill()
    day.cluster.start(day.leader, day.follower)
    soon(lambda: not old & set(again.stored()), "the old topic's objects to go")
    return again


def off_and_on(day: Day) -> None:
    day.configure("remote.log.copy.disable=true,local.retention.bytes=-2")
    time.sleep(ROUNDS_SECONDS)
    day.expect_no_offload()
    day.check_records()
    day.start = day.offset("earliest-local")
    day.configure("remote.storage.enable=false,remote.log.delete.on.disable=true,local.retention.bytes=0")
    soon(lambda: not day.stored(), "an empty store")
    day.write()
    day.check_records()
    day.configure(f"remote.log.copy.disable=false,{TIERED}")
    day.offload()
    day.move(day.spare)


def retention_is_lowered(day: Day) -> None:
    """Records that are on both tiers count once, also for a leader that has just started."""
    kept_bytes = 8 * SEGMENT_BYTES
    day.configure(f"local.retention.bytes={kept_bytes}")
    for _ in range(4):
        day.write()
    day.configure(f"retention.bytes={kept_bytes}")
    day.bring_back(day.leader)

    def records_left() -> int:
        day.start = day.offset("earliest")
        return sum(record[0] >= day.start for record in day.committed + day.aborted)

    # A record takes from 1,000 to 1,080 bytes.
    soon(lambda: records_left() * 1000 < kept_bytes + SEGMENT_BYTES, "the expiry")
    time.sleep(ROUNDS_SECONDS)
    assert records_left() * 1080 >= kept_bytes, f"only {records_left()} records are left"
    day.configure("retention.bytes=-1")


def move_between_disks(day: Day) -> None:
    disk = f"{day.leader.dir}-second"
    day.leader.stop()
    day.leader.settings["log.dirs"] = f"{day.leader.dir},{disk}"
    day.cluster.format(day.leader)
    day.bring_back(day.leader)
    day.send(20, "across")
    day.assign(day.leader, day.follower, log_dirs=[disk, "any"])
    soon(Path(disk, f"{day.topic}-{day.index}").exists, "the move")
    day.end("across", commits=False)
    day.fill()
    day.check_records()
    day.leader.kill()
    day.bring_back(day.leader)


def key_is_lost(day: Day) -> None:
    plain = day.leader.settings
    old, new = (encryption(day.cluster.suite, key) for key in ("old-key", "new-key"))

    def use(keys: Settings) -> None:
        day.leader.settings = plain | keys
        day.bring_back(day.leader)
        day.fill()

    use(old)
    use(new)
    soon(lambda: day.read(0, 1) and "old-key" in day.leader.said(), "the name of the lost key")
    use(old | new | {"rsm.config.encryption.key.pairs": "old-key,new-key"})


def all_disks_are_lost(day: Day) -> None:
    """The bucket ends inside a committed and an aborted transaction, and a third one is open."""
    cluster, place = day.cluster, (day.topic, day.index)
    for node in cluster.nodes:
        node.settings |= {"remote.backup.enable": "true", "remote.backup.interval.ms": 500}
        day.bring_back(node)
    day.expire_some()
    group = f"--group readers --reset-offsets --topic {day.topic}:{day.index}"
    cluster.tool("consumer-groups", f"{group} --to-offset 50 --execute")
    soon(lambda: cluster.restore(day.spare, is_dry=True)["groups"], "the backup of the group")
    day.fill()
    uploaded = day.offset("latest-tiered")
    with day.held(day.leader, ("PUT", "rsm-manifest"), day.write):
        day.send(20, "open")
        cluster.lose_disks()
    reports = [cluster.restore(day.spare, is_dry=True), *map(cluster.restore, cluster.nodes)]
    stated = [it for report in reports for it in report["partitions"]]
    (end,) = {it["endOffset"] for it in stated if (it["topic"], it["partition"]) == place}
    assert end > uploaded, f"the restore ends at {end}, but {uploaded} was uploaded"
    cluster.start()
    day.abort_last_commit()
    day.forget_from(end)
    day.check_records()
    assert cluster.tool("consumer-groups", f"{group} --to-current --dry-run").split()[-1] == "50"
    day.fill()
    day.move(day.spare)
    day.expire_some()


# The records


def transaction_hangs(day: Day) -> None:
    day.send(1, "hangs")
    first = day.last_offset
    day.expect_no_offload()
    assert day.offset("latest-tiered") < first, "an open transaction was uploaded"
    day.move(day.spare, day.leader)
    day.end("hangs", commits=False)
    soon(lambda: day.offset("earliest-local") > first, "uploads without a further roll")


def producer_retries(day: Day) -> None:
    """A rebuilt leader recognizes a batch that was never on its disk."""
    day.send(1)
    offset = day.last_offset
    rest = max(Path(day.leader.dir).glob(f"{day.topic}-{day.index}/*.log")).read_bytes()
    while int.from_bytes(rest[:8]) < offset:
        rest = rest[12 + int.from_bytes(rest[8:12]) :]
    batch = bytes(8) + rest[8 : 12 + int.from_bytes(rest[8:12])]
    day.connect()
    day.fill()
    day.move(day.spare)
    # No client repeats a batch on demand, so this is a Produce request of version 3 with acks=all.
    request = struct.pack(">hhihhhiih", 0, 3, 1, 0, -1, -1, 60_000, 1, len(day.topic))
    request += day.topic.encode() + struct.pack(">iii", 1, day.index, len(batch)) + batch
    with socket.create_connection(("127.0.0.1", day.spare.port), 120) as connection:
        connection.sendall(struct.pack(">i", len(request)) + request)
        response = connection.makefile("rb").read(32 + len(day.topic))
    error, found = struct.unpack(">hq", response[-10:])
    assert (error, found) == (0, offset), f"error {error} and offset {found}, not {offset}"


DAYS = (
    kills_in_a_copy,
    kills_in_an_expiry,
    kills_in_a_rebuild,
    paused_leaders,
    unclean_elections,
    store_is_down,
    credentials_expire,
    store_is_unreliable,
    store_drops_uploads,
    store_refuses_deletes,
    damaged_objects,
    metadata_topic_is_offline,
    metadata_topic_is_lost,
    other_prefix,
    two_clusters,
    clone,
    topic_is_made_again,
    off_and_on,
    retention_is_lowered,
    move_between_disks,
    key_is_lost,
    all_disks_are_lost,
    transaction_hangs,
    producer_retries,
)
#: These also run with Apache's broker as node 3.
MIXED_DAYS = (kills_in_a_copy, paused_leaders, unclean_elections)


def tiered_bad_days(suite: Suite) -> None:
    def run(name: str, trouble: Callable[[Day], Ledger | None], third: str) -> None:
        if not suite.only.pattern:
            raise Skip("runs on request: --only tiered-day")
        if third == "apache":
            need_plugin()
        store, kinds = Proxied(suite, name), ["ottla", "ottla", third]
        with Cluster(suite, name, store, kinds, QUICK | SMALL_CHUNKS) as cluster:
            cluster.start()
            day = Day(cluster)
            (trouble(day) or day).judge()

    def case(day: tuple[Callable[[Day], Ledger | None], str, str]) -> None:
        trouble, third, ending = day
        name = f"tiered-day-{trouble.__name__.replace('_', '-')}{ending}"
        suite.test(name, partial(run, name, trouble, third))

    days = [(it, "ottla", "") for it in DAYS] + [(it, "apache", "-with-apache") for it in MIXED_DAYS]
    suite.side_by_side(case, days)
