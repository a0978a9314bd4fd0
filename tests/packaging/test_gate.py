"""Tests the lanes of .ci/run, clippy and doc on a workspace of empty crates, and the steps for Kubernetes."""

import re

from scratch import Scratch

MEMBERS = "broker client serdes streams examples simulator-program test-features"


class Lanes(Scratch):
    """Every step is a stand-in, which notes its name and its priority, and then obeys the variable ACT."""

    SIDE = ("fmt", "lint", "site", "chart", "git-install", "licences", "advisories", "release-tools", "install", "sys")
    MAIN = ("test-build", "programs", "test", "interop", "browser", "simulator")
    IDLE = ("clippy", "doc")

    def setUp(self):
        super().setUp()
        self.copy_scripts(".ci/run", ".ci/steps")
        with (self.repo / ".ci/steps").open("a") as steps:
            steps.write("""
                stand_in() { step=$1; echo "$step $(nice)" >> calls; eval "$ACT"; }
                for name in $(gate_rows | cut -d' ' -f1); do eval "step_$name() { stand_in $name; }"; done""")
        self.write(".ci/cache", '#!/bin/sh\necho "$1 0" >> calls\n', 0o755)

    def gate(self, code, *words, act=""):
        """Runs the gate, and returns the outcomes in its summary. Sets `calls`, with each one's niceness."""
        self.write("calls", "")
        done = self.attempt("bash", ".ci/run", *words, ACT=act)
        self.assertEqual(done.returncode, code, done.stdout + done.stderr)
        self.calls = dict(line.split() for line in (self.repo / "calls").read_text().splitlines())
        return dict(re.findall(r"^(\S+) +(ok|FAILED|not-run) ", done.stdout.partition("== summary")[2], re.MULTILINE))

    def test_the_checks_run_beside_the_build_and_the_tests_wait_only_for_the_downloads(self):
        # Each wait would never end if the two steps were in one lane.
        act = """await() { until grep -q "^$1 " calls; do sleep 0.1; done; }
            case $step in fmt) await programs ;; test-build) await fmt ;; clippy) await simulator ;; esac"""

        outcomes = self.gate(0, act=act)

        self.assertEqual(outcomes, dict.fromkeys(self.SIDE + self.MAIN + self.IDLE, "ok"))
        order = list(self.calls)
        for lane in (self.SIDE, self.MAIN, self.IDLE, ("restore", "sys", "test", "doc", "save")):
            self.assertEqual(tuple(name for name in order if name in lane), lane)
        self.assertEqual({self.calls[name] for name in self.IDLE}, {"19"})

    def test_a_failure_in_any_lane_fails_the_gate_and_stops_only_what_needs_it(self):
        for failing, stopped in (("lint", []), ("clippy", []), ("programs", ["interop", "browser", "simulator"])):
            outcomes = self.gate(1, act=f"[ $step != {failing} ]; echo passed")
            expected = {failing: "FAILED", **dict.fromkeys(stopped, "not-run")}
            self.assertEqual({name: outcome for name, outcome in outcomes.items() if outcome != "ok"}, expected)

    def test_named_steps_run_alone_after_their_builds(self):
        self.gate(0, "faults", "fmt", "test")
        self.assertEqual(list(self.calls), ["fmt", "test-build", "programs", "test", "faults"])

        # Only the release has the folder that this step works in.
        self.gate(2, "dist")


class Table(Scratch):
    def test_every_row_has_its_function_and_every_function_its_row(self):
        self.copy_scripts(".ci/steps")
        functions = self.sh("bash", "-c", "source .ci/steps; compgen -A function").stdout.split()
        gate, release, soak = (
            {line.split()[0] for line in self.sh(".ci/steps", f"{column}_rows").stdout.splitlines()}
            for column in ("gate", "release", "soak")
        )

        def names(prefix):
            return {function.removeprefix(prefix) for function in functions if function.startswith(prefix)}

        self.assertEqual(names("step_"), gate | release)
        self.assertLessEqual(names("jobs_"), soak)
        self.assertLessEqual(soak - names("jobs_"), gate)


class Gate(Scratch):
    def setUp(self):
        super().setUp()
        self.copy_scripts(".ci/run", ".ci/steps", ".ci/no-cc")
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
        self.copy_scripts(".ci/run", ".ci/steps")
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
