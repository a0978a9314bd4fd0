"""Files that are renamed, replaced or locked while they are open, which each system treats differently."""

from __future__ import annotations

import contextlib
import json
import os
import socket
import sqlite3
import struct
from functools import partial

from support import Server, User, equal, scenario, search, wait_for

LINES = "".join(f"{number:0100}\n" for number in range(30_000))
SMALL_SEGMENTS = ["--config", "segment.bytes=1048576"]


def stall_a_consumer(user: User, server: Server) -> None:
    """Fetches more of `orders` than a socket's buffers hold and reads nothing, so that a segment stays open."""
    header = struct.pack(">hhih", 1, 4, 0, -1)
    limits = struct.pack(">iiiib", -1, 0, 0, 1 << 20, 0)
    topics = struct.pack(">ih6siiqi", 1, 6, b"orders", 1, 0, 0, 1 << 20)
    request = header + limits + topics

    host, port = server.address().rsplit(":", 1)
    connection = user.resources.enter_context(socket.create_connection((host, int(port))))
    connection.sendall((struct.pack(">i", len(request)) + request) * 100)
    connection.recv(1)


def create_connector(user: User, server: Server, config: dict[str, str]) -> None:
    file = user.write("connector.json", json.dumps(config))
    user.run("ottla", "connect", "create", file, "--url", server.address("connect"))


@scenario
def topic_is_replaced_under_a_stalled_consumer(user: User) -> None:
    server = user.serve("--data", "data", "--override", "log.segment.delete.delay.ms=0")
    user.run("ottla", "produce", "orders", "--create", *server.flags, text=LINES)
    stall_a_consumer(user, server)
    user.run("ottla", "topics", "delete", "orders", "--yes", *server.flags)

    user.run("ottla", "produce", "orders", "--create", *server.flags, text="new\n")
    server.kill()
    equal(user.run("ottla", "consume", "orders", *user.serve("--data", "data").flags), "new\n")


@scenario
def segment_is_compacted_twice_under_a_stalled_consumer(user: User) -> None:
    server = user.serve("--data", "data", "--override", "log.cleaner.backoff.ms=200")
    user.run("kafka-topics", "--create", "--topic", "orders", *SMALL_SEGMENTS, *server.flags)
    user.run("ottla", "produce", "orders", "-k", "often", *server.flags, text=LINES)
    stall_a_consumer(user, server)
    configs = ["cleanup.policy=compact", "min.cleanable.dirty.ratio=0.01"]
    user.run("ottla", "configs", "set", "topic", "orders", *configs, "--yes", *server.flags)

    for _ in range(3):
        user.run("ottla", "produce", "orders", "-k", "often", *server.flags, text=LINES)
        wait_for(lambda: len(user.run("ottla", "consume", "orders", *server.flags)) < len(LINES) / 2, server.describe)
    server.stop()


@scenario
def records_come_back_from_a_directory_bucket(user: User) -> None:
    bucket = (user.folder / "bucket").as_uri()
    server = user.serve("--data", "data", "--remote", bucket)
    tiered = ["--config", "remote.storage.enable=true"]
    user.run("kafka-topics", "--create", "--topic", "orders", *SMALL_SEGMENTS, *tiered, *server.flags)
    user.run("ottla", "produce", "orders", *server.flags, text=LINES)
    server.stop()

    user.run("ottla", "restore", "--from", bucket, "--data", "restored", "--yes")
    restored = user.serve("--data", "restored", "--remote", bucket)
    equal(user.run("ottla", "consume", "orders", *restored.flags), LINES)


@scenario
def file_connectors_follow_a_rotation(user: User) -> None:
    server = user.serve("--data", "data", "--with", "connect=0")
    source, sink = user.write("in.txt", "one\n"), user.write("out.txt", "")
    text = {"value.converter": "StringConverter"}
    reader = {"name": "in", "connector.class": "FileStreamSource", "file": str(source), "topic": "lines"}
    writer = {"name": "out", "connector.class": "FileStreamSink", "file": str(sink), "topics": "lines"}
    create_connector(user, server, reader | text)
    create_connector(user, server, writer | text)
    wait_for(lambda: sink.read_bytes() == b"one\n", server.describe)

    os.rename(sink, user.folder / "out.1")
    os.rename(source, user.folder / "in.1")
    user.write("in.txt", "second\n")
    wait_for(lambda: sink.exists() and sink.read_bytes() == b"second\n", server.describe)


