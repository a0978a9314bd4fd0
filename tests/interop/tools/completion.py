"""Tab in real shells: zsh, fish and PowerShell.

`cargo test` covers bash. Both take their cases from tests/golden/completion.json.
"""

import fcntl
import json
import os
import pty
import re
import select
import shutil
import struct
import subprocess
import termios
import time
from pathlib import Path

from harness import ROOT, Ottla, Skip, sh, wait_for

GOLDEN = json.loads(Path(ROOT, "tests/golden/completion.json").read_text())
TOOLS = ["topics", "topics.sh", "configs", "consumer-groups", "console-consumer", "console-producer"]

#: Stands in for each program: it notes its last argument, and then lets the next case be typed.
NOTE = """#!/bin/sh
case $1 in complete | completion) exec "{ottla}" "$@" ;; esac
for last; do :; done
printf '%s\\n' "$last" >> "$HOME/got"
"""

#: For each shell: its arguments, and the commands that set it up. No variable is exported.
SHELLS = {
    "zsh": (
        ["-f", "-i"],
        "BROKERS={}; OPTIONS=(--profile production); autoload -U compinit; compinit -u -D; source ./script",
    ),
    "fish": (["-i"], "set BROKERS {}; set OPTIONS --profile production"),
}


class User:
    """A home that knows a broker with the topic `orders` and oddly named groups."""

    def __init__(self, suite, name):
        self.broker, self.home = Ottla(suite, name), Path(suite.folder(f"{name}-home"))
        self.ottla = suite.tool("ottla")
        for folder in ("bin", "folder", ".config/fish/conf.d"):
            (self.home / folder).mkdir(parents=True)
        for program in ["ottla", *(f"kafka-{tool}" for tool in TOOLS)]:
            (self.home / "bin" / program).write_text(NOTE.format(ottla=self.ottla))
            (self.home / "bin" / program).chmod(0o755)
        for file in ("client.properties", "with blank.properties"):
            (self.home / file).write_text(f"bootstrap.servers={self.broker.bootstrap}\n")
        path = f"{self.home}/bin:{os.environ['PATH']}"
        self.env = {"HOME": str(self.home), "PATH": path, "TERM": "xterm", "LC_ALL": "C.UTF-8"}
        to = ["--bootstrap-server", self.broker.bootstrap]
        self.run("topics", "create", "orders", *to)
        reset = ["--reset-offsets", "--topic", "orders", "--to-earliest", "--execute"]
        self.run("consumer-groups", *to, *reset, *(f"--group={it}" for it in GOLDEN["groups"]))
        self.run("profile", "create", "production", *to)
        # A completion waits only briefly for a busy machine, and then uses what this remembers.
        for command, rest in (("consume", ""), ("lag", ""), ("consume", "orders -p ")):
            line = f"ottla {command} --profile production {rest}"
            wait_for(lambda line=line: self.answer(line).count("\n") > 1, line)

    def run(self, *words, **variables):
        return sh(self.ottla, *words, env={**self.env, **variables}, cwd=self.home)

    def answer(self, line):
        return self.run("complete", "fish", OTTLA_COMPLETE_LINE=line)

    def got(self):
        path = self.home / "got"
        return path.read_text().splitlines() if path.exists() else []

    def check(self, cases, got):
        # Zsh takes back the slash after a folder at the end of a line.
        pairs = zip(cases, got, strict=True)
        wrong = [(*case, one) for case, one in pairs if case[1].rstrip("/") != one.rstrip("/")]
        assert not wrong, f"typed, expected, got: {wrong}"
        assert not (self.home / "ran").exists(), "the shell ran a group's name"
        self.broker.stop()


def need(suite, shell):
    if not shutil.which(shell):
        suite.system_packages()
    suite.need(shell)


