version: 2
updates:
  - package-ecosystem: gomod
    directories:
      - /
      - /deploy/k8s
      - /examples/spreadsheet/workbook
      - /internal/e2e/api/testdata/apidiff
      - /internal/e2e/browser
      - /internal/release
      - /internal/testutil/powercut
      - /internal/tools
      - /loadtest/bench
    schedule:
      interval: weekly
    groups:
      go:
        patterns: ["*"]
    ignore:
      # Raft 1.8 needs go-metrics 0.7, which lacks a package that raft-boltdb imports.
      - dependency-name: github.com/hashicorp/raft
        versions: [">= 1.8.0"]
      - dependency-name: github.com/hashicorp/go-metrics
        versions: [">= 0.7.0"]

  # The pins below internal/e2e are left out, because they name the versions that the project is compatible with.
  - package-ecosystem: pip
    directories:
      - /
      - /docs
      - /python
    schedule:
      interval: weekly
    # The lower bounds in pyproject.toml are a promise to users, which "make test-pythons" checks.
    versioning-strategy: increase-if-necessary
    groups:
      python:
        patterns: ["*"]
    ignore:
      # This pin changes together with the one in scripts/ruff.sh.
      - dependency-name: ruff

  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: weekly
    groups:
      actions:
        patterns: ["*"]
