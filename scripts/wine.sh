#!/bin/sh
# Runs a Linux command that starts Windows programs, as in "$WINE" "$WINDOWS_PROGRAM" version, and ends those afterwards.
# All of them share a network that has only loopback.  Run scripts/wine-setup.sh first.
set -eu
kit=$(cd "$(dirname "$0")/.." && pwd)/.cache/windows
export WINE=/usr/lib/wine/wine64 WINESERVER=/usr/lib/wine/wineserver64
export WINEPREFIX="$kit/prefix" WINEPATH="Z:$kit/python;Z:$kit/python/Library/bin" WINEDEBUG=-all LANG=C.UTF-8
# This keeps Wine from downloading Mono and Gecko, from making menu entries, and from waiting in its debugger.
export WINEDLLOVERRIDES='mscoree=;mshtml=;winemenubuilder.exe=;winedbg.exe='
export WINDOWS_PYTHON_EXE="$kit/python/python.exe" WINDOWS_PROGRAM="$kit/python/pyro-cluster.exe"
mkdir -p "$WINEPREFIX"

# Wine's server makes all sockets, so it must run in the namespace.  A prefix has one server, so its users take turns.
# The first program starts Wine's services, which would otherwise inherit the pipes of a test and keep them open.
# shellcheck disable=SC2016
exec flock --close "$kit/lock" unshare --map-root-user --net bash -ec '
    ip link set lo up
    "$WINESERVER" --persistent=300 2>"$WINEPREFIX/server.log"
    trap "\$WINESERVER --kill && \$WINESERVER --wait" EXIT
    if ! "$WINE" cmd /c exit </dev/null >"$WINEPREFIX/start.log" 2>&1; then
        echo "wine.sh: Wine does not start: see $WINEPREFIX/start.log" >&2
        exit 1
    fi
    "$@"' wine.sh "$@"
