"""Chooses the variants that run, as plan.toml says."""

from __future__ import annotations

import re
import tomllib
import zlib
from collections import defaultdict
from dataclasses import dataclass


@dataclass(frozen=True)
class Variant:
    """A test with one set of arguments."""

    #: Such as core.snapshot_test.TestSnapshots.test_broker.
    test: str
    #: Such as metadata_quorum=ISOLATED_KRAFT.
    arguments: list[str]
    #: The versions of Apache Kafka that it runs beside ottla.
    releases: list[str]
    file: str
    is_ignored: bool

    @property
    def name(self) -> str:
        """The text that --only and the plan match."""
        return " ".join([self.test, *self.arguments])

    @property
    def folder(self) -> str:
        """A name that is short enough for a file."""
        return f"{self.test}-{zlib.crc32(self.name.encode()):08x}"


@dataclass(frozen=True)
class Order:
    """How the driver runs a variant. The options of `run` explain the last three."""

    program: str
    #: The folder that has Apache's releases.
    cache: str
    compat: str
    patience: float
    full_load: bool


class Plan:
    """The rules of plan.toml."""

    def __init__(self, text: str) -> None:
        rules = tomllib.loads(text)
        self.preferred: list[str] = rules["preferred"]
        self.short: list[str] = rules.get("short", [])
        self.reasons: dict[str, str] = {name: rule["because"] for rule in rules["left_out"] for name in rule["names"]}

    def reason(self, variant: Variant) -> str | None:
        """Returns why a variant is left out, if it is."""
        reasons = (reason for pattern, reason in self.reasons.items() if re.search(pattern, variant.name))
        return next(reasons, "the suite itself ignores them" if variant.is_ignored else None)

    def runnable(self, variants: list[Variant]) -> list[Variant]:
        """Returns the variants that are not left out."""
        return [variant for variant in variants if not self.reason(variant)]

    def left_out(self, variants: list[Variant]) -> dict[str, list[str]]:
        """Returns for each reason its tests, or its variants of a test that has others to run."""
        running = {variant.test for variant in self.runnable(variants)}
        names = defaultdict(set)
        for variant in variants:
            if reason := self.reason(variant):
                names[reason].add(variant.name if variant.test in running else variant.test)
        return {reason: sorted(found) for reason, found in names.items()}

    def one_of_each(self, variants: list[Variant]) -> list[Variant]:
        """Returns the most preferred variant of each test that can run."""
        by_test = defaultdict(list)
        for variant in self.runnable(variants):
            by_test[variant.test].append(variant)
        return [max(found, key=self.preference) for found in by_test.values()]

    def one_of_each_area(self, variants: list[Variant]) -> list[Variant]:
        """Returns the most preferred variant of each test in the list `short`."""
        return [variant for variant in self.one_of_each(variants) if variant.test in self.short]

    def preference(self, variant: Variant) -> list[bool]:
        """Returns which of the preferred patterns a variant matches, the weightiest first."""
        return [bool(re.search(pattern, variant.name)) for pattern in self.preferred]
