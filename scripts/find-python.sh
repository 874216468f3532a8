#!/bin/sh
# Prints the path of a Python that can make venvs.  The argument is a version such as 3.10, by default that of .python-version.
# If neither the PATH nor pyenv has it, micromamba installs it into .cache.
set -eu
cd "$(dirname "$0")/.."
version=${1:-$(cat .python-version)}
conda=$PWD/.cache/conda-python-$version

has_version() {
    [ "$("$1" -c 'import sys; print("%d.%d" % sys.version_info[:2])' 2>/dev/null)" = "$version" ]
}

without_venv=
for python in python3 "python$version" "${PYENV_ROOT:-${HOME:-}/.pyenv}/versions/$version".*/bin/python "$conda/bin/python"; do
    has_version "$python" || continue
    "$python" -c 'import sys, venv, ensurepip; print(sys.executable)' 2>/dev/null && exit 0
    without_venv=$python
done

if [ -n "$without_venv" ]; then
    scripts/need-packages.sh "python$version-venv"
    command -v "$without_venv"
elif command -v micromamba >/dev/null; then
    echo "find-python.sh: installing Python $version into $conda" >&2
    micromamba create --quiet --yes --prefix "$conda" --override-channels --channel conda-forge "python=$version" >&2
    echo "$conda/bin/python"
else
    echo "find-python.sh: this needs Python $version, and python3 is $(python3 --version 2>/dev/null || echo missing)." >&2
    echo "Put python$version on the PATH (https://www.python.org/downloads/), install it with pyenv," >&2
    echo "or install micromamba, with which this script installs it." >&2
    exit 1
fi
