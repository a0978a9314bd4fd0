"""Tests what packaging/publish publishes, with stand-ins for docker, helm and gh."""

import os

from scratch import ROOT, Scratch

TOOL = """#!/bin/sh
echo "${0##*/} $*" >> "$CALLS"
case "$1 $2" in
    'release list') echo v0.9.0; echo v1.10.0 ;;
    package*) cat "$2/values.yaml" >> "$CALLS" ;;
esac
"""


class Publish(Scratch):
    def setUp(self):
        super().setUp()
        for name in ("tools/docker", "tools/helm", "tools/gh", "packaging/image/import"):
            self.write(name, TOOL, 0o755)
        self.write("packaging/publish", (ROOT / "packaging/publish").read_text(), 0o755)
        self.write("packaging/helm/ottla/values.yaml", "repository: registry.invalid/ottla\n")
        self.write("packages/SHA256SUMS", "")
        self.env.update(
            PATH=f"{self.repo}/tools:{os.environ['PATH']}",
            CALLS=str(self.work / "calls"),
            GH_TOKEN="token",
            GITHUB_ACTOR="ann",
            GITHUB_REPOSITORY="Acme/Ottla",
            GITHUB_SERVER_URL="https://github.invalid",
        )

    def publish(self, version, *words, code=0):
        """Runs the script for this version, and returns the calls of the tools."""
        self.write("Cargo.toml", f'version = "{version}"\n')
        (self.work / "calls").write_text("")
        done = self.attempt("packaging/publish", "packages", *words)
        self.assertEqual(done.returncode, code, done.stderr)
        return (self.work / "calls").read_text()

    def test_the_chart_has_the_version_and_the_image_of_the_release(self):
        calls = self.publish("1.11.0")
        self.assertIn("--version 1.11.0 --app-version 1.11.0", calls)
        self.assertIn("repository: ghcr.io/acme/ottla\n", calls)
        self.assertIn("/ottla-1.11.0.tgz oci://ghcr.io/acme/charts\n", calls)

        self.write("packaging/helm/ottla/values.yaml", "repository: other\n")
        self.assertEqual(self.publish("1.11.0", code=1), "")

    def test_the_notes_have_the_address_for_binstall(self):
        self.assertIn("--pkg-url 'https://github.invalid/Acme/Ottla/releases/download/v1.11.0/binstall-", self.publish("1.11.0"))

    def test_only_the_highest_full_release_is_the_latest(self):
        for version, flags in (("1.11.0", "--latest"), ("1.9.1", "--latest=false"), ("2.0.0-rc1", "--latest=false --prerelease")):
            calls = self.publish(version)
            self.assertIn(f"--verify-tag {flags} --title", calls)
            self.assertEqual("ottla:latest" in calls, flags == "--latest", version)

    def test_a_trial_publishes_only_to_its_registry(self):
        calls = self.publish("1.11.0", "localhost:5000")
        self.assertIn("docker push localhost:5000/acme/ottla:1.11.0-arm64\n", calls)
        self.assertIn("oci://localhost:5000/acme/charts --plain-http\n", calls)
        self.assertNotRegex(calls, "ghcr.io|login|release create")
