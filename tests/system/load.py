"""Fits the suite, which expects a machine for each host, to one machine."""

from __future__ import annotations

import sys
from collections.abc import Callable
from typing import Any

from ducktape.services.background_thread import BackgroundThreadService
from ducktape.utils import util
from kafkatest.services.verifiable_producer import VerifiableProducer

#: Most conditions start processes, so they are not checked more often than this.
POLL_SECONDS = 0.25
RECORDS_PER_SECOND = 500
#: With a small buffer, a producer that cannot keep its rate slows down before its records expire.
PRODUCER_PROPERTIES = "linger.ms=100\nbuffer.memory=262144\n"


def scale_waits(patience: float) -> None:
    """Multiplies the time limits of the waits in all modules that are loaded."""
    wait_until, wait_node = util.wait_until, BackgroundThreadService.wait_node

    def patient_until(
        condition: Callable[[], object], timeout_sec: float, backoff_sec: float = 0, *more: object, **named: object
    ) -> None:
        wait_until(condition, timeout_sec * patience, max(backoff_sec, POLL_SECONDS), *more, **named)

    def patient_node(service: Any, node: Any, timeout_sec: float | None = 600) -> Any:
        return wait_node(service, node, timeout_sec and timeout_sec * patience)

    BackgroundThreadService.wait_node = patient_node
    for name, module in sys.modules.items():
        if name.startswith(("ducktape", "kafkatest")) and vars(module).get("wait_until") is wait_until:
            vars(module)["wait_until"] = patient_until


def lighten(test: Any) -> None:
    """Gives a test fewer records in fewer requests. It still checks each record."""
    slow_down_producers()
    if type(test).__name__ == "ThrottlingTest":
        # The move takes as long as before.
        test.num_records //= 4
        test.partition_size //= 4
        test.throttle //= 4
    if type(test).__name__ in ("TransactionsTest", "GroupModeTransactionsTest"):
        # There are more transactions than before, so that the copiers outlast the bounces.
        test.num_seed_messages //= 5
        test.transaction_size //= 10
    if type(test).__name__ == "ShareConsumerTest":
        wait_for_last_reports(test)


def wait_for_last_reports(test: Any) -> None:
    """Lets a test that has waited for all records of a producer also wait for the producer's end.

    The test then compares their counts, and a producer that lacks CPU prints its last lines late.
    """
    wait_for_consumer = test.await_acknowledged_messages

    def wait_for_both(consumer: Any, min_messages: int = 1, **named: object) -> None:
        wait_for_consumer(consumer, min_messages, **named)
        for service in test.test_context.services:
            if isinstance(service, VerifiableProducer) and service.max_messages == min_messages:
                service.wait()

    test.await_acknowledged_messages = wait_for_both


def slow_down_producers() -> None:
    """Lets all producers batch, and limits the rate of those that run until they are stopped."""
    properties = VerifiableProducer.prop_file

    def limited(producer: Any, node: Any) -> Any:
        if producer.max_messages < 0 and not 0 <= producer.throughput <= RECORDS_PER_SECOND:
            producer.throughput = RECORDS_PER_SECOND
        return PRODUCER_PROPERTIES + properties(producer, node)

    VerifiableProducer.prop_file = limited
