"""Produces and consumes with each client. `Suite.client` makes one, and installs what it needs."""

import os
import shutil
from collections.abc import Sequence
from typing import Any, Protocol

from .processes import HERE, KAFKA, sh
from .records import Split
from .suite import Suite

CODECS = ("none", "gzip", "snappy", "lz4", "zstd")


class Client(Protocol):
    name: str

    def produce(self, bootstrap: str, topic: str, codec: str, source: str) -> None:
        """Sends each line `key<TAB>value` of the file `source`."""

    def consume(self, bootstrap: str, topic: str, count: int, path: str) -> Split:
        """Writes a line for each record to `path`, and returns the function that splits it."""


def split_at_tabs(line: bytes) -> Sequence[bytes]:
    return line.split(b"\t", 3)


def split_console_line(line: bytes) -> Sequence[bytes]:
    partition, offset, key, value = line.split(b"\t", 3)
    return partition.removeprefix(b"Partition:"), offset.removeprefix(b"Offset:"), key, value


class OttlaTools:
    name = "ottla"

    def __init__(self, suite: Suite) -> None:
        self.suite = suite

    def tool(self, name: str) -> list[str]:
        return [self.suite.tool(f"kafka-{name}")]

    def produce(self, bootstrap: str, topic: str, codec: str, source: str) -> None:
        words = ["--bootstrap-server", bootstrap, "--topic", topic, "--compression-codec", codec]
        words += ["--reader-property", "parse.key=true"]
        with open(source, "rb") as lines:
            sh(*self.tool("console-producer"), *words, stdin=lines)

    def consume(self, bootstrap: str, topic: str, count: int, path: str) -> Split:
        words = ["--bootstrap-server", bootstrap, "--topic", topic, "--from-beginning"]
        words += ["--max-messages", str(count), "--timeout-ms", "60000"]
        for field in ("key", "partition", "offset"):
            words += ["--formatter-property", f"print.{field}=true"]
        with open(path, "wb") as out:
            sh(*self.tool("console-consumer"), *words, stdout=out)
        return split_console_line


class ApacheTools(OttlaTools):
    name = "apache"

    def __init__(self, suite: Suite) -> None:
        suite.need_java()
        super().__init__(suite)

    def tool(self, name: str) -> list[str]:
        return [KAFKA, name]


class Kcat:
    name = "kcat"

    def __init__(self, suite: Suite) -> None:
        if not shutil.which("kcat"):
            suite.system_packages()
        suite.need("kcat")

    def produce(self, bootstrap: str, topic: str, codec: str, source: str) -> None:
        words = ["-K", "\t", "-z", codec, "-X", "partitioner=murmur2_random", "-X", "linger.ms=20"]
        with open(source, "rb") as lines:
            sh("kcat", "-P", "-b", bootstrap, "-t", topic, *words, stdin=lines)

    def consume(self, bootstrap: str, topic: str, count: int, path: str) -> Split:
        words = ["-o", "beginning", "-e", "-q", "-f", "%p\\t%o\\t%k\\t%s\\n"]
        with open(path, "wb") as out:
            sh("kcat", "-C", "-b", bootstrap, "-t", topic, *words, stdout=out)
        return split_at_tabs


class Program:
    """A program of tests/interop/clients. Its first argument is a verb, such as `produce`."""

    codecs: Sequence[str] = CODECS

    def __init__(self, *command: str, **options: Any) -> None:
        self.command, self.options = command, options

    def produce(self, bootstrap: str, topic: str, codec: str, source: str) -> None:
        with open(source, "rb") as lines:
            sh(*self.command, "produce", bootstrap, topic, codec, stdin=lines, **self.options)

    def consume(self, bootstrap: str, topic: str, count: int, path: str) -> Split:
        with open(path, "wb") as out:
            sh(*self.command, "consume", bootstrap, topic, str(count), stdout=out, **self.options)
        return split_at_tabs


class JavaClient(Program):
    name = "java"

    def __init__(self, suite: Suite) -> None:
        suite.need_java()
        super().__init__(KAFKA, "client")


class AioKafka(Program):
    name = "aiokafka"

    def __init__(self, suite: Suite) -> None:
        super().__init__(suite.python(), os.path.join(HERE, "clients/aiokafka_client.py"))


class KafkaPython(Program):
    name = "kafka-python"

    def __init__(self, suite: Suite) -> None:
        super().__init__(suite.python(), os.path.join(HERE, "clients/kafka_python_client.py"))


class Confluent(Program):
    name = "confluent"

    def __init__(self, suite: Suite) -> None:
        super().__init__(suite.python(), os.path.join(HERE, "clients/confluent_client.py"))


class KafkaJs(Program):
    name, codecs = "kafkajs", ("none", "gzip")

    def __init__(self, suite: Suite) -> None:
        script = os.path.join(HERE, "clients/kafkajs_client.mjs")
        super().__init__("node", script, cwd=suite.node_modules())


class Sarama(Program):
    name = "sarama"

    def __init__(self, suite: Suite) -> None:
        super().__init__(suite.go_program("sarama"))
