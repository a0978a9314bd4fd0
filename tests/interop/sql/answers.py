"""Holds the answers to ad-hoc queries against DuckDB's: seeded queries, and those of TPC-H.

The programs in clients/sql_oracle write the topics and compare. `SEED=6` gives other rows and queries.
"""

from __future__ import annotations

import os
from functools import partial
from pathlib import Path

from harness import HERE, Ottla, Registry, Suite, sh
from harness.suite import LIMIT_SECONDS

SEEDS, QUERIES_PER_SEED, FEW_QUERIES = 5, 2000, 200
#: Queries of different shapes that have rows even at the small scale.
FEW_OF_TPCH = (1, 4, 9, 13, 15, 16, 22)


def compare(suite: Suite, name: str, program: str, *arguments: object) -> None:
    python, broker, registry = (
        suite.python(),
        Ottla(suite, f"{name}-broker"),
        Registry(suite, f"{name}-registry"),
    )
    registry.configure(broker)
    registry.launch()
    try:
        registry.wait_until_ready()
        folder = Path(suite.folder(name))
        folder.mkdir()
        words = [
            python,
            Path(HERE, "clients", "sql_oracle", program),
            suite.tool("ottla"),
            broker.bootstrap,
        ]
        said = sh(*words, registry.url, folder, *map(str, arguments), timeout=LIMIT_SECONDS)
        for line in said.splitlines():
            suite.note(line)
    finally:
        registry.process.terminate()
        registry.process.wait()
        broker.stop()


def sql_answers(suite: Suite) -> None:
    first = int(os.environ.get("SEED", "1"))
    tests: dict[str, tuple[object, ...]] = {
        "few": ("generated.py", first - 1, FEW_QUERIES),
        "tpch-small": ("tpch.py", 0.001, *FEW_OF_TPCH),
        "tpch": ("tpch.py", 0.01),
    }
    for seed in range(first, first + SEEDS):
        tests[f"seed-{seed}"] = ("generated.py", seed, QUERIES_PER_SEED)
    for test, arguments in tests.items():
        name = f"sql-answers-{test}"
        suite.test(name, partial(compare, suite, name, *arguments))