@scenario
def sqlite_table_is_copied(user: User) -> None:
    def execute(name: str, statement: str) -> list[tuple[object, ...]]:
        with contextlib.closing(sqlite3.connect(user.folder / name, isolation_level=None)) as database:
            return database.execute(statement).fetchall()

    for name in ("shop.db", "copy.db"):
        execute(name, "CREATE TABLE orders (id INTEGER PRIMARY KEY NOT NULL, item TEXT)")
    execute("shop.db", "INSERT INTO orders VALUES (1, 'lamp')")

    server = user.serve("--data", "data", "--with", "connect=0")
    reader = {"name": "in", "connector.class": "io.confluent.connect.jdbc.JdbcSourceConnector", "topic.prefix": "shop-"}
    reader |= {"mode": "incrementing", "incrementing.column.name": "id", "table.whitelist": "orders"}
    writer = {"name": "out", "connector.class": "io.confluent.connect.jdbc.JdbcSinkConnector", "topics": "shop-orders"}
    writer |= {"table.name.format": "orders"}
    for config, name in [(reader, "shop.db"), (writer, "copy.db")]:
        url = f"jdbc:sqlite:{user.folder / name}"
        create_connector(user, server, config | {"connection.url": url, "value.converter": "JsonConverter"})
    wait_for(lambda: execute("copy.db", "SELECT * FROM orders") == [(1, "lamp")], server.describe)


@scenario
def sql_state_outlasts_a_stop_and_a_kill(user: User) -> None:
    on_disk = ["--override", "sql.ksql.streams.statestore.memory.max.bytes=1"]
    start = partial(user.serve, "--data", "data", "--with", "sql=0", *on_disk)
    order = '{"item": "lamp", "price": 3}\n'
    server = start()
    user.run("ottla", "produce", "orders", "--create", *server.flags, text=order)
    statements = """
        CREATE STREAM orders (item STRING, price BIGINT) WITH (KAFKA_TOPIC='orders', VALUE_FORMAT='JSON');
        SET 'auto.offset.reset' = 'earliest';
        CREATE TABLE latest AS SELECT item, MAX(ROWOFFSET) AS place FROM orders GROUP BY item;
    """
    user.run("ottla", "sql", server.address("sql"), text=statements)

    def wait_for_offset(server: Server, offset: int) -> None:
        query = partial(user.attempt, "ottla", "sql", server.address("sql"), "SELECT place FROM latest WHERE item = 'lamp'")
        wait_for(lambda: f"|{offset} ".encode() in query()[1], lambda: f"{query()}\n{server.describe()}")

    for offset, end in enumerate([Server.stop, Server.kill]):
        wait_for_offset(server, offset)
        end(server)
        server = start()
        user.run("ottla", "produce", "orders", *server.flags, text=order)
    wait_for_offset(server, 2)
    assert list(user.folder.rglob("*.redb")), "no state is on disk"


@scenario
def damaged_segment_is_quarantined(user: User) -> None:
    server = user.serve("--data", "data")
    user.run("kafka-topics", "--create", "--topic", "orders", *SMALL_SEGMENTS, *server.flags)
    user.run("ottla", "produce", "orders", *server.flags, text=LINES)
    server.stop()
    with min(user.folder.glob("data/orders-0/*.log")).open("r+b") as segment:
        segment.seek(200)
        segment.write(b"damage")

    search("orders-0", user.attempt("ottla", "check", "data")[1].decode())
    user.run("ottla", "check", "data", "--accept-loss", "orders-0")
    kept = user.run("ottla", "consume", "orders", *user.serve("--data", "data").flags)
    assert 0 < len(kept) < len(LINES) and LINES.endswith(kept), f"{len(kept)} bytes are left"
