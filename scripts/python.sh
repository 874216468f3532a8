#!/bin/sh
# Makes the venv .cache/python-oldest or .cache/python-newest, unless it is up to date.  The first has the
# lowest versions of Python and of the dependencies that pyproject.toml allows, the second the highest.
# Both have the extra "pydantic".
set -eu
cd "$(dirname "$0")/.."
dependencies=$(sed -n -e 's/^dependencies = //p' -e 's/^pydantic = //p' pyproject.toml | grep -o '"[^"]*"' | tr -d '"')
case ${1:-} in
oldest)
    version=$(sed -n 's/^requires-python = ">=\(.*\)"/\1/p' pyproject.toml)
    # The bound of serpent is that of the oldest Pyro5.
    dependencies="$(echo "$dependencies" | sed 's/>=/==/') serpent==1.41"
    ;;
newest)
    version=${NEWEST_PYTHON:-3.15}
    ;;
*)
    echo "usage: python.sh oldest|newest" >&2
    exit 2
    ;;
esac
venv=$PWD/.cache/python-$1
want=$(echo "$version $dependencies" | cat - python/requirements-*.txt | cksum)
[ "$(cat "$venv/made-from" 2>/dev/null || true)" = "$want" ] && exit 0

python=
conda=$PWD/.cache/conda-python-$version
for candidate in "python$version" "${PYENV_ROOT:-$HOME/.pyenv}/versions/$version".*/bin/python "$conda/bin/python"; do
    if "$candidate" -c 'import venv, ensurepip' 2>/dev/null; then
        python=$candidate
        break
    fi
done
if [ -z "$python" ]; then
    if ! command -v micromamba >/dev/null; then
        echo "python.sh: no Python $version with the module venv: put python$version on the PATH, install it with pyenv, or install micromamba" >&2
        exit 1
    fi
    micromamba create --quiet --yes --prefix "$conda" --override-channels --channel conda-forge "python=$version"
    python=$conda/bin/python
fi
"$python" -m venv --clear "$venv"
for_tests=$(sed -E -e 's/#.*//' -e '/^(Pyro4|fastapi|pydantic)/d' python/requirements-test.txt)
for_long_tests=$(grep -E '^(pandas|pyarrow)' python/requirements-dev.txt | sed 's/#.*//')
# shellcheck disable=SC2086
"$venv/bin/pip" install -q --disable-pip-version-check --no-compile $for_tests $for_long_tests $dependencies
echo "$want" >"$venv/made-from"
