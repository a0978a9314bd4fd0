"""Tests packaging/compile with cargo, on a workspace that has the shape of ottla's."""

import re

from scratch import ROOT, Scratch

OTTLA = """
[features]
mongodb = []
[dependencies]
shared = { path = "shared" }
[dev-dependencies]
shared = { path = "shared", features = ["for-tests"] }
[workspace]
members = [".ci/examples", ".ci/simulator", "tests/released"]
"""
LEVELS = {"load": "3", "floor": "3", "authorizer": "0"}


class Compile(Scratch):
    def setUp(self):
        super().setUp()
        self.env["CARGO_NET_OFFLINE"] = "true"
        self.write("packaging/compile", (ROOT / "packaging/compile").read_text(), 0o755)
        self.package(".", "ottla", OTTLA)
        self.write("src/lib.rs", 'pub const FEATURES: [bool; 2] = [cfg!(feature = "mongodb"), shared::FOR_TESTS];')
        self.write("src/main.rs", 'fn main() { print!("{:?}", ottla::FEATURES) }')
        self.package("shared", "shared", "[features]\nfor-tests = []")
        self.write("shared/src/lib.rs", 'pub const FOR_TESTS: bool = cfg!(feature = "for-tests");')
        self.package(".ci/examples", "ottla-examples", '[dependencies]\nottla = { path = "../..", features = ["mongodb"] }')
        self.write(".ci/examples/build.rs", 'fn main() { println!("cargo::rustc-env=LEVEL={}", std::env::var("OPT_LEVEL").unwrap()) }')
        for name in LEVELS:
            self.write(f".ci/examples/src/bin/{name}.rs", 'fn main() { print!(env!("LEVEL")) }')
        self.package(".ci/simulator", "ottla-simulator-program")
        self.write(".ci/simulator/src/bin/ottla-simulator.rs", "fn main() {}")
        self.package("tests/released", "ottla-released-tests", '[dev-dependencies]\nottla = { path = "../.." }')
        self.write("tests/released/tests/released.rs", "#[test] fn all() { assert_eq!(ottla::FEATURES, [true, false]) }")

    def package(self, folder, name, rest=""):
        self.write(f"{folder}/Cargo.toml", f'[package]\nname = "{name}"\nedition = "2024"\n{rest}\n')

    def compile(self):
        self.sh("cargo", "generate-lockfile")
        return self.attempt("packaging/compile", "out")

    def test_each_crate_is_compiled_once_with_the_features_that_ship(self):
        done = self.compile()
        self.assertEqual(done.returncode, 0, done.stderr)
        compiled = re.findall(r"Compiling (\S+)", done.stderr)
        self.assertEqual([compiled.count(name) for name in ("shared", "ottla")], [1, 1], done.stderr)
        files = {str(file.relative_to(self.repo / "out")) for file in (self.repo / "out").rglob("*") if file.is_file()}
        self.assertEqual(files, {"ottla", "ottla-simulator", "tests/released", *(f"examples/{name}" for name in LEVELS)})
        self.assertEqual({name: self.sh(f"out/examples/{name}").stdout for name in LEVELS}, LEVELS)
        self.assertEqual(self.sh("out/ottla").stdout, "[true, false]")
        self.assertIn("1 passed", self.sh("out/tests/released").stdout)

    def test_a_feature_for_tests_is_refused_before_the_build(self):
        for section in ("dependencies", "dev-dependencies"):
            rest = f'[{section}]\nshared = {{ path = "../../shared", features = ["for-tests"] }}'
            self.package("tests/released", "ottla-released-tests", rest)
            done = self.compile()
            self.assertEqual(done.returncode, 1, done.stderr)
            self.assertRegex(done.stderr, r"shared .* ships with .*, but .*\[for-tests\]")
            self.assertNotIn("Compiling", done.stderr)
