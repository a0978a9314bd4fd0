# Runs the gate on every push to main and on every pull request.
name: gate
on:
  push:
    branches: [main]
  pull_request:
  # The release calls it too.
  workflow_call:
permissions:
  contents: read
jobs:
  gate:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    env:
      # Nothing is built twice here, so cargo need not prepare for it.
      CARGO_INCREMENTAL: 0
    steps:
      - uses: actions/checkout@v5
      - uses: ./.github/actions/languages
      - name: Free disk space, because a runner may have only 14 GB
        run: sudo rm -rf /usr/local/lib/android /usr/local/.ghcup /usr/share/dotnet
      # The gate denies warnings, so a newer Rust could fail it without a commit.
      - uses: dtolnay/rust-toolchain@1.100.1
        id: rust
        with:
          components: clippy, rustfmt
      # The gate installs mdbook, helm and actionlint with it.
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      # The gate installs these itself only as root.
      - run: sudo apt-get update -q && sudo apt-get install -y -q kcat mandoc
      # The compiled dependencies, which .ci/cache keeps there.
      - uses: actions/cache@v5
        with:
          key: gate-${{ steps.rust.outputs.cachekey }}-${{ hashFiles('Cargo.lock', 'Cargo.toml') }}
          path: |
            ~/.cache/ottla-gate
            ~/.cargo/registry
      - run: .ci/run
      - if: always()
        run: df -h . && du -sh target ~/.cache
