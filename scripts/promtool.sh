#!/bin/sh
# Runs promtool: the one on the PATH, or else Debian's, which it unpacks into .cache/promtool.
set -eu
cache=$(cd "$(dirname "$0")/.." && pwd)/.cache/promtool
PATH=$PATH:$cache/usr/bin
if ! command -v promtool >/dev/null; then
    command -v apt-get >/dev/null || { echo "promtool.sh: put promtool on the PATH; it comes with Prometheus" >&2; exit 1; }
    mkdir -p "$cache"
    # Before Debian 13 it is part of the server's package.
    download() { apt-get download -q promtool 2>/dev/null || apt-get download -q prometheus; }
    (cd "$cache" && { download || { apt-get update -q && download; }; } && dpkg-deb -x prom*.deb .)
fi
exec promtool "$@"
