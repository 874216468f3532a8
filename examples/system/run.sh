#!/bin/sh
# Load-tests the whole system for a minute under random faults.  Further arguments go to the load tester.
set -eu
cd "$(dirname "$0")"
make -s -C ../.. build venv
PATH=$PWD/../../bin:$PWD/../../.venv/bin:$PATH
WEB_PORT=$(python -c 'import socket; print(socket.create_server(("127.0.0.1", 0)).getsockname()[1])')
export WEB_PORT

exec pyro-cluster loadtest run system_load.py --spawn nodes=3,bank=3,fees=2,receipts=2,web=1 \
    --command 'bank=python bank.py' --command 'fees=python fees.py' --command 'receipts=python receipts.py' \
    --command "web=uvicorn web:app --port $WEB_PORT --no-access-log" --ready "web=http://127.0.0.1:$WEB_PORT/ready" \
    --rate 30 --callers 512 --duration 60s --timeout 30s \
    --fault random:leader@5s+3s,every=14s --fault random:bank@9s+3s,every=14s \
    --fault random:fees@12s+3s,every=14s --fault random:receipts@7s+3s,every=14s \
    --slo 'errors<1%' "$@"
