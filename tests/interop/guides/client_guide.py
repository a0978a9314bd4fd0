"""Runs the programs of docs/start/clients.md, with and without security, and its configurations."""

import shutil
from functools import partial
from pathlib import Path

from harness import HERE, sh
from harness.processes import KAFKA

from .client_configurations import CONFIGURATIONS
from .client_example import SECURED, TITLE, run_example, write_program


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


def run_program(example, language):
    [program] = example.blocks(language.__name__, HEADINGS[language])
    [security] = example.blocks(language.__name__, SECURED)
    command = language(example.suite, example.folder, program, security if example.is_secure else "")

    output = example.run(*command)
    assert [output] == example.blocks("text", TITLE), output
    # This fails unless the program has committed its offset.
    example.ottla("lag", "hello", "--max", "0")


HEADINGS = {java: "Java", python: "Python", go: "Go", javascript: "Node.js"}


def client_guide(suite):
    for language in HEADINGS:
        for is_secure in (False, True):
            name = f"client-guide-{language.__name__}{'-secure' if is_secure else ''}"
            body = partial(run_program, language=language)
            suite.test(name, partial(run_example, suite, name, body, is_secure))

    for body in CONFIGURATIONS:
        name = f"client-guide-{body.__name__.replace('_', '-')}"
        suite.test(name, partial(run_example, suite, name, body, is_secure=True))
