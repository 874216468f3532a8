#!/bin/sh
# Installs what the tests expect of a Debian machine, beside Go and micromamba.  It needs root.
# The targets that need Chromium, a JDK, PostgreSQL or rpm install those themselves.
set -eu
apt-get update -q
DEBIAN_FRONTEND=noninteractive apt-get install -qy --no-install-recommends \
    curl dbus gcc git iproute2 libc6-dev make procps python3 python3-dev python3-venv systemd
