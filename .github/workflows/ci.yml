# The stages of .ci/run on GitHub. This workflow is checked by actionlint, and has never run.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 3 * * *"

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

defaults:
  run:
    shell: bash

jobs:
  linux:
    runs-on: ubuntu-latest
    timeout-minutes: ${{ github.event_name == 'schedule' && 120 || 45 }}
    # .ci/tools is for Debian 12, and tests make network namespaces.
    container:
      image: rust:bookworm
      options: --privileged
    steps:
      - uses: actions/checkout@v5
        with:
          # The programs of the releases are built from the history.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 20
      - uses: mamba-org/setup-micromamba@v2
      - run: |
          git config --global --add safe.directory '*'
          apt-get -qq update
          apt-get -qq install --no-install-recommends python3-pip
      - run: .ci/run ${{ github.event_name == 'schedule' && 'all' || '' }}
      - run: .ci/run minimal-rust

  portable:
    name: portable on ${{ matrix.os }}
    runs-on: ${{ matrix.os }}
    timeout-minutes: 45
    strategy:
      fail-fast: false
      matrix:
        os: [macos-latest, windows-latest]
    steps:
      - run: git config --global core.autocrlf false
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      # The tools of .ci/tools are missing here, so tests may be skipped.
      - run: CI=false .ci/run portable
