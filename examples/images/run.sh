#!/bin/sh
# Runs the managers, machines and operators on this machine, kills some of them, and says what the operators noticed.
set -eu
cd "$(dirname "$0")/../.."
make -s build venv
go build -o bin/images/ ./examples/images/...
exec bin/images/e2e -python "${PCLUSTER_PYTHON:-.venv/bin/python}"
