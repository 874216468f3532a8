#!/bin/sh
# Prints the directory of PostgreSQL's server programs, or with the argument pgbouncer the path of that program.
# On Debian as root it first installs whichever of the two is missing.
set -eu
PATH=$PATH:/usr/sbin
locate_postgres() {
    for initdb in "$(command -v initdb || true)" /usr/lib/postgresql/*/bin/initdb; do
        if [ -x "$initdb" ]; then
            dirname "$(readlink -f "$initdb")"
            return
        fi
    done
    return 1
}
case ${1:-} in
"") locate=locate_postgres ;;
pgbouncer) locate="command -v pgbouncer" ;;
*)
    echo "usage: postgres.sh [pgbouncer]" >&2
    exit 2
    ;;
esac
missing=
locate_postgres >/dev/null || missing=" postgresql"
command -v pgbouncer >/dev/null || missing="$missing pgbouncer"
if [ -n "$missing" ]; then
    if [ "$(id -u)" != 0 ] || ! command -v apt-get >/dev/null 2>&1; then
        echo "postgres.sh: missing:$missing: install these packages, or put initdb and pgbouncer on the PATH, and run it again" >&2
        exit 1
    fi
    apt-get update -q >&2
    DEBIAN_FRONTEND=noninteractive apt-get install -qy --no-install-recommends $missing >&2
fi
$locate
