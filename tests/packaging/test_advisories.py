"""Tests what .ci/advisories makes of a database that is missing, old or current."""

import re

from scratch import ROOT, Scratch


class Advisories(Scratch):
    def setUp(self):
        super().setUp()
        script = (ROOT / ".ci/advisories").read_text()
        self.write(".ci/advisories", script, 0o755)
        version = re.search(r"^version=(.*)", script, re.MULTILINE)[1]
        self.write(f"target/advisories/cargo-audit-{version}/bin/cargo-audit", '#!/bin/sh\nexit "$FOUND"\n', 0o755)
        self.database = self.work / "database"
        self.env.update(ADVISORY_DB=str(self.database), FOUND="1")

    def check_is_skipped(self, reason):
        self.assertRegex(self.sh(".ci/advisories").stdout, f"^SKIPPED advisories: .*{reason}")
        strict = self.attempt(".ci/advisories", "--strict", FOUND="0")
        self.assertEqual(strict.returncode, 1)
        self.assertIn(reason, strict.stderr)

    def test_a_missing_database_fails_only_the_strict_check(self):
        self.check_is_skipped("cannot be reached")

    def test_an_old_database_fails_only_the_strict_check(self):
        self.git("init", self.database)
        self.env["GIT_COMMITTER_DATE"] = "2020-02-02T12:00:00"
        self.commit(self.database)
        self.check_is_skipped("ends on 2020-02-02")

    def test_the_accepted_advisory_is_ignored_only_while_rsa_has_its_fix(self):
        self.assertEqual(re.findall(r"--ignore (\S+)", (ROOT / ".ci/advisories").read_text()), ["RUSTSEC-2023-0071"])
        locked = re.findall(r'name = "rsa"\nversion = "(\d+)\.(\d+)\.\d+"', (ROOT / "Cargo.lock").read_text())
        self.assertEqual([(int(major), int(minor)) >= (0, 10) for major, minor in locked], [True])

    def test_a_current_database_decides(self):
        self.git("init", self.database)
        self.commit(self.database)
        for words in ([], ["--strict"]):
            self.assertEqual(self.attempt(".ci/advisories", *words).returncode, 1)
            self.assertEqual(self.sh(".ci/advisories", *words, FOUND="0").stdout, "")
