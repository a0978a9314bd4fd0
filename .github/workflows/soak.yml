# Searches for new bugs each night. docs/internals/soak.md says what runs, and what to do with a failure.
name: soak
on:
  schedule:
    - cron: '0 2 * * *'
  workflow_dispatch:
permissions:
  contents: read
concurrency: soak
defaults:
  run:
    shell: bash
jobs:
  # The suites are made for Debian 12. They need root, to install their servers and to make mounts and networks.
  soak:
    runs-on: ubuntu-24.04
    container:
      image: rust:1.100.1-bookworm
      options: --privileged --init --volume /usr/local/lib/android:/unused --shm-size 2g
    timeout-minutes: 350
    steps:
      - name: Free disk space, because a runner may have only 14 GB
        run: find /unused -mindepth 1 -delete
      - uses: actions/checkout@v5
        with:
          # The upgrade tests build an earlier release from the history.
          fetch-depth: 0
      - uses: actions/checkout@v5
        with:
          repository: apache/kafka
          ref: 4.3.0
          sparse-checkout: tests
          path: target/kafka
      - uses: ./.github/actions/languages
      - run: |
          git config --global --add safe.directory "$PWD"
          apt-get update -q
          apt-get install -y -q maven iproute2 iptables
      - uses: actions/setup-go@v6
        with:
          go-version: '1.27'
          cache: false
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      # What has waited longest, and the inputs of the fuzzer. A key is never overwritten, so each run has its own.
      - uses: actions/cache/restore@v5
        with:
          key: soak-${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: soak-
          path: |
            target/soak/last-started.json
            .ci/fuzz/corpus
            .ci/fuzz/artifacts
      - run: .ci/soak --minutes 320 --release --kafka target/kafka
      - if: always()
        uses: actions/cache/save@v5
        with:
          key: soak-${{ github.run_id }}-${{ github.run_attempt }}
          path: |
            target/soak/last-started.json
            .ci/fuzz/corpus
            .ci/fuzz/artifacts
      - if: failure()
        uses: actions/upload-artifact@v6
        with:
          name: soak-failures
          include-hidden-files: true
          path: |
            target/soak/failures
            target/soak/endurance.csv
            .ci/fuzz/artifacts
