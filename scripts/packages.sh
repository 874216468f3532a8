#!/bin/sh
# Puts the packages of internal/e2e/packages/requirements.txt, with Pyro itself, into .cache/packages.  Does nothing if they are there and up to date.
# They keep Python 3.11, with which constraints.txt was tried, because gensim has no build for 3.15.
# They need a C compiler where there is no built package for the machine.
set -eu
cd "$(dirname "$0")/.."
want=$(cat scripts/packages.sh internal/e2e/packages/requirements.txt internal/e2e/packages/constraints.txt | cksum)
[ "$(cat .cache/packages/made-from 2>/dev/null || true)" = "$want" ] && exit 0
python=${PACKAGES_PYTHON:-$(scripts/find-python.sh 3.11)}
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
