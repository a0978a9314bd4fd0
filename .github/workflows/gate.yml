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
      - uses: actions/checkout@v4
      # The gate installs these itself only as root.
      - run: sudo apt-get update -q && sudo apt-get install -y -q kcat
      - run: .ci/run
