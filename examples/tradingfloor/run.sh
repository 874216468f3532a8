#!/bin/sh
# Runs the servers of the trading floor, twenty desktops and a spreadsheet on this machine, kills some of them, and says what the traders noticed.
set -eu
cd "$(dirname "$0")/../.."
make -s build venv
go build -o bin/tradingfloor/ ./examples/tradingfloor/...
exec bin/tradingfloor/e2e -python "${PCLUSTER_PYTHON:-.venv/bin/python}"
