# New seeds for simulations, fuzzers and comparisons. A failure here blocks no change: its seed becomes a test with the fix.
name: hunt

on:
  schedule:
    - cron: "43 2 * * *"
  workflow_dispatch:
    inputs:
      minutes:
        description: How long to search, at most 240
        type: number
        default: 120

permissions:
  contents: read

concurrency:
  group: hunt

jobs:
  hunt:
    runs-on: ubuntu-24.04
    timeout-minutes: 330
    container:
      # The checks use Debian's packages, and some make namespaces of their own.
      image: rust:1.100.1-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: ./.github/actions/prepare
        with:
          cache: hunt
      - run: .ci/hunt "$MINUTES"
        env:
          MINUTES: ${{ inputs.minutes || 120 }}
      - if: failure()
        uses: actions/upload-artifact@v6
        with:
          name: logs
          path: |
            target/ci
            tests/fuzz/artifacts
          retention-days: 30
