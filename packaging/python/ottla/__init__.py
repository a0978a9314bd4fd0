"""A Kafka broker for tests, in milliseconds and without containers.

    with ottla.Broker() as broker:
        producer = KafkaProducer(bootstrap_servers=broker.bootstrap_servers)

The broker keeps its data in a temporary directory and ends with the block, or with this process.
`program()` is the path of the program, `tools()` a directory with every kafka-* tool.
"""

from __future__ import annotations

import contextlib
import functools
import json
import os
import secrets
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import TypeVar

__all__ = ["Broker", "program", "tools"]

# typing.Self needs Python 3.11.
_Self = TypeVar("_Self", bound="Broker")

_START_TIMEOUT_SECONDS = 120
# With this flag, Ctrl-C in the test runner's console does not reach the broker.
if sys.platform == "win32":
    _CREATION_FLAGS = subprocess.CREATE_NEW_PROCESS_GROUP
else:
    _CREATION_FLAGS = 0
# A cluster uses one of these blocks of ports, which lie below those that the system assigns. The
# npm package has the same blocks.
_PORT_BLOCKS = range(10_000, 30_000, 20)


def program() -> Path:
    """Returns the path of the program, which is the broker and every tool."""
    return Path(__file__).parent / "bin" / ("ottla.exe" if sys.platform == "win32" else "ottla")


def tools() -> Path:
    """Returns a directory with kafka-topics, kafka-console-producer and so on.

    Only this user can enter it. It holds links, and stays after this process has ended.
    """
    return _link_tools()


@functools.lru_cache(maxsize=1)
def _link_tools() -> Path:
    # With a name that can be guessed, another user could create it first and put programs there.
    directory = Path(tempfile.mkdtemp(prefix="ottla-tools-"))
    subprocess.run([program(), "links", directory], check=True, capture_output=True)
    return directory


def _reserve_ports() -> socket.socket:
    """Returns a socket on the first port of a free block. It keeps other tests out of that block.

    Nodes that pick their own ports could not be given the same ones again.
    """
    for _ in range(100):
        # Not the module random, which tests seed alike.
        first = secrets.choice(_PORT_BLOCKS)
        lock = socket.socket()
        try:
            lock.bind(("127.0.0.1", first))
            for port in range(first + 1, first + _PORT_BLOCKS.step):
                with socket.socket() as probe:
                    probe.bind(("127.0.0.1", port))
        except OSError:
            lock.close()
        else:
            return lock
    raise RuntimeError("found no free ports for the nodes")


def _end(process: subprocess.Popen[bytes]) -> None:
    """Ends a process and waits for it."""
    # Closing its input is not enough if a fork holds a copy. Windows has no forks, and there
    # terminate() would kill the process instead of shutting it down.
    if sys.platform != "win32":
        process.terminate()
    _close_pipes(process)
    process.wait()


def _close_pipes(process: subprocess.Popen[bytes]) -> None:
    for pipe in (process.stdin, process.stdout):
        if pipe:
            pipe.close()


def _topics_file(topics: Mapping[str, int] | Iterable[str] | str | os.PathLike[str], directory: str) -> str:
    """Returns the path for --topics, and writes that file unless `topics` is a path."""
    if isinstance(topics, (str, os.PathLike)):
        return os.fspath(topics)

    if isinstance(topics, Mapping):
        entries = [{"name": name, "partitions": count} for name, count in topics.items()]
    else:
        entries = [{"name": name} for name in topics]
    file = Path(directory, "topics.json")
    file.write_text(json.dumps({"topics": entries}), encoding="utf-8")
    return str(file)


def _port(address: str) -> str:
    return address.rsplit(":", 1)[1]


class _Log:
    """A temporary file that a broker writes, and that can be read meanwhile and afterwards."""

    def __init__(self) -> None:
        self.file = tempfile.TemporaryFile()  # noqa: SIM115 - it lives as long as this object
        # The broker writes at the file's position, so a read must not move that. Windows has no
        # pread(), and needs a second handle, which O_TEMPORARY allows beside the first.
        if sys.platform == "win32":
            self._reader = open(os.open(self.file.name, os.O_RDONLY | os.O_TEMPORARY), "rb")  # noqa: SIM115

    def read(self) -> bytes:
        if sys.platform == "win32":
            self._reader.seek(0)
            return self._reader.read()
        else:
            descriptor = self.file.fileno()
            return os.pread(descriptor, os.fstat(descriptor).st_size, 0)


