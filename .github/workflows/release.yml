# Builds the programs and the image of a release. This workflow is checked by actionlint, and has never run.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  program:
    name: program for ${{ matrix.name }}
    runs-on: ${{ matrix.os }}
    container: ${{ matrix.container }}
    timeout-minutes: 60
    strategy:
      matrix:
        include:
          # glibc does not support static programs that look up names. Linked on Debian 12, the program needs 2.34.
          - { name: linux-amd64, os: ubuntu-24.04, container: "rust:1-bookworm" }
          - { name: linux-arm64, os: ubuntu-24.04-arm, container: "rust:1-bookworm" }
          - { name: macos-arm64, os: macos-latest }
          - { name: windows-amd64, os: windows-latest, suffix: .exe }
    env:
      # The compiler that ci.yml tests.
      RUSTUP_TOOLCHAIN: 1.100.1
      NAME: rumormill-${{ github.ref_name }}-${{ matrix.name }}
      PROGRAM: target/dist/rumormill${{ matrix.suffix }}
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --no-self-update --profile minimal
      - run: cargo rustc --locked --profile dist -p rumormill --bin rumormill -- -C strip=symbols
      - name: Check the program
        run: |
          test "$("$PROGRAM" --version)" = "rumormill ${GITHUB_REF_NAME#v}"
          "$PROGRAM" demo --seconds 12
      - run: |
          mkdir "$NAME"
          cp "$PROGRAM" README.md LICENSE-APACHE LICENSE-MIT "$NAME"
          tar -czf "$NAME.tar.gz" "$NAME"
      - uses: actions/upload-artifact@v7
        with:
          name: ${{ matrix.name }}
          path: ${{ env.NAME }}.tar.gz
          if-no-files-found: error
      - if: matrix.container
        run: |
          deploy/image-files.sh "$PROGRAM" "${{ matrix.name }}"
          tar -cf "${{ matrix.name }}.tar" "${{ matrix.name }}"
      - if: matrix.container
        uses: actions/upload-artifact@v7
        with:
          name: files-${{ runner.arch }}
          path: ${{ matrix.name }}.tar
          if-no-files-found: error

  image:
    needs: program
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: read
      packages: write
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v8
        with:
          pattern: files-*
          merge-multiple: true
      - name: Build the image from the programs for Linux
        run: |
          for arch in amd64 arm64; do
            tar -xpf "linux-$arch.tar"
            buildah build --platform "linux/$arch" --build-context "build=linux-$arch" --manifest rumormill -f Containerfile .
          done
      - name: Push it
        env:
          TOKEN: ${{ github.token }}
        run: |
          buildah login --username "$GITHUB_ACTOR" --password-stdin ghcr.io <<<"$TOKEN"
          buildah manifest push --all rumormill "docker://ghcr.io/${GITHUB_REPOSITORY,,}:${GITHUB_REF_NAME#v}"

  release:
    needs: [program, image]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v8
        with:
          pattern: "{linux,macos,windows}-*"
          path: assets
          merge-multiple: true
      - name: Package the chart with that image
        run: |
          sed -i "s|registry.example/rumormill|ghcr.io/${GITHUB_REPOSITORY,,}|" deploy/helm/rumormill/values.yaml
          helm package deploy/helm/rumormill --destination assets
      - env:
          GH_TOKEN: ${{ github.token }}
        run: |
          (cd assets && sha256sum -- * >../SHA256SUMS)
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes "See CHANGELOG.md." assets/* SHA256SUMS
