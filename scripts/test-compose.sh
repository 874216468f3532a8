#!/bin/sh
# Runs deploy/compose with new volumes, and checks that a deposit outlives a node and then all containers.
# The arguments are the Compose command, such as "podman-compose" or "docker compose".
set -eu
cd "$(dirname "$0")/../deploy/compose"
compose="$* -p pyro-cluster-test-$$"
export WEB_PORT="${WEB_PORT:-29093}"
trap '$compose down --volumes' EXIT
trap 'exit 1' INT TERM

on_node1() {
    $compose exec -T node1 /pyro-cluster "$@"
}

await_banks() {
    for _ in $(seq 60); do
        in_sync=$(on_node1 replicate status bank --output json | grep -o '"in_step": *true' | grep -c . || true)
        [ "$in_sync" != 3 ] || return 0
        sleep 1
    done
    $compose logs
    echo "test-compose: $in_sync banks are in sync, want 3" >&2
    exit 1
}

deposit_makes() {
    # podman-compose 1.0 also prints its own commands to the standard output.
    balance=$(on_node1 call PYRONAME:bank deposit joe 10 --timeout 1m | tr -d '\r' | grep -x '[0-9][0-9]*' || true)
    if [ "$balance" != "$1" ]; then
        echo "test-compose: the balance is '$balance', want $1" >&2
        exit 1
    fi
}

$compose up -d
await_banks
deposit_makes 10
on_node1 ns ping
curl --fail --silent --show-error --noproxy '*' "http://localhost:$WEB_PORT/" | grep -q node3

$compose stop node2
deposit_makes 20

$compose down
$compose up -d
await_banks
deposit_makes 30
echo 'test-compose: passed'
