"""Tests that packaging/release builds once, and never reports a pass for what it has not run.

The scripts that it calls are stand-ins, which note their call and then obey the variable ACT.
"""

import re

from scratch import ROOT, Scratch

SCRIPT = """#!/bin/sh
echo "$0 $*" >> "$CALLS"
eval "$ACT"
"""
COMPILE = f"""{SCRIPT}
mkdir -p "$1/examples" "$1/tests"
printf '#!/bin/sh\\necho "4.3.0 (ottla 1.2.3) commit %s"\\n' "${{COMMIT:-$(git rev-parse HEAD)}}" > "$1/ottla"
chmod +x "$1/ottla"
cp tools/ottla-simulator "$1"
cp tools/released "$1/tests"
"""
CROSS = """#!/bin/sh
case $2 in
    cargo) echo "$0 $*" >> "$CALLS" ;;
    packaging/build) mkdir -p "$OUT"; echo "$PROGRAM" > "$OUT/ottla-$1" ;;
    *) echo "linked for $1" >> "$CALLS"; shift; exec "$@" ;;
esac
"""
BUILD = f"""{SCRIPT}
mkdir -p "$OUT" target/top/bin
cp "$PROGRAM" target/top/bin
if [ "$1" = programs ]; then cp "$PROGRAM" "$OUT"; exit; fi
tar -C target -czf "$OUT/ottla-1.2.3.tar.gz" top
echo files > "$OUT/image-ottla-1.2.3.tar.gz"
"""
RELEASED = """#!/bin/sh
echo "$OTTLA_BIN_DIR has $("$OTTLA_BIN_DIR/ottla")" >> "$CALLS"
echo "test result: ok. ${PASSED:-3} passed"
"""
STAND_INS = {
    ".ci": "advisories",
    "benches": "instructions",
    "packaging": "notices test",
    "tests": "browser/run interop/run interop/containers/run interop/power_cuts/run system/run",
    "tests/kubernetes": "run with-cluster",
    "tests/monitoring": "rules metrics.py",
    "tests/platforms": "run quickstart wine with-clusters",
    "tools": "ottla ottla-simulator cargo ip iptables jq openssl",
}


