#!/bin/sh
# Runs promtool: the one on the PATH, or else Debian's, which it unpacks into .cache/promtool.
set -eu
cache=$(cd "$(dirname "$0")/.." && pwd)/.cache/promtool
PATH=$PATH:$cache/usr/bin
if ! command -v promtool >/dev/null; then
    command -v apt-get >/dev/null || { echo "promtool.sh: put promtool on the PATH; it comes with Prometheus" >&2; exit 1; }
    mkdir -p "$cache"
    (cd "$cache" && { apt-get download -q promtool || { apt-get update -q && apt-get download -q promtool; }; } && dpkg-deb -x promtool_*.deb .)
fi
exec promtool "$@"
