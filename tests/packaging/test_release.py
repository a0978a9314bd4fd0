"""Tests that packaging/release resumes a run, and never reports a pass for what it has not run.

The scripts that it calls are stand-ins, which note their call and then obey the variable ACT.
"""

import re
import shutil

from scratch import ROOT, Scratch

SCRIPT = """#!/bin/sh
echo "$0 $*" >> ../calls
eval "$ACT"
"""
BUILD = f"""{SCRIPT}
mkdir -p "$OUT" target/top/bin
if [ "$1" = programs ]; then
    printf '#!/bin/sh\\necho "4.3.0 (ottla 1.2.3) commit %s"\\n' "${{COMMIT:-$(git rev-parse HEAD)}}" > "$OUT/ottla"
    chmod +x "$OUT/ottla"
else
    cp "$PROGRAM" target/top/bin
    tar -C target -czf "$OUT/ottla-1.2.3.tar.gz" top
    echo files > "$OUT/image-ottla-1.2.3.tar.gz"
fi
"""
# As the test program, it notes the version of the ottla whose path the real tests have.
CARGO = """#!/bin/sh
if [ "$1" = test ]; then echo "  Executable tests/it/main.rs (tools/cargo)"; exit; fi
target/debug/ottla >> ../calls
printf '\\nsuccesses:\\n'
for test in released::a released_services::b tools::a_file_of_version_1_opens_whole; do
    for filter; do case $test in "$GONE"::*) ;; *"$filter"*) echo "    $test" ;; esac; done
done
"""


class Release(Scratch):
    def setUp(self):
        super().setUp()
        for name in (".ci/run", "packaging/test", "tests/interop/run", "tests/system/run", "target/debug/ottla-simulator"):
            self.write(name, SCRIPT, 0o755)
        self.write("target/debug/ottla", "#!/bin/sh\necho debug\n", 0o755)
        self.write("packaging/build", BUILD, 0o755)
        self.write("tools/cargo", CARGO, 0o755)
        for name in (".ci/fuzz/run", "Cargo.lock", "crates/code", "src/code", "tests/golden/data"):
            self.write(name, "")
        self.write("Cargo.toml", 'version = "1.2.3"\n')
        self.write("CHANGELOG.md", "# Changelog\n## 1.2.3\n")
        self.write(".gitignore", "/target\n")
        shutil.copy(ROOT / "packaging/release", self.repo / "packaging")
        self.head = self.commit()
        (self.work / "kafka/tests/kafkatest").mkdir(parents=True)
        self.env.update(PATH=f"{self.repo}/tools:{self.env['PATH']}", OTTLA_B98E06E="unused", ACT="")

    def release(self, code, *words, kafka="../kafka", **variables):
        """Runs the script, and returns the states in its summary. Sets `said` and `calls`."""
        (self.work / "calls").write_text("")
        done = self.attempt("packaging/release", *words, *(["--kafka", kafka] if kafka else []), **variables)
        self.said, self.calls = done.stdout + done.stderr, (self.work / "calls").read_text()
        self.assertEqual(done.returncode, code, self.said)
        states = dict(re.findall(r"^([a-z-]+) +(\S+)", done.stdout.split("== release of")[-1], re.MULTILINE))
        is_whole = set(states.values()) == {"ok"} and "--trial" not in words
        self.assertEqual("passed whole" in self.said, is_whole, self.said)
        return states

    def test_a_run_goes_on_where_it_was_left(self):
        states = self.release(0, "install")
        self.assertEqual([it for it in states if states[it] != "not-run"], ["build", "packages", "install"])
        self.release(1, "--status")
        self.assertEqual(set(self.release(0).values()), {"ok"})
        self.assertNotIn("packaging/", self.calls)
        self.release(0)
        self.assertEqual(self.calls, "")

    def test_each_interop_test_is_in_one_part(self):
        self.release(0)
        parts = re.findall(r"--only (\S+)", self.calls)
        for name in ("pair-a-to-b", "security-acls", "connect", "sql-python", "cuts-ottla", "kill-9-lz4", "a-new-one"):
            self.assertEqual(sum(bool(re.search(part, name)) for part in parts), 1, name)

    def test_a_skip_is_not_a_pass(self):
        states = self.release(3, ACT='[ "$1" != advisories ] || echo SKIPPED advisories: no network')
        self.assertEqual(states["advisories"], "partial")
        self.release(3, "--status", "--allow-skip", "something else")
        self.assertEqual(self.release(0, "--status", "--allow-skip", "no network"), states)

    def test_the_system_tests_are_skipped_aloud_until_there_is_a_checkout(self):
        self.assertEqual(self.release(3, kafka=None)["system"], "partial")
        self.assertIn("    SKIPPED system", self.said)
        self.release(2, kafka="src")
        self.release(0)
        self.assertRegex(self.calls, r"^tests/system/run /\S+/kafka --bin \S+/system.unpacked/bin --out \S+\n$")
        self.release(0, "--status", kafka=None)

    def test_a_failure_stops_what_needs_it_and_is_remembered(self):
        states = self.release(1, ACT='[ "$1" != programs ] || exit 1')
        self.assertEqual([states[it] for it in ("build", "simulator", "fuzz")], ["FAILED", "not-run", "ok"])
        self.release(0, "build")
        self.assertIn("that failed: 1", self.said)

    def test_an_interrupted_step_loses_its_earlier_pass(self):
        self.release(0, "licences")
        self.release(-9, "licences", ACT="kill -9 $PPID")
        self.assertEqual(self.release(1, "--status", "licences")["licences"], "FAILED")

    def test_results_end_with_their_packages_and_their_commit(self):
        self.release(0)
        (self.repo / "target/dist/packages/image-ottla-1.2.3.tar.gz").write_text("other files")
        states = self.release(1, "--status")
        self.assertEqual([states[it] for it in ("build", "packages", "browser")], ["ok", "stale", "stale"])
        self.assertEqual(self.release(0, "packages")["browser"], "stale")
        self.commit()
        self.assertEqual([name for name, state in self.release(1, "--status").items() if state != "stale"], ["fuzz"])
        self.write("crates/code", "changed")
        self.commit()
        self.assertEqual(self.release(1, "--status")["fuzz"], "stale")

    def test_only_the_commit_is_released(self):
        self.assertEqual(self.release(1, "build", COMMIT="0123456789ab")["build"], "FAILED")
        self.release(1, "licences", ACT="echo changed > src/code")
        self.release(2, "licences")
        self.git("checkout", "src/code")
        self.assertEqual(self.release(1, "--status")["licences"], "FAILED")

    def test_a_trial_leaves_no_result_for_a_release(self):
        self.release(0, "--trial", "target/debug/ottla")
        self.assertEqual(set(self.release(1, "--status").values()), {"not-run"})

    def test_the_released_samples_run_the_packaged_program(self):
        self.release(0, "released")
        self.assertIn(f"commit {self.head}", self.calls)
        self.assertEqual(self.sh("target/debug/ottla").stdout, "debug\n")
        for module in ("released", "released_services", "tools"):
            self.release(1, "released", GONE=module)
