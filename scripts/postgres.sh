#!/bin/sh
# Prints the directory of PostgreSQL's server programs.  On Debian as root it installs them if they are missing.
set -eu
locate() {
    for initdb in "$(command -v initdb || true)" /usr/lib/postgresql/*/bin/initdb; do
        if [ -x "$initdb" ]; then
            dirname "$(readlink -f "$initdb")"
            return
        fi
    done
    return 1
}
locate && exit 0
if [ "$(id -u)" != 0 ] || ! command -v apt-get >/dev/null 2>&1; then
    echo "postgres.sh: missing: postgresql: install this package, or put initdb on the PATH, and run it again" >&2
    exit 1
fi
apt-get update -q >&2
DEBIAN_FRONTEND=noninteractive apt-get install -qy --no-install-recommends postgresql >&2
locate
