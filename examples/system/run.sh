#!/bin/sh
# Load-tests the whole system for a minute under random faults, or with "--scenario outages.yaml" through outages of
# the nodes, or with "--scenario rollout.yaml" through a deployment.  All arguments go to the load tester.
set -eu
cd "$(dirname "$0")"
make -s -C ../.. build venv
PATH=$PWD/../../bin:$PWD/../../.venv/bin:$PATH
WEB_PORT=$(python -c 'import socket; print(socket.create_server(("127.0.0.1", 0)).getsockname()[1])')
export WEB_PORT
case " $* " in
*" --scenario"*) ;;
*) set -- --scenario random.yaml "$@" ;;
esac

exec pyro-cluster loadtest run system_load.py --spawn nodes=3,bank=3,fees=2,receipts=2,web=1 \
    --command 'bank=python bank.py' --command 'fees=python fees.py' --command 'receipts=python receipts.py' \
    --command "web=uvicorn web:app --port $WEB_PORT --no-access-log" --ready "web=http://127.0.0.1:$WEB_PORT/ready" \
    --callers 512 --timeout 40s "$@"
