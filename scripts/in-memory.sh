#!/bin/sh
# Runs a command with its temporary files in memory, if the machine has room for that.  Tests of
# clusters sync their files thousands of times, and on a disk each sync waits for the compiler's files too.
set -eu
# The default directory of macOS is so long that a Unix socket in a test's directory would exceed its 104 bytes.
if [ "$(uname)" = Darwin ]; then
	exec env TMPDIR=/private/tmp "$@"
fi
free=$(df -Pk /dev/shm 2>/dev/null | awk 'NR == 2 { print $4 }')
if [ "${free:-0}" -lt 3000000 ] || grep -qs '^[^ ]* /dev/shm .*noexec' /proc/mounts || ! dir=$(mktemp -d /dev/shm/t.XXXXXX); then
	exec "$@"
fi
export TMPDIR="$dir"
trap 'rm -rf "$TMPDIR"' EXIT
trap 'exit 130' INT TERM
"$@"
