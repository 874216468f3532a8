#!/bin/sh
# Puts the packages of internal/e2e/packages/requirements.txt, with Pyro itself, into .cache/packages.  Does nothing if they are there and up to date.
# They need Python 3.11 or later, and a C compiler where there is no built package for the machine.
set -eu
cd "$(dirname "$0")/.."
want=$(cat scripts/packages.sh internal/e2e/packages/requirements.txt internal/e2e/packages/constraints.txt | cksum)
[ "$(cat .cache/packages/made-from 2>/dev/null || true)" = "$want" ] && exit 0
python=${PACKAGES_PYTHON:-python3}
if ! "$python" -c 'import sys, venv, ensurepip; sys.exit(sys.version_info < (3, 11))'; then
    echo "packages.sh: $python is no Python 3.11 or later with the module venv: install one, or name it in PACKAGES_PYTHON" >&2
    exit 1
fi
rm -rf .cache/packages
"$python" -m venv .cache/packages
failed=
for package in $(grep -v '^#' internal/e2e/packages/requirements.txt); do
    echo "installing $package"
    .cache/packages/bin/pip install -q --disable-pip-version-check -c internal/e2e/packages/constraints.txt "$package" || failed="$failed $package"
done
if [ -n "$failed" ]; then
    echo "packages.sh: pip could not install$failed: see its errors above" >&2
    exit 1
fi
echo "$want" >.cache/packages/made-from
