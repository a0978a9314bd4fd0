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
      - name: Check that Cargo.toml names this tag
        if: github.event_name == 'push'
        run: |
          field() { cargo metadata --no-deps --format-version 1 | jq -r ".packages[] | select(.name == \"ottla\") | .$1"; }
          [ "v$(field version)" = "$GITHUB_REF_NAME" ] ||
              { echo "::error::Cargo.toml has the version $(field version), but the tag is $GITHUB_REF_NAME"; exit 1; }
          [ "$(field repository)" = "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" ] ||
              echo "::notice::cargo binstall needs --pkg-url until Cargo.toml has repository = \"$GITHUB_SERVER_URL/$GITHUB_REPOSITORY\""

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
      - uses: ./.github/actions/languages
      - uses: dtolnay/rust-toolchain@1.100.1
      - run: .ci/advisories --strict
      - run: packaging/release licences

  # The tests that are built here know the checkout's path, which is the same in every container.
  build-linux:
    needs: manifest
    strategy:
      matrix:
        include:
          - { machine: x86_64, runner: ubuntu-24.04 }
          - { machine: aarch64, runner: ubuntu-24.04-arm }
    runs-on: ${{ matrix.runner }}
    container: rust:1.100.1-bookworm
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
      - uses: ./.github/actions/languages
      - run: |
          git config --global --add safe.directory "$PWD"
          packaging/release build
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
          - { machine: x86_64, runner: ubuntu-24.04, more: simulator-full instructions }
          - { machine: aarch64, runner: ubuntu-24.04-arm, more: '' }
    runs-on: ${{ matrix.runner }}
    container:
      image: rust:1.100.1-bookworm
      options: --privileged --init --volume /tmp --volume /usr/local/lib/android:/unused --shm-size 2g
    timeout-minutes: 180
    steps:
      - name: Free disk space, because a runner may have only 14 GB
        run: find /unused -mindepth 1 -delete
      - uses: actions/checkout@v5
      - uses: ./.github/actions/languages
      - run: |
          git config --global --add safe.directory "$PWD"
          apt-get update -q
          apt-get install -y -q maven iproute2 iptables postgresql-15-postgis-3
      - uses: actions/setup-go@v6
        with:
          go-version: '1.27'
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
          if [ -z "$latest" ]; then echo 'EARLIER_SKIP=|OTTLA_EARLIER does not name' >> "$GITHUB_ENV"; exit; fi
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
          install packages old-glibc scenarios released monitoring power-cuts browser-full containers
          interop-clients interop-security interop-services interop-rest ${{ matrix.more }}
      - name: Check that the packages ask for no more than glibc 2.17
        run: grep -F manylinux_2_17_ target/dist/packages/SHA256SUMS
      - uses: actions/upload-artifact@v6
        with:
          name: packages-${{ matrix.machine }}-linux
          path: target/dist/packages

  static:
    needs: manifest
    strategy:
      fail-fast: false
      matrix:
        include:
          - { machine: x86_64, runner: ubuntu-24.04 }
          - { machine: aarch64, runner: ubuntu-24.04-arm }
    runs-on: ${{ matrix.runner }}
    container:
      image: rust:1.100.1-bookworm
      options: --privileged --init
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
      - uses: ./.github/actions/languages
      - run: |
          git config --global --add safe.directory "$PWD"
          .ci/debian-packages maven
      - run: packaging/release --ship static
      - uses: actions/upload-artifact@v6
        with:
          name: packages-${{ matrix.machine }}-linux-static
          path: target/dist/packages-static

  # The packages for Windows are built on Linux. Under Wine they also reach servers on Linux.
  wine:
    needs: build-linux
    runs-on: ubuntu-24.04
    container:
      image: rust:1.100.1-bookworm
      options: --privileged --init
    timeout-minutes: 150
    steps:
      - uses: actions/checkout@v5
      - uses: ./.github/actions/languages
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - uses: actions/download-artifact@v7
        with:
          name: built-x86_64
          path: target
      - run: |
          git config --global --add safe.directory "$PWD"
          .ci/debian-packages maven
          tar -xf target/built.tar
      - run: packaging/release --ship windows
      - uses: actions/upload-artifact@v6
        with:
          name: passed-under-wine
          path: target/dist/packages-windows

  windows:
    needs: wine
    runs-on: windows-2025
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
      - uses: ./.github/actions/languages
      - uses: actions/download-artifact@v7
        with:
          name: passed-under-wine
          path: target/packages
      # It reports that it skips the scenarios with servers on Linux.
      - run: python -X utf8 tests/platforms/run target/packages
      - uses: actions/upload-artifact@v6
        with:
          name: packages-x86_64-windows
          path: target/packages

  # A job of its own, because it needs a checkout of Apache Kafka.
  system:
    needs: build-linux
    runs-on: ubuntu-24.04
    container:
      image: rust:1.100.1-bookworm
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
      - uses: ./.github/actions/languages
      - uses: actions/download-artifact@v7
        with:
          name: built-x86_64
          path: target
      - run: |
          git config --global --add safe.directory "$PWD"
          tar -xf target/built.tar
      - run: packaging/release --kafka target/kafka system

  macos:
    needs: manifest
    runs-on: macos-15
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v5
      - uses: ./.github/actions/languages
      - uses: dtolnay/rust-toolchain@1.100.1
      - run: packaging/release --allow-skip 'names no cluster' packages scenarios released
      # From here on the tests need GNU's tools, and a browser on the PATH.
      - run: |
          brew install bash coreutils kcat
          mkdir "$RUNNER_TEMP/bin"
          printf '#!/bin/sh\nexec "%s" "$@"\n' '/Applications/Google Chrome.app/Contents/MacOS/Google Chrome' > "$RUNNER_TEMP/bin/google-chrome"
          chmod +x "$RUNNER_TEMP/bin/google-chrome"
          printf '%s\n' "$RUNNER_TEMP/bin" "$(brew --prefix coreutils)/libexec/gnubin" >> "$GITHUB_PATH"
      - uses: actions/setup-go@v6
        with:
          go-version: '1.27'
          cache: false
      - run: packaging/release browser-full interop-clients
      - uses: actions/upload-artifact@v6
        with:
          name: packages-aarch64-macos
          path: target/dist/packages

  # It waits for macOS and Windows, but needs only Linux. A job uploads its packages after their tests.
  publish:
    needs: [gate, source, linux, static, system, macos, windows]
    if: >-
      !cancelled() && needs.gate.result == 'success' && needs.source.result == 'success' &&
      needs.linux.result == 'success' && needs.static.result == 'success' && needs.system.result == 'success'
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
