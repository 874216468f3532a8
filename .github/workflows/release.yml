name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.26"
          check-latest: true
          cache: false # A release must not depend on what another run has left.
      - uses: actions/setup-python@v6
        with:
          python-version: "3.13"
      - run: make dist VERSION="$GITHUB_REF_NAME"
      - uses: actions/upload-artifact@v5
        with:
          name: dist
          path: bin/dist
          if-no-files-found: error
          retention-days: 7

  # This is a job of its own, so that the tools that the build downloads never run with the right to write.
  attach:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v6
        with:
          name: dist
          path: bin/dist
      - run: scripts/attach-release.sh "$GITHUB_REF_NAME"
        env:
          GH_TOKEN: ${{ github.token }}
