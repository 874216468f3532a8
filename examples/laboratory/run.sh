#!/bin/sh
# Runs the record service and twenty workstations on this machine, breaks the service, and says what the people noticed.
set -eu
cd "$(dirname "$0")/../.."
make -s build venv
go build -o bin/laboratory/ ./examples/laboratory/...
exec bin/laboratory/e2e -python "${PCLUSTER_PYTHON:-.venv/bin/python}"
