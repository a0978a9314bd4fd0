"""Makes hosts out of namespaces, with their files in the working directory.

Each host has its own name, address, processes, /mnt and /tmp. All see the same /opt, which has
ottla in kafka-dev and Apache's releases beside it. A bridge joins them with the driver, whose own
network has no other device, so no route leads out.
"""

from __future__ import annotations

import os
import shutil
import socket
import subprocess
from dataclasses import dataclass
from pathlib import Path

UNSHARE = ["unshare", "--net", "--mount", "--pid", "--uts", "--fork", "--mount-proc", "--kill-child"]
NETWORK = "10.77.0"
# Some services remove /mnt/*, which spares names with a dot.
HOME = "/mnt/.home"
PATH = "/opt/shims:/usr/sbin:/usr/bin:/sbin:/bin"
# The first process of a host. It ignores SIGCHLD, so that the kernel reaps the host's daemons.
INIT = """
echo "$0" > /proc/sys/kernel/hostname
mount --no-canonicalize --rbind opt /opt
mount --no-canonicalize --bind "$0" /mnt
mount --bind /mnt/.tmp /tmp
echo ready
exec env --ignore-signal=CHLD sleep infinity
"""


@dataclass(frozen=True)
class Host:
    """A running host."""

    name: str
    address: str
    #: The id of its first process, as the driver sees it.
    init: int

    def command(self, *words: str) -> list[str]:
        """Returns the command line that runs a program on this host."""
        return ["nsenter", f"--target={self.init}", "--net", "--mount", "--pid", "--uts", f"--wdns={HOME}", *words]

    def path(self, path: str) -> Path:
        """Returns where the driver finds a file of this host."""
        return Path(f"/proc/{self.init}/root{os.path.join(HOME, path)}")

    def is_idle(self) -> bool:
        """Returns whether only its first process runs."""
        return sum(name.isdigit() for name in os.listdir(self.path("/proc"))) == 1


def start(count: int, program: Path, releases: list[Path]) -> list[Host]:
    """Starts hosts, which end with this process."""
    if os.getpid() != 1 or Path("/proc/net/route").read_text().count("\n") > 1:
        raise RuntimeError("this changes mounts and the network, so it needs the namespaces that `run` makes")
    place_ottla(program)
    place_releases(releases)
    addresses = {f"host{number}": f"{NETWORK}.{number}" for number in range(1, count + 1)}
    names = {f"localhost {socket.gethostname()}": "127.0.0.1", **addresses}
    Path("hosts").write_text("".join(f"{address} {name}\n" for name, address in names.items()))
    Path("nsswitch.conf").write_text("hosts: files\n")
    for file in ("hosts", "nsswitch.conf"):
        bind(Path(file), Path("/etc", file))
    ip([], "link set lo up", "link add br0 up type bridge", f"address add {NETWORK}.254/24 dev br0")
    return [start_host(name, address) for name, address in addresses.items()]


def start_host(name: str, address: str) -> Host:
    """Starts one host, and connects it to the bridge."""
    for folder in (".home", ".tmp"):
        Path(name, folder).mkdir(parents=True)
    outer = subprocess.Popen([*UNSHARE, "sh", "-ec", INIT, name], stdout=subprocess.PIPE)
    if not (outer.stdout and outer.stdout.readline()):
        raise RuntimeError(f"{name} has not started")
    host = Host(name, address, int(subprocess.check_output(["pgrep", "--parent", str(outer.pid)])))
    ip([], f"link add {name} master br0 up type veth peer name eth0 netns {host.init}")
    ip(host.command(), "link set lo up", f"address add {address}/24 dev eth0", "link set eth0 up")
    return host


def place_ottla(program: Path) -> None:
    """Gives the hosts ottla under the names of Kafka's scripts, and the stand-ins for Java."""
    shutil.copytree(Path(__file__).with_name("shims"), "opt/shims")
    Path("opt/shims/jps").symlink_to("jcmd")
    native, scripts = Path("opt/ottla"), Path("opt/kafka-dev/bin")
    for folder in (native, scripts):
        folder.mkdir(parents=True)
    (native / "ottla").touch()
    bind(program, native / "ottla")
    subprocess.run([program, "links", scripts], capture_output=True, check=True)
    # The hosts may not see the path that these links have.
    for link in list(scripts.iterdir()):
        link.unlink()
        link.symlink_to("/opt/ottla/ottla")
    (scripts / "kafka-run-class.sh").rename(native / "kafka-run-class.sh")
    (scripts / "kafka-run-class.sh").symlink_to("/opt/shims/run-class")
    # Tests look for the jar with LocalTieredStorage, which is built into ottla.
    jars = Path("opt/kafka-dev/core/build/dependant-testlibs")
    jars.mkdir(parents=True)
    (jars / "kafka-storage-dev-test-fixtures.jar").touch()


def place_releases(releases: list[Path]) -> None:
    """Gives the hosts these folders of jars, each with its scripts, and a JVM for them."""
    if releases and (java := shutil.which("java")):
        Path("opt/java").mkdir()
        bind(Path(java).resolve().parent.parent, Path("opt/java"))
    for jars in releases:
        home = Path("opt", jars.name)
        for folder in ("bin", "libs"):
            (home / folder).mkdir(parents=True)
        bind(jars, home / "libs")
        for script in [*os.listdir("opt/kafka-dev/bin"), "zookeeper-server-start.sh"]:
            (home / "bin" / script).symlink_to("/opt/shims/apache")


def bind(source: Path, target: Path) -> None:
    """Shows a file or a folder at another place, where nothing can change it."""
    subprocess.check_call(["mount", "--bind", "--read-only", source, target])


def ip(prefix: list[str], *commands: str) -> None:
    """Changes the driver's network, or that of the host which the prefix enters."""
    subprocess.run([*prefix, "ip", "-batch", "-"], input="\n".join(commands), text=True, check=True)
