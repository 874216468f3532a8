#!/bin/sh
# Makes a venv for "make test-pythons", unless it is up to date:
#
#   scripts/python.sh lowest    .cache/python-lowest has the lowest dependencies that pyproject.toml allows, with the extra "pydantic"
#   scripts/python.sh 0.10      .cache/python-0.10 has what that release needs, on the oldest Python that it ran on
set -eu
cd "$(dirname "$0")/.."
case ${1:-} in
lowest)
    version=$(cat .python-version)
    lowest=$(sed -n -e 's/^dependencies = //p' -e 's/^pydantic = //p' pyproject.toml | grep -o '"[^"]*"' | tr -d '"' | sed 's/>=/==/')
    for_tests=$(sed -E -e 's/#.*//' -e '/^(Pyro4|pydantic)/d' python/requirements-test.txt)
    for_long_tests=$(grep -E '^(pandas|pyarrow)' python/requirements-dev.txt)
    # The bound of serpent is that of the oldest Pyro5.
    packages="$lowest serpent==1.41 $for_tests $for_long_tests"
    ;;
0.10)
    version=3.10
    packages='Pyro5>=5.15,<6 msgpack>=1.0 msgspec>=0.19 prometheus-client>=0.16 attrs pydantic>=2.11 numpy'
    ;;
*)
    echo "usage: python.sh lowest|0.10" >&2
    exit 2
    ;;
esac
venv=$PWD/.cache/python-$1
want=$(echo "$version $packages" | cksum)
[ "$(cat "$venv/made-from" 2>/dev/null || true)" = "$want" ] && exit 0

python=$(scripts/find-python.sh "$version")
"$python" -m venv --clear "$venv"
# shellcheck disable=SC2086
"$venv/bin/pip" install -q --disable-pip-version-check --no-compile $packages
echo "$want" >"$venv/made-from"
