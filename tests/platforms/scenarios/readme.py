"""The quickstart, and the examples as README.md has them."""

from __future__ import annotations

import re
import shlex
import socket

from support import ROOT, Skip, User, decode, equal, scenario, search
from terminal import ENTER, Terminal

EXAMPLE = re.compile(r"^\$ (.*?)(?: <<END\n((?:.*\n)*?)END)?\n((?:(?!\$ ).*\n)*)", re.MULTILINE)


def examples() -> list[tuple[str, str, str]]:
    """Returns each command with its input and its output."""
    readme = (ROOT / "README.md").read_text(encoding="utf-8")
    blocks = re.findall(r"^```console\n(.*?)^```", readme, re.MULTILINE | re.DOTALL)
    found = [example for block in blocks for example in EXAMPLE.findall(block)]
    equal(len(found), len(re.findall(r"^\$ ", readme, re.MULTILINE)))
    return found


def pattern_of(shown: str) -> str:
    """In the README, `…` stands for any text within a line."""
    return rf"\A{re.escape(shown).replace('…', '.*')}\Z"


def is_taken(port: int) -> bool:
    with socket.socket() as probe:
        try:
            probe.bind(("127.0.0.1", port))
        except OSError:
            return True
    return False


@scenario
def examples_print_what_it_shows(user: User) -> None:
    # The README shows the tools before the command that starts their broker.
    serve, _, ready = next(it for it in examples() if it[0].startswith("ottla serve"))
    others = [it for it in examples() if it[0] != serve]
    if taken := [port for port in re.findall(r"localhost:(\d+)", ready) if is_taken(int(port))]:
        raise Skip(f"another program has the port {taken[0]}")

    server = Terminal(user, *shlex.split(serve), stderr=user.new_file())
    server.see(pattern_of(ready))

    assert others, "the README has no examples"
    for command, text, shown in others:
        errors = user.new_file()
        stdin = user.write("input", text) if text else "-"
        try:
            search(pattern_of(shown), Terminal(user, *shlex.split(command), stdin=stdin, stderr=errors).end())
        except AssertionError as error:
            error.add_note(f"{command}\n{decode(errors.read_bytes())}")
            raise

    server.press_ctrl_c()
    server.end()


@scenario
def quickstart(user: User) -> None:
    output = user.run("ottla", "quickstart")
    search(r"^2\tDL\tDL461 LGA-ATL, 6 min early$", output)
    search(r"^\|UA +\|-2 +\|$", output)
    search("That was the tour", output)
    equal(list(user.temporary.iterdir()), [])


@scenario
def quickstart_with_three_nodes(user: User) -> None:
    search("That was the tour", user.run("ottla", "quickstart", "--nodes", "3"))
    equal(list(user.temporary.iterdir()), [])


@scenario
def quickstart_on_a_terminal(user: User) -> None:
    terminal = Terminal(user, "ottla", "quickstart")
    terminal.see(r"http://\S+#token=")
    terminal.type(ENTER)
    search("That was the tour", terminal.end())
