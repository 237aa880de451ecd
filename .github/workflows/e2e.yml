name: Slow suites

on:
  schedule:
    - cron: "17 18 * * *"
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

jobs:
  task:
    name: ${{ matrix.task }}
    runs-on: ubuntu-24.04
    # The suites create network namespaces, mount file systems and run containers.
    container:
      image: rust:1.100.1-bookworm
      options: --init --privileged
      # Container storage cannot be on the overlay file system of this container.
      volumes: [/tmp, /var/lib/containers]
    timeout-minutes: 180
    strategy:
      fail-fast: false
      matrix:
        # A test in xtask/src/e2e.rs checks that every suite is listed.
        task:
          - advisories
          - planted-bugs
          - e2e crash
          - e2e cluster
          - e2e upgrade
          - e2e recovery
          - e2e chaos
          - e2e drills
          - e2e sql
          - e2e apps
          - e2e zones
          - e2e deploy
          - e2e containers
          - e2e kubernetes
          - e2e security-modules
          - e2e web
          - e2e sim
          - e2e properties
          - e2e install
          - e2e fresh
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
          # The suite `upgrade` builds the commit of the first release.
          fetch-depth: 0
      - uses: ./.github/actions/setup
        with:
          cache: release
          # This suite builds both profiles.
          save: ${{ matrix.task == 'e2e upgrade' }}
      - run: cargo xtask ${{ matrix.task }}
