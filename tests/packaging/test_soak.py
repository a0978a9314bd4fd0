"""Tests that .ci/soak takes turns, ends by itself, and keeps every failure.

The programs that it calls are stand-ins, which note their call and then obey the variable ACT.
"""

import os
import re
import tarfile
import unittest

from scratch import Scratch

SCRIPT = """#!/bin/sh
if [ "$1" = --list-suites ]; then printf 'first\\nsecond\\n'; exit; fi
echo "${0##*/} $* $SEED" >> ../calls
eval "$ACT"
"""
# Ends the run as Ctrl-C does, so that no test waits for a deadline.
INTERRUPT = 'kill -INT "$(cat ../pid)"; exec sleep 600'


class Soak(Scratch):
    def setUp(self):
        super().setUp()
        self.copy_scripts(".ci/soak", ".ci/steps")
        for name in (".ci/fuzz/run", "tests/interop/run", "bin/ottla", "bin/ottla-simulator", "bin/cargo"):
            self.write(name, SCRIPT, 0o755)
        for name in "abcdef":
            self.write(f".ci/fuzz/fuzz_targets/{name}.rs", "")
        self.head = self.commit()
        self.env.update(PATH=f"{self.repo}/bin:{self.env['PATH']}", ACT="", SEED="")

    def soak(self, code, *words, act, minutes="60"):
        """Runs the script, and returns the calls that it made. Sets `said` and `failures`."""
        (self.work / "calls").write_text("")
        script = 'echo $$ > ../pid; exec .ci/soak --bin bin "$@"'
        done = self.attempt("sh", "-c", script, "sh", "--minutes", minutes, *words, ACT=act)
        self.said = done.stdout + done.stderr
        self.assertEqual(done.returncode, code, self.said)
        self.failures = sorted(self.repo.glob("target/soak/failures/*"))
        return [line.strip() for line in (self.work / "calls").read_text().splitlines()]

    def interrupt_at(self, call):
        return f'[ "$(wc -l < ../calls)" -lt {call} ] || {{ {INTERRUPT}; }}'

    def test_a_run_begins_with_what_has_waited_longest(self):
        self.assertEqual(self.soak(0, "fuzz", "models", act=self.interrupt_at(2)), ["run a b", "run c d"])
        self.assertIn("1 passed, 0 failed, 1 unfinished", self.said)
        calls = self.soak(0, "fuzz", "models", act=self.interrupt_at(5))
        self.assertEqual([call.split()[0] for call in calls[:3]], ["cargo"] * 3)
        self.assertEqual([call.split()[-2:] for call in calls[:3]], [["--", "--include-ignored"]] * 3)
        self.assertEqual(calls[3:], ["run e f", "run a b"])

    def test_the_deadline_ends_a_part_that_never_would_and_all_its_processes(self):
        os.mkfifo(self.work / "open")
        reader = os.open(self.work / "open", os.O_RDONLY | os.O_NONBLOCK)
        self.addCleanup(os.close, reader)
        self.soak(1, "fuzz", minutes="0.05", act="exec 3> ../open; sleep 600 & sleep 600")
        self.assertIn("no part has ended", self.said)
        self.assertEqual(self.failures, [])
        # The end of the input comes when every process has closed the pipe.
        os.set_blocking(reader, True)
        self.assertEqual(os.read(reader, 1), b"")

    def test_a_failure_keeps_its_output_its_files_and_its_command(self):
        act = 'case "$*" in *"--suite first") echo the cause; echo data > "$TMPDIR/disk"; exit 1 ;; esac; ' + INTERRUPT
        first, second = self.soak(1, "interop", act=act)
        self.assertIn("--suite second", second)
        [folder] = self.failures
        self.assertEqual((folder / "output.log").read_text(), "the cause\n")
        with tarfile.open(folder / "files.tar") as files:
            self.assertIn("./disk", files.getnames())
        self.assertIn(self.head[:7], (folder / "repeat").read_text())
        self.sh(folder / "repeat")
        self.assertEqual((self.work / "calls").read_text().splitlines()[-1], first)

    def test_a_failure_in_an_unfinished_part_is_kept_but_not_one_that_the_stop_causes(self):
        caused = """trap 'echo FAILED by the stop; exit 1' INT; kill -INT "$(cat ../pid)"; sleep 600 & wait"""
        self.soak(1, "fuzz", act=caused)
        self.assertEqual(self.failures, [])
        self.soak(1, "fuzz", act=f"echo FAILED a; {INTERRUPT}")
        self.assertEqual(len(self.failures), 1)

    def test_a_part_fails_once_in_a_run(self):
        self.assertEqual(len(self.soak(1, "fuzz", "system", act="exit 1")), 3)
        self.assertEqual(len(self.failures), 3)
        self.assertIn("SKIPPED system: needs --kafka", self.said)

    def test_the_reference_cluster_runs_once_and_only_if_it_can_end(self):
        self.write("tests/interop/endurance/run", SCRIPT, 0o755)
        [call] = self.soak(0, "endurance", minutes="320", act="")
        self.assertIn("--minutes 120 ", call)
        self.assertEqual(self.soak(1, "endurance", minutes="125", act=""), [])
        self.assertIn("SKIPPED endurance: needs more than 130 minutes", self.said)

    def test_the_builds_are_steps_of_the_gate_and_each_runs_once(self):
        self.write(".ci/run", SCRIPT, 0o755)
        self.assertEqual(self.soak(0, "builds", act=""), ["run arm64", "run macos", "run light-ottla", "run light-streams"])

    def test_each_system_test_is_a_part_and_a_failed_listing_is_a_failure(self):
        (self.work / "a kafka/tests/kafkatest").mkdir(parents=True)
        listing = """[ "$2" != --list ] || { printf 'a.B.test 2\\n  variant\\nLEFT OUT c.D\\n'; exit $LISTED; }"""
        self.write("tests/system/run", SCRIPT.replace("\n", f"\n{listing}\n", 1), 0o755)

        self.env.update(LISTED="0")
        [call] = self.soak(1, "system", "--kafka", "../a kafka", act="exit 1")
        self.assertRegex(call, f"^run {self.work}/a kafka --bin {self.repo}/bin --out /.*/system --all --again --only ")
        pattern = call.partition(" --only ")[2]
        self.assertEqual([bool(re.search(pattern, name)) for name in ("a.B.test 1", "a.B.test_2", "axB.test")], [True, False, False])

        self.env.update(LISTED="1")
        self.assertEqual(self.soak(1, "system", "--kafka", "../a kafka", act=""), [])
        self.assertIn("system-list: FAILED", self.said)

    @unittest.skipUnless((os.uname().sysname, os.uname().machine) == ("Linux", "x86_64"), "the simulator needs them")
    def test_the_simulator_gets_new_seeds_and_repeats_only_those_that_failed(self):
        act = '[ "$(wc -l < ../calls)" -lt 2 ] || { printf "seed 7, at 1 s: a\\nseed 9, at 2 s: b\\n"; exit 1; }'
        calls = self.soak(1, "simulator", act=act)
        self.assertEqual(len({re.search(r"--seed (\d+)", call)[1] for call in calls}), 2)
        self.assertIn("ottla-simulator --seeds 7,9 ", (self.failures[0] / "repeat").read_text())
