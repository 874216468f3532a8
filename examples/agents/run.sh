#!/bin/sh
# Agents collect things at three hosts, while two of these are killed.  Nothing is lost or taken twice.
set -eu
cd "$(dirname "$0")/../.."
port=${PORT:-16090} agents=${AGENTS:-20}
python=${PCLUSTER_PYTHON:-$PWD/.venv/bin/python}
[ -x "$python" ] || make -s venv
dir=$(mktemp -d)
export TMPDIR="$dir" # hosts that are killed leave files there
trap 'kill $(cat "$dir"/*.pid) 2>/dev/null || true; wait; rm -rf "$dir"' EXIT
trap 'exit 1' INT TERM

echo "building"
go build -o "$dir/" ./cmd/pyro-cluster ./examples/agents/stock
GOOS=wasip1 GOARCH=wasm go build -o "$dir/collector.wasm" ./examples/agents/collector
PATH=$dir:$PATH
export PCLUSTER_NS="localhost:$port" PYRO_NS_HOST=localhost PYRO_NS_PORT="$port"

# start runs a program in the background until it has printed a line that matches a pattern.
start() {
	name=$1 pattern=$2
	shift 2
	: >"$dir/$name.log"
	"$@" >"$dir/$name.log" 2>&1 &
	echo $! >"$dir/$name.pid"
	until grep -q "$pattern" "$dir/$name.log"; do
		kill -0 $! 2>/dev/null || { cat "$dir/$name.log" >&2; exit 1; }
		sleep 0.1
	done
}
host() { start "$1" 'the host runs agents' pyro-cluster agent host "$1" --signers "$dir/joe.pub" --ttl 2s; }

start cluster ^ready pyro-cluster dev --port "$port"
start stock ^serving stock site.a site.b site.c
(cd "$dir" && pyro-cluster agent keygen joe)
for site in site.a site.b site.c; do host $site; done
pyro-cluster agent sign "$dir/collector.wasm" --key "$dir/joe.key" --may 'call:stock.*' --out "$dir/collector.signed.wasm"

: >"$dir/collect.log"
"$python" examples/agents/collect.py "$dir/collector.signed.wasm" "$agents" site.a site.b site.c >"$dir/collect.log" 2>&1 &
collect=$!
echo $collect >"$dir/collect.pid"
until grep -q ^sent "$dir/collect.log"; do
	kill -0 $collect 2>/dev/null || { cat "$dir/collect.log" >&2; exit 1; }
	sleep 0.1
done
for site in site.b site.c; do
	pyro-cluster agent list >"$dir/before"
	kill -9 "$(cat "$dir/$site.pid")"
	echo "killed:  $site, with $(grep -c " $site " "$dir/before" || true) of $agents agents"
	sleep 3
	host $site
done
code=0
wait $collect || code=$?
tail -n +2 "$dir/collect.log"
[ $code = 0 ] && echo "ok:      each agent has what it was sent for"
exit $code
