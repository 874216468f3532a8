#!/bin/sh
# Runs MkDocs with the given arguments, and installs it into .cache/mkdocs first if it is not there.
set -eu
cd "$(dirname "$0")/.."
want=$(cat .python-version docs/requirements.txt | cksum)
if [ "$(cat .cache/mkdocs/made-from 2>/dev/null || true)" != "$want" ]; then
    python=$(scripts/find-python.sh)
    "$python" -m venv --clear .cache/mkdocs
    .cache/mkdocs/bin/pip install -q --disable-pip-version-check -r docs/requirements.txt
    echo "$want" >.cache/mkdocs/made-from
fi
export NO_MKDOCS_2_WARNING=1 # the theme's notice about its successor; the versions here are pinned
PATH=$PWD/.cache/mkdocs/bin:$PATH exec mkdocs "$@"
