#!/bin/sh
# Runs the shop on this machine, kills a server, and checks what the customers got.
set -eu
cd "$(dirname "$0")/../.."
make -s build venv
PCLUSTER_PROGRAM=$PWD/bin/pyro-cluster exec "${PCLUSTER_PYTHON:-.venv/bin/python}" examples/shop/e2e.py
