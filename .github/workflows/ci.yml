# Runs the parts of .ci/run in parallel, and the README's Cargo commands beside them.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

env:
  # As in .ci/run, so that the caches hold only what it uses.
  CARGO_INCREMENTAL: 0
  CARGO_PROFILE_DEV_DEBUG: false

jobs:
  ci:
    name: ${{ matrix.name }}
    strategy:
      fail-fast: false
      matrix:
        include:
          - { name: cargo-test, command: cargo test }
          - { name: cargo-install, command: cargo install --path . --locked }
          - { name: tests, command: .ci/run tests }
          - { name: slow, command: .ci/run slow }
          - { name: kills, command: .ci/run kills }
          - { name: checks, command: .ci/run checks }
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    # Ubuntu has no package for Chromium, so the status page's tests could be skipped there.
    container:
      image: rust:1.100-bookworm
      # The tests kill servers, which an init process must then reap. PostgreSQL needs shared memory.
      options: --init --shm-size=2g
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      # The checkout belongs to the runner's user, and the container runs as root.
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: rustup component add clippy rustfmt
      - name: Cache the compiled dependencies
        uses: Swatinem/rust-cache@v2
        with:
          key: ${{ matrix.name }}
      - name: Cache the servers and tools
        if: ${{ !startsWith(matrix.name, 'cargo-') }}
        uses: actions/cache@v4
        with:
          path: |
            ~/.cache/outboxd
            /var/cache/outboxd
          key: servers-${{ matrix.name }}-${{ hashFiles('dev/install*', 'dev/lib.sh', 'dev/**/*-packages') }}
      - run: ${{ matrix.command }}