class Release(Scratch):
    def setUp(self):
        super().setUp()
        for folder, names in STAND_INS.items():
            for name in names.split():
                self.write(f"{folder}/{name}", SCRIPT, 0o755)
        self.write("tools/rustc", "#!/bin/sh\necho /\n", 0o755)
        self.write(".ci/simulator/failed-seeds.txt", "7 a bug\n")
        self.write("packaging/cross", CROSS, 0o755)
        self.write("packaging/compile", COMPILE, 0o755)
        self.write("packaging/build", BUILD, 0o755)
        for name in ("tools/released", "tools/build/ottla-released-tests/0123/out/released-0123"):
            self.write(name, RELEASED, 0o755)
        self.write("tests/released/sample", "")
        self.write("Cargo.toml", 'version = "1.2.3"\n')
        self.write("CHANGELOG.md", "# Changelog\n## 1.2.3\n\nReleased on 2027-01-01.\n")
        self.write(".gitignore", "/target\n")
        self.copy_scripts("packaging/release", ".ci/steps")
        self.head = self.commit()
        (self.work / "kafka/tests/kafkatest").mkdir(parents=True)
        self.env.update(CALLS=str(self.work / "calls"), ACT="", PATH=f"{self.repo}/tools:{self.env['PATH']}")

    def release(self, code, *words, kafka="../kafka", **variables):
        """Runs the script, and returns the states in its summary. Sets `said`, `calls` and `commits`."""
        (self.work / "calls").write_text("")
        script = 'echo $$ > ../pid; exec packaging/release "$@"'
        done = self.attempt("sh", "-c", script, "sh", *words, *(["--kafka", kafka] if kafka else []), **variables)
        self.said, self.calls = done.stdout + done.stderr, (self.work / "calls").read_text()
        self.assertEqual(done.returncode, code, self.said)
        summary = done.stdout.partition("== release of")[2]
        states = dict(re.findall(r"^([a-z][a-z0-9-]*) +(\S+)", summary, re.MULTILINE))
        self.commits = dict(re.findall(r"^([a-z][a-z0-9-]*) +\S+ +(\w+) +\d+ s +\d+ s of CPU$", summary, re.MULTILINE))
        is_whole = set(states.values()) <= {"ok", "soak"} and len(set(self.commits.values())) == 1 and "--trial" not in words
        self.assertEqual("passed whole" in self.said, is_whole, self.said)
        return states

    def test_a_whole_run_compiles_once_and_tests_the_packaged_program(self):
        self.assertEqual(set(self.release(0).values()), {"ok"})
        self.assertEqual(self.calls.count("packaging/compile"), 1)
        unpacked = f"{self.repo}/target/dist/unpacked/bin"
        self.assertEqual(set(re.findall(r"--bin (\S+)", self.calls)), {unpacked})
        self.assertIn(f"{unpacked} has 4.3.0 (ottla 1.2.3) commit {self.head}", self.calls)
        self.assertEqual(re.findall(r"tools/cargo (\w+)", self.calls), ["check"])
        self.assertIn("tests/interop/run --install\n", self.calls)

    def test_a_named_step_builds_only_if_its_commit_has_no_packages(self):
        states = self.release(0, "packages")
        self.assertEqual([it for it in states if states[it] != "not-run"], ["build", "dist", "packages"])
        self.release(1, "--status")
        self.release(0, "browser-full")
        self.assertNotIn("packaging/", self.calls)
        self.release(0, "build", "browser-full")
        self.assertIn("packaging/build", self.calls)

    def test_a_step_runs_again_after_a_fix_and_each_result_names_its_commit(self):
        self.assertEqual(self.release(1, ACT='[ "$0" != tests/interop/containers/run ] || exit 1')["containers"], "FAILED")
        fix = self.commit()
        self.assertEqual(set(self.release(0, "containers").values()), {"ok"})
        self.assertEqual([it for it in self.commits if self.commits[it] == fix], ["build", "dist", "containers"])
        self.assertEqual(set(self.commits.values()), {self.head, fix})
        self.assertIn("These ran on another commit: licences", self.said)

    def test_lanes_run_side_by_side_and_tests_wait_for_the_downloads(self):
        # The downloads end only when the build has ended.
        act = 'if [ "$1" = --install ]; then until [ -e target/dist/unpacked ]; do sleep 0.1; done; echo installed >> "$CALLS"; fi'
        self.release(0, "install", "interop-rest", ACT=act)
        self.assertRegex(self.calls, r"installed\n(.*\n)*tests/interop/run --bin")

    def test_each_interop_test_is_in_one_part(self):
        self.release(0)
        parts = re.findall(r"--only (\S+)", self.calls)
        for name in ("pair-a-to-b", "security-acls", "connect", "sql-python", "cuts-ottla", "kill-9-lz4", "a-new-one"):
            self.assertEqual(sum(bool(re.search(part, name)) for part in parts), 1, name)
        for name in ("three-machines", "three-machines-packages", "three-machines-page-is-short"):
            self.assertEqual(sum(bool(re.search(part, name)) for part in parts), 1, name)

    def test_the_machines_get_the_packages_of_the_release(self):
        self.release(0, "machines", ACT='echo "machines have $OTTLA_PACKAGES"')
        self.assertIn(f"machines have {self.repo}/target/dist/packages\n", self.said)

    def test_the_rolling_upgrade_gets_the_earlier_program(self):
        self.release(0, "interop-rest", "--earlier", "tools/ottla", ACT='echo "earlier: $OTTLA_EARLIER"')
        self.assertIn(f"earlier: {self.repo}/tools/ottla\n", self.said)
        self.release(2, "--earlier", "tools")

    def test_kubernetes_gets_the_image_of_the_release(self):
        self.release(0, "kubernetes", ACT='echo "$0 has $IMAGE_FILES"')
        self.assertIn(f"tests/kubernetes/run has {self.repo}/target/dist/packages/image-ottla-1.2.3.tar.gz\n", self.said)

    def test_the_program_is_linked_for_old_glibc_and_runs_with_it(self):
        self.release(0, "old-glibc")
        self.assertIn("linked for old-glibc\npackaging/compile", self.calls)
        self.assertIn(f"quickstart old-glibc {self.repo}/target/dist/unpacked/bin/ottla\n", self.calls)

    def test_other_systems_are_optimized_only_to_ship_and_their_packages_are_tested(self):
        for words, profile in (([], "debug"), (["--ship"], "release")):
            self.release(0, "static", "windows", *words)
            self.assertEqual(self.calls.count("--release --all-features"), 2 * len(words))
            for name in ("static", "windows"):
                folder = self.repo / f"target/dist/packages-{name}"
                self.assertIn(f"/{profile}/ottla", (folder / f"ottla-{name}").read_text())
                self.assertIn(f"  ottla-{name}\n", (folder / "SHA256SUMS").read_text())
                self.assertIn(f"tests/platforms/run {folder}\n", self.calls)

    def test_every_build_for_another_system_has_the_services(self):
        for words in ([], ["--trial", "tools/ottla"]):
            self.release(0, *words)
            builds = re.findall(r"packaging/cross \S+ cargo build .*", self.calls)
            self.assertEqual(len(builds), 4 if words else 3)
            for build in builds:
                self.assertRegex(build, "--all-features|--features=services")

    def test_arm64_and_macos_are_left_to_the_soak_unless_the_platform_layer_or_a_dependency_has_changed(self):
        def states_after(name, text, *words, earlier=None):
            self.write("../earlier", f"#!/bin/sh\necho '4.3.0 (ottla 1.2.2) commit {earlier or self.commit()}'\n", 0o755)
            self.write(name, text)
            self.commit()
            states = self.release(0, "--earlier", "../earlier", *words)
            self.assertEqual("quickstart arm64" in self.calls, states["arm64"] == "ok")
            return states["arm64"], states["macos"]

        self.assertEqual(states_after("Cargo.lock", 'version = "1.2.3"\n'), ("soak", "soak"))
        self.assertEqual(self.release(0, "--status")["macos"], "soak")
        self.assertEqual(states_after("README.md", "", "arm64"), ("ok", "soak"))
        self.assertEqual(states_after("Cargo.lock", 'checksum = "01"\n'), ("ok", "ok"))
        self.assertEqual(states_after("crates/base/sys/src/lib.rs", ""), ("ok", "ok"))
        self.assertEqual(states_after("README.md", "", earlier="0123456789ab"), ("ok", "ok"))

        self.commit()
        self.release(1, "macos", ACT="exit 1")
        self.write("../earlier", f"#!/bin/sh\necho '4.3.0 (ottla 1.2.2) commit {self.git('rev-parse', 'HEAD')}'\n", 0o755)
        states = self.release(1, "--earlier", "../earlier", ACT='[ "$1" != check ] || exit 1')
        self.assertEqual((states["arm64"], states["macos"]), ("soak", "FAILED"))

    def test_the_workflow_runs_every_step_that_its_runners_can(self):
        workflow = (ROOT / ".github/workflows/release.yml").read_text()
        commands = re.sub(r"(?m)^ *#.*|^ *needs: .*", "", workflow)
        missing = [name for name in self.release(1, "--status") if not re.search(rf"[ /]{name}(?![\w:-])", commands)]
        # arm64 and macOS run for real there, and the others need cgroup v1.
        self.assertEqual(missing, ["machines", "kubernetes", "arm64", "macos"])

    def test_a_skip_is_not_a_pass(self):
        states = self.release(3, ACT='[ "$1" != check ] || echo SKIPPED macos: no network')
        self.assertEqual(states["macos"], "partial")
        self.release(3, "--status", "--allow-skip", "something else")
        self.assertEqual(self.release(0, "--status", "--allow-skip", "no network"), states)

    def test_skipped_advisories_are_reported_and_do_not_fail(self):
        states = self.release(0, ACT='[ "$0" != .ci/advisories ] || echo SKIPPED advisories: no network')
        self.assertEqual(states["advisories"], "partial")
        self.assertIn("    SKIPPED advisories", self.said)

    def test_the_system_tests_are_skipped_aloud_without_a_checkout(self):
        self.assertEqual(self.release(3, "system", kafka=None)["system"], "partial")
        self.assertIn("    SKIPPED system", self.said)
        self.release(2, kafka="tools")

    def test_a_failure_stops_what_needs_it_and_is_remembered(self):
        self.release(0)
        states = self.release(1, ACT='[ "$0" != packaging/compile ] || { echo the cause; exit 1; }')
        self.assertEqual([states[it] for it in ("build", "simulator-full", "macos")], ["FAILED", "not-run", "ok"])
        self.release(0, "build")
        self.assertEqual(self.said.count("that failed: 1"), 1)
        self.assertIn("the cause", (self.repo / f"target/dist/build.failed-{self.head}-1.log").read_text())

    def test_an_interrupted_step_loses_its_earlier_pass(self):
        self.release(0, "licences")
        self.release(-9, "licences", ACT='kill -9 "$(cat ../pid)"; exit 1')
        self.assertEqual(self.release(1, "--status", "licences")["licences"], "FAILED")

    def test_only_the_commit_is_released(self):
        self.assertEqual(self.release(1, "build", COMMIT="0123456789ab")["build"], "FAILED")
        self.assertEqual(self.release(1, "licences", ACT="echo changed > tests/released/sample")["licences"], "FAILED")
        self.release(2, "licences")

    def test_the_version_needs_a_dated_section_in_the_changelog(self):
        earlier = "\n## 1.2.2\n\nReleased on 2027-01-01.\n"
        for heading in ("Unreleased", "1.2.3"):
            self.write("CHANGELOG.md", f"# Changelog\n## {heading}\n\nA summary.\n{earlier}")
            self.commit()
            self.assertEqual(self.release(1, "build")["build"], "FAILED")
            self.assertIn("CHANGELOG.md has no section 1.2.3", self.said)

    def test_a_trial_compiles_nothing_and_leaves_no_result_for_a_release(self):
        self.release(0, "--trial", "tools/ottla")
        self.assertNotIn("packaging/compile", self.calls)
        self.assertEqual(set(self.release(1, "--status").values()), {"not-run"})

    def test_the_released_samples_fail_without_a_test(self):
        self.assertEqual(self.release(1, "released", PASSED="0")["released"], "FAILED")
