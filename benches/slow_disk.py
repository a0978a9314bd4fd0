"""A file system that is as slow as a typical cloud volume: 1 ms per request, and 125 MB/s in all.

It is on a loop device, whose backing file this module serves through FUSE. The kernel's page
cache, writeback and journal therefore work as they do on a real disk. Needs Linux and root.
"""

import contextlib
import errno
import multiprocessing
import os
import select
import struct
import subprocess
import time
from collections import deque
from collections.abc import Iterator
from pathlib import Path

LATENCY_SECONDS, BYTES_PER_SECOND, SIZE_BYTES = 0.001, 125e6, 16 << 30
MAX_REQUEST_BYTES = 1 << 20

# The numbers and layouts below are those of <linux/fuse.h>, version 7.31.
GETATTR, OPEN, READ, WRITE, INIT = 3, 14, 15, 16, 26
WITHOUT_REPLY = (2, 36, 42)
ASYNC_READ, BIG_WRITES, ASYNC_DIO, MAX_PAGES, FOPEN_DIRECT_IO = 1, 1 << 5, 1 << 15, 1 << 22, 1
FIXED_REPLIES = {
    INIT: struct.pack(
        "=4I2H2IH34x", 7, 31, 0, ASYNC_READ | BIG_WRITES | ASYNC_DIO | MAX_PAGES, 0, 0, MAX_REQUEST_BYTES, 1, MAX_REQUEST_BYTES >> 12
    ),
    GETATTR: struct.pack("=Q8x2Q44x2I20x", 3600, 1, SIZE_BYTES, 0o100600, 1),
    OPEN: struct.pack("=QI4x", 0, FOPEN_DIRECT_IO),
}


def serve(device: int, image: int) -> None:
    """Answers the kernel's requests in order, each when the simulated disk would have finished it."""
    request = memoryview(bytearray(MAX_REQUEST_BYTES + 4096))
    delayed: deque[tuple[float, int, bytes]] = deque()
    busy_until = 0.0

    def reply(unique: int, body: bytes, error: int = 0) -> None:
        os.writev(device, [struct.pack("=IiQ", 16 + len(body), -error, unique), body])

    while True:
        while delayed and delayed[0][0] <= time.monotonic():
            reply(*delayed.popleft()[1:])
        if not select.select([device], [], [], max(delayed[0][0] - time.monotonic(), 0) if delayed else None)[0]:
            continue
        try:
            os.readv(device, [request])
        except OSError as error:
            if error.errno == errno.ENODEV:  # It was unmounted.
                return
            raise
        opcode, unique = struct.unpack_from("=4xIQ", request)
        if opcode in (READ, WRITE):
            offset, size = struct.unpack_from("=48xQI", request)
            busy_until = max(busy_until, time.monotonic()) + size / BYTES_PER_SECOND
            body = os.pread(image, size, offset) if opcode == READ else struct.pack("=I4x", os.pwrite(image, request[80:][:size], offset))
            delayed.append((busy_until + LATENCY_SECONDS, unique, body))
        elif opcode in FIXED_REPLIES:
            reply(unique, FIXED_REPLIES[opcode])
        elif opcode not in WITHOUT_REPLY:
            reply(unique, b"", errno.ENOSYS)


def run(*words: str | Path, descriptors: tuple[int, ...] = ()) -> str:
    return subprocess.run(words, check=True, stdout=subprocess.PIPE, text=True, pass_fds=descriptors).stdout.strip()


@contextlib.contextmanager
def mounted(directory: Path) -> Iterator[Path]:
    """Creates `directory`, and mounts an empty, slow ext4 on it."""
    file = directory.with_suffix(".image")
    directory.mkdir()
    with contextlib.ExitStack() as cleanup:
        cleanup.callback(file.unlink)
        with open(file, "w+b") as image, open("/dev/fuse", "r+b", buffering=0) as fuse:
            image.truncate(SIZE_BYTES)
            run("mkfs.ext4", "-q", "-E", "lazy_itable_init=0,lazy_journal_init=0", file)
            options = f"fd={fuse.fileno()},rootmode=100000,user_id=0,group_id=0,allow_other"
            run("mount", "-i", "-c", "-n", "-t", "fuse", "-o", options, "slow-disk", file, descriptors=(fuse.fileno(),))
            cleanup.callback(run, "umount", "-l", file)
            multiprocessing.get_context("fork").Process(target=serve, args=(fuse.fileno(), image.fileno()), daemon=True).start()
        loop = run("losetup", "--find", "--show", "--direct-io=on", file)
        cleanup.callback(run, "losetup", "--detach", loop)
        run("blockdev", "--setra", "256", loop)
        run("mount", "-o", "noatime", loop, directory)
        cleanup.callback(run, "umount", directory)
        yield directory
