#!/bin/sh
# Unpacks the source packages of Pyro5 and Pyro4, which have their test suites, into .cache/suites.  Does nothing if they are up to date.
set -eu
cd "$(dirname "$0")/.."
want=$(grep '^Pyro[45]==' internal/e2e/interop/requirements.txt)
[ "$(cat .cache/suites/made-from 2>/dev/null || true)" = "$want" ] && exit 0
rm -rf .cache/suites
for requirement in $want; do
    name=${requirement%==*}
    .venv/bin/pip download -q --disable-pip-version-check --no-deps --no-binary "$name" -d ".cache/suites/$name" "$requirement"
    tar -xzf ".cache/suites/$name"/*.tar.gz --strip-components 1 -C ".cache/suites/$name"
done
echo "$want" >.cache/suites/made-from
