"""The administrator's machine: runs the commands of the manual, and calls a cluster's services."""

import base64
import json
import re
import ssl
import subprocess
import time
import urllib.error
import urllib.request
from pathlib import Path

from harness import ROOT

from operations.machines import environment

REGISTRY, CONNECT, SQL, CONSOLE, METRICS = 8081, 8083, 8088, 8080, 9404


def blocks_of(page, language="sh"):
    """Returns the code blocks under each second-level heading of a page in docs/broker."""
    sections = Path(ROOT, "docs/broker", page).read_text().split("\n## ")[1:]
    pattern = rf"```{language}\n(.*?)```"
    return {section.split("\n")[0]: re.findall(pattern, section, re.DOTALL) for section in sections}


def retry(action, what, seconds=120):
    """Repeats an action until it does not fail, and otherwise shows its last error."""
    end = time.time() + seconds
    while True:
        try:
            return action()
        except (AssertionError, OSError) as error:
            assert time.time() < end, f"waited {seconds} s for {what}: {error}"
            time.sleep(0.5)


class Desk:
    """Works in `home`, and keeps the logs in `logs`."""

    def __init__(self, suite):
        self.suite, self.home, self.logs = suite, Path(suite.work), Path(suite.work, "logs")
        self.variables = environment(suite)
        self.logs.mkdir()

    def ask(self, command):
        options = {"env": self.variables, "cwd": self.home, "stdin": subprocess.DEVNULL}
        words = ["timeout", "600", "bash", "-ec", command]
        done = subprocess.run(words, capture_output=True, text=True, check=False, **options)
        said = done.stdout + done.stderr
        with open(self.logs / "commands.log", "a") as log:
            log.write(f"{time.strftime('%T')} $ {command}\n{said}\n")
        assert done.returncode == 0, f"{command}: exit {done.returncode}\n{said[-2500:]}"
        return done.stdout

    def tls(self):
        return ssl.create_default_context(cafile=self.home / "cluster/admin/ca.pem")

    def password(self, file="cluster/admin/client.properties"):
        return re.search(r'password="(.*)";', (self.home / file).read_text())[1]

    def request(self, id, port, path, body=None, method=None, login=None, headers=(), cookies=None):
        login = base64.b64encode((login or f"admin:{self.password()}").encode()).decode()
        headers = {"Authorization": f"Basic {login}", "Content-Type": "application/json", **dict(headers)}
        url, data = f"https://kafka-{id}:{port}/{path}", None if body is None else json.dumps(body).encode()
        opener = urllib.request.build_opener(
            urllib.request.ProxyHandler({}),
            urllib.request.HTTPSHandler(context=self.tls()),
            urllib.request.HTTPCookieProcessor(cookies),
        )
        try:
            with opener.open(urllib.request.Request(url, data, headers, method=method), timeout=30) as got:
                return got.read().decode()
        except urllib.error.HTTPError as error:
            raise AssertionError(f"{url}: {error.code} {error.read()[:500]}") from None
