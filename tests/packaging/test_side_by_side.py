"""Tests that benches/side-by-side publishes no figure of an overloaded, cold or disturbed broker."""

import dataclasses
import os
import shutil
import sys
import tempfile
import unittest
from pathlib import Path

from scratch import ROOT

sys.path.insert(0, str(ROOT / "benches"))
import comparison
import validity
from comparison import Row, Sample

QUIET = validity.Usage(elapsed=10, cores=2, broker=5, jit=0.1, generator=3, others=0.3, steal=0.2)
SUSTAINED = {
    "rate": 1000, "received rate": 999.9, "records": 10_000, "held back": 40,
    "first third p50 ms": 0.6, "last third p50 ms": 0.5,
    "p50 ms": 0.58, "p99 ms": 4.0, "late p50 ms": 0.06, "late p99 ms": 0.4,
}


def usage(**changes):
    return dataclasses.replace(QUIET, **changes)


def rounds(*apache):
    return [{"ottla": Sample(n + 1), "apache": it} for n, it in enumerate(apache)]


class Rules(unittest.TestCase):
    def test_a_quiet_run_passes_every_rule(self):
        self.assertIsNone(validity.other_load(QUIET))
        self.assertIsNone(validity.not_warm(QUIET, is_jvm=True))
        self.assertIsNone(validity.generator_is_limit(QUIET))
        self.assertIsNone(validity.overload(SUSTAINED))
        for percentile in comparison.LATENCY:
            self.assertIsNone(validity.generator_is_late(SUSTAINED, percentile))

    def test_other_processes_and_the_hypervisor_are_other_load(self):
        self.assertIn("50% of a core", validity.other_load(usage(others=5)))
        self.assertIn("hypervisor withheld 20%", validity.other_load(usage(steal=4)))

    def test_a_few_clock_ticks_in_a_short_run_are_not_other_load(self):
        self.assertIsNone(validity.other_load(usage(elapsed=0.1, others=0.03, steal=0)))

    def test_a_jvm_that_compiles_is_not_warm(self):
        self.assertIn("took 20%", validity.not_warm(usage(jit=1), is_jvm=True))

    def test_only_a_jvm_needs_compiler_threads(self):
        self.assertIn("not found", validity.not_warm(usage(jit=None), is_jvm=True))
        self.assertIsNone(validity.not_warm(usage(jit=None), is_jvm=False))

    def test_a_busy_generator_is_the_limit(self):
        self.assertIn("97% of a core", validity.generator_is_limit(usage(generator=9.7)))

    def test_a_late_generator_spoils_only_the_percentile_that_it_dominates(self):
        result = SUSTAINED | {"late p99 ms": 3.0}
        self.assertIn("3.00 ms late", validity.generator_is_late(result, "p99"))
        self.assertIsNone(validity.generator_is_late(result, "p50"))

    def test_an_ordinary_wake_up_does_not_count_against_a_fast_broker(self):
        self.assertIsNone(validity.generator_is_late(SUSTAINED | {"p50 ms": 0.11}, "p50"))

    def test_each_sign_of_overload_is_enough(self):
        for change, reason in [
            ({"received rate": 900}, "fell behind: 900 of 1,000"),
            ({"last third p50 ms": 40}, "a queue grew"),
            ({"held back": 9000, "first third p50 ms": 998, "last third p50 ms": 998}, "a queue stood: 90%"),
        ]:
            self.assertIn(reason, validity.overload(SUSTAINED | change))

    def test_a_drift_below_a_millisecond_is_not_a_queue(self):
        self.assertIsNone(validity.overload(SUSTAINED | {"first third p50 ms": 0.2, "last third p50 ms": 0.5}))


class Clocks(unittest.TestCase):
    def snapshot(self, seconds, is_cluster=False):
        """Returns the clocks of a machine on which every task has used so many seconds of each kind."""
        with tempfile.TemporaryDirectory() as proc:
            ticks, me = seconds * validity.TICKS, os.getpid()
            Path(proc, "stat").write_text(f"cpu  1 2 3 4 5 6 7 {ticks} 0 0\n")
            for folder, name, flags in [
                (me, "python3", 0),
                (me + 1, "java", 0),
                (f"{me + 1}/task/1", "C2 CompilerThre", 0),
                (f"{me + 1}/task/2", "data-plane-kafk", 0),
                (me + 2, "kworker/u4:0", validity.PF_KTHREAD),
                (me + 3, "a (b) c", 0),
                *([(me + 4, "java", 0), (f"{me + 4}/task/3", "C1 CompilerThre", 0), (me + 5, "clients", 0)] if is_cluster else []),
            ]:
                path = Path(proc, str(folder))
                path.mkdir(parents=True)
                (path / "stat").write_text(f"1 ({name}) S 1 1 1 0 -1 {flags} 9 9 9 9 {ticks} {ticks} {ticks} {ticks} 20 0\n")
            if is_cluster:
                return validity.Snapshot([me + 1, me + 4], proc, generator=me + 5)
            return validity.Snapshot(me + 1, proc)

    def test_the_broker_the_script_and_the_kernel_are_not_other_processes(self):
        used = self.snapshot(3).since(self.snapshot(2))
        self.assertEqual((used.broker, used.jit, used.others, used.steal), (2, 2, 4, 1))

    def test_the_nodes_of_a_cluster_and_a_running_generator_are_not_other_processes(self):
        used = self.snapshot(3, is_cluster=True).since(self.snapshot(2, is_cluster=True))
        self.assertEqual((used.broker, used.jit, used.others), (4, 4, 4))
        self.assertAlmostEqual(used.generator, 2)

    def test_brokers_and_clients_saturate_the_cores_together(self):
        self.assertIsNone(validity.saturation(dataclasses.replace(QUIET, broker=13)))
        self.assertIn("90% of all cores", validity.saturation(dataclasses.replace(QUIET, broker=15)))


