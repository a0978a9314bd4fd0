"""Collects ottla's facts: from the running program, or else from the tables in its source.

If a table changes its form, its facts are missing, and so the comparison fails.
"""

import re
import socket
import struct
import subprocess
from collections.abc import Iterable, Iterator
from pathlib import Path

from harness import ROOT, Broker, Suite, Worker, sh, wait_for

Facts = Iterator[tuple[str, str]]
#: The value for a config that ottla knows, but for which it declares no type and no default.
UNTYPED = "untyped"


def source(pattern: str) -> str:
    return "\n".join(path.read_text() for path in sorted(Path(ROOT, "crates").glob(pattern)))


def typed(kind: str, default: str | None) -> str:
    return kind.upper() + ("" if default is None else f"={default}")


def protocol() -> Facts:
    for code, name in re.findall(r'^ +\w+ (-?\d+) "(\w+)"', source("base/wire/src/protocol/error_code.rs"), re.MULTILINE):
        yield f"error {code}", name
    for number, name in re.findall(r'Record (\d+)\s+"(\w+)"', source("server/log/src/metadata/record.rs")):
        yield f"record metadata {number}", name
    message = ""
    for line in source("base/wire/src/protocol/definitions/*.def").splitlines():
        if head := re.match(r"[a-z-]+ (\w+)(?: key=(\d+))? versions=(\d+)(?:-(\d+))?", line):
            message = head[1].removesuffix("Data")
            yield f"message {message}", f"key {head[2] or -1}, {head[3]}-{head[4] or head[3]}"
        elif field := re.match(r" +(\w+): ", line):
            yield f"field {message} {field[1].lower()}", "exists"


def node_configs() -> Facts:
    row = r'(?:define|no_default|required)\("([\w.]+)", (\w+)(?:, "([^"]*)")?(.*)'
    for owner in ("broker", "topic", "group", "client_metrics"):
        for found in re.finditer(row, source(f"server/config/src/{owner}.rs")):
            yield f"config {owner} {found[1]}", typed(found[2], found[3])
            if re.search(r"\.(cluster_wide|per_broker)\(", found[4]):
                yield f"dynamic {found[1]}", "exists"


def client_configs() -> Facts:
    row = r'name: "([\w.]+)", clients: ([^,]+), ty: Type::(\w+), default: (?:None|Some\("([^"]*)")'
    for found in re.finditer(row, source("client/src/config/definitions.rs")):
        for owner in ("admin", "consumer", "producer"):
            if found[2] == "ALL" or owner.upper() in found[2]:
                yield f"config {owner} {found[1]}", typed(found[3], found[4])


def worker_configs(names: Iterable[str]) -> Facts:
    """A later fact replaces an earlier one. The worker has the keys of its admin client too."""
    for key, value in client_configs():
        if key.startswith("config admin "):
            yield key.replace("admin", "worker", 1), value
    keys, without_effect = source("connect/core/src/config/worker_keys.rs").split("const IGNORED_KEYS")
    beginnings = tuple(re.findall(r'\(\s*"([\w.]+)",', without_effect))
    of_rest = source("connect/server/src/rest/config.rs").split("fn is_rest_key")[0]
    for name in names:
        if name.startswith(beginnings) or f'"{name}"' in of_rest:
            yield f"config worker {name}", UNTYPED
    for name, kind, rest in re.findall(r'new\(\s*"([\w.]+)",\s+(\w+),(.*?)(?=ConfigKey::|\];)', keys, re.DOTALL):
        default = re.search(r'\.default\(\s*"([^"]*)"', rest)
        yield f"config worker {name}", typed(kind, default[1] if default else None)


def start_node(suite: Suite) -> Broker:
    """Starts a node whose controller listens on the port after the broker's."""
    node = Broker(suite, suite.folder("compared"))
    file, controller = Path(f"{node.dir}.properties"), f"localhost:{node.port + 1}"
    file.write_text(
        f"process.roles=broker,controller\nnode.id=1\nlog.dirs={node.dir}\n"
        f"listeners=PLAINTEXT://{node.bootstrap},CONTROLLER://{controller}\n"
        f"controller.listener.names=CONTROLLER\ncontroller.quorum.voters=1@{controller}\n"
    )
    storage = suite.tool("kafka-storage")
    sh(storage, "format", "--cluster-id", sh(storage, "random-uuid").strip(), "--config", file)
    node.launch([suite.tool("kafka-server-start"), str(file)])
    node.wait_until_listening()
    return node


