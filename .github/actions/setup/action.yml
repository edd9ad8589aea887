name: Set up
description: Installs micromamba, and restores the cache of ./run
inputs:
  save-cache:
    description: >-
      Whether this job saves the cache. Only one job does: a repository keeps 10 GB of caches, so a cache for each job
      would evict the others.
    default: "false"
runs:
  using: composite
  steps:
    - uses: mamba-org/setup-micromamba@v3
    - name: Name the cache and the programs for root
      shell: bash
      run: |
        sudo ln -sf "$(command -v micromamba)" /usr/local/bin/micromamba
        echo "QUORATE_CACHE=/var/tmp/quorate" >>"$GITHUB_ENV"
        echo "CARGO_TARGET_DIR=/var/tmp/quorate/target" >>"$GITHUB_ENV"
    - if: inputs.save-cache == 'true'
      uses: actions/cache@v6
      with:
        path: /var/tmp/quorate
        key: test-${{ hashFiles('**/Cargo.lock', 'Cargo.toml', 'rust-toolchain.toml') }}
    - if: inputs.save-cache != 'true'
      uses: actions/cache/restore@v6
      with:
        path: /var/tmp/quorate
        key: test-${{ hashFiles('**/Cargo.lock', 'Cargo.toml', 'rust-toolchain.toml') }}
        restore-keys: test-
