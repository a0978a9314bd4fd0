"""What the scenarios share: a user with an empty home, and the programs that the user starts."""

from __future__ import annotations

import contextlib
import os
import re
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import IO

ROOT = Path(__file__).resolve().parents[2]
IS_WINDOWS = sys.platform == "win32"
EXE = ".exe" if IS_WINDOWS else ""
#: Long enough that only a hang reaches it.
PATIENCE_SECONDS = 180
HOME_VARIABLES = ["USERPROFILE", "APPDATA", "LOCALAPPDATA"] if IS_WINDOWS else ["HOME"]

Word = str | Path


class Skip(Exception):
    """A scenario cannot run here, for this reason."""


def wait_for[T](condition: Callable[[], T | None], describe: Callable[[], str]) -> T:
    """Returns the first true result of the condition."""
    deadline = time.monotonic() + PATIENCE_SECONDS
    while not (found := condition()):
        assert time.monotonic() < deadline, f"timed out: {describe()}"
        time.sleep(0.1)
    return found


def equal[T](found: T, expected: T) -> None:
    assert found == expected, f"found {found!r:.2000}, but expected {expected!r:.2000}"


def search(pattern: str, text: str) -> re.Match[str]:
    found = re.search(pattern, text, re.MULTILINE)
    assert found, f"{pattern!r} is not in:\n{text[-3000:]}"
    return found


def decode(output: bytes) -> str:
    """Line ends stay as they are, because the tools must write the same bytes on every system."""
    return output.decode(errors="backslashreplace")


@dataclass(frozen=True)
class Site:
    """What a run tests, and the clusters on other systems that it can reach."""

    bin: Path
    packages: Path | None
    #: The client properties of an administrator of `ottla serve --secure`.
    secure_cluster: Path | None
    #: The address of an Apache Kafka.
    apache: str | None


class User:
    """Runs programs in an empty folder, with an empty home. `close` ends those that still run."""

    def __init__(self, site: Site, folder: Path) -> None:
        self.site, self.folder = site, folder
        self.resources = contextlib.ExitStack()
        self.temporary = folder / "temporary"
        self.temporary.mkdir(parents=True)

        self.env = {name: value for name, value in os.environ.items() if not name.startswith(("KAFKA_", "XDG_"))}
        self.env.pop("HOME", None)
        self.env.update({name: str(self.temporary) for name in ("TMPDIR", "TMP", "TEMP")})
        self.env.update(NO_COLOR="1", TERM="xterm", AWS_EC2_METADATA_DISABLED="true", PYTHONUTF8="1")
        for name in HOME_VARIABLES:
            (folder / name).mkdir()
            self.env[name] = str(folder / name)

    def close(self) -> None:
        self.resources.close()

    def command(self, program: Word, *words: Word) -> list[str]:
        """A program that is given as text is one of the package's."""
        path = self.site.bin / f"{program}{EXE}" if isinstance(program, str) else program
        return [str(path), *map(str, words)]

    def write(self, name: str, content: str | bytes) -> Path:
        file = self.folder / name
        file.write_bytes(content.encode() if isinstance(content, str) else content)
        return file

    def new_file(self) -> Path:
        descriptor, name = tempfile.mkstemp(prefix="output-", dir=self.folder)
        os.close(descriptor)
        return Path(name)

    def start(
        self,
        *words: Word,
        stdin: int | IO[bytes] = subprocess.PIPE,
        stdout: int | IO[bytes] = subprocess.PIPE,
        stderr: int | IO[bytes] = subprocess.PIPE,
    ) -> subprocess.Popen[bytes]:
        process = subprocess.Popen(
            self.command(*words), cwd=self.folder, env=self.env, stdin=stdin, stdout=stdout, stderr=stderr
        )
        self.resources.callback(process.wait)
        self.resources.callback(process.kill)
        return process

    def attempt(self, *words: Word, text: str | bytes = "") -> tuple[int, bytes, str]:
        """Runs a program with this input, and returns its exit code, its output and its errors."""
        process = self.start(*words)
        output, errors = process.communicate(text.encode() if isinstance(text, str) else text, PATIENCE_SECONDS)
        return process.returncode, output, decode(errors)

    def run(self, *words: Word, text: str | bytes = "") -> str:
        """Runs a program that must succeed, and returns its output."""
        code, output, errors = self.attempt(*words, text=text)
        assert code == 0, f"{words} exits with {code}:\n{decode(output)[-2000:]}{errors[-3000:]}"
        return decode(output)

    def fail(self, *words: Word, text: str = "", code: int = 1) -> str:
        """Runs a program that must fail, and returns its errors."""
        found, output, errors = self.attempt(*words, text=text)
        assert found == code and "panicked" not in errors, f"{words} exits with {found}:\n{decode(output)}{errors}"
        return errors

    def serve(self, *options: Word) -> Server:
        """Starts `ottla serve` on a free port."""
        return Server(self, "ottla", "serve", "--listen", "127.0.0.1:0", "--until-stdin-ends", *options)


class Server:
    """A program that prints `NAME ready on ADDRESS`, and runs until its input ends."""

    def __init__(self, user: User, *words: Word) -> None:
        self.output, self.log = user.new_file(), user.new_file()
        with self.output.open("wb") as output, self.log.open("wb") as log:
            self.process = user.start(*words, stdout=output, stderr=log)

    def describe(self) -> str:
        return decode(self.output.read_bytes() + self.log.read_bytes()[-3000:])

    def address(self, name: str = "ottla") -> str:
        """Waits until the broker or a service is ready."""

        def find() -> str | None:
            assert self.process.poll() is None, f"the server has ended:\n{self.describe()}"
            found = re.search(rf"^{name} ready on (\S+)\s", decode(self.output.read_bytes()), re.MULTILINE)
            return found[1] if found else None

        return wait_for(find, self.describe)

    @property
    def flags(self) -> list[str]:
        """The flags that connect a tool to the broker."""
        return ["--bootstrap-server", self.address()]

    def stop(self) -> None:
        self.process.communicate(timeout=PATIENCE_SECONDS)
        assert self.process.returncode == 0, f"the server exits with {self.process.returncode}:\n{self.describe()}"

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()


def started(user: User, records: str = "") -> list[str]:
    """Starts a broker with these lines in the topic `orders`, and returns the flags to reach it."""
    broker = user.serve("--data", "data").flags
    user.run("ottla", "topics", "create", "orders", *broker)
    if records:
        user.run("ottla", "produce", "orders", *broker, text=records)
    return broker


Scenario = Callable[[User], None]
SCENARIOS: dict[str, Scenario] = {}


def scenario(body: Scenario) -> Scenario:
    """Adds a scenario, which is named after its module and its function."""
    SCENARIOS[f"{body.__module__.removeprefix('scenarios.')}-{body.__name__}".replace("_", "-")] = body
    return body


def windows_scenario(body: Scenario) -> Scenario:
    """Adds a scenario that has no meaning on other systems."""
    return scenario(body) if IS_WINDOWS else body
