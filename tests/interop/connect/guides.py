"""Runs the commands of docs/connect/first-steps.md and src/guide/connector.md as they stand there. Only the ports differ."""

import json
import os
import re
from functools import partial
from pathlib import Path

from harness import ROOT, Ottla, free_port, sh, wait_for
from harness.opensearch import OpenSearch
from harness.postgres import PASSWORD, Postgres
from harness.processes import connects


class Page:
    def __init__(self, suite, name, replacements):
        text = Path(ROOT, "docs", name).read_text()
        for old, new in replacements.items():
            assert old in text, old
            text = text.replace(old, new)
        self.blocks = re.findall(r"```sh\n(.*?)```", text, re.DOTALL)
        self.dir, self.port = Path(suite.folder(Path(name).stem)), free_port()
        self.dir.mkdir()
        self.env = os.environ | {"KAFKA_CONNECT_URL": f"localhost:{self.port}"}
        self.env |= {f"XDG_{kind}_HOME": str(self.dir) for kind in ("DATA", "CONFIG", "STATE")}
        self.env["PATH"] = f"{Path(suite.tool('ottla')).parent}:{os.environ['PATH']}"

    def run(self, number):
        """Runs a block in a shell that has the variables of the blocks before it."""
        exports = [line for block in self.blocks[:number] for line in block.splitlines() if line.startswith("export ")]
        return sh("bash", "-e", "-c", "\n".join([*exports, self.blocks[number]]), cwd=self.dir, env=self.env)


def first_pipeline(suite):
    postgres, search = Postgres(suite, "guide-postgres"), OpenSearch(suite, "guide-search")
    try:
        page = Page(suite, "connect/first-steps.md", {"5432": str(postgres.port), "9200": str(search.port), "=secret": f"={PASSWORD}"})
        assert len(page.blocks) == 6, "the page has a block that this test does not know"
        broker = f"localhost:{free_port()}"
        page.env["KAFKA_BOOTSTRAP_SERVERS"] = broker
        serve = f"exec {page.blocks[0].strip()}={page.port} --listen {broker}"
        suite.start(["bash", "-c", serve], f"{page.dir}.log", page.env)
        wait_for(lambda: "connect ready" in Path(f"{page.dir}.log").read_text(), "the worker")
        for number in (1, 2):
            page.run(number)

        def titles():
            hits = json.JSONDecoder().raw_decode(page.run(4))[0].get("hits", {"hits": []})["hits"]
            return sorted(hit["_source"]["title"] for hit in hits)

        wait_for(lambda: titles() == ["The Castle", "The Trial"], "the rows in the index")
        page.run(3)
        wait_for(lambda: titles() == ["Amerika", "The Trial"], "the changes in the index")
        assert page.run(4).count("RUNNING") == 2
        page.run(5)
        assert postgres.rows("SELECT * FROM pg_replication_slots") == []
    finally:
        search.stop()
        postgres.stop()


def own_connector(suite):
    broker, page = Ottla(suite, "guide-broker"), Page(suite, "../src/guide/connector.md", {})
    words = [suite.example("own_connector"), "--bootstrap-server", broker.bootstrap, "--port", str(page.port)]
    worker = suite.start(words, f"{page.dir}.log", page.env)
    wait_for(lambda: connects(page.port) and "ready" in Path(f"{page.dir}.log").read_text(), "the worker")
    page.run(0)
    even = page.dir / "latest/even"
    wait_for(lambda: even.exists() and int(even.read_text() or 0) >= 4, "the numbers")
    worker.terminate()
    assert worker.wait(60) == 0
    broker.stop()


def connect_guides(suite):
    suite.test("connect-guide-own-connector", partial(own_connector, suite))
    suite.test("connect-guide-first-pipeline", partial(first_pipeline, suite))