class Rows(unittest.TestCase):
    def test_a_row_shows_the_median_and_the_spread(self):
        row = comparison.judge("MB/s", rounds(Sample(1500), Sample(0.304), Sample(20.4)))
        self.assertIn("| MB/s | 2.0 (1.0 to 3.0) | 20 (0.30 to 1,500) | 3 |", comparison.table([row], ["ottla", "apache"]))

    def test_an_invalid_round_counts_for_neither_broker(self):
        disturbed = Sample(998, invalid="other load", overload="fell behind")
        row = comparison.judge("ms", rounds(Sample(5), disturbed, Sample(6), Sample(7)))
        self.assertEqual(row.values, {"ottla": [1, 3, 4], "apache": [5, 6, 7]})

    def test_one_overloaded_round_rejects_the_row(self):
        row = comparison.judge("ms", rounds(*[Sample(5)] * 6, Sample(998, overload="fell behind")))
        self.assertEqual((row.values, row.rejection), ({}, "Apache Kafka was overloaded; fell behind"))

    def test_a_row_needs_three_valid_rounds_and_a_majority(self):
        for valid, invalid in (0, 3), (2, 1), (3, 3), (3, 4):
            row = comparison.judge("ms", rounds(*[Sample(5)] * valid, *[Sample(9, "not warm")] * invalid))
            self.assertIn(f"{valid} of {valid + invalid} rounds were valid", row.rejection)
            self.assertIn("with Apache Kafka, not warm", row.rejection)


class Pages(unittest.TestCase):
    def setUp(self):
        self.root = Path(tempfile.mkdtemp())
        self.addCleanup(shutil.rmtree, self.root)
        (self.root / "docs/reference").mkdir(parents=True)
        self.pages = [Path(shutil.copy(ROOT / it, self.root / it)) for it in ("README.md", "docs/reference/performance.md")]

    def publish(self, *rejected):
        values = {"floor": [555], "ottla": [777], "apache": [888]}
        rows = [Row(it, {}, "a queue grew") if it in rejected else Row(it, values) for it in comparison.HEADLINES]
        comparison.publish(self.root, "The method.", rows)
        return [it.read_text() for it in self.pages]

    def test_the_pages_get_no_rejected_row_and_no_floor(self):
        before = [it.read_text() for it in self.pages]
        readme, performance = self.publish(comparison.PRODUCE)
        self.assertEqual((readme.count("| 777 | 888 |"), performance.count("| 777 (")), (4, 6))
        self.assertIn(f"- {comparison.PRODUCE}: a queue grew.", performance)
        for old, new in zip(before, (readme, performance)):
            self.assertNotIn(f"| {comparison.PRODUCE} |", new)
            self.assertNotIn("555", new.split("<!-- end -->")[0])
            self.assertEqual(old.split("<!-- side-by-side -->")[0], new.split("<!-- side-by-side -->")[0])
            self.assertEqual(old.split("<!-- end -->")[1], new.split("<!-- end -->")[1])

    def test_the_readme_repeats_the_figures_of_other_benchmarks(self):
        readme, performance = (it.read_text() for it in self.pages)
        rows = comparison.repeated_rows(comparison.TOOL_ROWS | comparison.BROKER_ROWS, performance)
        published = self.publish()[0]
        for row in rows:
            self.assertIn(row, readme)
            self.assertIn(row, published)

    def test_the_readme_names_the_machine_of_its_table(self):
        readme, performance = (it.read_text() for it in self.pages)
        machine = performance.split("\nMachine: ")[1].split(",")[0]
        self.assertIn(f" on {machine};", readme.split("<!-- end -->")[1])

    def test_too_few_rows_change_no_page(self):
        before = [it.read_text() for it in self.pages]
        with self.assertRaisesRegex(SystemExit, "nothing is written"):
            self.publish(*comparison.HEADLINES[:4])
        self.assertEqual([it.read_text() for it in self.pages], before)