def apis(node: Broker) -> Facts:
    requests = re.findall(r"request (\w+)Request key=(\d+)", source("base/wire/src/protocol/definitions/*.def"))
    names = {int(key): name for name, key in requests}
    # A broker announces the telemetry APIs only while a subscription exists.
    ottla, server = node.suite.tool("ottla"), ("--bootstrap-server", node.bootstrap)
    sh(ottla, "client-metrics", *server, "--alter", "--name", "all", "--metrics", "*")
    wait_for(lambda: "PushTelemetry(72): 0" in sh(ottla, "broker-api-versions", *server), "the telemetry APIs")
    for listener, port in (("broker", node.port), ("controller", node.port + 1)):
        with socket.create_connection(("localhost", port), 120) as connection, connection.makefile("rb") as answer:
            # ApiVersions 0, without a client id.
            connection.sendall(struct.pack(">ihhih", 10, 18, 0, 1, -1))
            *_, count = struct.unpack(">iihi", answer.read(14))
            for key, oldest, latest in struct.iter_unpack(">hhh", answer.read(6 * count)):
                yield f"api {listener} {names[key]}", f"{oldest}-{latest}"


def output(suite: Suite, *words: str) -> str:
    """Returns what a tool prints, or nothing if it fails."""
    done = subprocess.run([suite.tool("ottla"), *words], input="", capture_output=True, text=True, timeout=120, check=False)
    return "" if done.returncode else done.stdout


def features(node: Broker, releases: Iterable[str]) -> Facts:
    described = sh(node.suite.tool("kafka-features"), "--bootstrap-server", node.bootstrap, "describe")
    for name, oldest, latest in re.findall(r"Feature: (\S+)\s+\w+: (\S+)\s+\w+: (\S+)", described):
        yield f"feature {name}", f"{oldest} to {latest}"
    for release in releases:
        mapping = output(node.suite, "storage", "version-mapping", "--release-version", release)
        for name, level in re.findall(r"([\w.]+)=(\d+)", mapping):
            yield f"level {release} {name}", level


def plugins(node: Broker, classes: Iterable[str]) -> Facts:
    worker = Worker(node.suite, "compared-worker", node)
    known = {plugin["class"] for plugin in worker.ask("GET", "/connector-plugins?connectorsOnly=false")}
    for name in known.intersection(classes):
        yield f"plugin {name}", "exists"
        for key in worker.ask("GET", f"/connector-plugins/{name}/config"):
            yield f"config {name} {key['name']}", typed(key["type"], key["default_value"])
    worker.stop()


class Tool:
    """Our tool for a class of Kafka's. Its `help` is empty if there is none."""

    def __init__(self, suite: Suite, java_class: str) -> None:
        self.suite, self.words = suite, ["run-class", java_class, "--help"]
        self.help = output(suite, *self.words)
        self.flags = set(re.findall(r"^ {2,6}(?:-\w, )?(--[\w.-]*\w)", self.help, re.MULTILINE))

    def has(self, word: str) -> bool:
        if not word.startswith("--"):
            return word in re.findall(r"[\w-]+", " ".join(re.findall(r"^  [a-z]\S+|possible values:[^]]+", self.help, re.MULTILINE)))
        if word in self.flags:
            return True
        # The help hides former names, so the parser decides. It would also take an abbreviation.
        if sum(flag.startswith(word) for flag in self.flags) == 1:
            command = [self.suite.tool("ottla"), *self.words, word]
            done = subprocess.run(command, input="", capture_output=True, text=True, timeout=120, check=False)
            return f" {word} needs a value" in done.stderr
        return bool(output(self.suite, *self.words, word, "1"))
