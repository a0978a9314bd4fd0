"""Runs a mode of Load.java, which prints `STEP NUMBER MILLISECONDS` for each finished step.

| Mode      | Work                                                                             |
|-----------|----------------------------------------------------------------------------------|
| `steady`  | `written`: idempotent writes to `numbers`. `committed`: to `transactions`        |
| `stalled` | Transactions of ten IDs whose coordinator's partition an operation degrades      |
| `abandon` | `opened`, once ten members have joined a group and ten transactions are open     |
"""

import re
from pathlib import Path

from harness import KAFKA
from nodes import WAIT_SECONDS, Cluster, wait_until

SOURCE = Path(__file__).with_name("Load.java")


class Load:
    def __init__(self, cluster: Cluster, mode: str) -> None:
        self.log_path = cluster.folder / f"{mode}.log"
        self.stop_file = cluster.folder / f"{mode}.stop"
        program = ["env", "KAFKA_QUICK=1", KAFKA, "program", str(SOURCE)]
        words = [*program, cluster.bootstrap, mode, str(self.stop_file)]
        self.process = cluster.suite.start(words, str(self.log_path))

    def latencies_ms(self, step: str) -> list[int]:
        """Returns how long each step has taken whose name matches a regular expression."""
        output = self.log_path.read_text()
        assert not self.process.poll(), f"a client has failed:\n{output[-3000:]}"
        return [int(found) for found in re.findall(rf"^{step} \d+ (\d+)\n", output, re.MULTILINE)]

    def wait_for(self, step: str, count: int = 1) -> None:
        """Waits for this many further steps."""
        wanted = len(self.latencies_ms(step)) + count
        wait_until(lambda: len(self.latencies_ms(step)) >= wanted, f"{count} times {step}")

    def finish(self) -> None:
        self.stop_file.touch()
        assert self.process.wait(WAIT_SECONDS) == 0, self.log_path.read_text()[-3000:]
