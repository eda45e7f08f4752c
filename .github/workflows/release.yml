# For a tag such as v0.2.0: runs CI and the scheduled checks, builds the release files and the image for
# x86-64 and arm64, pushes the image to ghcr.io, and creates a draft release for a maintainer to publish.
#
# Started by hand, even on a tag, it is a trial: it checks and builds the same, and publishes nothing.
name: Release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  version:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      image: ${{ steps.version.outputs.image }}
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - name: Check that the tag matches Cargo.toml
        id: version
        run: |
          version="$(cargo pkgid)"
          version="${version##*[#@]}"
          if [[ "$GITHUB_REF_TYPE" = tag && "$GITHUB_REF_NAME" != "v$version" ]]; then
            echo "::error::The tag is $GITHUB_REF_NAME, but the version in Cargo.toml is $version."
            exit 1
          fi
          echo "image=ghcr.io/${GITHUB_REPOSITORY,,}:$version" >>"$GITHUB_OUTPUT"

  ci:
    needs: version
    uses: ./.github/workflows/ci.yml

  scheduled:
    needs: version
    uses: ./.github/workflows/scheduled.yml

  files:
    needs: version
    strategy:
      fail-fast: false
      matrix:
        include:
          - {cpu: x86_64, runner: ubuntu-24.04}
          - {cpu: aarch64, runner: ubuntu-24.04-arm}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    # Binaries built on a newer distribution would need a newer glibc than the packages declare.
    container:
      image: rust:1.100-bookworm
      options: --init --shm-size=2g
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: make release CPUS=${{ matrix.cpu }}
      - run: dev/release/install-test target/release-files/*.deb
      - uses: actions/upload-artifact@v6
        with:
          name: files-${{ matrix.cpu }}
          path: target/release-files
          if-no-files-found: error

  collect:
    needs: files
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/download-artifact@v7
        with:
          pattern: files-*
      - name: Combine the packages, with one chart and one list of checksums
        run: |
          mkdir files
          cp files-*/*.tar.gz files-*/*.deb files-x86_64/*.tgz files
          cd files
          sha256sum -- *.tar.gz *.deb *.tgz | tee SHA256SUMS
      - uses: actions/upload-artifact@v6
        with:
          name: release-files
          path: files
          if-no-files-found: error

  image:
    needs: [version, ci, scheduled, files]
    strategy:
      fail-fast: false
      matrix:
        include:
          - {architecture: amd64, runner: ubuntu-24.04}
          - {architecture: arm64, runner: ubuntu-24.04-arm}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    permissions:
      contents: read
      packages: write
    env:
      TAG: ${{ needs.version.outputs.image }}-${{ matrix.architecture }}
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: make image
      - run: docker run --rm --read-only outboxd --version
      - name: Push the image
        if: github.event_name == 'push'
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          docker tag outboxd "$TAG"
          docker push "$TAG"

  publish:
    if: github.event_name == 'push'
    needs: [version, collect, image]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
      packages: write
    env:
      GH_TOKEN: ${{ github.token }}
      GH_REPO: ${{ github.repository }}
      IMAGE: ${{ needs.version.outputs.image }}
    steps:
      - uses: actions/download-artifact@v7
        with:
          name: release-files
          path: files
      - name: Combine the images under the version's tag
        run: |
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          docker buildx imagetools create --tag "$IMAGE" "$IMAGE-amd64" "$IMAGE-arm64"
      - name: Create a draft release
        run: |
          gh release create "$GITHUB_REF_NAME" files/* --draft --verify-tag \
            --notes "The changes are listed in CHANGELOG.md. Image: $IMAGE"
