"""Tests .ci/code-size with cargo, on a crate that has as many functions as a test wants."""

import json
import sys
import unittest

from scratch import ROOT, Scratch


@unittest.skipUnless(sys.platform == "linux", "it needs GNU's nm")
class CodeSize(Scratch):
    def setUp(self):
        super().setUp()
        self.env = {name: value for name, value in self.env.items() if "RUSTFLAGS" not in name and "CARGO_PROFILE" not in name}
        self.write(".ci/code-size", (ROOT / ".ci/code-size").read_text(), 0o755)
        self.write("Cargo.toml", '[package]\nname = "probe"\nedition = "2024"\n[profile.dev]\ndebug = false\n[workspace]\n')
        self.functions(1)
        self.sh("cargo", "generate-lockfile", "--offline")
        self.sh(".ci/code-size", "--write", CARGO_INCREMENTAL="0")
        self.record = json.loads((self.repo / ".ci/code-size.json").read_text())

    def functions(self, count):
        """Gives the crate this many functions of about a kilobyte, each in a module of its own."""
        body = f"pub fn f(x: u64) -> u64 {{ let mut y = x; {'y = y.wrapping_mul(x) + 1;' * 20} y }}"
        self.write("src/lib.rs", "".join(f"pub mod m{number} {{ {body} }}\n" for number in range(count)))

    def test_growth_fails_until_it_is_recorded_but_not_in_a_tiny_crate(self):
        self.functions(20)
        self.sh(".ci/code-size")
        self.functions(200)
        done = self.attempt(".ci/code-size")
        self.assertEqual(done.returncode, 1)
        self.assertIn("probe has", done.stderr)
        written = self.sh(".ci/code-size", "--write", CARGO_INCREMENTAL="1").stdout
        self.assertEqual(self.sh(".ci/code-size", CARGO_INCREMENTAL="0").stdout, written)

    def test_a_large_crate_may_grow_by_five_percent(self):
        script = (self.repo / ".ci/code-size").read_text()
        self.write(".ci/code-size", script.replace("SLACK_KIB = 128", "SLACK_KIB = 0"), 0o755)
        self.functions(100)
        self.sh(".ci/code-size", "--write")
        for count, code in ((103, 0), (107, 1)):
            self.functions(count)
            self.assertEqual(self.attempt(".ci/code-size").returncode, code, count)

    def test_other_settings_and_other_compilers_are_skipped(self):
        self.functions(200)
        self.assertIn("SKIPPED", self.sh(".ci/code-size", CARGO_PROFILE_DEV_OPT_LEVEL="1").stdout)
        self.assertEqual(self.attempt(".ci/code-size", "--write", RUSTFLAGS="-Copt-level=1").returncode, 1)
        self.write(".ci/code-size.json", json.dumps(self.record | {"compiler": "rustc 1.0.0 for another-platform"}))
        self.assertIn("SKIPPED", self.sh(".ci/code-size").stdout)
