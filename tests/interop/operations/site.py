"""Real machines with systemd, sshd and apt, which tests/machines/with-machines provides.

A test runs its own file again under that script, beside the machines.
"""

import contextlib
import os
import shlex
import socket
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness import HERE, ROOT, Options, Skip, Suite, made_once, sh

from operations.desk import Desk, retry

WITH_MACHINES = os.path.join(ROOT, "tests/machines/with-machines")
#: Names a directory with the deb and the tar to test. Without it, the tests build them.
PACKAGES_VARIABLE = "OTTLA_PACKAGES"
INSTALL_PACKAGE = "DEBIAN_FRONTEND=noninteractive apt-get install -y"


def step(text):
    print(f"        three-machines: {time.strftime('%T')} {text}", flush=True)


class Site(Desk):
    """The administrator's machine, and the machines that it reaches."""

    def __init__(self, suite):
        super().__init__(suite)
        self.lab = Path(os.environ["LAB"])
        #: The numbers of the machines that run.
        self.machines = set()
        # `machine` is the script under another name, and reads its variables.
        self.variables |= {name: os.environ[name] for name in ("LAB", "PACKAGES", "ROOT_SIZE", "DISK_SIZE")}
        for name, pattern in {"ottla.deb": "ottla_*.deb", "ottla.tar.gz": "ottla-*.tar.gz"}.items():
            [package] = Path(os.environ[PACKAGES_VARIABLE]).glob(pattern)
            (self.home / name).symlink_to(package)

    def on(self, id, command):
        """Runs a shell command on a machine as root."""
        return self.ask(f"machine run kafka-{id} sh -ec {shlex.quote(command)}")

    def at_once(self, commands):
        with ThreadPoolExecutor(8) as pool:
            list(pool.map(self.ask, commands))

    def file(self, id, path):
        return self.lab / f"kafka-{id}/root{path}"

    def start(self, *ids):
        for id in ids:
            self.ask(f"machine start kafka-{id}")
        for id in ids:
            self.ask(f"machine wait kafka-{id}")
            self.machines.add(id)

    def boot(self, id):
        """Switches on an empty machine, whose data disk is mounted at /var/lib/ottla."""
        self.start(id)
        entry = "/media/disk /var/lib/ottla none bind 0 0"
        self.on(id, f"echo {entry} > /etc/fstab; mkdir /var/lib/ottla; mount -a; systemctl daemon-reload")

    def reboot(self, *ids):
        def boot_id(id):
            return self.on(id, "cat /proc/sys/kernel/random/boot_id")

        def expect_booted(id):
            assert boot_id(id) != before[id]

        before = {id: boot_id(id) for id in ids}
        self.at_once(f"machine run kafka-{id} systemctl --no-block start reboot.target" for id in ids)
        for id in ids:
            retry(lambda id=id: expect_booted(id), f"the reboot of kafka-{id}", 300)
            self.ask(f"machine wait kafka-{id}")

    def cut(self, *ids):
        """Cuts the power. The disks lose what was not written back."""
        for id in ids:
            self.save_journal(id)
        self.at_once(f"machine cut kafka-{id}" for id in ids)
        self.machines -= set(ids)

    def lose(self, id):
        self.cut(id)
        self.ask(f"machine wipe kafka-{id}")

    def set_names(self, text):
        (self.lab / "hosts").write_text(text)
        self.ask('kill -HUP "$(cat "$LAB/dns.pid")"')

    def add_name(self, id, name):
        address = socket.gethostbyname(f"kafka-{id}")
        self.set_names((self.lab / "hosts").read_text() + f"{address} {name}\n")

    @contextlib.contextmanager
    def without_dns(self):
        names = (self.lab / "hosts").read_text()
        self.set_names("")
        yield
        self.set_names(names)

    def unit(self, id, name, unit="ottla"):
        """Returns a property of a unit."""
        return self.on(id, f"systemctl show --property {name} --value {unit}").strip()

    def log(self, id):
        return self.on(id, "journalctl --boot --unit ottla --output cat")

    def save_journal(self, id):
        self.ask(f"machine run kafka-{id} journalctl --output short-precise >> {self.logs}/kafka-{id}.log")


@made_once
def packages(suite):
    if given := os.environ.get(PACKAGES_VARIABLE):
        return os.path.abspath(given)

    suite.need("cargo", "dpkg-deb")
    folder = suite.folder("packages")
    variables = {"OUT": folder, "PROGRAM": os.path.realpath(suite.tool("ottla"))}
    variables |= {"DPKG_DEB_COMPRESSOR_TYPE": "gzip", "DPKG_DEB_COMPRESSOR_LEVEL": "1"}
    sh(os.path.join(ROOT, "packaging/build"), "deb", "tar", env=os.environ | variables, timeout=1800)
    return folder


@made_once
def need_machines(suite):
    """Builds the machines' base system, or skips the test if this machine cannot run them."""
    done = subprocess.run([WITH_MACHINES, "true"], env=without_machines(), capture_output=True, text=True, check=False)
    if "with-machines: needs " in done.stderr:
        raise Skip(done.stderr.strip())
    assert done.returncode == 0, done.stderr


def without_machines():
    """Returns the script's variables. The tests start their machines themselves."""
    inherited = {name: value for name, value in os.environ.items() if name != "PACKAGES"}
    return inherited | {"MACHINES": "", "ROOT_SIZE": "4G"}


def beside_machines(suite, script):
    """Runs a script that calls `follow`. It has no network, so install its programs first."""
    variables = {"PYTHONPATH": HERE, "INTEROP_CACHE": suite.cache, PACKAGES_VARIABLE: packages(suite)}
    words = [WITH_MACHINES, suite.python(), "-B", "-m", script, suite.bin, suite.folder(suite.running.test)]
    process = subprocess.Popen(words, env=without_machines() | variables, stdin=subprocess.DEVNULL)
    suite.processes.append(process)
    assert process.wait() == 0, "see the error above"


def follow(procedure, kind=Site):
    """The main function of a script beside the machines. All other processes end with it."""
    assert os.path.exists("/run/with-machines"), "run this through tests/interop/run"
    os.umask(0o022)
    site = kind(Suite(Options(bin=sys.argv[1], work=sys.argv[2])))
    step(f"the logs are in {site.logs}")
    try:
        procedure(site)
    finally:
        for id in site.machines:
            with contextlib.suppress(AssertionError):
                site.save_journal(id)
