#!/bin/sh
# Measures an overload curve of loadtest/bench/README.md: one node and three servers on loopback, whose method
# sleeps for 20 ms.  Further arguments go to "loadtest capacity".  The node uses four ports from PORT on.
set -eu
case ${1-} in
go | python | replicated) kind=$1 && shift ;;
*) echo "usage: $0 go|python|replicated [FLAG...]" >&2 && exit 2 ;;
esac
top=$(cd "$(dirname "$0")/../.." && pwd)
program=${PCLUSTER_PROGRAM:-$top/bin/pyro-cluster}
[ -x "$program" ] && [ -x "$top/.venv/bin/python" ] || { echo "$0: run 'make build venv' first" >&2 && exit 1; }
port=${PORT:-16790} dir=$(mktemp -d) pids=
trap 'kill -KILL $pids 2>/dev/null || :; wait; rm -rf "$dir"' EXIT
trap 'exit 130' INT TERM
export PCLUSTER_NS="127.0.0.1:$port" PYTHONPATH="$top/python"

start() {
	"$@" >>"$dir/log" 2>&1 &
	pids="$pids $!"
}

# await runs a command until it succeeds, for at most a minute.
await() {
	limit=$(($(date +%s) + 60))
	until "$@" >/dev/null 2>&1; do
		# shellcheck disable=SC2086
		if [ "$(date +%s)" -ge "$limit" ] || ! kill -0 $pids 2>/dev/null; then
			cat "$dir/log" >&2
			echo "$0: the node or a server did not start" >&2
			exit 1
		fi
		sleep 0.2
	done
}

three_servers() {
	command="ns members"
	[ "$kind" != replicated ] || command="replicate status"
	# shellcheck disable=SC2086
	[ "$("$program" $command worker -o json | grep -o 'PYRO:worker@[0-9.:]*' | sort -u | wc -l)" -ge 3 ]
}

[ "$kind" != go ] || CGO_ENABLED=0 go build -C "$top" -trimpath -o "$dir/server" ./loadtest/overload
start "$program" server --data-dir "$dir/data" --host 127.0.0.1 --port "$port" --expect 1
await grep -qw ready "$dir/log" # and not another node that has the port
for _ in 1 2 3; do
	if [ "$kind" = go ]; then
		start "$dir/server"
	else
		start "$top/.venv/bin/python" -B "$top/loadtest/overload/server.py" "$kind"
	fi
done
await three_servers
await "$program" call PYRONAME:worker work
"$program" loadtest capacity --name "$kind" --call 'PYRONAME:worker work' --slo 'p99<500ms' --timeout 500ms --callers 1000 \
	--rate 30 --max-rate 1000 --overload 4 "$@"
