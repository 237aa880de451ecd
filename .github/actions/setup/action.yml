name: Set up
description: Installs what `cargo xtask` cannot install itself, and restores the caches.

inputs:
  cache:
    description: The name of the build cache. Jobs that build the same profile share one.
    required: true
  save:
    description: Whether this job writes the caches.
    required: true

runs:
  using: composite
  steps:
    - shell: bash
      run: |
        rustup component add clippy rustfmt
        git config --global --add safe.directory "$GITHUB_WORKSPACE"
    - uses: actions/setup-node@v5
      with:
        node-version: 20.20.2
    - uses: mamba-org/setup-micromamba@v2
      with:
        init-shell: none
    - uses: Swatinem/rust-cache@v2
      with:
        shared-key: ${{ inputs.cache }}
        save-if: ${{ inputs.save }}
        cache-on-failure: true
        cache-directories: |
          ~/.cache/pip
          ~/.npm
          /root/.m2/repository
    # That action keeps the directories of these tools, but not their files.
    - shell: bash
      run: rm -rf target/tools
