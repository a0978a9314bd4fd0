"""Runs the programs of docs/start/clients.md, with and without security.

One node with `--secure` stands in for the three machines, so the addresses and the CA's path differ.
"""

import os
import re
import shutil
from functools import partial
from pathlib import Path

from harness import HERE, ROOT, Ottla, sh, wait_for
from harness.processes import KAFKA

PAGE = Path(ROOT, "docs/start/clients.md")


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


def java(suite, folder, program, security):
    suite.need_java()
    return [KAFKA, "program", write_program(folder / "Hello.java", program, security)]


def python(suite, folder, program, security):
    return [suite.python(), write_program(folder / "hello.py", program, security)]


def javascript(suite, folder, program, security):
    (folder / "node_modules").symlink_to(Path(suite.node_modules(), "node_modules"))
    return ["node", write_program(folder / "hello.mjs", program, security)]


def go(suite, folder, program, security):
    suite.need("go")
    # This module pins the version of franz-go.
    for name in ("go.mod", "go.sum"):
        shutil.copy(Path(HERE, "clients/secure/go", name), folder)
    (folder / "main.go").write_text(program)
    if security:
        (folder / "secure.go").write_text(security)
    sh("go", "build", "-buildvcs=false", "-o", "hello", ".", cwd=folder)
    return [folder / "hello"]


def run_example(suite, name, language, is_secure):
    folder = Path(suite.folder(name))
    folder.mkdir()
    broker = SecuredOttla(suite, f"{name}-broker", folder / "certs") if is_secure else Ottla(suite, f"{name}-broker")
    page, _ = PAGE.read_text().split("\n## Flink\n")
    page = page.replace("localhost:9092", broker.bootstrap).replace("cluster/admin/", "certs/users/admin/")

    def blocks(tag):
        return re.findall(rf"```{tag}\n(.*?)```", page, re.DOTALL)

    env = os.environ | {"KAFKA_BOOTSTRAP_SERVERS": broker.bootstrap, "KAFKA_CONFIG_DIR": str(folder)}
    env["PATH"] = f"{os.path.abspath(suite.bin)}:{env['PATH']}"
    run = partial(sh, cwd=folder, env=env, timeout=180)
    try:
        wait_for(lambda: "ottla ready" in broker.said(), "the broker")
        program, security = blocks(language.__name__)
        command = language(suite, folder, program, security if is_secure else "")
        if is_secure:
            [setup] = blocks("sh")
            login = ["-b", broker.bootstrap, "--command-config", "certs/users/admin/client.properties"]
            run("ottla", "profile", "create", "admin", *login)
            env["KAFKA_PROFILE"] = "admin"
            env["KAFKA_PASSWORD"] = run("bash", "-ec", f"{setup}printenv KAFKA_PASSWORD").splitlines()[-1]
        else:
            [transcript] = blocks("console")
            setup, expected = transcript.removeprefix("$ ").split("\n", 1)
            assert run("bash", "-ec", setup) == expected
        output = run(*command)
        assert [output] == blocks("text"), output
        # This fails unless the program has committed its offset.
        run("ottla", "lag", "hello", "--max", "0")
    finally:
        broker.stop()


def client_guide(suite):
    for language in (java, python, go, javascript):
        for is_secure in (False, True):
            name = f"client-guide-{language.__name__}{'-secure' if is_secure else ''}"
            suite.test(name, partial(run_example, suite, name, language, is_secure))
