"""Tests steps of .ci/run: clippy and doc on a workspace of empty crates, and those for Kubernetes."""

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


class Kubernetes(Scratch):
    """The scripts and tools are stand-ins, which print their call and then obey the variable ACT."""

    def setUp(self):
        super().setUp()
        self.write(".ci/run", (ROOT / ".ci/run").read_text(), 0o755)
        scripts = [f"tests/kubernetes/{name}" for name in ("render", "run", "with-cluster")]
        tools = [f"tools/{name}" for name in ("ottla", "helm", "ip", "iptables", "jq", "openssl")]
        for name in scripts + tools:
            self.write(name, '#!/bin/sh\necho "$0 $*"\neval "$ACT"\n', 0o755)
        self.env.update(PATH=f"{self.repo}/tools:{self.env['PATH']}", ACT="")

    def test_a_chart_that_does_not_render_fails_the_step(self):
        self.assertIn("tests/kubernetes/render", self.sh(".ci/run", "chart").stdout)
        self.assertEqual(self.attempt(".ci/run", "chart", ACT="exit 1").returncode, 1)

    def test_the_cases_are_skipped_only_if_the_machine_cannot_run_a_cluster(self):
        step = (".ci/run", "--bin", "tools", "kubernetes")
        self.assertIn(f"tests/kubernetes/run --bin {self.repo}/tools\n", self.sh(*step).stdout)
        self.assertEqual(self.attempt(*step, ACT='[ "$1" != --bin ]').returncode, 1)

        said = self.sh(*step, ACT='[ "$1" != --check ]').stdout
        self.assertIn("SKIPPED kubernetes", said)
        self.assertNotIn("tests/kubernetes/run", said)
