"""Runs MariaDB (from Debian) or MySQL (from conda-forge) on loopback, in a directory of its own."""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
from pathlib import Path

from .processes import free_port, sh, wait_for
from .suite import Suite, made_once

#: The programs alone. The package mariadb-server would start a system service.
PACKAGES = ["mariadb-server-core", "mariadb-client-core"]
MYSQL_VERSION = "8.4.2"
#: This user may do everything, and connects over TCP.
USER, PASSWORD = "ottla", "ottla-secret"
ESCAPES = {"n": "\n", "t": "\t", "0": "\0"}


@made_once
def install_mariadb(suite: Suite) -> str:
    """Installs MariaDB, if this is root on Debian, and returns the server's program."""
    if shutil.which("apt-get") and not os.geteuid():
        listed = subprocess.run(["dpkg", "-s", *PACKAGES], capture_output=True, check=False)
        if listed.returncode:
            suite.system_packages()
            quiet = {**os.environ, "DEBIAN_FRONTEND": "noninteractive"}
            sh("apt-get", "install", "-y", "-q", "--no-install-recommends", *PACKAGES, env=quiet)
    server = shutil.which("mariadbd") or "/usr/sbin/mariadbd"
    suite.need(server, "mariadb", "mariadb-install-db")
    return server


@made_once
def install_mysql(suite: Suite) -> Path:
    """Installs MySQL into the cache, and returns the directory of its programs."""
    folder = Path(suite.cache, f"mysql-{MYSQL_VERSION}")
    if not (folder / ".complete").exists():
        suite.need("micromamba")
        shutil.rmtree(folder, ignore_errors=True)
        packages = [f"mysql-{part}={MYSQL_VERSION}" for part in ("server", "client")]
        sh("micromamba", "create", "-y", "-q", "-p", folder, "-c", "conda-forge", *packages)
        (folder / ".complete").touch()
    return folder / "bin"


class Server:
    """A server that writes a binlog of rows. `options` are added to its command line."""

    #: The word in a JDBC URL, and in the names of tests.
    kind: str
    program: str
    client: str

    def __init__(self, suite: Suite, name: str, *options: str, port: int | None = None) -> None:
        self.suite, self.dir, self.port = suite, Path(suite.folder(name)), port or free_port()
        self.user, self.password, self.options = USER, PASSWORD, list(options)
        self.dir.mkdir()
        self.common = ["--no-defaults", f"--datadir={self.dir}/data", f"--tmpdir={self.dir}"]
        self.common += ["--innodb-buffer-pool-size=32M", "--innodb-flush-log-at-trx-commit=2"]
        self.common += [] if os.geteuid() else ["--user=root"]
        self.initialize()
        self.start()
        self.sql(
            f"SET sql_log_bin = 0; CREATE USER {USER}@'127.0.0.1' IDENTIFIED BY '{PASSWORD}';"
            f"GRANT ALL ON *.* TO {USER}@'127.0.0.1'"
        )

    def initialize(self) -> None:
        """Installs the programs, and makes the data directory."""
        raise NotImplementedError

    def start(self) -> None:
        words = [self.program, *self.common, f"--port={self.port}", "--bind-address=127.0.0.1"]
        words += [f"--socket={self.dir}/socket", f"--pid-file={self.dir}/pid", "--server-id=1"]
        words += ["--log-bin=binlog", "--binlog-format=ROW", "--sync-binlog=0"]
        words += ["--skip-name-resolve", "--performance-schema=OFF", "--loose-mysqlx=OFF"]
        self.process = self.suite.start([*words, *self.options], f"{self.dir}/server.log")
        wait_for(self.answers, self.kind, 120)

    def answers(self) -> bool:
        assert self.process.poll() is None, (self.dir / "server.log").read_text()[-1500:]
        if not (self.dir / "socket").exists():
            return False
        done = subprocess.run(self.shell(), input=b"SELECT 1", capture_output=True, check=False)
        return not done.returncode

    def stop(self) -> None:
        self.process.terminate()
        self.process.wait(120)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()
        (self.dir / "socket").unlink(missing_ok=True)

    def restart(self) -> None:
        self.stop()
        self.start()

    def freeze(self) -> None:
        """Makes the server hang, with its connections open."""
        self.process.send_signal(signal.SIGSTOP)

    def thaw(self) -> None:
        self.process.send_signal(signal.SIGCONT)

    def url(self, database: str) -> str:
        return f"jdbc:{self.kind}://127.0.0.1:{self.port}/{database}"

    def shell(self, database: str = "") -> list[str]:
        """Returns the command of a client that runs its input as the administrator."""
        words = [self.client, "--no-defaults", f"--socket={self.dir}/socket", "--user=root"]
        words += ["--batch", "--skip-column-names", "--default-character-set=utf8mb4", "--comments"]
        return [*words, "--max-allowed-packet=1G", *([database] if database else [])]

    def sql(self, statements: str, database: str = "") -> list[list[str | None]]:
        """Runs statements in one session, and returns the rows of their results as text."""
        lines = sh(*self.shell(database), input=statements.encode()).split("\n")[:-1]
        return [[unescaped(field) for field in line.split("\t")] for line in lines]


def unescaped(field: str) -> str | None:
    if field == "NULL":
        return None
    parts = field.split("\\\\")
    for letter, character in ESCAPES.items():
        parts = [part.replace(f"\\{letter}", character) for part in parts]
    return "\\".join(parts)


class MariaDb(Server):
    kind = "mariadb"

    def initialize(self) -> None:
        self.program, self.client = install_mariadb(self.suite), "mariadb"
        self.common += ["--innodb-log-file-size=16M"]
        root = "--auth-root-authentication-method=normal"
        sh("mariadb-install-db", *self.common, root, "--skip-test-db", "--skip-name-resolve")


class MySql(Server):
    kind = "mysql"

    def initialize(self) -> None:
        folder = install_mysql(self.suite)
        self.program, self.client = str(folder / "mysqld"), str(folder / "mysql")
        self.common += ["--innodb-redo-log-capacity=32M"]
        sh(self.program, *self.common, "--initialize-insecure")
