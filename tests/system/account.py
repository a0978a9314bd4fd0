"""Lets ducktape reach a host through nsenter, in the place of SSH."""

from __future__ import annotations

import logging
import os
import shutil
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from typing import IO, Any

from ducktape.cluster.linux_remoteaccount import LinuxRemoteAccount
from ducktape.cluster.remoteaccount import RemoteAccountSSHConfig, RemoteCommandError
from hosts import HOME, PATH, Host

# The suite's user is not root, and its tests of failed disks rely on the modes of files.
AS_USER = ["setpriv", "--bounding-set=-dac_override,-dac_read_search"]
# With KAFKA_CLI_COMPAT these know only the feature levels of 4.3, and later suites ask for more.
SETS_LEVELS = ["kafka-features.sh", "kafka-storage.sh"]


class Files:
    """What ducktape asks of SFTP."""

    def __init__(self, host: Host) -> None:
        self.path = host.path

    def get(self, source: str, target: str) -> None:
        shutil.copyfile(self.path(source), target)

    def put(self, source: str, target: str) -> None:
        shutil.copyfile(source, self.path(target))

    def open(self, path: str, mode: str = "r") -> IO[Any]:
        return self.path(path).open(mode)

    def stat(self, path: str) -> os.stat_result:
        return self.path(path).stat()

    def lstat(self, path: str) -> os.stat_result:
        return self.path(path).lstat()

    def listdir(self, path: str) -> list[str]:
        return os.listdir(self.path(path))

    def mkdir(self, path: str, mode: int) -> None:
        self.path(path).mkdir(mode)


class Account(LinuxRemoteAccount):  # type: ignore[misc]
    """Runs commands on a host. A command has no time limit of its own, since its test has one."""

    def __init__(self, host: Host, compat: str) -> None:
        super().__init__(RemoteAccountSSHConfig(host.name, host.name), externally_routable_ip=host.address)
        self.host, self.compat = host, compat

    @property
    def sftp_client(self) -> Files:
        return Files(self.host)

    def ssh(self, cmd: str, allow_fail: bool = False) -> int:
        try:
            self.ssh_output(cmd, combine_stderr=False)
        except RemoteCommandError as error:
            if not allow_fail:
                raise
            return int(error.exit_status)
        return 0

    def ssh_output(self, cmd: str, allow_fail: bool = False, combine_stderr: bool = True, **_: object) -> bytes:
        return b"".join(self.start(cmd, allow_fail, combine_stderr))

    def ssh_capture(
        self,
        cmd: str,
        allow_fail: bool = False,
        callback: Callable[[str], object] = str,
        combine_stderr: bool = True,
        **_: object,
    ) -> Iterator[object]:
        # The suite asks these two all the time, so they are answered without a process.
        if cmd == "java -version":
            return iter(['openjdk version "17.0.0"\n'])
        if cmd.startswith(("jcmd |", "jps |")) and self.host.is_idle():
            return iter([])
        return (callback(line.decode(errors="replace")) for line in self.start(cmd, allow_fail, combine_stderr))

    def start(self, cmd: str, allow_fail: bool, combine_stderr: bool) -> Iterator[bytes]:
        """Starts a command at once. Its lines end with an exception if it has failed."""
        self._log(logging.DEBUG, f"running: {cmd}")
        environment = {"HOME": HOME, "PATH": PATH, "OTTLA_TEST_CONNECTORS": "1"}
        if self.compat and not any(tool in cmd for tool in SETS_LEVELS):
            environment["KAFKA_CLI_COMPAT"] = self.compat
        # Unlike a second pipe, a file cannot fill up while the test reads the first.
        errors = tempfile.TemporaryFile()  # noqa: SIM115
        process = subprocess.Popen(
            self.host.command(*([] if "sudo " in cmd else AS_USER), "bash", "-c", cmd),
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT if combine_stderr else errors,
        )

        def lines() -> Iterator[bytes]:
            last = b""
            with errors, process:
                for last in process.stdout or []:
                    yield last
                if process.wait():
                    errors.seek(0)
                    error = RemoteCommandError(self, cmd, process.returncode, last if combine_stderr else errors.read())
                    self._log(logging.DEBUG, f"{error} Its last line: {last!r}")
                    if not allow_fail:
                        raise error

        return lines()
