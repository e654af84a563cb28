# Runs the checks, and builds the release. It publishes nothing: see docs/internals/release.md.
name: CI

on:
  push:
    branches: [main]
    tags: ['v*']
  pull_request:
  schedule:
    - cron: '17 4 * * 1' # vulnerabilities are found without a commit, too

permissions:
  contents: read

concurrency:
  group: ${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

defaults:
  run:
    shell: bash

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix:
        shard: [1/3, 2/3, 3/3]
    # .ci/run needs Debian, and root with the right to create network namespaces.
    container:
      image: golang:1.27-bookworm
      options: --privileged --init --shm-size=4g
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the tests of upgrades build earlier releases
          persist-credentials: false
      - run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
          environment-name: ci
          create-args: --channel conda-forge openjdk=25 maven python=3.15 nodejs=26
      - run: micromamba run --name ci bash .ci/run
        env:
          SHARD: ${{ matrix.shard }}

  vulnerabilities:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    container: golang:1.27-bookworm
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - run: make vuln

  release:
    needs: [test, vulnerabilities]
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    container: golang:1.27-bookworm
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # Go writes the nearest tag into the binary
          persist-credentials: false
      - run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - run: make release
      - name: Compare the tag with the version
        if: github.ref_type == 'tag'
        run: test -e "bin/release/kingbus_${GITHUB_REF_NAME#v}_linux_amd64.tar.gz"
      - uses: actions/upload-artifact@v4
        if: github.ref_type == 'tag'
        with:
          name: release
          path: bin/release
          if-no-files-found: error
