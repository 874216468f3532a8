#!/bin/sh
# Puts a program from conda-forge into .cache/PROGRAM/bin, unless the machine has it.
set -eu
cd "$(dirname "$0")/.."
program=${1:?usage: conda-tool.sh PROGRAM [PACKAGE]}
package=${2:-$program}
if command -v "$program" >/dev/null 2>&1 || [ -x ".cache/$program/bin/$program" ]; then
    exit 0
fi
if ! command -v micromamba >/dev/null 2>&1; then
    echo "conda-tool.sh: put $program on the PATH, or micromamba, with which this script installs it" >&2
    exit 1
fi
micromamba create --quiet --yes --prefix "$PWD/.cache/$program" --override-channels --channel conda-forge "$package"
