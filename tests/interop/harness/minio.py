"""Runs MinIO on loopback, with a directory of its own."""

from __future__ import annotations

import os
import shutil
import signal
from pathlib import Path

from .moto import without_aws
from .processes import connects, free_port, sh, wait_for
from .suite import Suite, made_once
from .web import Request, fetch

VERSION = "2025.01.20"
KEY_ID, SECRET = "tester", "minio-secret"


@made_once
def install_minio(suite: Suite) -> Path:
    """Installs MinIO into the cache, and returns its program."""
    folder = Path(suite.cache, f"minio-{VERSION}")
    if not (folder / ".complete").exists():
        suite.need("micromamba")
        shutil.rmtree(folder, ignore_errors=True)
        package = f"minio-server={VERSION}"
        sh("micromamba", "create", "-y", "-q", "-p", folder, "-c", "conda-forge", package)
        (folder / ".complete").touch()
    return folder / "bin/minio"


class Minio:
    """One server with one empty bucket. It keeps its objects from `stop` to `start`."""

    def __init__(self, suite: Suite, name: str, bucket: str = "records", host: str = "127.0.0.1") -> None:
        self.suite, self.dir, self.bucket = suite, Path(suite.folder(name)), bucket
        self.host, self.port = host, free_port()
        self.url = f"http://127.0.0.1:{self.port}"
        #: The environment in which `s3://BUCKET` means this server.
        self.env = without_aws(str(self.dir)) | {
            "AWS_ACCESS_KEY_ID": KEY_ID,
            "AWS_SECRET_ACCESS_KEY": SECRET,
            "AWS_REGION": "us-east-1",
            "AWS_ENDPOINT_URL": self.url,
        }
        (self.dir / "data" / bucket).mkdir(parents=True)
        self.start()

    def start(self) -> None:
        env = self.env | {"MINIO_ROOT_USER": KEY_ID, "MINIO_ROOT_PASSWORD": SECRET}
        env |= {"MINIO_UPDATE": "off", "MINIO_BROWSER": "off"}
        words = [str(install_minio(self.suite)), "server", str(self.dir / "data")]
        words += ["--address", f"{self.host}:{self.port}", "--certs-dir", str(self.dir / "certs")]
        self.process = self.suite.start(words, f"{self.dir}.log", env)
        wait_for(lambda: self.process.poll() is not None or self.is_ready(), "MinIO", 180, 0.1)
        assert self.process.poll() is None, Path(f"{self.dir}.log").read_text()[-1500:]

    def is_ready(self) -> bool:
        request = Request("GET", "/minio/health/cluster", {}, b"")
        return connects(self.port) and fetch(self.port, request).status == 200

    def keys(self, folder: str = "") -> list[str]:
        """Returns the keys of all objects below a folder. MinIO keeps a folder for each."""
        root = self.dir / "data" / self.bucket
        found = (path for path, _, files in os.walk(root / folder) if "xl.meta" in files)
        return sorted(os.path.relpath(path, root) for path in found)

    def freeze(self, is_frozen: bool) -> None:
        self.process.send_signal(signal.SIGSTOP if is_frozen else signal.SIGCONT)

    def stop(self) -> None:
        self.process.kill()
        self.process.wait(60)
