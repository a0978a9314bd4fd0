"""Ages the same topics on ottla and on Apache Kafka, compares them, and reads them with each client.

| Module          | Holds                                                          |
|-----------------|----------------------------------------------------------------|
| `batches`       | Encodes and decodes record batches                             |
| `wire`          | The few requests that the suite sends                          |
| `history`       | The seeded writes, compactions, deletions and restarts         |
| `comparison`    | Compares the batches, producers, offsets by time and fetches   |
| `readers`       | Runs the third-party consumers                                 |
| `share_readers` | Runs the third-party share consumers                           |
"""

import functools
import os
import time
from collections.abc import Callable

from harness import Apache, Ottla, Skip, Suite, made_once

from .comparison import compare
from .history import SETTINGS, History
from .readers import READERS, check_reader
from .share_readers import SHARE_READERS, check_share_reader

SEED = int(os.environ.get("SEED", "1"))
#: What happens to the broker between the writes and the compaction of each round.
SHORT = ("run", "run", "stop", "run")
LONG = ("run", "stop", "run", "kill", "run", "run", "kill", "stop", "run", "run")


def same_as_apache(suite: Suite, seed: int, rounds: tuple[str, ...]) -> None:
    name, now_ms = f"aged-{seed}-{len(rounds)}", int(time.time() * 1000)
    theirs = History(Apache(suite, f"{name}-apache", *SETTINGS), seed, now_ms)
    ours = History(Ottla(suite, name, *SETTINGS), seed, now_ms)
    try:
        for restart in rounds:
            suite.side_by_side(functools.partial(History.play_round, restart=restart), (ours, theirs))
            compare(ours, theirs)
    finally:
        ours.broker.stop()
        theirs.broker.stop()


class Earlier(Ottla):
    """The broker of an earlier release."""

    def words(self) -> list[str]:
        return [os.environ["OTTLA_EARLIER"], *super().words()[1:]]


@made_once
def finished_history(suite: Suite, kind: type[Ottla]) -> History:
    """Ages the topics with this kind of broker, and then serves them with ours."""
    if kind is Earlier and not os.environ.get("OTTLA_EARLIER"):
        raise Skip("OTTLA_EARLIER does not name the program of an earlier release")

    broker = kind(suite, f"aged-by-{kind.__name__.lower()}", *SETTINGS)
    history = History(broker, SEED, int(time.time() * 1000))
    for restart in SHORT:
        history.play_round(restart)
    history.finish()

    broker.stop()
    history.start(Ottla.words(broker))
    return history


def aged(suite: Suite) -> None:
    suite.test("aged-short", lambda: same_as_apache(suite, SEED, SHORT))
    suite.test("aged-long", lambda: same_as_apache(suite, SEED + 1, LONG))

    brokers = set()

    def read(kind: type[Ottla], reader: str, check: Callable[[Suite, str, History], None]) -> None:
        history = finished_history(suite, kind)
        brokers.add(history.broker)
        check(suite, reader, history)

    for name, readers, check in (("read", READERS, check_reader), ("share", SHARE_READERS, check_share_reader)):
        for reader in readers:
            suite.test(f"aged-{name}-{reader}", functools.partial(read, Ottla, reader, check))
            suite.test(f"aged-by-earlier-{name}-{reader}", functools.partial(read, Earlier, reader, check))
    for broker in brokers:
        broker.stop()
