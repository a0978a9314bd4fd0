"""Runs the transactional programs, and reads what they were told.

Both programs run numbered transactions until they are killed. Each transaction writes four records
to every partition of `busy` and one to `quiet`, and commits its number as the offset of `quiet` for
a group with the name of the transactional id. One in five is aborted. A record's key is
`ID:NUMBER:INDEX`.

They print `begin NUMBER` and `committing NUMBER` before those steps, and `committed NUMBER` or
`aborted NUMBER` after the response. After a fatal error they create a new producer.
"""

import signal
import sys
from dataclasses import dataclass
from pathlib import Path

from cluster import wait_until
from harness import KAFKA, Suite

FOLDER = Path(__file__).parent
RECORDS_PER_TRANSACTION = 9
#: How many commits show that a producer works.
COMMITS = 10


@dataclass
class History:
    """The numbers of the transactions that have reached each step."""

    begin: set[int]
    committing: set[int]
    committed: set[int]
    aborted: set[int]

    def next_number(self) -> int:
        """Returns the lowest number of a transaction that has not begun."""
        return max(self.begin, default=0) + 1


class Producer:
    """A program with one transactional id. Unless it `survives`, it loses power with the nodes."""

    def __init__(self, suite: Suite, bootstrap: str, client: str, survives: bool) -> None:
        self.suite = suite
        self.bootstrap = bootstrap
        self.client = client
        self.survives = survives
        self.id = f"{client}-{'surviving' if survives else 'restarted'}"
        self.log_path = Path(suite.work, f"{self.id}.log")
        self.log_path.touch()

    def start(self) -> None:
        if self.client == "java":
            source = str(FOLDER / "TransactionLoop.java")
            program = ["env", "KAFKA_QUICK=1", KAFKA, "program", source]
        else:
            program = [sys.executable, str(FOLDER / "transaction_loop.py")]

        arguments = [self.bootstrap, self.id, str(self.history().next_number())]
        self.process = self.suite.start([*program, *arguments], str(self.log_path))

    def kill(self) -> None:
        self.process.send_signal(signal.SIGKILL)
        self.process.wait()

    def wait_for_commits(self, first_number: int) -> None:
        """Waits until several transactions from this number on have committed."""

        def has_committed() -> bool:
            return sum(number >= first_number for number in self.history().committed) >= COMMITS

        wait_until(has_committed, f"{COMMITS} commits of {self.id}")

    def history(self) -> History:
        history = History(set(), set(), set(), set())
        # The last line may be incomplete, and the client's own log is in the same file.
        for line in self.log_path.read_text(errors="replace").split("\n")[:-1]:
            step, _, number = line.partition(" ")
            if step in vars(history):
                getattr(history, step).add(int(number))
        return history
