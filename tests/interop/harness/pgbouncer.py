"""Runs Debian's PgBouncer in transaction mode, in front of a PostgreSQL of the harness."""

from __future__ import annotations

import os
import shutil
import subprocess
from pathlib import Path

from .postgres import Postgres
from .processes import free_port, sh, wait_for
from .suite import Suite, made_once


@made_once
def install_pgbouncer(suite: Suite) -> str:
    """Unpacks the package, because installing it would start a service. Returns the program."""
    folder = Path(suite.cache, "pgbouncer")
    program = folder / "usr/sbin/pgbouncer"
    if not program.exists() and shutil.which("apt-get") and not os.geteuid():
        suite.system_packages()
        folder.mkdir(exist_ok=True)
        sh("apt-get", "download", "pgbouncer", cwd=folder)
        package = max(folder.glob("*.deb"))
        needed = sh("dpkg-deb", "--field", package, "Depends").split(",")
        libraries = [it.split()[0] for it in needed if it.strip().startswith("lib")]
        sh("apt-get", "install", "-y", "-q", "--no-upgrade", *libraries)
        sh("dpkg-deb", "--extract", package, folder)
    found = str(program) if program.exists() else shutil.which("pgbouncer") or "/usr/sbin/pgbouncer"
    suite.need(found)
    return found


class PgBouncer:
    """All clients of a database share one server connection, and so any state that is left on it."""

    def __init__(self, suite: Suite, server: Postgres) -> None:
        self.server, self.port = server, free_port()
        users = server.write("pool-users", f'"{server.user}" "{server.password}"\n')
        lines = ["[databases]", f"* = host=127.0.0.1 port={server.port}", "[pgbouncer]"]
        lines += ["listen_addr=127.0.0.1", f"listen_port={self.port}", "unix_socket_dir="]
        lines += [f"auth_file={users}", "pool_mode=transaction", "default_pool_size=1"]
        lines += ["user=nobody"] if server.as_owner else []
        words = [install_pgbouncer(suite), server.write("pool.ini", "\n".join(lines) + "\n")]
        self.process = suite.start(words, str(server.dir / "pool.log"))
        ask = [*self.psql("postgres"), "-c", "SELECT"]
        wait_for(
            lambda: not subprocess.run(ask, capture_output=True, check=False).returncode,
            "PgBouncer",
        )

    def redirect(self, url: str) -> str:
        return url.replace(f":{self.server.port}/", f":{self.port}/")

    def psql(self, database: str) -> list[str]:
        return [self.redirect(word) for word in self.server.psql(database)]

    def stop(self) -> None:
        self.process.kill()
        self.process.wait()
