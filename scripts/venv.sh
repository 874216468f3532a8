#!/bin/sh
# Makes .venv with stock Pyro, this checkout's pyro_cluster and its tools.  Does nothing if it is there and up to date.
# On Debian as root it installs python3 and its venv module if they are missing.
set -eu
cd "$(dirname "$0")/.."
want=$(cat internal/e2e/interop/requirements.txt python/requirements-dev.txt | cksum)
[ "$(cat .venv/made-from 2>/dev/null || true)" = "$want" ] && exit 0

if ! python3 -c 'import venv, ensurepip' 2>/dev/null; then
    if [ "$(id -u)" != 0 ] || ! command -v apt-get >/dev/null 2>&1; then
        echo "venv.sh: missing: python3 python3-venv: install these packages and run it again" >&2
        exit 1
    fi
    apt-get update -q
    DEBIAN_FRONTEND=noninteractive apt-get install -qy --no-install-recommends python3 python3-venv
fi
if ! python3 -c 'import sys; sys.exit(sys.version_info < (3, 10))'; then
    echo "venv.sh: python3 is $(python3 --version), want 3.10 or newer" >&2
    exit 1
fi
rm -rf .venv
python3 -m venv .venv
.venv/bin/pip install -q --disable-pip-version-check -r internal/e2e/interop/requirements.txt -r python/requirements-dev.txt
echo "$PWD/python" >"$(.venv/bin/python -c 'import sysconfig; print(sysconfig.get_path("purelib"))')/pyro_cluster.pth"
echo "$want" >.venv/made-from
