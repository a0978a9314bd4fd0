"""Runs Debian's Redis on loopback, in a directory of its own."""

from __future__ import annotations

import os
import shutil
import signal
from pathlib import Path

from .processes import connects, free_port, sh, wait_for
from .suite import Suite, made_once

PASSWORD = "redis-secret"


@made_once
def install_redis(suite: Suite) -> str:
    """Installs Redis, if this is root on Debian, and returns a program that can be its server.

    The package redis-server would start a system service. It has only a link to a program of
    redis-tools, which is the server under any other name than its own.
    """
    if not shutil.which("redis-check-rdb") and shutil.which("apt-get") and not os.geteuid():
        suite.system_packages()
        quiet = {**os.environ, "DEBIAN_FRONTEND": "noninteractive"}
        sh("apt-get", "install", "-y", "-q", "--no-install-recommends", "redis-tools", env=quiet)
    suite.need("redis-cli", "redis-check-rdb")
    return str(shutil.which("redis-check-rdb"))


class Redis:
    """A server with a password, which keeps its data. `options` are added to its command line."""

    def __init__(self, suite: Suite, name: str, *options: str) -> None:
        self.suite, self.dir, self.port = suite, Path(suite.folder(name)), free_port()
        self.password, self.options = PASSWORD, list(options)
        program = install_redis(suite)
        self.dir.mkdir()
        (self.dir / "redis-server").symlink_to(program)
        self.start()

    def start(self) -> None:
        words = [str(self.dir / "redis-server"), "--bind", "127.0.0.1", "--port", str(self.port)]
        words += ["--dir", str(self.dir), "--appendonly", "yes", "--requirepass", PASSWORD]
        self.process = self.suite.start([*words, *self.options], f"{self.dir}/redis.log")
        wait_for(lambda: connects(self.port) and self.call("PING") == ["PONG"], "Redis")

    def stop(self) -> None:
        self.process.terminate()
        self.process.wait(60)

    def freeze(self) -> None:
        """Makes the server hang, with its connections open."""
        self.process.send_signal(signal.SIGSTOP)

    def thaw(self) -> None:
        self.process.send_signal(signal.SIGCONT)

    def call(self, *words: str, database: int = 0) -> list[str]:
        """Runs a command, and returns the words of its reply."""
        client = ["redis-cli", "-h", "127.0.0.1", "-p", str(self.port), "-n", str(database)]
        return sh(*client, *words, env=os.environ | {"REDISCLI_AUTH": PASSWORD}).split()
