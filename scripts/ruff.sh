#!/bin/sh
# Runs ruff with the given arguments, and installs it into .cache/ruff first if it is not there.
set -eu
cd "$(dirname "$0")/.."
version=0.17.9
if [ "$(.cache/ruff/bin/ruff --version 2>/dev/null)" != "ruff $version" ]; then
    python=$(scripts/find-python.sh)
    "$python" -m venv --clear .cache/ruff
    .cache/ruff/bin/pip install -q --disable-pip-version-check "ruff==$version"
fi
exec .cache/ruff/bin/ruff "$@"
