# Makes the files of a release for a tag, tries them, and publishes them. See docs/releasing.md.
name: release

on:
  push:
    tags: ["v[0-9]*"]
  # A trial, which publishes nothing. Its files are the artifact of the run.
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: release-${{ github.ref }}

jobs:
  make:
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    container:
      # Debian 12 decides which C library the programs for ARM64 need. buildah and the check of the package mount file systems.
      image: rust:1.100.1-bookworm
      # buildah's store is an overlay, so it cannot be on the container's own.
      options: --privileged --init --volume /var/lib/containers
    env:
      BUILDAH_ISOLATION: chroot
    defaults:
      run:
        shell: bash
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      # Without the action `prepare`: nothing from a cache goes into a release.
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - name: Install the tools
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          .ci/setup --release
          rustup toolchain install
          source .ci/functions.sh
          helm_folder >> "$GITHUB_PATH"
      - run: packaging/release ${TAG:+"$TAG"}
        env:
          TAG: ${{ github.event_name == 'push' && github.ref_name || '' }}
      - run: python3 tests/release/run.py target/dist
      - uses: actions/upload-artifact@v6
        with:
          name: release
          path: target/dist
          if-no-files-found: error
          retention-days: 14

  # Only this job may write, and it runs no code of the repository or its dependencies.
  publish:
    if: github.event_name == 'push'
    needs: make
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v6
        with:
          sparse-checkout: CHANGELOG.md
          sparse-checkout-cone-mode: false
          persist-credentials: false
      - uses: actions/download-artifact@v7
        with:
          name: release
          path: dist
      - name: Publish the files, with the section of the changelog as the text
        shell: bash
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
          TAG: ${{ github.ref_name }}
        run: |
          (cd dist && sha256sum --check --strict SHA256SUMS)
          source=$GITHUB_SERVER_URL/$GH_REPO/blob/$TAG
          awk -v version="${TAG#v}" '/^## / { is_wanted = ($2 == version); next } is_wanted' CHANGELOG.md \
              | sed -E "s|\]\(#|](CHANGELOG.md#|g; s|\]\(([^:)]+)\)|]($source/\1)|g" > notes.md
          [ -s notes.md ] || { echo "CHANGELOG.md has no heading for ${TAG#v}"; exit 1; }
          gh release create "$TAG" dist/* --verify-tag --title "Shoal ${TAG#v}" --notes-file notes.md
