# The slow checks of .ci/long. Each night runs the steps that have not passed for the longest time.
name: long

on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:
    inputs:
      steps:
        description: Names from `.ci/long --list`, with spaces between them. Without any, the oldest steps run
        type: string

permissions:
  contents: read

concurrency:
  group: long

jobs:
  long:
    runs-on: ubuntu-24.04
    timeout-minutes: 350
    container:
      # The checks use Debian's packages, and some mount file systems and make namespaces.
      image: rust:1.100.1-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v6
        with:
          # Upgrades and the check of the library build earlier commits.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/prepare
        with:
          cache: long
      - uses: actions/setup-go@v6
        with:
          go-version-file: tests/stock/libraries/go/go.mod
          cache: false
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: 25
      - name: Install Maven
        shell: bash
        env:
          VERSION: 3.10.3
        run: |
          curl --fail --silent --show-error "https://repo.maven.apache.org/maven2/org/apache/maven/apache-maven/$VERSION/apache-maven-$VERSION-bin.tar.gz" \
              | tar --extract --gzip --directory /opt
          echo "/opt/apache-maven-$VERSION/bin" >> "$GITHUB_PATH"
      # This job may not commit. A cache carries the record to the next night, until a newer record is committed.
      - id: record
        uses: actions/cache/restore@v5
        with:
          path: .ci/last-long
          key: last-long-${{ hashFiles('.ci/last-long') }}-${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: last-long-${{ hashFiles('.ci/last-long') }}-
      - name: Run .ci/long
        shell: bash
        env:
          STEPS: ${{ inputs.steps || '--oldest 240' }}
        run: |
          read -ra arguments <<< "$STEPS"
          .ci/long "${arguments[@]}"
      - if: ${{ !cancelled() && steps.record.outcome == 'success' }}
        uses: actions/cache/save@v5
        with:
          path: .ci/last-long
          key: ${{ steps.record.outputs.cache-primary-key }}
      - if: ${{ !cancelled() }}
        uses: actions/upload-artifact@v6
        with:
          name: logs
          path: |
            target/ci
            .ci/last-long
          include-hidden-files: true
          retention-days: 30
