"""Runs the pytest suite in tests/interop/routine as a part of tests/interop/run."""

from functools import partial
from pathlib import Path

from harness import HERE, Suite, sh

OPERATIONS = ("stop_all", "rolling_restart", "below_min_isr", "kill_during_move")


def routine(suite: Suite) -> None:
    def compare(operation: str) -> None:
        suite.need_java()
        words = [Path(HERE, "routine/run"), "--bin", suite.bin, "-k", operation]
        # pytest explains a failure on its standard output.
        sh("sh", "-c", 'exec "$@" >&2', "sh", *words, timeout=suite.limit_seconds)

    for operation in OPERATIONS:
        suite.test(f"routine-{operation.replace('_', '-')}", partial(compare, operation))
