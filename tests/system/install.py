"""Installs what the suite needs: ducktape, Debian's programs, and Apache's older releases."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

CACHE = Path.home() / ".cache/ottla-system"
POM = Path(__file__).with_name("pom.xml")
#: Each program with its package in Debian.
PROGRAMS = {
    "ip": "iproute2",
    "iptables": "iptables",
    "kadmin.local": "krb5-admin-server",
    "krb5kdc": "krb5-kdc",
    "nc": "netcat-openbsd",
    "ps": "procps",
}
JAVA = {"java": "default-jre-headless", "mvn": "maven"}
#: What ducktape and the suite import. The suite's distutils is in setuptools.
IMPORTED = "boto3 cryptography jinja2 paramiko psutil pycryptodome pywinrm pyyaml pyzmq requests setuptools"


def programs(wanted: dict[str, str] = PROGRAMS) -> None:
    """Installs those of these programs that are missing."""
    missing = [program for program in wanted if not shutil.which(program)]
    if not missing:
        return
    if not shutil.which("apt-get"):
        raise FileNotFoundError(f"install these programs first: {' '.join(missing)}")
    subprocess.check_call(["apt-get", "update", "-qq"])
    subprocess.check_call(
        ["apt-get", "install", "-qq", "-y", "--no-install-recommends", *(wanted[program] for program in missing)],
        env={**os.environ, "DEBIAN_FRONTEND": "noninteractive"},
    )


def ducktape(tests: Path) -> Path:
    """Returns a Python that has the ducktape for which these tests are written."""
    pinned = re.search(r"ducktape==([\d.]+)", (tests / "setup.py").read_text())
    if not pinned:
        raise FileNotFoundError(f"{tests}/setup.py names no version of ducktape; use a checkout of Kafka 4.3 or later")
    home = CACHE / f"ducktape-{pinned[1]}"
    if not (home / "complete").exists():
        subprocess.check_call([sys.executable, "-m", "venv", home])
        install = [str(home / "bin/pip"), "install", "-q", "--disable-pip-version-check"]
        # ducktape pins versions that have no build for this Python.
        subprocess.check_call([*install, "--no-deps", pinned[0]])
        subprocess.check_call([*install, "--no-warn-conflicts", *IMPORTED.split()])
        (home / "complete").touch()
    return home / "bin/python"


def release(version: str) -> None:
    """Fetches the jars of a release of Apache Kafka from Maven Central."""
    programs(JAVA)
    home = CACHE / f"kafka-{version}"
    complete = home / POM.name
    if complete.exists() and complete.read_text() == POM.read_text():
        return
    print(f"fetching Apache Kafka {version}", flush=True)
    shutil.rmtree(home, ignore_errors=True)
    command = ["mvn", "-q", "-B", "-f", str(POM), "dependency:copy-dependencies"]
    if [int(number) for number in version.split(".")] < [2, 4]:
        command.append("-Pbefore-2.4")
    subprocess.check_call([*command, f"-Dkafka={version}", f"-DoutputDirectory={home}"])
    shutil.copy(POM, complete)
