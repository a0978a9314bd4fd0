"""The Schema Registry, Connect, SQL and the web console, as children of a broker."""

from __future__ import annotations

import json
import socket
import urllib.request
from functools import partial
from urllib.parse import urlsplit

from support import PATIENCE_SECONDS, User, equal, scenario, search, started, wait_for

SCHEMA = '{"type": "record", "name": "User", "fields": [{"name": "name", "type": "string"}]}'
NAMES = ["schema-registry", "connect", "sql", "ui"]


class Browser:
    """Keeps cookies, and uses no proxy."""

    def __init__(self) -> None:
        self.opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPCookieProcessor())
        self.headers = {"Content-Type": "application/json"}

    def request(self, url: str, body: object = None) -> str:
        """Gets a page, or posts JSON."""
        data = None if body is None else json.dumps(body).encode()
        with self.opener.open(urllib.request.Request(url, data, self.headers), timeout=PATIENCE_SECONDS) as response:
            content: bytes = response.read()
        return content.decode()


def is_closed(url: str) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", urlsplit(url).port)) != 0


@scenario
def registry_keeps_a_schema_through_a_kill(user: User) -> None:
    server = user.serve("--data", "data", "--with", "schema-registry=0")
    flags = [*server.flags, "--schema-registry", server.address("schema-registry")]
    schema = user.write("user.avsc", SCHEMA)
    user.run("ottla", "produce", "users", "--create", "--value-schema", schema, *flags, text='{"name": "Ada"}\n')
    server.kill()

    server = user.serve("--data", "data", "--with", "schema-registry=0")
    url = server.address("schema-registry")
    equal(json.loads(Browser().request(f"{url}/subjects")), ["users-value"])
    equal(user.run("ottla", "consume", "users", "--schema-registry", url, *server.flags), '{"name":"Ada"}\n')


@scenario
def connect_copies_a_growing_file(user: User) -> None:
    server = user.serve("--data", "data", "--with", "connect=0")
    source, sink = user.write("in.txt", "one\n"), user.write("out.txt", "")
    connectors = [
        {"name": "in", "connector.class": "FileStreamSource", "file": str(source), "topic": "lines"},
        {"name": "out", "connector.class": "FileStreamSink", "file": str(sink), "topics": "lines"},
    ]
    for config in connectors:
        file = user.write("connector.json", json.dumps(config | {"value.converter": "StringConverter"}))
        user.run("ottla", "connect", "create", file, "--url", server.address("connect"))
    wait_for(lambda: sink.read_bytes() == b"one\n", server.describe)

    with source.open("ab") as growing:
        growing.write(b"two\r\n")
    wait_for(lambda: sink.read_bytes() == b"one\ntwo\n", server.describe)


@scenario
def sql_server_keeps_a_table(user: User) -> None:
    server = user.serve("--data", "data", "--with", "sql=0")
    orders = '{"item": "lamp", "price": 3}\n{"item": "lamp", "price": 4}\n'
    user.run("ottla", "produce", "orders", "--create", *server.flags, text=orders)
    statements = """
        CREATE STREAM orders (item STRING, price BIGINT) WITH (KAFKA_TOPIC='orders', VALUE_FORMAT='JSON');
        SET 'auto.offset.reset' = 'earliest';
        CREATE TABLE totals AS SELECT item, SUM(price) AS total FROM orders GROUP BY item;
    """
    user.run("ottla", "sql", server.address("sql"), text=statements)

    query = partial(user.attempt, "ottla", "sql", server.address("sql"), "SELECT total FROM totals WHERE item = 'lamp'")
    wait_for(lambda: b"|7 " in query()[1], lambda: f"{query()}\n{server.describe()}")
    server.stop()


@scenario
def sql_joins_without_a_server(user: User) -> None:
    broker = started(user, '{"id": 1, "amount": 250}\n{"id": 2, "amount": 40}\n')
    query = "SELECT a.id AS id, RANK() OVER (ORDER BY b.amount) AS place FROM orders a JOIN orders b ON a.id < b.id"
    rows = user.run("ottla", "sql", query, "--output", "json", *broker).splitlines()
    equal([json.loads(row) for row in rows], [{"ID": 1, "PLACE": 1}])


@scenario
def web_console_lists_topics_after_a_login(user: User) -> None:
    server = user.serve("--data", "data", "--with", "ui=0")
    user.run("ottla", "topics", "create", "orders", *server.flags)
    url, token = server.address("ui").split("/#token=")
    browser = Browser()
    search("(?i)<!doctype html>", browser.request(url))

    browser.headers["X-Ottla-Key"] = json.loads(browser.request(f"{url}/api/login", {"token": token}))["key"]
    search('"orders"', browser.request(f"{url}/api/topics", {}))


@scenario
def all_end_with_the_broker(user: User) -> None:
    for is_killed in (False, True):
        server = user.serve("--data", "data", "--with", ",".join(f"{name}=0" for name in NAMES))
        urls = [server.address(name) for name in NAMES]
        assert not any(map(is_closed, urls)), urls
        user.run("ottla", "health", "--wait", *server.flags)

        if is_killed:
            server.kill()
        else:
            server.stop()
        for url in urls:
            wait_for(partial(is_closed, url), partial("{} is still open".format, url))
