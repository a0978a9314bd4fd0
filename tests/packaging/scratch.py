"""What the tests of this folder share: a temporary git repository, and commands that run in it."""

import os
import subprocess
import tempfile
import unittest
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]


class Scratch(unittest.TestCase):
    """A test with the empty repository `self.repo` in the temporary folder `self.work`."""

    def setUp(self):
        folder = tempfile.TemporaryDirectory(prefix="ottla-packaging-")
        self.addCleanup(folder.cleanup)
        self.work = Path(folder.name).resolve()
        self.repo = self.work / "repo"
        self.env = {name: value for name, value in os.environ.items() if not name.startswith(("GIT_", "CARGO_TARGET"))}
        self.env.update(GIT_CONFIG_GLOBAL=os.devnull, CARGO_TERM_COLOR="never")
        self.git("init", self.repo, cwd=self.work)

    def attempt(self, *words, cwd=None, **variables):
        return subprocess.run(
            words, cwd=cwd or self.repo, env=self.env | variables, capture_output=True, text=True, timeout=300, check=False
        )

    def sh(self, *words, cwd=None, **variables):
        done = self.attempt(*words, cwd=cwd, **variables)
        self.assertEqual(done.returncode, 0, f"{words}:\n{done.stdout}{done.stderr}")
        return done

    def git(self, *words, cwd=None):
        return self.sh("git", "-c", "user.name=test", "-c", "user.email=test@localhost", *words, cwd=cwd).stdout.strip()

    def write(self, name, text, mode=0o644):
        file = self.repo / name
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)
        file.chmod(mode)

    def copy_scripts(self, *names):
        for name in names:
            self.write(name, (ROOT / name).read_text(), 0o755)

    def commit(self, cwd=None):
        """Commits all files, and returns the commit as `--version` prints it."""
        self.git("add", "--all", cwd=cwd)
        self.git("commit", "--allow-empty", "--message", "A change", cwd=cwd)
        return self.git("rev-parse", "HEAD", cwd=cwd)[:12]
