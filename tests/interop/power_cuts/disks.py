"""File systems on loop devices, which lose what a real disk loses when its power fails."""

import ctypes
import fcntl
import os
import struct
from pathlib import Path

from harness import sh

CLONE_NEWNS = 0x20000
#: ext4 and XFS share this ioctl, which their own crash tests use.
FS_IOC_SHUTDOWN = 0x8004587D
SHUTDOWN_WITHOUT_LOG_FLUSH = 2
#: The image is sparse, and large enough that `ottla health` sees plenty of free space.
IMAGE_BYTES = 8 << 30


def has_loop_devices() -> bool:
    try:
        sh("losetup", "--find")
    except (AssertionError, FileNotFoundError):
        return False
    return True


def enter_private_mount_namespace() -> None:
    """Applies to the calling thread, and to the threads and processes that it starts later."""
    libc = ctypes.CDLL(None, use_errno=True)
    if libc.unshare(CLONE_NEWNS) != 0:
        error = ctypes.get_errno()
        raise OSError(error, os.strerror(error))
    sh("mount", "--make-rprivate", "/")


class Disk:
    """A new file system, mounted at `path`."""

    def __init__(self, path: Path, file_system: str) -> None:
        self.path = path
        self.image = path.with_suffix(".image")

        with self.image.open("wb") as image:
            image.truncate(IMAGE_BYTES)
        sh(f"mkfs.{file_system}", "-q", self.image)
        path.mkdir()
        self.mount()

    def mount(self) -> None:
        sh("mount", "-o", "loop", self.image, self.path)

    def unmount(self) -> None:
        sh("umount", self.path)

    def shut_down(self) -> None:
        """Stops all writes at once. The page cache and the journal's buffers are lost."""
        root = os.open(self.path, os.O_RDONLY)
        try:
            fcntl.ioctl(root, FS_IOC_SHUTDOWN, struct.pack("I", SHUTDOWN_WITHOUT_LOG_FLUSH))
        finally:
            os.close(root)
