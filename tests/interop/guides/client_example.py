"""Prepares a broker and a folder as docs/start/clients.md says, for one example of that page.

One node with `--secure` stands in for the three machines, so the addresses and the CA's path differ.
"""

import os
import re
from contextlib import contextmanager
from pathlib import Path

from harness import ROOT, Ottla, sh, wait_for

PAGE = Path(ROOT, "docs/start/clients.md")
TITLE = "Connect an application"
SECURED = "Connect to a secured cluster"


class SecuredOttla(Ottla):
    def __init__(self, suite, name, certificates):
        self.certificates = certificates
        super().__init__(suite, name)

    def words(self):
        return [*super().words(), "--secure", str(self.certificates)]


def write_program(path, program, security):
    """Writes a program with the security settings in place of its placeholder comment."""
    before, after = re.split(r"(?://|#) Security settings go here\.", program)
    path.write_text(before + security + after)
    return path


class Example:
    def __init__(self, suite, name, is_secure):
        self.suite, self.is_secure = suite, is_secure
        self.folder = Path(suite.folder(name))
        self.folder.mkdir()
        if is_secure:
            self.broker = SecuredOttla(suite, f"{name}-broker", self.folder / "certs")
        else:
            self.broker = Ottla(suite, f"{name}-broker")

        # Quarkus reads every KAFKA_ variable as a setting, so only ottla's commands get these.
        self.client_env = dict(os.environ)
        self.ottla_env = os.environ | {
            "KAFKA_BOOTSTRAP_SERVERS": self.broker.bootstrap,
            "KAFKA_CONFIG_DIR": str(self.folder),
            "PATH": f"{suite.bin}:{os.environ['PATH']}",
        }

    def blocks(self, tag, heading):
        """Returns the code blocks with this tag between this heading and the next one."""
        page = PAGE.read_text().replace("localhost:9092", self.broker.bootstrap)
        page = page.replace("cluster/admin/", "certs/users/admin/")
        # A line in a code block can also begin with "# ".
        sections = re.split(r"^##+ ", page.removeprefix("# "), flags=re.MULTILINE)
        [section] = [section for section in sections if section.startswith(f"{heading}\n")]
        return re.findall(rf"```{tag}\n(.*?)```", section, re.DOTALL)

    def ottla(self, *words):
        return sh("ottla", *words, cwd=self.folder, env=self.ottla_env, timeout=180)

    def shell(self, script):
        return sh("bash", "-ec", script, cwd=self.folder, env=self.ottla_env, timeout=180)

    def run(self, *words):
        """Runs a client to its end, and returns its output."""
        return sh(*words, cwd=self.folder, env=self.client_env, timeout=180)

    @contextmanager
    def running(self, *words):
        """Runs a client in the background. Yields a function that waits for a condition."""
        log = self.folder / "client.log"
        command = ["env", "-C", str(self.folder), *map(str, words)]
        process = self.suite.start(command, str(log), self.client_env)

        def wait_until(condition, what):
            wait_for(lambda: process.poll() is not None or condition(), what, 180, pause=0.5)
            assert condition(), f"the client ended before {what}\n{self.client_log()[-1500:]}"

        try:
            yield wait_until
        finally:
            process.terminate()
            process.wait(120)

    def client_log(self):
        return (self.folder / "client.log").read_text(errors="replace")

    def create_topic(self):
        [transcript] = self.blocks("console", TITLE)
        command, expected = transcript.removeprefix("$ ").split("\n", 1)
        assert self.shell(command) == expected

    def create_topic_and_user(self):
        login = ["-b", self.broker.bootstrap, "--command-config", "certs/users/admin/client.properties"]
        self.ottla("profile", "create", "admin", *login)
        self.ottla_env["KAFKA_PROFILE"] = "admin"

        [commands] = self.blocks("sh", SECURED)
        output = self.shell(f"{commands}printenv KAFKA_PASSWORD")
        self.client_env["KAFKA_PASSWORD"] = output.splitlines()[-1]


def run_example(suite, name, body, is_secure):
    example = Example(suite, name, is_secure)
    try:
        wait_for(lambda: "ottla ready" in example.broker.said(), "the broker")
        if is_secure:
            example.create_topic_and_user()
        else:
            example.create_topic()
        body(example)
    finally:
        example.broker.stop()
