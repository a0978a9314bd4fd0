"""Runs the folders of the three-machine cluster as three processes, in isolated namespaces.

The run measures the nodes and not their machines, so it needs neither systemd nor cgroup v1.
"""

import os
import re
import subprocess
from pathlib import Path

from harness import HERE, Skip, Suite, sh
from operations.desk import Desk

UNSHARE = ["unshare", "--net", "--mount", "--pid", "--fork", "--mount-proc", "--kill-child"]


class Site(Desk):
    """Each node has a name for its own loopback address, and a directory in the place of its root."""

    def __init__(self, suite: Suite) -> None:
        super().__init__(suite)
        self.bucket = self.home / "bucket"
        self.bucket.mkdir()
        #: The name of each node by its process id.
        self.nodes: dict[int, str] = {}
        names = "".join(f"127.0.0.1{id} kafka-{id}\n" for id in (1, 2, 3))
        (self.home / "hosts").write_text(f"127.0.0.1 localhost\n{names}")
        sh("mount", "--bind", self.home / "hosts", "/etc/hosts")
        sh("ip", "link", "set", "lo", "up")

    def start(self, host: str) -> None:
        root, folder = self.home / host, self.home / "cluster/nodes" / host
        (root / "tmp").mkdir(parents=True)
        text = (folder / "server.properties").read_text()
        text = text.replace("/etc/ottla", str(folder)).replace("/var/lib/ottla", f"{root}/var/lib/ottla")
        text = re.sub(r"(?:(?<=//)|(?<==)|0\.0\.0\.0)(?=:\d{4})", host, text)
        (root / "server.properties").write_text(text)

        variables = self.variables | {"XDG_STATE_HOME": f"{root}/var/lib/ottla-state", "TMPDIR": f"{root}/tmp"}
        words = [self.suite.tool("ottla"), "serve", "--config", str(root / "server.properties")]
        self.nodes[self.suite.start(words, str(self.logs / f"{host}.log"), variables).pid] = host


def in_namespaces(suite: Suite, python: str, *arguments: str | Path) -> None:
    """Runs a script as the administrator's machine."""
    suite.need("unshare", "ip")
    if os.geteuid() or subprocess.run([*UNSHARE, "true"], capture_output=True, check=False).returncode:
        raise Skip("network namespaces need root")

    # The shell is the first process, which collects the nodes when they exit.
    words = [*UNSHARE, "bash", "-c", '"$@"; exit $?', "init", python, "-B", *arguments]
    process = subprocess.Popen(words, env={**os.environ, "PYTHONPATH": HERE})
    try:
        assert process.wait() == 0, "see the error above"
    finally:
        process.kill()
