# Runs .ci/scheduled every night: all PostgreSQL and MySQL versions, random seeds, and the tests that run on request.
name: Scheduled

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  scheduled:
    strategy:
      fail-fast: false
      matrix:
        part: [versions, mysql, seeds, on-request]
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    # The environment of ci.yml, which gives the reasons.
    container:
      image: rust:1.95-bookworm
      options: --init --shm-size=2g
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: .ci/scheduled ${{ matrix.part }}
