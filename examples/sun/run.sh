#!/bin/sh
# Runs the camera, the programs behind it and two web sites on this machine, restarts each of them, and says what visitors noticed.
set -eu
cd "$(dirname "$0")/../.."
make -s build venv
go build -o bin/sun/ ./examples/sun/...
exec bin/sun/e2e -python "${PCLUSTER_PYTHON:-.venv/bin/python}"
