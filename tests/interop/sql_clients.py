"""A foreign client of ksqlDB on our SQL server, with either kind of broker."""

from __future__ import annotations

from functools import partial
from pathlib import Path

from harness import HERE, Apache, Ottla, Suite, free_port, sh, wait_for


def session(suite: Suite, kind: type[Ottla | Apache], name: str) -> None:
    python, broker, port = suite.python(), kind(suite, f"{name}-broker"), free_port()
    url, log = f"http://127.0.0.1:{port}", Path(suite.work, f"{name}.log")
    words = [suite.tool("ottla"), "sql", "server", "--listeners", url]
    words += ["--bootstrap-server", broker.bootstrap]
    # With exactly once, the table has a change when the push query shows it.
    for line in (f"state.dir={suite.folder(name)}", "processing.guarantee=exactly_once_v2"):
        words += ["--override", line]
    server = suite.start(words, str(log))
    try:
        wait_for(lambda: "sql ready on" in log.read_text(), f"the server of {log}")
        sh(python, str(Path(HERE, "clients", "ksqldb_client.py")), url)
    finally:
        server.terminate()
        server.wait()
        broker.stop()


def sql_clients(suite: Suite) -> None:
    for kind in (Ottla, Apache):
        name = f"sql-python-on-{kind.__name__.lower()}"
        suite.test(name, partial(session, suite, kind, name))
