#!/bin/sh
# Makes .venv with this checkout's pyro_cluster, and installs the packages that are missing for a purpose:
#
#   scripts/venv.sh run      what the package itself needs
#   scripts/venv.sh test     also what "make test" needs
#   scripts/venv.sh [dev]    also what all other targets need
#
# scripts/find-python.sh finds or installs the Python of .python-version.  A venv of another Python is made anew.
set -eu
cd "$(dirname "$0")/.."
purpose=${1:-dev}
case $purpose in
run) lists='run' ;;
test) lists='run test' ;;
dev) lists='run test dev' ;;
*)
    echo "usage: venv.sh [run|test|dev]" >&2
    exit 2
    ;;
esac
stock_versions=internal/e2e/interop/requirements.txt
want=$(cat "$stock_versions" python/requirements-*.txt | cksum)
have=$(cat .venv/made-from 2>/dev/null || true)
case $(.venv/bin/python --version 2>/dev/null || true) in
"Python $(cat .python-version)".*) ;;
*) have= ;;
esac
if [ "$have" = "$want" ] && [ -e ".venv/has-$purpose" ]; then
    exit 0
fi

if [ "$have" != "$want" ]; then
    # "make demo" and "make test" promise to do all their set-up, so they do not wait for CI=true.
    [ "$purpose" = dev ] || export CI=true
    python=$(scripts/find-python.sh)
    rm -rf .venv
    "$python" -m venv .venv
    echo "$PWD/python" >"$(.venv/bin/python -c 'import sysconfig; print(sysconfig.get_path("purelib"))')/pyro_cluster.pth"
    echo "$want" >.venv/made-from
fi

set --
for list in $lists; do
    set -- "$@" --requirement "python/requirements-$list.txt"
done
# Most modules are never imported, and Python compiles the others when it first needs them.
.venv/bin/pip install -q --disable-pip-version-check --no-compile --constraint "$stock_versions" "$@"
for list in $lists; do
    touch ".venv/has-$list"
done
