name: languages
description: Installs the Python, Java and Node.js that the scripts and the third-party clients need
runs:
  using: composite
  steps:
    # The builds of actions/setup-python need a newer glibc than the containers with Debian 12 have.
    - uses: astral-sh/setup-uv@v7
      with:
        python-version: '3.15'
        activate-environment: true
        enable-cache: false
    - uses: actions/setup-java@v5
      with:
        distribution: temurin
        java-version: 25
    - uses: actions/setup-node@v5
      with:
        node-version: 26
