"""Runs Debian's Ceph on loopback: a monitor, an OSD in memory, and the S3 gateway."""

from __future__ import annotations

import os
import shutil
import uuid
from pathlib import Path

from .moto import without_aws
from .processes import connects, free_port, sh, wait_for
from .suite import Suite, made_once

KEY_ID, SECRET = "tester", "ceph-secret"
#: Each package has a program of the same name. None starts a daemon without /etc/ceph/ceph.conf.
PACKAGES = ["ceph-mon", "ceph-osd", "radosgw"]
CONFIG = """[global]
fsid = {fsid}
mon host = v2:127.0.0.1:{monitor_port}
public addr = 127.0.0.1
cluster addr = 127.0.0.1
auth cluster required = none
auth service required = none
auth client required = none
# The gateway defaults to an encrypted connection, which needs keys.
ms mon client mode = crc
run dir = {folder}
crash dir = {folder}
admin socket =
log file = {folder}/$name.log
mon cluster log file = {folder}/cluster.log
mon data = {folder}/mon
mon data avail crit = 0
osd data = {folder}/osd
osd objectstore = memstore
osd pool default size = 1
osd pool default pg num = 1
osd crush chooseleaf type = 0
osd crush update on start = false
osd class update on start = false
rgw data = {folder}
rgw frontends = beast endpoint=127.0.0.1:{port}
rgw thread pool size = 16
"""


@made_once
def install_ceph(suite: Suite) -> None:
    """Installs Ceph, if this is root on Debian."""
    if not all(map(shutil.which, PACKAGES)) and shutil.which("apt-get") and not os.geteuid():
        suite.system_packages()
        quiet = {**os.environ, "DEBIAN_FRONTEND": "noninteractive"}
        sh("apt-get", "install", "-y", "-q", "--no-install-recommends", *PACKAGES, env=quiet)
    suite.need(*PACKAGES, "curl")


class Ceph:
    """One user with the empty bucket `records`."""

    def __init__(self, suite: Suite, name: str) -> None:
        install_ceph(suite)
        folder, port, monitor_port = Path(suite.folder(name)), free_port(), free_port()
        self.url, fsid, osd = f"http://127.0.0.1:{port}", str(uuid.uuid4()), str(uuid.uuid4())
        #: The environment in which `s3://records` means this server.
        self.env = without_aws(str(folder)) | {
            "AWS_ACCESS_KEY_ID": KEY_ID,
            "AWS_SECRET_ACCESS_KEY": SECRET,
            "AWS_ENDPOINT_URL": self.url,
        }
        (folder / "osd").mkdir(parents=True)
        config, monmap, log = folder / "ceph.conf", folder / "monmap", f"{folder}.log"
        config.write_text(CONFIG.format(fsid=fsid, folder=folder, port=port, monitor_port=monitor_port))
        env = self.env | {"CEPH_CONF": str(config)}
        monitor = ["--addv", "a", f"[v2:127.0.0.1:{monitor_port}]"]
        sh("monmaptool", "--create", "--fsid", fsid, *monitor, monmap, env=env)
        sh("ceph-mon", "-i", "a", "--mkfs", "--monmap", monmap, env=env)
        self.processes = [suite.start(["ceph-mon", "-f", "-i", "a"], log, env)]
        sh("ceph", "osd", "new", osd, env=env)
        sh("ceph", "osd", "crush", "add", "osd.0", "1", "root=default", env=env)
        sh("ceph-osd", "-i", "0", "--mkfs", "--osd-uuid", osd, env=env)
        self.processes.append(suite.start(["ceph-osd", "-f", "-i", "0"], log, env))
        user = ["--uid", KEY_ID, "--display-name", KEY_ID, "--access-key", KEY_ID]
        sh("radosgw-admin", "user", "create", *user, "--secret", SECRET, env=env)
        self.processes.append(gateway := suite.start(["radosgw", "-f"], log, env))
        wait_for(lambda: gateway.poll() is not None or connects(port), name, 180, 0.1)
        assert gateway.poll() is None, Path(log).read_text()[-1500:]
        self.call("PUT")

    def call(self, method: str) -> str:
        """Sends a request about the bucket."""
        login = ["--aws-sigv4", "aws:amz:us-east-1:s3", "--user", f"{KEY_ID}:{SECRET}"]
        login += ["-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]
        return sh("curl", "-fsS", *login, "-X", method, f"{self.url}/records")

    def keys(self) -> list[str]:
        return [rest.split("<")[0] for rest in self.call("GET").split("<Key>")[1:]]

    def stop(self) -> None:
        for process in self.processes:
            process.kill()
            process.wait(60)
