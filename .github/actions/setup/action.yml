name: Set up
description: Installs micromamba, and restores the caches.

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
        git config --global --add safe.directory "$GITHUB_WORKSPACE"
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
