#!/bin/sh
# Runs a command where localhost is ::1 first and then 127.0.0.1, as in the /etc/hosts of most
# distributions and images.  It needs Linux and the right to make a mount namespace.
#   scripts/localhost6.sh go test ./internal/e2e/interop
set -eu
hosts=$(mktemp)
trap 'rm -f "$hosts"' EXIT
printf '::1 localhost ip6-localhost ip6-loopback\n127.0.0.1 localhost\n' >"$hosts"
unshare --map-root-user --mount sh -c 'mount --bind "$0" /etc/hosts && exec "$@"' "$hosts" "$@"
