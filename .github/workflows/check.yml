# The checks of each change. The steps are in .ci/run, so that they are the same on a developer's machine.
name: check

on:
  push:
  pull_request:

permissions:
  contents: read

concurrency:
  group: check-${{ github.ref }}
  cancel-in-progress: ${{ github.ref_name != github.event.repository.default_branch }}

jobs:
  run:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      # The checks use Debian's packages, and some make namespaces of their own.
      image: rust:1.100.1-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/prepare
        with:
          cache: run
      - run: .ci/run
      - if: failure()
        uses: actions/upload-artifact@v6
        with:
          name: logs
          path: target/ci
          retention-days: 14

  # The scripts in .ci and the tests with real processes need Linux. When this job has passed, "untested" can leave the manual.
  macos:
    runs-on: macos-15
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: rustup toolchain install
      - run: cargo build --locked
      - run: cargo test --locked --no-fail-fast -p storage -p node -p cli
      - name: A local cluster takes a write, and ends in order
        timeout-minutes: 5
        run: .ci/smoke target/debug
