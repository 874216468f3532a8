#!/bin/sh
# Installs what the tests expect of a Debian machine, beside Go, Python 3.15 and micromamba.  It needs root.
# Debian's own Python is for "make test-packages".
# Under CI=true, the targets that need more, such as Chromium or PostgreSQL, install that themselves.
set -eu
CI=true "$(dirname "$0")/need-packages.sh" \
    curl dbus gcc git iproute2 libc6-dev make procps python3 python3-dev python3-venv systemd
