"""Runs OpenSearch on loopback, with a small heap and a directory of its own."""

from __future__ import annotations

import json
import os
import shutil
import signal
from pathlib import Path
from typing import Any

from .processes import connects, free_port, sh, wait_for
from .suite import Suite, made_once
from .web import Request, fetch

VERSION = "3.5.0"
NOBODY = 65534


@made_once
def install_opensearch(suite: Suite) -> Path:
    """Installs OpenSearch and its Java into the cache, and returns that directory."""
    folder = Path(suite.cache, f"opensearch-{VERSION}")
    if not (folder / ".complete").exists():
        suite.need("micromamba")
        shutil.rmtree(folder, ignore_errors=True)
        package = f"opensearch={VERSION}"
        sh("micromamba", "create", "-y", "-q", "-p", folder, "-c", "conda-forge", package)
        (folder / ".complete").touch()
    return folder


class OpenSearch:
    """One node without logins. `settings` are lines of opensearch.yml."""

    def __init__(self, suite: Suite, name: str, *settings: str) -> None:
        installed, self.dir = install_opensearch(suite), Path(suite.folder(name))
        self.port = free_port()
        self.url = f"http://127.0.0.1:{self.port}"
        home, config = self.dir / "home", self.dir / "home/config"
        # The server writes into its home. Of the modules, the tests need only the one for HTTP.
        for part in ("agent", "bin", "config", "lib", "modules/transport-netty4"):
            shutil.copytree(installed / "libexec/opensearch" / part, home / part)
        for part in ("logs", "plugins", "tmp"):
            (home / part).mkdir()
        lines = ["discovery.type: single-node", "network.host: 127.0.0.1"]
        lines += [f"http.port: {self.port}", f"transport.port: {self.port + 1}"]
        lines += ["cluster.routing.allocation.disk.threshold_enabled: false", *settings]
        (config / "opensearch.yml").write_text("\n".join(lines))
        java, as_owner = installed / "lib/jvm", []
        # It refuses to run as root, and another user cannot read root's cache.
        if not os.geteuid():
            java = shutil.copytree(java, home / "jvm")
            as_owner = ["setpriv", f"--reuid={NOBODY}", f"--regid={NOBODY}", "--clear-groups"]
            os.chmod(suite.work, 0o711)
            sh("chown", "-R", f"{NOBODY}:{NOBODY}", self.dir)
        env = os.environ | {
            "OPENSEARCH_JAVA_HOME": str(java),
            "OPENSEARCH_JAVA_OPTS": "-Xms384m -Xmx384m -XX:TieredStopAtLevel=1",
            "OPENSEARCH_TMPDIR": str(home / "tmp"),
        }
        words = [*as_owner, "env", "-C", str(home), str(home / "bin/opensearch")]
        self.process = suite.start(words, f"{self.dir}.log", env)
        wait_for(lambda: self.process.poll() is not None or connects(self.port), name, 600, 0.2)
        assert self.process.poll() is None, Path(f"{self.dir}.log").read_text()[-1500:]
        self.call("GET", "/_cluster/health?wait_for_status=yellow&timeout=100s")

    def call(self, method: str, path: str, body: object = None) -> Any:
        data = b"" if body is None else json.dumps(body).encode()
        request = Request(method, path, {"Content-Type": "application/json"}, data)
        return json.loads(fetch(self.port, request).body)

    def documents(self, index: str) -> dict[str, Any]:
        """Returns up to 10,000 documents by their ids."""
        self.call("POST", f"/{index}/_refresh")
        found = self.call("GET", f"/{index}/_search?size=10000").get("hits", {"hits": []})
        return {hit["_id"]: hit["_source"] for hit in found["hits"]}

    def freeze(self, is_frozen: bool) -> None:
        self.process.send_signal(signal.SIGSTOP if is_frozen else signal.SIGCONT)

    def stop(self) -> None:
        self.process.kill()
        self.process.wait(60)
