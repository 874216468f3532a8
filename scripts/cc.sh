#!/bin/sh
# Makes sure of the C compiler that "go test -race" needs.  On Debian as root it installs one if it is missing.
set -eu
command -v "$(go env CC | cut -d ' ' -f 1)" >/dev/null 2>&1 && exit 0
if [ "$(id -u)" != 0 ] || ! command -v apt-get >/dev/null 2>&1; then
    echo "cc.sh: the race detector needs a C compiler: install gcc and libc6-dev, or set CC" >&2
    exit 1
fi
apt-get update -q
DEBIAN_FRONTEND=noninteractive apt-get install -qy --no-install-recommends gcc libc6-dev