def type_into(suite, user, shell, script, cases):
    """Types each case, Tab and Enter into the shell on a terminal."""
    arguments, setup = SHELLS[shell]
    # This is where the documentation puts the script for fish.
    (user.home / (".config/fish/conf.d/ottla.fish" if shell == "fish" else "script")).write_text(script)
    # Without this folder, fish would start to read all man pages.
    (user.home / ".local/share/fish/generated_completions").mkdir(parents=True)
    terminal, inside = pty.openpty()
    fcntl.ioctl(inside, termios.TIOCSWINSZ, struct.pack("4H", 50, 200, 0, 0))
    streams = {"stdin": inside, "stdout": inside, "stderr": inside}
    words = ["setsid", "--ctty", "--wait", shell, *arguments]
    process = subprocess.Popen(words, env=user.env, cwd=user.home, **streams)
    suite.processes.append(process)
    os.close(inside)
    shown = b""
    lines = [f"{setup.format(user.broker.bootstrap)}; ottla ready", *(f"{it[0]}\t" for it in cases)]
    try:
        for count, line in enumerate(lines, 1):
            os.write(terminal, f"{line}\r".encode())
            deadline = time.monotonic() + 60
            while len(user.got()) < count:
                assert time.monotonic() < deadline, f"{line!r} ran nothing: {shown[-1000:]!r}"
                if select.select([terminal], [], [], 0.02)[0]:
                    shown += os.read(terminal, 65536)
    finally:
        os.close(terminal)
    user.check(cases, user.got()[1:])


def current(suite, shell):
    need(suite, shell)
    user = User(suite, f"completion-{shell}")
    type_into(suite, user, shell, user.run("completion", shell), GOLDEN["cases"])


def powershell(suite):
    """PowerShell has no use for a terminal here: it completes a text, and runs the result."""
    suite.need("pwsh")
    user = User(suite, "completion-powershell")
    # Some cases have the backslashes of Unix shells, or take two steps. In `--flag=a,'b'`
    # PowerShell passes the quotes on.
    cases = [it for it in GOLDEN["cases"] if not re.search(r"[\\\t]|--group=.*,", it[0])]
    script = f"""
        ottla completion powershell | Out-String | Invoke-Expression
        $BROKERS = '{user.broker.bootstrap}'; $OPTIONS = '--profile', 'production'
        foreach ($line in Get-Content typed) {{
            $found = TabExpansion2 $line $line.Length
            $text = $found.CompletionMatches | Select-Object -First 1 -ExpandProperty CompletionText
            if ($text) {{ $line = $line.Substring(0, $found.ReplacementIndex) + $text }}
            Invoke-Expression $line
        }}"""
    (user.home / "typed").write_text("".join(f"{typed}\n" for typed, _ in cases))
    quiet = {"POWERSHELL_TELEMETRY_OPTOUT": "1", "POWERSHELL_UPDATECHECK": "Off"}
    dotnet = {name: value for name, value in os.environ.items() if name.startswith("DOTNET_")}
    sh("pwsh", "-NoProfile", "-Command", script, env={**user.env, **quiet, **dotnet}, cwd=user.home)
    # PowerShell writes paths in its own way.
    got = [one.replace("./", "", 1) for one in user.got()]
    user.check(cases, got)


def local_broker(suite):
    """The short commands ask localhost:9092, and Kafka's tools do not. The test has a network of its own."""
    suite.need("unshare", "ip")
    apart = ["unshare", "--map-root-user", "--net"]
    if subprocess.run([*apart, "true"], capture_output=True, check=False).returncode:
        raise Skip("this user cannot have a network of their own")
    script = """
        ip link set lo up
        "$0" serve --ephemeral >&2 & trap "kill $!" EXIT
        "$0" topics create orders --timeout 60s >&2
        offers() { OTTLA_COMPLETE_LINE=$1 "$0" complete bash | tail -n +2; }
        for try in $(seq 30); do [ -n "$(offers 'ottla consume ')" ] && break; done
        for line; do echo "$(offers "$line")"; done"""
    lines = ["ottla topics describe ", "ottla configs set topic ", "kafka-topics --topic "]
    env = {"HOME": suite.folder("completion-local"), "PATH": os.environ["PATH"]}
    said = sh(*apart, "sh", "-c", script, suite.tool("ottla"), *lines, env=env)
    assert said.split("\n")[:3] == ["orders", "orders", ""], said


def completion(suite):
    for shell in ("zsh", "fish"):
        suite.test(f"completion-{shell}", lambda shell=shell: current(suite, shell))
    suite.test("completion-powershell", lambda: powershell(suite))
    suite.test("completion-local-broker", lambda: local_broker(suite))
