# A tag builds a draft release. It publishes nothing else until the owner sets a repository variable:
#
#   PUBLISH_PYPI=true            the wheels; PyPI needs a trusted publisher for release.yml and the environment "release"
#   PUBLISH_REGISTRY=HOST/TEAM   the image and both charts; needs the secrets REGISTRY_USER and REGISTRY_PASSWORD
#
# Both jobs run in the environment "release", and do not wait for the draft to be published. PyPI never accepts a file
# name twice, so give that environment a required reviewer. After the first release, update the README and docs/install.md.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  gate:
    uses: ./.github/workflows/debian.yml
    with:
      command: .ci/run
      timeout-minutes: 75 # This allows for empty caches.

  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          check-latest: true
          cache: false # A release must not depend on what another run has left.
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - run: make dist VERSION="$GITHUB_REF_NAME" IMAGE_REPOSITORY="$REGISTRY/pyro-cluster"
        env:
          REGISTRY: ${{ vars.PUBLISH_REGISTRY || 'localhost' }}
      - uses: actions/upload-artifact@v7
        with:
          name: dist
          path: bin/dist
          if-no-files-found: error
          retention-days: 7

  # This is a job of its own, so that the tools that the build downloads never run with the right to write.
  attach:
    needs: [gate, build]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v8
        with:
          name: dist
          path: bin/dist
      - run: scripts/attach-release.sh "$GITHUB_REF_NAME"
        env:
          GH_TOKEN: ${{ github.token }}

  publish-wheels:
    if: vars.PUBLISH_PYPI == 'true'
    needs: attach
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    environment: release
    permissions:
      id-token: write # PyPI trusts this workflow, so there is no password.
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: dist
          path: bin/dist
      - run: mkdir dist && cp bin/dist/*/*.whl dist
      - uses: pypa/gh-action-pypi-publish@release/v1

  publish-image-and-charts:
    if: vars.PUBLISH_REGISTRY != ''
    needs: attach
    runs-on: ubuntu-24.04 # It has Docker and Helm.
    timeout-minutes: 30
    environment: release
    env:
      REGISTRY: ${{ vars.PUBLISH_REGISTRY }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          check-latest: true
          cache: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - uses: actions/download-artifact@v8
        with:
          name: dist
          path: bin/dist
      - name: Log in to the registry
        run: |
          printenv REGISTRY_PASSWORD | docker login "${REGISTRY%%/*}" --username "$REGISTRY_USER" --password-stdin
          printenv REGISTRY_PASSWORD | helm registry login "${REGISTRY%%/*}" --username "$REGISTRY_USER" --password-stdin
        env:
          REGISTRY_USER: ${{ secrets.REGISTRY_USER }}
          REGISTRY_PASSWORD: ${{ secrets.REGISTRY_PASSWORD }}
      - run: scripts/push-release.sh "$GITHUB_REF_NAME" "$REGISTRY"
