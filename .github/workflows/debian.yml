# Runs a command as root on Debian, where the make targets install what they lack because CI is true.
name: On Debian

on:
  workflow_call:
    inputs:
      command:
        type: string
        required: true
      timeout-minutes:
        type: number
        required: true

permissions:
  contents: read

jobs:
  run:
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ inputs.timeout-minutes }}
    container:
      image: python:3.15-bookworm
      # The tests need privileges for namespaces, FUSE and a second systemd, and an init that reaps killed processes.
      # scripts/in-memory.sh uses /dev/shm only if that is large and allows programs.
      options: --privileged --init --tmpfs /dev/shm:rw,exec,size=6g
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
          fetch-depth: 0 # The tests build earlier releases from the history.
      - name: Let root use the checkout, which belongs to the runner's user
        run: git config --system --add safe.directory '*'
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          check-latest: true
          cache-dependency-path: "**/go.sum"
      - uses: mamba-org/setup-micromamba@v3
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      # Debian's JDK and Maven are too old for "make test-java".
      - uses: actions/setup-java@v5
        if: contains(inputs.command, 'before-release')
        with:
          distribution: temurin
          java-version: "25"
      - name: Install Maven
        if: contains(inputs.command, 'before-release')
        env:
          VERSION: 3.10.3
        run: |
          curl -fsSL "https://repo.maven.apache.org/maven2/org/apache/maven/apache-maven/$VERSION/apache-maven-$VERSION-bin.tar.gz" | tar -xz -C /opt
          echo "/opt/apache-maven-$VERSION/bin" >>"$GITHUB_PATH"
      - run: scripts/prepare-debian.sh
      - run: ${{ inputs.command }}
      - name: Keep what a failure has left
        if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: failure-${{ job.check_run_id }}
          path: |
            bin/simulate
            bin/chaos
            **/testdata/fuzz
          if-no-files-found: ignore
          retention-days: 14
