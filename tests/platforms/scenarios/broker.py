"""The broker's files and processes: restarts, kills, deletions and clusters."""

from __future__ import annotations

import os
import signal
from functools import partial

from support import IS_WINDOWS, Server, User, equal, scenario, search, started, wait_for

LINES = "".join(f"{number:0100}\n" for number in range(30_000))
SMALL_SEGMENTS = ["--config", "segment.bytes=1048576"]


@scenario
def records_and_offsets_outlast_a_kill(user: User) -> None:
    server = user.serve("--data", "data")
    user.run("kafka-topics", "--create", "--topic", "orders", *SMALL_SEGMENTS, *server.flags)
    for kills in range(1, 3):
        user.run("ottla", "produce", "orders", *server.flags, text=LINES)
        equal(user.run("ottla", "consume", "orders", "-g", "billing", *server.flags), LINES)
        server.kill()

        server = user.serve("--data", "data")
        equal(user.run("ottla", "consume", "orders", *server.flags), LINES * kills)

    server.stop()
    search("nothing is wrong", user.run("ottla", "check", "data"))


@scenario
def acknowledged_records_outlast_a_kill_under_load(user: User) -> None:
    server, output = user.serve("--data", "data"), user.new_file()
    user.run("ottla", "topics", "create", "orders", *server.flags)
    with output.open("wb") as file:
        flags = ["--topic", "orders", "--throughput", "2000", *server.flags]
        producer = user.start("kafka-verifiable-producer", *flags, stdout=file)

    def acknowledged() -> int:
        return output.read_bytes().count(b"producer_send_success")

    wait_for(lambda: acknowledged() > 1000, lambda: f"only {acknowledged()} records were acknowledged")
    server.kill()
    producer.kill()

    stored = user.run("ottla", "consume", "orders", *user.serve("--data", "data").flags).split()
    equal(stored, [str(number) for number in range(max(len(stored), acknowledged()))])


@scenario
def torn_end_of_a_log_is_cut_off(user: User) -> None:
    server = user.serve("--data", "data")
    user.run("ottla", "produce", "orders", "--create", *server.flags, text="one\n")
    server.kill()
    [segment] = user.folder.glob("data/orders-0/*.log")
    segment.write_bytes(segment.read_bytes() + segment.read_bytes()[:30])

    broker = user.serve("--data", "data").flags
    user.run("ottla", "produce", "orders", *broker, text="two\n")
    equal(user.run("ottla", "consume", "orders", *broker), "one\ntwo\n")


@scenario
def topic_is_deleted_and_created_again(user: User) -> None:
    broker = user.serve("--data", "data", "--override", "log.segment.delete.delay.ms=100").flags
    for text in (LINES, "second\n", "third\n"):
        user.run("ottla", "topics", "create", "orders", *broker)
        user.run("ottla", "produce", "orders", *broker, text=text)
        equal(user.run("ottla", "consume", "orders", *broker), text)
        user.run("ottla", "topics", "delete", "orders", "--yes", *broker)

    left = partial(os.listdir, user.folder / "data")
    wait_for(lambda: not any(name.startswith("orders-") for name in left()), lambda: str(left()))
    user.run("ottla", "health", "--wait", *broker)


@scenario
def retention_deletes_segments(user: User) -> None:
    quick = ["--override", "log.retention.check.interval.ms=200", "--override", "log.initial.task.delay.ms=0"]
    broker = user.serve("--data", "data", *quick).flags
    limits = ["--config", "retention.bytes=1048576", "--config", "file.delete.delay.ms=0"]
    user.run("kafka-topics", "--create", "--topic", "orders", *SMALL_SEGMENTS, *limits, *broker)
    user.run("ottla", "produce", "orders", *broker, text=LINES)

    left = partial(os.listdir, user.folder / "data/orders-0")
    wait_for(lambda: not any(name.startswith("0" * 20) for name in left()), lambda: str(left()))
    kept = user.run("ottla", "consume", "orders", *broker)
    assert 0 < len(kept) < len(LINES) and LINES.endswith(kept), f"{len(kept)} bytes are left"


