"""The four main tools against each kind of cluster."""

from __future__ import annotations

import re
import secrets
from collections.abc import Callable
from functools import partial

from support import (
    EXE,
    IS_WINDOWS,
    SCENARIOS,
    Skip,
    User,
    equal,
    scenario,
    search,
    started,
    wait_for,
)
from terminal import Terminal

RECORDS = "".join(f"key-{number % 7}\tgrüße {number} 日本\n" for number in range(500))


def local(user: User) -> list[str]:
    return user.serve("--data", "data").flags


def apache(user: User) -> list[str]:
    if not user.site.apache:
        raise Skip("APACHE_KAFKA names no cluster")
    return ["--bootstrap-server", user.site.apache]


def scram(user: User) -> list[str]:
    """Adds a user to the secure cluster, who logs in with SCRAM over TLS."""
    if not user.site.secure_cluster:
        raise Skip("SECURE_CLUSTER names no cluster")
    admin = ["--command-config", str(user.site.secure_cluster)]
    name, file = f"user-{secrets.token_hex(4)}", user.folder / "client.properties"
    user.run("ottla", "users", "add", name, "--file", file, *admin)
    grant = ["--add", "--allow-principal", f"User:{name}", "--operation", "All", "--topic", "*", "--group", "*"]
    user.run("ottla", "acls", *grant, *admin)

    properties = file.read_text(encoding="utf-8")
    search("^security.protocol=SASL_SSL$", properties)
    search("^sasl.mechanism=SCRAM-SHA-", properties)
    return ["--bootstrap-server", search("^bootstrap.servers=(.*)", properties)[1], "--command-config", str(file)]


class Topic:
    """A new topic with three partitions. The clusters of other systems serve many scenarios."""

    def __init__(self, user: User, cluster: list[str]) -> None:
        self.user, self.cluster, self.name = user, cluster, f"orders-{secrets.token_hex(4)}"
        equal(self.run("topics", "--create", "--partitions", "3"), f"Created topic {self.name}.\n")
        self.wait_for_partitions(3)

    def run(self, tool: str, *words: str, text: str = "") -> str:
        return self.user.run(f"kafka-{tool}", *self.cluster, "--topic", self.name, *words, text=text)

    def is_listed(self) -> bool:
        return self.name in self.user.run("kafka-topics", *self.cluster, "--list").split("\n")

    def wait_for_partitions(self, count: int) -> None:
        """A broker of Apache Kafka learns of a change after the controller has confirmed it."""
        wait_for(self.is_listed, lambda: "the topic is not listed")
        describe = partial(self.run, "topics", "--describe")
        wait_for(lambda: len(re.findall(r"\tLeader: \d", describe())) == count, describe)

    def produce(self, *words: str) -> None:
        self.run("console-producer", "--reader-property", "parse.key=true", *words, text=RECORDS)

    def consume(self, count: int, *words: str) -> list[str]:
        flags = ["--from-beginning", "--max-messages", str(count), "--formatter-property", "print.key=true"]
        return self.run("console-consumer", *flags, *words).split("\n")[:-1]


def by_key(lines: list[str]) -> list[str]:
    """The sort is stable, so the order of each key's records counts."""
    return sorted(lines, key=lambda line: line.split("\t")[0])


def topics(topic: Topic) -> None:
    topic.run("topics", "--alter", "--partitions", "5")
    topic.wait_for_partitions(5)
    search("already exists", topic.user.fail("ottla", "topics", "create", topic.name, *topic.cluster))

    topic.run("topics", "--delete")
    wait_for(lambda: not topic.is_listed(), lambda: "the deleted topic is listed")


def records(topic: Topic) -> None:
    topic.produce()
    equal(by_key(topic.consume(500)), by_key(RECORDS.splitlines()))


def compression(topic: Topic) -> None:
    for codec in ("gzip", "snappy", "lz4", "zstd"):
        topic.produce("--compression-codec", codec)
    equal(by_key(topic.consume(2000)), by_key(RECORDS.splitlines() * 4))


def groups(topic: Topic) -> None:
    group = ["--group", topic.name]

    def lag() -> int:
        rows = topic.user.run("kafka-consumer-groups", *topic.cluster, *group, "--describe").split("\n")
        return sum(int(row.split()[5]) for row in rows if row.startswith(topic.name))

    topic.produce()
    topic.run("consumer-groups", *group, "--reset-offsets", "--to-earliest", "--execute")
    equal(lag(), 500)

    first = topic.consume(200, *group)
    equal(lag(), 300)
    equal(by_key(first + topic.consume(300, *group)), by_key(RECORDS.splitlines()))
    equal(lag(), 0)


def run_on(cluster: Callable[[User], list[str]], body: Callable[[Topic], None], user: User) -> None:
    body(Topic(user, cluster(user)))


for cluster in (local, scram, apache):
    for body in (topics, records, compression, groups):
        SCENARIOS[f"tools-{body.__name__}-on-{cluster.__name__}"] = partial(run_on, cluster, body)


@scenario
def wrong_password_on_scram(user: User) -> None:
    flags = scram(user)
    properties = (user.folder / "client.properties").read_text(encoding="utf-8")
    user.write("client.properties", properties.replace('password="', 'password="x'))
    search("(?i)authentication", user.fail("kafka-topics", *flags, "--list"))


@scenario
def unknown_authority_on_scram(user: User) -> None:
    address = scram(user)[:2]
    search("certificate", user.fail("kafka-topics", *address, "-X", "security.protocol=SSL", "--list"))


@scenario
def profile_is_saved_in_the_usual_place(user: User) -> None:
    user.run("ottla", "profile", "create", "test", *local(user), "--use")
    user.run("kafka-topics", "--create", "--topic", "orders")
    equal(user.run("kafka-topics", "--list"), "orders\n")

    [file] = user.folder.rglob("profiles.json")
    place = "APPDATA/ottla" if IS_WINDOWS else "HOME/.config/ottla"
    equal(file.parent, user.folder / place)


@scenario
def links_run_the_tools(user: User) -> None:
    for _ in range(2):
        user.run("ottla", "links", "tools")
    program = user.folder / "tools" / f"kafka-topics{EXE}"
    equal(user.run(program, *local(user), "--create", "--topic", "orders"), "Created topic orders.\n")


@scenario
def script_names_print_kafkas_text_on_a_terminal(user: User) -> None:
    broker = started(user)
    user.run("ottla", "links", "tools")
    name = "kafka-topics.bat" if IS_WINDOWS else "kafka-topics.sh"
    for folder in [user.folder / "tools", *([user.site.bin] if user.site.packages else [])]:
        equal(Terminal(user, folder / name, "--list", *broker).end(), "orders\n")


@scenario
def powershell_completes_topics(user: User) -> None:
    search("Register-ArgumentCompleter", user.run("ottla", "completion", "powershell"))
    user.run("ottla", "profile", "create", "test", *local(user), "--use")
    user.run("ottla", "topics", "create", "orders")

    # A completion waits only briefly for the broker.
    user.env["OTTLA_COMPLETE_LINE"] = "ottla consume or"
    complete = partial(user.run, "ottla", "complete", "powershell")
    wait_for(lambda: "orders" in complete(), complete)
