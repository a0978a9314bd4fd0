"""Keeps the results of the variants, so that a run can resume."""

from __future__ import annotations

import hashlib
import json
from collections import defaultdict
from dataclasses import asdict, dataclass
from pathlib import Path


@dataclass(frozen=True)
class Result:
    """One attempt at a variant."""

    name: str
    seconds: int
    failure: str | None


def fingerprint(paths: list[Path], settings: str) -> str:
    """Returns a checksum of the settings, and of what is in these files and folders."""
    digest = hashlib.sha256(settings.encode())
    for path in paths:
        for file in sorted(path.rglob("*")) if path.is_dir() else [path]:
            if file.is_file() and file.suffix != ".pyc":
                with file.open("rb") as content:
                    digest.update(hashlib.file_digest(content, "sha256").digest())
    return digest.hexdigest()[:16]


class Results:
    """The attempts on one input, in a file with a line for each attempt on any input."""

    def __init__(self, file: Path, input_id: str) -> None:
        self.file, self.input_id = file, input_id
        self.attempts: dict[str, list[Result]] = defaultdict(list)
        for line in file.read_text().splitlines() if file.exists() else []:
            fields = json.loads(line)
            if fields.pop("input") == input_id:
                self.attempts[fields["name"]].append(Result(**fields))

    def add(self, result: Result) -> None:
        """Stores an attempt at once."""
        self.attempts[result.name].append(result)
        with self.file.open("a") as lines:
            lines.write(json.dumps({"input": self.input_id, **asdict(result)}) + "\n")

    def has_passed(self, name: str) -> bool:
        """Returns whether the last attempt at a variant has passed."""
        return bool(self.attempts[name]) and not self.attempts[name][-1].failure

    def report(self, names: list[str]) -> bool:
        """Prints the counts, and returns whether all of these have passed.

        It also names what has failed before it passed, because that may be a race.
        """
        for name in names:
            if not self.has_passed(name):
                print(f"FAILED: {name}")
            elif any(attempt.failure for attempt in self.attempts[name]):
                print(f"passed, but has also failed with this program: {name}")
        passed = sum(map(self.has_passed, names))
        print(f"{passed} passed, {len(names) - passed} failed")
        return passed == len(names)
