"""Runs programs, finds ports for them on loopback, and waits."""

import os
import random
import socket
import subprocess
import time
from collections.abc import Callable
from typing import Any
from xml.etree import ElementTree

#: The directory tests/interop.
HERE = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
ROOT = os.path.dirname(os.path.dirname(HERE))
#: The script that runs Apache Kafka's broker and tools.
KAFKA = os.path.join(HERE, "kafka")
#: The release that the script runs unless a test names one.
KAFKA_VERSION = os.environ.get("KAFKA_VERSION") or ElementTree.parse(f"{HERE}/pom.xml").findtext(
    ".//{*}kafka", ""
)
#: The releases from and to which a cluster can change, oldest first.
KAFKA_VERSIONS = ("4.3.0", "4.4.0")

given_ports: set[int] = set()


def sh(*words: str | os.PathLike[str], **options: Any) -> str:
    """Runs a program to its end and returns its output. A failure shows its last error output."""
    options = {"timeout": 600, "stdout": subprocess.PIPE, **options}
    done = subprocess.run(words, stderr=subprocess.PIPE, check=False, **options)
    if done.returncode:
        errors = done.stderr.decode(errors="replace")[-1500:]
        raise AssertionError(f"{' '.join(map(str, words))}: exit {done.returncode}\n{errors}")
    return str((done.stdout or b"").decode(errors="replace"))


def free_port() -> int:
    """Returns a port that is free, as is the next one.

    It lies below the ports of outgoing connections and is given out only once, so it is still free
    when its broker restarts.
    """
    while True:
        port = random.randrange(10_000, 32_000, 2)
        if port in given_ports:
            continue
        given_ports.add(port)
        with socket.socket() as first, socket.socket() as second:
            try:
                first.bind(("127.0.0.1", port))
                second.bind(("127.0.0.1", port + 1))
            except OSError:
                continue
            return port


def wait_for(
    condition: Callable[[], object], what: str, seconds: float = 60, pause: float = 0.002
) -> None:
    end = time.time() + seconds
    while not condition():
        if time.time() > end:
            raise AssertionError(f"waited {seconds} s for {what}")
        time.sleep(pause)


def connects(port: int) -> bool:
    try:
        socket.create_connection(("127.0.0.1", port), 1).close()
    except OSError:
        return False
    return True
