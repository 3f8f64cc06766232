name: Prepare
description: Installs what the scripts in .ci need into the Debian image of Rust, and restores the build folder.

inputs:
  cache:
    description: The name of the cache. Jobs that build different things have different names.
    required: true

runs:
  using: composite
  steps:
    - name: Install Debian's packages
      shell: bash
      run: |
        # The runner's user owns the checkout, and the container runs as root.
        git config --global --add safe.directory "$GITHUB_WORKSPACE"
        apt-get update -qq
        apt-get install -y -qq --no-install-recommends zstd
        .ci/setup
    - name: Install the toolchain of rust-toolchain.toml
      shell: bash
      run: rustup toolchain install
    - uses: actions/setup-node@v6
      with:
        node-version: 26
    - uses: mamba-org/setup-micromamba@v2
      with:
        init-shell: none
    # The Python that setup-python fetches for the runner needs a newer C library than the image has.
    - name: Install the Python of .python-version
      shell: bash
      run: |
        micromamba create --yes --quiet --channel conda-forge --prefix /opt/python "python=$(cat .python-version)"
        mkdir /opt/python-bin
        ln -s /opt/python/bin/python3 /opt/python-bin
        echo /opt/python-bin >> "$GITHUB_PATH"
    # Saved when a job passes and its key is new. It holds the dependencies; Shoal's own crates are compiled again anyway.
    - uses: actions/cache@v5
      with:
        path: |
          /usr/local/cargo/registry
          target/*
          !target/ci
        key: ${{ inputs.cache }}-${{ hashFiles('rust-toolchain.toml') }}-${{ hashFiles('Cargo.lock', 'Cargo.toml', '.cargo/*', '.ci/*', '!.ci/last-long') }}
        restore-keys: ${{ inputs.cache }}-${{ hashFiles('rust-toolchain.toml') }}-
