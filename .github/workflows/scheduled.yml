# Runs every part of .ci/scheduled, each night and for a release.
name: Scheduled

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

jobs:
  scheduled:
    strategy:
      fail-fast: false
      matrix:
        part: [versions, mysql, kafka, seeds, on-request, roles, stalls, upgrade, demos, snippets, libraries, lint, deny]
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    # The environment of ci.yml, which gives the reasons, but on Debian 13.
    container:
      image: rust:1.100-trixie
      options: --init --shm-size=2g
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
          # The upgrade builds an earlier commit.
          fetch-depth: 0
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: rustup component add clippy rustfmt
      - run: .ci/scheduled ${{ matrix.part }}
