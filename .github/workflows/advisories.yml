# Compares Cargo.lock with RustSec's database. The database changes while the code does not, so this is no part of .ci/run.
name: advisories

on:
  schedule:
    - cron: "29 5 * * *"
  pull_request:
    paths: [Cargo.lock, deny.toml]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: rustup toolchain install
      - uses: mamba-org/setup-micromamba@v2
        with:
          environment-name: deny
          create-args: cargo-deny=0.19.0
          init-shell: none
      - run: micromamba run --name deny cargo-deny --locked check advisories
