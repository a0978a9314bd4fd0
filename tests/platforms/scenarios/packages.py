"""The wheel and the npm package, as a user's tests use them."""

from __future__ import annotations

import shutil
import sys
from pathlib import Path

from support import EXE, IS_WINDOWS, Skip, User, equal, scenario, search

PYTHON_TEST = """
import subprocess, ottla

def run(tool, *words, text=""):
    command = [ottla.tools() / tool, "--bootstrap-server", broker.bootstrap_servers, "--topic", "orders", *words]
    return subprocess.run(command, input=text, text=True, stdout=subprocess.PIPE, check=True).stdout

for nodes in (1, 3):
    with ottla.Broker({"no.such.setting": 1}, topics=["orders"], schema_registry=True, nodes=nodes) as broker:
        run("kafka-console-producer", text=f"{nodes} nodes\\n")
        assert "no.such.setting" in broker.log()
        broker.restart()
        print(run("kafka-console-consumer", "--from-beginning", "--max-messages", "1"), end="")
    assert "no.such.setting" in broker.log()
"""
NODE_TEST = """
import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { start, tools } from "ottla";

for (const nodes of [1, 3]) {
  const broker = await start({ topics: ["orders"], schemaRegistry: true, nodes });
  const topic = ["--bootstrap-server", broker.bootstrapServers, "--topic", "orders"];
  execFileSync(join(tools(), "kafka-console-producer"), topic, { input: `${nodes} nodes\\n` });
  await broker.restart();
  const words = [...topic, "--from-beginning", "--max-messages", "1"];
  process.stdout.write(execFileSync(join(tools(), "kafka-console-consumer"), words));
  await broker.stop();
}
"""


def package(user: User, pattern: str) -> Path:
    if not user.site.packages:
        raise Skip("--bin names no packages")
    [file] = user.site.packages.glob(pattern)
    return file


def check_result(user: User, output: str) -> None:
    equal(output.splitlines(), ["1 nodes", "3 nodes"])
    equal(list(user.temporary.rglob("meta.properties")), [])


@scenario
def wheel(user: User) -> None:
    file = package(user, "ottla-*.whl")
    scripts = user.folder / "venv" / ("Scripts" if IS_WINDOWS else "bin")
    python = scripts / f"python{EXE}"
    user.run(Path(sys.executable), "-m", "venv", "venv")

    install: list[str | Path] = [python, "-m", "pip", "install", "--no-index", "--disable-pip-version-check", file]
    if "musllinux" in file.name:
        # The static program runs with any C library, but pip takes its wheel only on musl.
        user.run(*install, "--no-deps", "--platform", file.stem.split("-")[-1], "--target", "site")
        user.env["PYTHONPATH"] = str(user.folder / "site")
        scripts = user.folder / "site/bin"
    else:
        user.run(*install)

    search("--no-such-flag", user.fail(scripts / f"ottla{EXE}", "topics", "--no-such-flag", code=2))
    check_result(user, user.run(python, user.write("test.py", PYTHON_TEST)))


@scenario
def npm(user: User) -> None:
    file = package(user, "ottla-*.tgz")
    node, npm = shutil.which("node"), shutil.which("npm")
    if not node or not npm:
        raise Skip("Node.js is not installed")
    # On Windows npm is a batch file, which would need a shell.
    cli = Path(node).parent / "node_modules/npm/bin/npm-cli.js" if IS_WINDOWS else Path(npm)

    user.write("package.json", "{}")
    user.run(Path(node), cli, "install", "--offline", "--no-audit", "--cache", "cache", file)
    assert (user.folder / "node_modules/.bin" / ("ottla.cmd" if IS_WINDOWS else "ottla")).is_file()
    check_result(user, user.run(Path(node), user.write("test.mjs", NODE_TEST)))
