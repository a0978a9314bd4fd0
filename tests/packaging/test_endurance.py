"""Tests the rule by which the endurance run decides that the use of a resource has levelled off."""

import random
import sys

from scratch import ROOT, Scratch

MIB = 1024


class Rule(Scratch):
    def judge(self, code, value_at, measure="rss_kib", minutes=120, subject="kafka-1 node"):
        """Judges a series that is given as a function of the minute, and returns the output."""
        rows = [f"{second},{subject},{measure},{value_at(second / 60)}\n" for second in range(0, 60 * minutes, 15)]
        # The last line is incomplete, as in a file that is being written.
        self.write("samples.csv", "".join(["seconds,subject,measure,value\n", *rows, "7200,kafka"]))
        done = self.attempt(sys.executable, ROOT / "tests/interop/endurance/run", "--judge", "samples.csv")
        self.assertEqual((done.returncode, done.stderr), (code, ""), done.stdout)
        return done.stdout

    def test_a_sawtooth_passes(self):
        for period in (2, 7, 23):
            self.judge(0, lambda minute, period=period: 20 * MIB * (1 + minute % period / period))

    def test_a_warm_up_and_late_bursts_pass(self):
        chance = random.Random(1).random
        self.judge(0, lambda minute: min(minute, 50) * MIB + (minute > 90 and chance() < 0.6) * 100 * MIB)

    def test_a_slow_leak_fails_also_below_a_sawtooth(self):
        said = self.judge(1, lambda minute: 20 * MIB + 25 * minute + minute % 5 * 2 * MIB)
        self.assertIn("rss_kib of kafka-1 node grows", said)
        self.judge(1, lambda minute: 50 + minute // 10, "descriptors")

    def test_a_leak_that_begins_late_fails(self):
        self.judge(1, lambda minute: 20 * MIB + max(0, minute - 70) * 100)

    def test_the_metadata_of_remote_segments_must_level_off_too(self):
        self.judge(1, lambda minute: 50 * minute, "disk_kib", subject="__remote_log_metadata")

    def test_a_restart_or_an_exit_fails(self):
        self.judge(0, lambda _: 7, "pid")
        self.assertIn("restarted by second 3600", self.judge(1, lambda minute: 7 + minute // 60, "pid"))
        self.judge(1, lambda _: 0, "pid")

    def test_too_few_samples_fail(self):
        self.assertIn("too few samples", self.judge(1, lambda _: 1, minutes=1))
        self.assertIn("no samples", self.judge(1, lambda _: 1, minutes=0))
