name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  test:
    uses: ./.github/workflows/ci.yml

  e2e:
    uses: ./.github/workflows/e2e.yml

  build:
    runs-on: ubuntu-24.04
    container: rust:1.100.1-bookworm
    timeout-minutes: 120
    strategy:
      matrix:
        # Two machines and two paths, which must give the same bytes.
        copy: [first, second]
    steps:
      - uses: actions/checkout@v5
        with:
          path: ${{ matrix.copy }}
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 26.15.1
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: cargo xtask dist
        working-directory: ${{ matrix.copy }}
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.copy }}
          path: ${{ matrix.copy }}/target/dist
          if-no-files-found: error

  publish:
    needs: [test, e2e, build]
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      attestations: write
      contents: write
      id-token: write
    steps:
      - uses: actions/download-artifact@v5
      - name: Compare the builds, and the version with the tag
        run: |
          diff --recursive first second
          ls first/kanjo-"${GITHUB_REF_NAME#v}"-linux-*.tar.gz
      - uses: actions/attest-build-provenance@v3
        with:
          subject-path: first/*
      - name: Draft the release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: gh release create "$GITHUB_REF_NAME" first/* --draft --verify-tag --notes "See CHANGELOG.md."
