"""Tests that the runner of Apache's system tests drops none in silence, and resumes only its own run."""

import contextlib
import io
import sys
import tempfile
import unittest
from pathlib import Path

from scratch import ROOT

sys.path.append(str(ROOT / "tests/system"))

from plan import Plan, Variant
from results import Result, Results, fingerprint


def variant(name, is_ignored=False):
    test, *arguments = name.split()
    return Variant(test, arguments, [], "", is_ignored)


class System(unittest.TestCase):
    def test_each_test_runs_once_or_is_named_with_a_reason(self):
        plan = Plan("preferred = ['x=2', 'y=2']\n[[left_out]]\nbecause = 'Java'\nnames = ['^b', 'c x=2']")
        variants = [*map(variant, ["a x=1 y=2", "a x=2 y=1", "b x=1", "b x=2", "c x=1", "c x=2"]), variant("d", True)]
        self.assertEqual([it.name for it in plan.one_of_each(variants)], ["a x=2 y=1", "c x=1"])
        self.assertEqual(plan.left_out(variants), {"Java": ["b", "c x=2"], "the suite itself ignores them": ["d"]})

    def test_a_short_run_has_the_preferred_variant_of_the_listed_tests(self):
        plan = Plan("preferred = ['x=2']\nshort = ['a']\nleft_out = []")
        variants = [*map(variant, ["a x=1", "a x=2", "ab x=2"])]
        self.assertEqual([it.name for it in plan.one_of_each_area(variants)], ["a x=2"])

    def test_a_test_that_is_new_to_the_plan_runs(self):
        new = [variant("core.new_test.NewTest.test_it")]
        self.assertEqual(Plan((ROOT / "tests/system/plan.toml").read_text()).one_of_each(new), new)

    def test_a_pass_counts_for_one_program_and_does_not_hide_a_failure(self):
        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        said = self.enterContext(contextlib.redirect_stdout(io.StringIO()))

        def results(program):
            (folder / "ottla").write_text(program)
            return Results(folder / "results", fingerprint([folder / "ottla"], ""))

        results("old").add(Result("a", 1, "lost a record"))
        self.assertFalse(results("old").report(["a"]))
        results("old").add(Result("a", 1, None))
        self.assertTrue(results("old").report(["a"]))
        self.assertIn("has also failed with this program: a", said.getvalue())
        self.assertFalse(results("new").report(["a"]))
