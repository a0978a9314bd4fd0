"""Tests that a checkout with the defaults of Git for Windows has the same files as any other."""

import re

from scratch import ROOT, Scratch

WINDOWS = ("-c", "core.autocrlf=true", "-c", "core.symlinks=false")
DEVICE = re.compile(r"(^|/)(aux|con|nul|prn|com\d|lpt\d)(\.|/|$)")


class Clone(Scratch):
    def test_line_ends_stay_and_samples_keep_their_bytes(self):
        files = {"script": b"a\nb\n", "tests/golden/crlf.txt": b"a\r\nb\r\n", "crates/a/testdata/lf.txt": b"a\n"}
        files[".gitattributes"] = (ROOT / ".gitattributes").read_bytes()
        for name, content in files.items():
            self.write(name, content.decode())
        self.commit()

        self.git("clone", *WINDOWS, self.repo, self.work / "clone")
        self.assertEqual({name: (self.work / "clone" / name).read_bytes() for name in files}, files)

    def test_windows_can_hold_every_file(self):
        entries = [entry.split("\t") for entry in self.git("ls-files", "--stage", "-z", cwd=ROOT).split("\0") if entry]
        self.assertEqual([name for mode, name in entries if mode.startswith("120000")], [], "these are symlinks")

        names = [name.lower() for _, name in entries]
        self.assertEqual(len(set(names)), len(names), "two names differ only in case")
        self.assertEqual([name for name in names if DEVICE.search(name) or re.search(r'[:*?"<>|\\]|[. ](/|$)', name)], [])
