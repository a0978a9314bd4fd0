# On a tag such as v0.2.0, runs packaging/release for each system and publishes what it has tested.
# Started by hand, it publishes only to a registry inside the job.
# docs/internals/releasing.md says what runs where, and why.
name: release
on:
  push:
    tags: ['v[0-9]*']
  workflow_dispatch:
permissions:
  contents: read
defaults:
  run:
    shell: bash
env:
  CARGO_INCREMENTAL: 0
jobs:
  manifest:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v5
      - name: Check that Cargo.toml names this tag, and this repository for cargo binstall
        if: github.event_name == 'push'
        run: |
          field() { cargo metadata --no-deps --format-version 1 | jq -r ".packages[] | select(.name == \"ottla\") | .$1"; }
          [ "v$(field version)" = "$GITHUB_REF_NAME" ] ||
              { echo "::error::Cargo.toml has the version $(field version), but the tag is $GITHUB_REF_NAME"; exit 1; }
          [ "$(field repository)" = "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" ] ||
              { echo "::error::Set repository = \"$GITHUB_SERVER_URL/$GITHUB_REPOSITORY\" in [package] of Cargo.toml"; exit 1; }

  gate:
    needs: manifest
    uses: ./.github/workflows/gate.yml

  # The release check only reports a database that it cannot reach. Nothing is published without one.
  source:
    needs: manifest
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
      - uses: dtolnay/rust-toolchain@1.95.0
      - run: .ci/advisories --strict
      - run: packaging/release licences

  # A program needs the glibc that it was linked with, and these images have 2.28.
  build-linux:
    needs: manifest
    strategy:
      matrix:
        include:
          - { machine: x86_64, runner: ubuntu-24.04 }
          - { machine: aarch64, runner: ubuntu-24.04-arm }
    runs-on: ${{ matrix.runner }}
    container: quay.io/pypa/manylinux_2_28_${{ matrix.machine }}
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
      - uses: dtolnay/rust-toolchain@1.95.0
      - run: |
          git config --global --add safe.directory "$PWD"
          PATH=/opt/python/cp312-cp312/bin:$PATH packaging/release build
          # An artifact does not keep the modes of its files.
          tar -cf target/built.tar target/dist
      - uses: actions/upload-artifact@v6
        with:
          name: built-${{ matrix.machine }}
          path: target/built.tar

  # The suites and the image are made for Debian 12. They need root, to install their servers and
  # to make mounts, networks and a Docker daemon of their own, whose data needs a volume.
  linux:
    needs: build-linux
    strategy:
      fail-fast: false
      matrix:
        include:
          - { machine: x86_64, runner: ubuntu-24.04, more: simulator instructions macos }
          - { machine: aarch64, runner: ubuntu-24.04-arm, more: '' }
    runs-on: ${{ matrix.runner }}
    container:
      image: rust:1.95.0-bookworm
      options: --privileged --init --volume /tmp --volume /usr/local/lib/android:/unused --shm-size 2g
    timeout-minutes: 180
    steps:
      - name: Free disk space, because a runner may have only 14 GB
        run: find /unused -mindepth 1 -delete
      - uses: actions/checkout@v5
      - run: |
          git config --global --add safe.directory "$PWD"
          apt-get update -q
          apt-get install -y -q default-jdk-headless maven python3-venv iproute2 iptables
      - uses: actions/setup-node@v5
        with:
          node-version: 22
      - uses: actions/setup-go@v6
        with:
          go-version: stable
          cache: false
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - uses: actions/download-artifact@v7
        with:
          name: built-${{ matrix.machine }}
          path: target
      - run: tar -xf target/built.tar
      - name: Download the latest release, for the rolling upgrade
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          apt-get install -y -q gh
          latest=$(gh release list --exclude-drafts --limit 1 | cut -f3)
          if [ -z "$latest" ]; then echo 'EARLIER_SKIP=|roll-from-earlier-release' >> "$GITHUB_ENV"; exit; fi
          mkdir target/earlier
          gh release download "$latest" --pattern 'ottla-*-${{ matrix.machine }}-linux.tar.gz' --dir target/earlier
          tar -C target/earlier --strip-components=1 -xzf target/earlier/*.tar.gz
          echo 'EARLIER=target/earlier/bin/ottla' >> "$GITHUB_ENV"
      # A container has no PowerShell, not every kernel can make a file system fail, and counts of
      # instructions are compared only under the compiler that recorded them. The steps kubernetes
      # and machines are left out, because they need cgroup v1.
      - run: >-
          packaging/release ${EARLIER:+--earlier "$EARLIER"}
          --allow-skip "pwsh is not installed|no trigger_fs_error|the comparison: counted with${EARLIER_SKIP-}"
          downloads install released monitoring power-cuts browser containers
          interop-clients interop-security interop-services interop-rest ${{ matrix.more }}
      - name: Check that the packages run with glibc 2.28
        run: grep -E 'manylinux_2_(1[0-9]|2[0-8])_' target/dist/packages/SHA256SUMS
      - uses: actions/upload-artifact@v6
        with:
          name: packages-${{ matrix.machine }}-linux
          path: target/dist/packages

  # A job of its own, because it needs a checkout of Apache Kafka.
  system:
    needs: build-linux
    runs-on: ubuntu-24.04
    container:
      image: rust:1.95.0-bookworm
      options: --privileged --init
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
      - uses: actions/checkout@v5
        with:
          repository: apache/kafka
          ref: 4.3.0
          sparse-checkout: tests
          path: target/kafka
      - uses: actions/setup-node@v5
        with:
          node-version: 22
      - uses: actions/download-artifact@v7
        with:
          name: built-x86_64
          path: target
      - run: |
          git config --global --add safe.directory "$PWD"
          apt-get update -q
          apt-get install -y -q python3-venv
          tar -xf target/built.tar
      - run: packaging/release --kafka target/kafka system

  macos:
    needs: manifest
    runs-on: macos-15
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v5
      - uses: dtolnay/rust-toolchain@1.95.0
      - uses: actions/setup-python@v6
        with:
          python-version: '3.11'
      - run: packaging/release install released
      # From here on the tests need GNU's tools, and a browser on the PATH.
      - run: |
          brew install bash coreutils kcat
          mkdir "$RUNNER_TEMP/bin"
          printf '#!/bin/sh\nexec "%s" "$@"\n' '/Applications/Google Chrome.app/Contents/MacOS/Google Chrome' > "$RUNNER_TEMP/bin/google-chrome"
          chmod +x "$RUNNER_TEMP/bin/google-chrome"
          printf '%s\n' "$RUNNER_TEMP/bin" "$(brew --prefix coreutils)/libexec/gnubin" >> "$GITHUB_PATH"
      - uses: actions/setup-go@v6
        with:
          go-version: stable
          cache: false
      - run: packaging/release browser interop-clients
      - uses: actions/upload-artifact@v6
        with:
          name: packages-aarch64-macos
          path: target/dist/packages

  publish:
    needs: [gate, source, linux, system, macos]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
      packages: write
    services:
      trial-registry:
        image: registry:3
        ports: ['5000:5000']
    env:
      GH_TOKEN: ${{ github.token }}
    steps:
      - uses: actions/checkout@v5
      - uses: actions/download-artifact@v7
        with:
          pattern: packages-*
          path: target/tested
      - name: Collect the packages, and check that they are the tested ones
        run: |
          mkdir target/packages
          cp target/tested/*/*ottla* target/packages/
          sort -k 2 target/tested/*/SHA256SUMS > target/packages/SHA256SUMS
          cd target/packages && sha256sum --check --strict SHA256SUMS
      - name: Publish the image, the chart and the packages
        run: packaging/publish target/packages ${{ github.event_name != 'push' && 'localhost:5000' || '' }}