class Broker:
    """A broker on a free port, or a cluster of several `nodes`.

    `properties` are those of Kafka's server.properties, such as `{"num.partitions": 3}`. `data` is
    a directory to keep the data in. `topics` are created at the start: a list of names, the number
    of partitions by name, or the path of a topics file. `schema_registry` also runs a registry.
    """

    #: The address for clients, as HOST:PORT. Those of several nodes are separated by commas.
    bootstrap_servers: str
    #: The value for schema.registry.url, or None without a registry.
    schema_registry_url: str | None = None

    def __init__(
        self,
        properties: Mapping[str, object] | None = None,
        data: str | os.PathLike[str] | None = None,
        *,
        topics: Mapping[str, int] | Iterable[str] | str | os.PathLike[str] = (),
        schema_registry: bool = False,
        nodes: int = 1,
    ) -> None:
        self._owner = os.getpid()
        self._environment = {"KAFKA_LOG": "warn", **os.environ}
        self._log = _Log()
        self._process: subprocess.Popen[bytes] | None = None
        self._cleaner: subprocess.Popen[bytes] | None = None
        self._is_stopped = False
        self._resources = contextlib.ExitStack()

        try:
            directory = self._make_directory()
            own_data = os.path.join(directory, "data")
            self._options = [] if nodes == 1 else ["--nodes", str(nodes)]
            if data:
                # The working directory may change before a restart.
                self._options += ["--data", os.path.abspath(os.path.expanduser(data))]
            elif nodes == 1:
                # The broker would delete a directory of its own at a restart.
                self._options += ["--ephemeral", "--override", f"log.dirs={own_data}"]
            else:
                self._options += ["--data", own_data, "--new-cluster"]
            if "--ephemeral" not in self._options:
                # A test has no use for records that survive a power failure.
                self._options += ["--override", f"log.flush.interval.messages={2**63 - 1}"]
            for name, value in (properties or {}).items():
                text = str(value).lower() if isinstance(value, bool) else str(value)
                self._options += ["--override", f"{name}={text}"]

            port = 0 if nodes == 1 else self._resources.enter_context(_reserve_ports()).getsockname()[1] + 1
            first_start = ["--topics", _topics_file(topics, directory)] if topics else []
            self.bootstrap_servers = self._start(str(port), "0" if schema_registry else None, *first_start)
        except BaseException:
            self.stop()
            raise

    def _make_directory(self) -> str:
        """Makes a temporary directory, which is deleted even if this process is killed."""
        directory = tempfile.mkdtemp(prefix="ottla-")
        # Windows and a minimal container have no shell. There only stop() deletes the directory.
        if sys.platform != "win32" and os.path.exists("/bin/sh"):
            # This process and the broker hold the shell's input, so it ends after both have.
            self._cleaner = subprocess.Popen(
                ["/bin/sh", "-c", 'read line; command -p rm -rf "$0"', directory],
                stdin=subprocess.PIPE,
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
                start_new_session=True,
            )
            self._resources.callback(_end, self._cleaner)
        self._resources.callback(shutil.rmtree, directory, ignore_errors=True)
        return directory

    def _start(self, port: str, registry_port: str | None, *more: str) -> str:
        """Starts the program, and returns its bootstrap servers once all of it is ready."""
        command = [str(program()), "serve", "--listen", f"localhost:{port}", "--until-stdin-ends"]
        command += ["--with", f"schema-registry={registry_port}"] if registry_port else []
        # Its input ends with this process, however that ends. In a session of its own, it gets no
        # signal that is meant for the test runner's process group.
        self._process = process = subprocess.Popen(
            [*command, *self._options, *more],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=self._log.file,
            env=self._environment,
            pass_fds=[self._cleaner.stdin.fileno()] if self._cleaner and self._cleaner.stdin else [],
            start_new_session=True,
            creationflags=_CREATION_FLAGS,
        )
        is_late = threading.Event()

        def read_address(name: str) -> str:
            for line in process.stdout or ():
                if line.startswith(f"{name} ready on ".encode()):
                    return line.decode(errors="replace").split()[3]
            _end(process)
            late = f"{name} was not ready after {_START_TIMEOUT_SECONDS} s\n" if is_late.is_set() else ""
            raise RuntimeError((late + self.log()).strip() or "the broker did not start")

        def give_up() -> None:
            is_late.set()
            process.terminate()

        # The program keeps trying to create a topic or to start the registry.
        timer = threading.Timer(_START_TIMEOUT_SECONDS, give_up)
        timer.start()
        try:
            servers = read_address("ottla")
            if registry_port:
                self.schema_registry_url = read_address("schema-registry")
        finally:
            timer.cancel()
            timer.join()
        return servers

    def log(self) -> str:
        """Returns what the broker has written to its log."""
        return self._log.read().decode(errors="replace")

    def restart(self) -> None:
        """Shuts all nodes and the registry down, and starts them with their data on the same ports."""
        if self._is_stopped or not self._process or os.getpid() != self._owner:
            raise RuntimeError("only the process that started a broker can restart it, and only before stop()")
        _end(self._process)

        registry_port = _port(self.schema_registry_url) if self.schema_registry_url else None
        servers = self._start(_port(self.bootstrap_servers.split(",")[0]), registry_port)
        if servers != self.bootstrap_servers:
            raise RuntimeError(f"the broker has moved to {servers}; give the property listeners a port other than 0")

    def stop(self) -> None:
        """Ends the broker, waits for it, and deletes its temporary data."""
        self._is_stopped = True
        if os.getpid() != self._owner:
            # A forked worker must not end its parent's broker, but no longer keeps it running.
            for process in filter(None, (self._process, self._cleaner)):
                _close_pipes(process)
            return

        if self._process:
            _end(self._process)
        self._resources.close()

    def __enter__(self: _Self) -> _Self:  # noqa: PYI019
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()


def main() -> None:
    """Runs the program with the arguments of this process."""
    if sys.platform == "win32":
        # Windows cannot replace a process. The program gets Ctrl-C too, and decides when to end.
        signal.signal(signal.SIGINT, signal.SIG_IGN)
        sys.exit(subprocess.call([program(), *sys.argv[1:]]))
    os.execv(program(), ["ottla", *sys.argv[1:]])
