"""The machines of a manual or a manifest as processes on loopback, and a load that checks them."""

import json
import os
import re
from pathlib import Path

from harness import Broker, free_port, sh, wait_for

TOPIC = "orders"
PARTITIONS = 8


def environment(suite):
    """Returns variables with which the tools are ours, and know no profile and no proxy."""
    return {"PATH": f"{suite.bin}:{os.environ['PATH']}", "HOME": suite.work}


class Machine(Broker):
    """The directory and the ports of one host."""

    def __init__(self, suite, directory):
        super().__init__(suite, directory)
        os.makedirs(directory)
        self.ports = {"9092": self.port, "9093": self.port + 1, "9404": free_port()}

    def address(self, port):
        return f"127.0.0.1:{self.ports[str(port)]}"

    def with_local_listeners(self, text):
        """Replaces the addresses that stand for all interfaces of this host."""
        return re.sub(r"(?:(?<=//)|0\.0\.0\.0):(\d+)", lambda it: self.address(it[1]), text)


class Load:
    """A producer that writes to all partitions of a new topic with acks=all."""

    def __init__(self, suite, folder, servers, client_file=None):
        self.suite, self.servers = suite, ["--bootstrap-server", servers]
        self.output, settings = Path(folder, "producer.log"), Path(folder, "producer.properties")
        self.login = ["--command-config", str(client_file)] if client_file else []
        self.tool("topics", "--create", "--topic", TOPIC, "--partitions", str(PARTITIONS))
        login = client_file.read_text() if client_file else ""
        settings.write_text(login + "enable.idempotence=true\nretries=2147483647\n")
        words = [suite.tool("kafka-verifiable-producer"), *self.servers, "--topic", TOPIC]
        words += ["--acks", "-1", "--throughput", "100", "--repeating-keys", "50"]
        words += ["--command-config", str(settings)]
        self.process = suite.start(words, str(self.output), environment(suite))
        self.goes_on()

    def tool(self, name, *words):
        program = self.suite.tool(f"kafka-{name}")
        return sh(program, *self.servers, *self.login, *words, env=environment(self.suite))

    def events(self, name):
        lines = self.output.read_text().split("\n")[:-1]
        return [json.loads(line) for line in lines if f'"name":"producer_send_{name}"' in line]

    def goes_on(self):
        """Waits until each partition has acknowledged another record."""
        before = len(self.events("success"))

        def written():
            return {event["partition"] for event in self.events("success")[before:]}

        wait_for(lambda: len(written()) == PARTITIONS, "a write to each partition")

    def check(self):
        """Ends the load. No write may have failed, and each is where it was acknowledged."""
        self.goes_on()
        self.process.terminate()
        self.process.wait(60)
        assert not self.events("error"), f"writes have failed: {self.events('error')[:3]}"
        self.expect_stored()

    def count(self):
        ends = self.tool("get-offsets", "--topic", TOPIC).split()
        return sum(int(line.rsplit(":", 1)[1]) for line in ends)

    def expect_stored(self):
        words = ["--topic", TOPIC, "--from-beginning", "--max-messages", str(self.count())]
        words += ["--timeout-ms", "30000"]
        for field in ("partition", "offset"):
            words += ["--formatter-property", f"print.{field}=true"]
        stored = self.tool("console-consumer", *words).splitlines()
        line = "Partition:{partition}\tOffset:{offset}\t{value}"
        lost = {line.format(**event) for event in self.events("success")} - set(stored)
        assert not lost, f"{len(lost)} acknowledged records are lost, such as {min(lost)!r}"
        values = {record.split("\t")[2] for record in stored}
        assert len(values) == len(stored), f"{len(stored) - len(values)} records are there twice"