@scenario
def compaction_keeps_the_last_values(user: User) -> None:
    server = user.serve("--data", "data", "--override", "log.cleaner.backoff.ms=200")
    configs = ["--config", "cleanup.policy=compact", "--config", "min.cleanable.dirty.ratio=0.01"]
    user.run("kafka-topics", "--create", "--topic", "orders", *SMALL_SEGMENTS, *configs, *server.flags)
    user.run("ottla", "produce", "orders", "-k", "once", *server.flags, text="first\n")
    user.run("ottla", "produce", "orders", "-k", "often", *server.flags, text=LINES)

    consume = partial(user.run, "ottla", "consume", "orders")
    wait_for(lambda: len(consume(*server.flags)) < len(LINES) / 2, server.describe)
    server.stop()
    kept = consume(*user.serve("--data", "data").flags).splitlines()
    equal([kept[0], kept[-1]], ["first", LINES.splitlines()[-1]])


@scenario
def partition_moves_to_another_directory(user: User) -> None:
    directories = [user.folder / name for name in ("first", "second")]
    broker = user.serve("--override", f"log.dirs={directories[0]},{directories[1]}").flags
    user.run("ottla", "produce", "orders", "--create", *broker, text=LINES)
    target, source = sorted(directories, key=lambda directory: (directory / "orders-0").exists())

    path = str(target).replace("\\", "\\\\")
    plan = f'{{"version":1,"partitions":[{{"topic":"orders","partition":0,"replicas":[1],"log_dirs":["{path}"]}}]}}'
    user.run("kafka-reassign-partitions", "--execute", "--reassignment-json-file", user.write("plan.json", plan), *broker)
    wait_for(lambda: (target / "orders-0").exists() and not (source / "orders-0").exists(), lambda: "it has not moved")
    equal(user.run("ottla", "consume", "orders", *broker), LINES)


@scenario
def data_is_kept_in_the_usual_place(user: User) -> None:
    user.run("ottla", "topics", "create", "orders", *user.serve().flags)
    place = "LOCALAPPDATA/ottla/data" if IS_WINDOWS else "HOME/.local/share/ottla"
    assert (user.folder / place / "meta.properties").is_file(), list(user.folder.rglob("meta.properties"))


@scenario
def ephemeral_data_is_deleted(user: User) -> None:
    server = user.serve("--ephemeral")
    user.run("ottla", "produce", "orders", "--create", *server.flags, text="one\n")
    equal(len(list(user.temporary.rglob("orders-0"))), 1)
    server.stop()
    equal(list(user.temporary.iterdir()), [])


@scenario
def secure_broker_takes_only_its_users(user: User) -> None:
    broker = user.serve("--data", "data", "--secure", "secrets").flags
    admin = [*broker, "--command-config", str(user.folder / "secrets/users/admin/client.properties")]
    user.run("ottla", "produce", "orders", "--create", *admin, text="one\n")
    equal(user.run("ottla", "consume", "orders", *admin), "one\n")
    search("TLS|SSL", user.fail("ottla", "topics", *broker))


@scenario
def cluster_outlasts_the_kill_of_a_node(user: User) -> None:
    server = user.serve("--data", "data", "--nodes", "3")
    user.run("kafka-topics", "--create", "--topic", "orders", "--replica-assignment", "1:2:3", *server.flags)
    user.run("ottla", "produce", "orders", *server.flags, text="one\n")

    # Windows has no SIGKILL, and ends a process at once for any other number.
    os.kill(int((user.folder / "data/node-1/process-id").read_text()), getattr(signal, "SIGKILL", signal.SIGTERM))
    user.run("ottla", "produce", "orders", *server.flags, text="two\n")
    equal(user.run("ottla", "consume", "orders", *server.flags), "one\ntwo\n")
    search(r"\tLeader: [23]\t", user.run("kafka-topics", "--describe", "--topic", "orders", *server.flags))


@scenario
def kafkas_names_format_and_start_a_node(user: User) -> None:
    settings = ["process.roles=broker,controller", "node.id=1", "log.dirs=data", "controller.listener.names=CONTROLLER"]
    settings += ["listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0", "controller.quorum.bootstrap.servers=127.0.0.1:0"]
    file = user.write("server.properties", "".join(f"{line}\r\n" for line in settings))
    cluster_id = user.run("kafka-storage", "random-uuid").strip()
    user.run("kafka-storage", "format", "--standalone", f"--cluster-id={cluster_id}", "--config", file)

    server = Server(user, "kafka-server-start", file)
    search(cluster_id, user.run("kafka-cluster", "cluster-id", *server.flags))


@scenario
def segment_is_read_while_the_broker_runs(user: User) -> None:
    started(user, "first-record\n")
    [segment] = user.folder.glob("data/orders-0/*.log")
    search("payload: first-record$", user.run("kafka-dump-log", "--print-data-log", "--files", segment))
