"""Runs the tests that docs/start/testing.md shows, and those of the Python and Node.js brokers.

The packages are laid out from their sources. packaging/test checks that they install.
"""

import os
import re
import shutil
import subprocess
from functools import partial
from pathlib import Path

from harness import HERE, ROOT, sh
from harness.processes import KAFKA
from harness.suite import made_once

PAGE = Path(ROOT, "docs/start/testing.md")
TESTS = Path(HERE, "clients/testing")


@made_once
def install_pytest(suite):
    """Returns a directory with pytest. It is apart from the clients, because the gate does not need it."""
    pip = [suite.python(), "-m", "pip", "install", "-q", "--no-deps", "--target", ".", "-r", "requirements.txt"]
    return suite.installed("testing/pytest/requirements.txt", lambda place: sh(*pip, cwd=place))


class Project:
    """A user's project, with both packages, and with the program on its PATH."""

    def __init__(self, suite, name):
        self.suite, self.folder = suite, Path(suite.folder(name))
        for source, place in (("python/ottla", "site/ottla"), ("npm", "node_modules/ottla")):
            package = shutil.copytree(Path(ROOT, "packaging", source), self.folder / place)
            (package / "bin").mkdir()
            (package / "bin/ottla").symlink_to(suite.tool("ottla"))

        self.env = os.environ | {
            "PATH": f"{suite.bin}:{os.environ['PATH']}",
            "NODE_PATH": str(self.folder / "node_modules"),
            "KAFKA_CONFIG_DIR": str(self.folder / "config"),
        }

    def from_page(self, language, name):
        [code] = re.findall(rf"```{language}\n(.*?)```", PAGE.read_text(), re.DOTALL)
        (self.folder / name).write_text(code)
        return name

    def run(self, *words, expecting):
        """Runs a test runner, which reports failures on standard output and may find no test."""
        done = subprocess.run(
            words, cwd=self.folder, env=self.env, capture_output=True, text=True, timeout=900, check=False
        )
        assert done.returncode == 0 and re.search(expecting, done.stdout), done.stdout[-4000:] + done.stderr[-2000:]

    def pytest(self, file):
        self.env["PYTHONPATH"] = f"{self.folder / 'site'}:{install_pytest(self.suite)}"
        words = ["-m", "pytest", "-q", "--tb=short", "--basetemp=temporary", file]
        self.run(self.suite.python(), *words, expecting=r"\d+ passed")

    def node_test(self, file):
        self.suite.need("node")
        self.run("node", "--test", "--test-reporter=tap", file, expecting=r"# pass [1-9]")


def python(project):
    project.pytest(project.from_page("python", "test_orders.py"))


def javascript(project):
    project.node_test(project.from_page("javascript", "orders.test.mjs"))


def go(project):
    project.suite.need("go")
    # This module pins the version of franz-go.
    for name in ("go.mod", "go.sum"):
        shutil.copy(Path(HERE, "clients/secure/go", name), project.folder)
    project.run("go", "test", "-v", project.from_page("go", "orders_test.go"), expecting="--- PASS")


def junit(project):
    project.env["MORE_JARS"] = project.suite.jars("testing/junit")
    classes = sh(KAFKA, "classpath", env=project.env).strip()
    sh("javac", "-cp", classes, project.from_page("java", "OrdersTest.java"), cwd=project.folder)
    launcher = ["org.junit.platform.console.ConsoleLauncher", "execute", "--select-class", "OrdersTest"]
    project.run("java", "-cp", f"{classes}:.", *launcher, expecting="1 tests successful")


def python_package(project):
    project.suite.need("node")
    project.pytest(shutil.copy(TESTS / "test_broker.py", project.folder))


def npm_package(project):
    project.node_test(shutil.copy(TESTS / "broker.test.mjs", project.folder))


def run_test(suite, name, body):
    body(Project(suite, name))


def testing_guide(suite):
    for body in (python, javascript, go, junit, python_package, npm_package):
        name = f"testing-guide-{body.__name__.replace('_', '-')}"
        suite.test(name, partial(run_test, suite, name, body))
