name: Prepare
description: Adds to the Rust image what the scripts do not install themselves.

runs:
  using: composite
  steps:
    # With it the scripts take RocksDB, Go and their tools from conda-forge, and compile none of them.
    - uses: mamba-org/setup-micromamba@v2
      with:
        init-shell: none
    - shell: bash
      run: |
        git config --global --add safe.directory "$GITHUB_WORKSPACE"
        rustup component add clippy rustfmt
        apt-get update -q
        apt-get install -y chromium iproute2 nftables procps
