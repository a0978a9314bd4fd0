"""Compares the answers to TPC-H's queries with DuckDB's, on Avro topics.

    tpch.py OTTLA BOOTSTRAP REGISTRY FOLDER SCALE [NUMBER...]

The topics must not exist yet. The rows come from tpchgen-cli, and the queries are in tpch.sql.
With numbers, only those queries run.
"""

import csv
import os
import random
import re
import subprocess
import sys
from collections.abc import Callable
from datetime import date
from decimal import Decimal
from pathlib import Path

from answers import Failure, Shell, difference
from dialect import connect
from loading import Loader
from tables import Row, Table

TABLES = ["region", "nation", "supplier", "customer", "part", "partsupp", "orders", "lineitem"]
#: The end of a column's name tells its type. The other columns are texts.
KINDS: list[tuple[str, str, Callable[[str], object]]] = [
    ("key$", "big", int),
    ("(size|availqty|linenumber|shippriority)$", "int", int),
    ("(acctbal|price|supplycost|quantity|discount|tax)$", "decimal", Decimal),
    ("date$", "date", date.fromisoformat),
    ("", "text", str),
]


def read(path: Path) -> tuple[Table, list[Row]]:
    with path.open(newline="") as file:
        names, *lines = csv.reader(file)
    kinds = [
        next((kind, parse) for end, kind, parse in KINDS if re.search(end, name)) for name in names
    ]
    rows = [
        {name: parse(text) for name, (_, parse), text in zip(names, kinds, line)} for line in lines
    ]
    return Table(path.stem, "avro", {name: kind for name, (kind, _) in zip(names, kinds)}), rows


def queries() -> list[str]:
    text = re.sub(r"(?m)^--.*\n", "", Path(__file__).with_suffix(".sql").read_text())
    statements = [statement.strip() for statement in text.split(";")[:-1]]
    assert len(statements) == 22, len(statements)
    return statements


def cpu_seconds() -> float:
    """Returns the time of the programs that have ended."""
    times = os.times()
    return times.children_user + times.children_system


def main() -> None:
    ottla, bootstrap, registry, place, scale, *chosen = sys.argv[1:]
    folder, database = Path(place), connect()
    generator = Path(sys.executable).with_name("tpchgen-cli")
    subprocess.run(
        [generator, "csv", "--quiet", "--scale-factor", scale, "--output-dir", folder], check=True
    )
    loader = Loader(bootstrap, registry, database, folder)
    for name in TABLES:
        loader.load(*read(folder / f"{name}.csv"), random.Random(1))
    shell = Shell([ottla, "sql", "--bootstrap-server", bootstrap, "--schema-registry", registry])
    failures, seconds = [], []
    for number, query in enumerate(queries(), 1):
        if chosen and str(number) not in chosen:
            continue
        expected = database.execute(query).fetchall()
        # The queries have a DOUBLE only where DuckDB has divided decimals.
        kinds = ["inexact" if column[1] == "DOUBLE" else "exact" for column in database.description]
        start = cpu_seconds()
        [answer] = shell.answers([query])
        seconds.append(f"Q{number} {cpu_seconds() - start:.1f}")
        found = (
            answer.message
            if isinstance(answer, Failure)
            else difference(answer, expected, kinds, True)
        )
        if found:
            failures.append(f"Q{number}: {found}")
    print(f"CPU seconds at scale {scale}: {', '.join(seconds)}")
    sys.exit("\n".join(failures) or None)


if __name__ == "__main__":
    main()
