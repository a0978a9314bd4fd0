"""A foreign client of ksqlDB on our SQL server with either kind of broker, and the default ports."""

from __future__ import annotations

import os
import subprocess
from functools import partial
from pathlib import Path

from harness import HERE, Apache, Ottla, Skip, Suite, free_port, sh, wait_for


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


def default_ports(suite: Suite) -> None:
    """A server that nobody has named answers for its sources, and the topics for the rest."""
    suite.need("unshare", "ip")
    apart = ["unshare", "--map-root-user", "--net"]
    if subprocess.run([*apart, "true"], capture_output=True, check=False).returncode:
        raise Skip("this user cannot have a network of their own")
    script = """
        ip link set lo up
        "$0" serve --ephemeral --with sql >"$HOME/log" 2>&1 & trap "kill $!" EXIT
        for try in $(seq 600); do grep -q 'sql ready' "$HOME/log" && break; sleep 0.1; done
        for topic in web-orders known; do
            "$0" topics create $topic >&2
            echo '{"n": 1, "m": 2}' | "$0" produce $topic >&2
        done
        "$0" sql "CREATE STREAM known (n INT) WITH (KAFKA_TOPIC='known', FORMAT='JSON')" >&2
        for query; do "$0" sql --output json "$query" 2>"$HOME/errors" || head -n 2 "$HOME/errors"; done
        "$0" sql http://localhost:8088 'SELECT * FROM `web-orders`' 2>&1 | head -n 1"""
    notice = "ottla sql: the server has no such stream or table, so the answer is from the topic"
    cases = [
        ("SELECT * FROM web-orders", '{"N":1,"M":2}'),
        ("DEFINE x = 'm'; SELECT SUM(${x}) s FROM web-orders", '{"S":2}'),
        ("SELECT * FROM known", '{"N":1}'),
        ("SELECT * FROM known a JOIN `web-orders` b ON a.n = b.n", '{"A_N":1,"B_N":1,"B_M":2}'),
        ("SELECT * FROM nothing", f"{notice}\nThere is no topic nothing. SHOW TOPICS; lists them."),
    ]
    home = Path(suite.folder("sql-default-ports"))
    home.mkdir()
    words = [*apart, "sh", "-c", script, suite.tool("ottla"), *(query for query, _ in cases)]
    said = sh(*words, env={"HOME": str(home), "PATH": os.environ["PATH"]})
    lines = [line.split(" Declare it")[0] for line in said.splitlines()]
    assert lines == [*(line for _, text in cases for line in text.splitlines()), "web-orders does not exist."], said


def sql_clients(suite: Suite) -> None:
    suite.test("sql-default-ports", partial(default_ports, suite))
    for kind in (Ottla, Apache):
        name = f"sql-python-on-{kind.__name__.lower()}"
        suite.test(name, partial(session, suite, kind, name))
