"""Tests the steps clippy and doc of .ci/run with cargo, on a workspace of empty crates."""

import re

from scratch import ROOT, Scratch

MEMBERS = "broker client connect-api public-paths security serdes streams tools wire examples simulator-program test-features"


class Gate(Scratch):
    def setUp(self):
        super().setUp()
        for name in (".ci/run", ".ci/no-cc"):
            self.write(name, (ROOT / name).read_text(), 0o755)
        for name in (*MEMBERS.split(), "private"):
            self.write(f"crates/{name}/Cargo.toml", f'[package]\nname = "ottla-{name}"\nedition = "2024"\n')
            self.write(f"crates/{name}/src/lib.rs", "")
        package = '[package]\nname = "ottla"\nedition = "2024"\n[dependencies]\nottla-private.path = "crates/private"\n'
        self.write("Cargo.toml", f'{package}[workspace]\nmembers = ["crates/*"]\n')
        self.write("src/lib.rs", "")

    def test_doc_reuses_what_clippy_has_checked_and_both_deny_warnings(self):
        said = self.sh(".ci/run", "clippy", "doc").stdout
        self.assertEqual(len(re.findall("Checking ottla-private", said)), 1, said)
        self.assertNotIn("Documenting ottla-private", said)
        self.assertRegex(said, r"\ndoc +ok +\d+ s +\d+ s of CPU\n")

        self.write("src/lib.rs", "//! [`Nothing`]\n")
        self.write("crates/broker/tests/it.rs", "#[test]\nfn it() { assert!(Vec::<u8>::new().len() == 0) }")
        done = self.attempt(".ci/run", "clippy", "doc")
        self.assertEqual(done.returncode, 1)
        self.assertRegex(done.stdout, r"\nclippy +FAILED .*\ndoc +FAILED ")
        for lint in ("clippy::len-zero", "rustdoc::broken-intra-doc-links"):
            self.assertIn(lint, done.stdout)
