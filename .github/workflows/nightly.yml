name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  before-release:
    uses: ./.github/workflows/debian.yml
    with:
      command: make before-release
      timeout-minutes: 240

  soak:
    uses: ./.github/workflows/debian.yml
    with:
      command: make soak
      timeout-minutes: 120

  # Without SEED, each night has other schedules.  The logs and inputs of a failure are kept as an artifact.
  random:
    strategy:
      fail-fast: false
      matrix:
        command:
          - make simulate DURATION=10m
          - make chaos DURATION=10m PROFILE=wan
          - make fuzz
    uses: ./.github/workflows/debian.yml
    with:
      command: ${{ matrix.command }}
      timeout-minutes: 60

  vulncheck:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          check-latest: true
      - run: make vulncheck
