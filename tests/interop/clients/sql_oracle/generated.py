"""Compares the answers to seeded queries with DuckDB's.

    generated.py OTTLA BOOTSTRAP REGISTRY FOLDER SEED COUNT

The topics must not exist yet. FOLDER gets differences.txt and refusals.txt, with the shortest
queries first.
"""

import collections
import random
import re
import sys
from collections.abc import Iterator
from pathlib import Path

import duckdb
from answers import Failure, Rows, Shell, difference
from dialect import connect, for_duckdb, for_ottla
from loading import Loader, declaration
from queries import Queries, Query
from tables import TABLES, Values

MAX_REFUSED_SHARE = 0.02
#: More would mean that the generator, or a rule of the dialect, is broken.
MAX_UNANSWERED_SHARE = 0.02
#: A query without rows proves little, so only this share of them is kept.
KEPT_EMPTY_SHARE = 0.25
QUERIES_PER_PROCESS = 50


class Comparison:
    def __init__(
        self, database: duckdb.DuckDBPyConnection, shell: Shell, chance: random.Random
    ) -> None:
        self.database, self.shell, self.queries = database, shell, Queries(chance)
        self.differences: list[tuple[Query, str]] = []
        self.refusals: list[tuple[Query, str]] = []
        self.unanswered: list[tuple[Query, str]] = []
        self.empty = 0

    def cases(self, count: int) -> Iterator[tuple[Query, Rows]]:
        """Draws another query in the place of one that DuckDB cannot answer."""
        while count:
            query = self.queries.statement()
            try:
                rows = self.database.execute(for_duckdb(query.text)).fetchall()
            except duckdb.FatalException:
                raise
            except duckdb.Error as error:
                self.unanswered.append((query, str(error)))
                continue
            if rows or self.queries.maybe(KEPT_EMPTY_SHARE):
                self.empty += not rows
                count -= 1
                yield query, rows

    def compare(self, count: int) -> None:
        cases = list(self.cases(count))
        answers = self.shell.answers([for_ottla(query.text) for query, _ in cases])
        for (query, expected), answer in zip(cases, answers, strict=True):
            if isinstance(answer, Failure):
                (self.refusals if answer.is_refusal else self.differences).append(
                    (query, answer.message)
                )
            elif found := difference(answer, expected, query.kinds, query.is_ordered):
                self.differences.append((query, found))


def listed(findings: list[tuple[Query, str]]) -> str:
    shortest_first = sorted(findings, key=lambda finding: len(for_ottla(finding[0].text)))
    return "".join(
        f"ottla:  {for_ottla(query.text)}\nDuckDB: {for_duckdb(query.text)}\n{text}\n\n"
        for query, text in shortest_first
    )


def cause(message: str) -> str:
    """Returns the line of an error that says why, without its place in the query."""
    lines = [line for line in message.splitlines() if not line.lower().startswith("warning")]
    return re.sub(r"[Ll]ine:? \d+(:|, Col: )\d+:? ?", "", (lines or [message])[0])[:200]


def main() -> None:
    ottla, bootstrap, registry, place, seed, number = sys.argv[1:]
    folder, count, chance, database = Path(place), int(number), random.Random(int(seed)), connect()
    loader = Loader(bootstrap, registry, database, folder)
    for table in TABLES:
        loader.load(table, Values(chance).rows(table), chance)
    declarations = "".join(
        declaration(table) + "\n" for table in TABLES if table.format == "declared"
    )
    shell = Shell(
        [ottla, "sql", "--bootstrap-server", bootstrap, "--schema-registry", registry], declarations
    )
    comparison = Comparison(database, shell, chance)
    for start in range(0, count, QUERIES_PER_PROCESS):
        comparison.compare(min(QUERIES_PER_PROCESS, count - start))

    differences, refusals, unanswered = (
        comparison.differences,
        comparison.refusals,
        comparison.unanswered,
    )
    for name, findings in (
        ("differences", differences),
        ("refusals", refusals),
        ("unanswered", unanswered),
    ):
        (folder / f"{name}.txt").write_text(listed(findings))
    print(f"{count} queries of seed {seed}: {len(differences)} differ, {len(refusals)} are refused")
    print(f"{comparison.empty} have no rows; DuckDB could not answer {len(unanswered)} others")
    for message, times in collections.Counter(
        cause(message) for _, message in refusals
    ).most_common():
        print(f"{times} refused: {message}")
    if differences:
        sys.exit(
            f"{listed(differences)[:1200]}\n{len(differences)} answers differ: {folder}/differences.txt"
        )
    if len(refusals) >= MAX_REFUSED_SHARE * count:
        sys.exit(
            f"{listed(refusals)[:1200]}\n{len(refusals)} of {count} are refused: {folder}/refusals.txt"
        )
    if len(unanswered) > MAX_UNANSWERED_SHARE * count:
        sys.exit(f"DuckDB could not answer {len(unanswered)} queries: {folder}/unanswered.txt")


if __name__ == "__main__":
    main()
