"""Gives the suite's services another source for what they learn from a JVM.

They read log4j's files, JMX and the names of jars, and they call keytool and Trogdor. Each function
here gets the same fact from ottla. The tests and their assertions stay as they are.
"""

from __future__ import annotations

import itertools
import re
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

import kafkatest.utils
import keystores
from ducktape.utils.util import wait_until
from kafkatest.services import connect
from kafkatest.services.console_consumer import ConsoleConsumer
from kafkatest.services.console_share_consumer import ConsoleShareConsumer
from kafkatest.services.kafka import KafkaService
from kafkatest.services.monitor import http
from kafkatest.services.monitor.jmx import JmxTool
from kafkatest.services.security.security_config import SslStores
from kafkatest.services.trogdor import trogdor
from kafkatest.services.verifiable_consumer import (
    ConsumerEventHandler,
    VerifiableConsumer,
)
from kafkatest.services.verifiable_producer import VerifiableProducer

CLIENT_LOG = "info,ottla::client=debug"


def services() -> None:
    """Changes the services. It must run before a test's module imports their names."""
    read_logs_from_standard_error()
    remember_starts()
    ConsoleConsumer._wait_until_partitions_assigned = wait_for_assignment
    ConsoleConsumer.wait_for_offset_reset = wait_for_positions
    JmxTool.start_jmx_tool = lambda *_: None
    JmxTool.read_jmx_output = read_preferred_replicas
    kafkatest.utils.is_version = runs_ottla
    SslStores.generate_ca = keystores.make_authority
    SslStores.generate_truststore = keystores.write_truststore
    SslStores.generate_and_copy_keystore = keystores.write_keystore
    trogdor.TrogdorService = NetworkPartitions
    # This tunnel through SSH carries a Java producer's metrics, which only quota_test reads.
    http._ReverseForwarder = lambda *_: SimpleNamespace(stop=lambda: None)


def read_logs_from_standard_error() -> None:
    """Points the services at standard error, and sets the levels that log4j's config would set."""
    for client in (ConsoleConsumer, ConsoleShareConsumer):
        client.LOG_FILE = client.STDERR_CAPTURE
        set_log_level(client, lambda _: CLIENT_LOG)
    # These have both of their streams in one file.
    for client in (VerifiableConsumer, VerifiableProducer):
        client.LOG_FILE = client.STDOUT_CAPTURE
        set_log_level(client, lambda _: CLIENT_LOG)
    connect.ConnectServiceBase.LOG_FILE = connect.ConnectServiceBase.STDERR_FILE
    set_log_level(connect.ConnectDistributedService, lambda worker: getattr(worker, "log_level", "info").lower())
    search_logs = KafkaService.check_protocol_errors

    def link_and_search(kafka: Any, *more: object) -> Any:
        folder = kafka.OPERATIONAL_LOG_DEBUG_DIR
        for node in kafka.nodes:
            node.account.ssh(f"mkdir -p {folder} && ln -sf {kafka.STDOUT_STDERR_CAPTURE} {folder}")
        return search_logs(kafka, *more)

    KafkaService.check_protocol_errors = link_and_search


def set_log_level(service: Any, level: Callable[[Any], str]) -> None:
    """Starts the programs of a class of services with KAFKA_LOG."""
    command = service.start_cmd
    service.start_cmd = lambda self, *more: f"export KAFKA_LOG={level(self)}; {command(self, *more)}"


def remember_starts() -> None:
    """Lets the start of verifiable consumers wait for their events, and not for a state.

    A consumer that is fenced at once has that state for seconds in a JVM, but for less than one
    poll in ottla.
    """
    started: set[Any] = set()
    start, handle = VerifiableConsumer.start, ConsumerEventHandler.handle_startup_complete

    def forget_and_start(consumer: Any, **named: object) -> None:
        started.difference_update(consumer.nodes)
        start(consumer, **named)

    def handle_and_remember(handler: Any, *more: object) -> None:
        handle(handler, *more)
        started.add(handler.node)

    VerifiableConsumer.start = forget_and_start
    VerifiableConsumer.started_nodes = lambda consumer: [node for node in consumer.nodes if node in started]
    ConsumerEventHandler.handle_startup_complete = handle_and_remember


def delay_followers() -> None:
    """Makes followers fetch only every three seconds, for a test that must observe replica lag.

    A follower that keeps up is behind for milliseconds, so a lag report would show it only by chance.
    """
    properties = KafkaService.prop_file
    delay = "\nreplica.fetch.min.bytes=1048576\nreplica.fetch.wait.max.ms=3000\n"
    KafkaService.prop_file = lambda kafka, node: properties(kafka, node) + delay


def consumer_log(node: Any) -> str:
    """Returns what the console consumer of a node has logged so far."""
    file = node.account.host.path(ConsoleConsumer.LOG_FILE)
    return str(file.read_text()) if file.exists() else ""


def wait_for_line(node: Any, pattern: str) -> None:
    """Waits until the console consumer of a node logs this."""
    wait_until(lambda: re.search(pattern, consumer_log(node)), 180, err_msg=f"the consumer has not logged '{pattern}'")


def wait_for_assignment(_consumer: Any, node: Any) -> None:
    """Stands in for the metric assigned-partitions."""
    wait_for_line(node, r"rebalanced event=Assigned")


def wait_for_positions(_consumer: Any, node: Any, topic: str, partitions: int) -> None:
    """Stands in for a line of Java's consumer."""
    for partition in range(partitions):
        wait_for_line(node, f"the position was reset partition={topic}-{partition} ")


def read_preferred_replicas(tool: Any, _index: int, node: Any) -> None:
    """Stands in for the metric preferred-read-replica."""
    replicas = re.findall(r"reading from a closer replica .*replica=(\d+)", consumer_log(node))
    tool.jmx_stats[0] = {sample: {"preferred-read-replica": replica} for sample, replica in enumerate(replicas)}


def runs_ottla(node: Any, _versions: list[str], proc_grep_string: str, **_: object) -> bool:
    """Stands in for the check that a process has the jars of the version under test."""
    pids = node.account.java_pids(proc_grep_string)
    return [node.account.host.path(f"/proc/{pid}/exe").readlink().name for pid in pids] == ["ottla"]


class NetworkPartitions:
    """Stands in for Trogdor and its task, in a test that only needs it to cut the network."""

    def __init__(self, context: Any, client_services: list[Any]) -> None:
        self.accounts = {node.name: node.account for service in client_services for node in service.nodes}
        self.sides: list[list[Any]] = []

    def start(self) -> None:
        """There are no agents to start."""

    def create_task(self, _name: str, spec: Any) -> NetworkPartitions:
        """Drops all packets between the sides, until `stop`."""
        self.sides = [[self.accounts[name] for name in side] for side in spec.message["partitions"]]
        self.change_rules("--append")
        return self

    def stop(self) -> None:
        """Joins the sides again."""
        self.change_rules("--delete")

    def wait_for_done(self, **_: object) -> None:
        """`stop` has taken effect when it returns."""

    def change_rules(self, verb: str) -> None:
        """Appends or deletes on each host a rule for each host of the other sides."""
        for side, other_side in itertools.permutations(self.sides, 2):
            for account, other in itertools.product(side, other_side):
                account.ssh(f"sudo iptables {verb} INPUT --source {other.externally_routable_ip} --jump DROP")
