name: CI

on:
  pull_request:
  push:
    branches: [main]
  workflow_call:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    runs-on: ubuntu-24.04
    # The tests unpack Debian 12's packages, such as PostgreSQL 15. `--init` reaps their orphans.
    container:
      image: rust:1.100.1-bookworm
      options: --init
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/setup
        with:
          cache: dev
          save: ${{ github.ref == 'refs/heads/main' }}
      - run: .ci/run
      - run: cargo xtask test --long
