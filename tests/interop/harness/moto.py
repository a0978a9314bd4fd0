"""Runs moto, which plays S3, on loopback. tests/interop/clients/aws/server.py sets it up."""

from __future__ import annotations

import base64
import json
import os
import signal
import sys
from pathlib import Path
from typing import Any

from .processes import HERE, connects, free_port, sh, wait_for
from .suite import Suite, made_once
from .web import Request, fetch


@made_once
def install_moto(suite: Suite) -> str:
    """Returns a Python that has moto."""

    def install(folder: Path) -> None:
        sh(sys.executable, "-m", "venv", folder)
        sh(folder / "bin/pip", "install", "-q", "--no-deps", "-r", folder / "requirements.txt")

    return os.path.join(suite.installed("aws/requirements.txt", install), "bin/python")


def without_aws(home: str) -> dict[str, str]:
    """Returns an environment in which a program finds nothing of the user's AWS account."""
    kept = {name: value for name, value in os.environ.items() if not name.startswith("AWS_")}
    return kept | {
        "AWS_EC2_METADATA_DISABLED": "true",
        "AWS_CONFIG_FILE": f"{home}/config",
        "AWS_SHARED_CREDENTIALS_FILE": f"{home}/credentials",
    }


class Moto:
    def __init__(self, suite: Suite, name: str) -> None:
        self.port, folder = free_port(), suite.folder(name)
        self.url = f"http://127.0.0.1:{self.port}"
        words = [install_moto(suite), os.path.join(HERE, "clients/aws/server.py"), str(self.port)]
        self.process = suite.start(words, f"{folder}.log", without_aws(folder))
        wait_for(lambda: self.process.poll() is not None or connects(self.port), name, 180, 0.05)
        assert self.process.poll() is None, Path(f"{folder}.log").read_text()[-1500:]
        #: The id and the secret of each user's access key.
        self.keys: dict[str, list[str]] = self.ask("keys")

    def ask(self, what: str, body: str = "") -> Any:
        response = fetch(self.port, Request("POST", f"/_test/{what}", {}, body.encode()))
        return json.loads(response.body)

    def objects(self, prefix: str) -> dict[str, bytes]:
        found = self.ask("objects", prefix)["objects"]
        return {name[len(prefix) :]: base64.b64decode(it["body"]) for name, it in found.items()}

    def freeze(self, is_frozen: bool) -> None:
        self.process.send_signal(signal.SIGSTOP if is_frozen else signal.SIGCONT)

    def stop(self) -> None:
        self.process.kill()
        self.process.wait(60)
