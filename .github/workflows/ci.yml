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
    timeout-minutes: ${{ github.event_name == 'schedule' && 180 || 45 }}
    # .ci/tools is for Debian 12, and tests make network namespaces.
    container:
      image: rust:bookworm
      options: --privileged
    env:
      # The declared minimal Rust. A newer one has new lints, which would fail a change that did not cause them.
      # Releases and the image are built with it, too. The other job uses the newest.
      RUSTUP_TOOLCHAIN: 1.100.1
    steps:
      - uses: actions/checkout@v7
        with:
          # The programs of the releases are built from the history.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - uses: mamba-org/setup-micromamba@v3
      - run: |
          git config --global --add safe.directory '*'
          rustup toolchain install "$RUSTUP_TOOLCHAIN" --no-self-update --profile minimal --component clippy,rustfmt
          apt-get -qq update
          apt-get -qq install --no-install-recommends python3-pip
      - uses: Swatinem/rust-cache@v2
        with:
          save-if: ${{ github.event_name == 'push' }}
      - run: .ci/run ${{ github.event_name == 'schedule' && 'all' || '' }}
        env:
          BASE: ${{ github.event.pull_request.base.sha || github.event.before }}

  portable:
    name: portable on ${{ matrix.os }}
    runs-on: ${{ matrix.os }}
    timeout-minutes: 45
    strategy:
      fail-fast: false
      matrix:
        os: [macos-latest, windows-latest]
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: Swatinem/rust-cache@v2
        with:
          save-if: ${{ github.event_name == 'push' }}
      # The tools of .ci/tools are missing here, so tests may be skipped.
      - run: CI=false .ci/run portable
