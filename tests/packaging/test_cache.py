"""Tests that .ci/cache spares a fresh clone the dependencies, and never the workspace."""

import os
import shutil

from scratch import ROOT, Scratch


class Cache(Scratch):
    def setUp(self):
        super().setUp()
        self.env["XDG_CACHE_HOME"] = str(self.work / "cache")
        self.write("../vendor/foreign/Cargo.toml", '[package]\nname = "foreign"\nversion = "1.0.0"\nedition = "2024"\n')
        self.write("../vendor/foreign/src/lib.rs", 'pub const WORD: &str = "foreign";')
        self.write("../vendor/foreign/.cargo-checksum.json", '{"files": {}}')
        source = f'[source.crates-io]\nreplace-with = "vendor"\n[source.vendor]\ndirectory = "{self.work}/vendor"\n'
        self.write(".cargo/config.toml", source)
        self.write(".ci/cache", (ROOT / ".ci/cache").read_text(), 0o755)
        self.write("Cargo.toml", '[package]\nname = "ottla"\nedition = "2024"\n[dependencies]\nforeign = "1"\n[workspace]\n')
        self.write("src/lib.rs", 'pub const WORD: &str = "old";')
        self.write("src/main.rs", 'fn main() { print!("{} {}", foreign::WORD, ottla::WORD) }')

    def test_another_checkout_compiles_its_own_source_even_if_that_is_older(self):
        other = shutil.copytree(self.repo, self.work / "other")
        (other / "src/lib.rs").write_text('pub const WORD: &str = "new";')
        os.utime(other / "src/lib.rs", (1, 1))
        self.sh(".ci/cache", "restore")
        self.assertIn("Compiling foreign", self.sh("cargo", "build", "--offline").stderr)
        self.sh(".ci/cache", "save")

        self.sh(".ci/cache", "restore", cwd=other)
        done = self.sh("cargo", "run", "--offline", cwd=other)
        self.assertEqual(done.stdout, "foreign new")
        self.assertNotIn("Compiling foreign", done.stderr)
