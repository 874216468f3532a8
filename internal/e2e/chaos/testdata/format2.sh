#!/bin/sh
# Makes format2.tar.gz in the current directory: the data directory of a cluster of one node, as
# kill -9 left it.  It has a log and no snapshot; package fsm has golden snapshots.
#
# The argument is the program of commit fedabd4, the last one whose fsm.Format is 2:
#
#	mkdir old && git archive fedabd4 | tar -x -C old && go build -C old ./cmd/pyro-cluster
#
# Never make the archive with a later program: TestPreviousFormat is about what that one wrote.
set -eu
old=$1
dir=$(mktemp -d)
"$old" server --data-dir "$dir" --expect 1 --host 127.0.0.1 --port 19090 --profile lan &
node=$!
ns() { "$old" ns "$@" --ns 127.0.0.1:19090; }
until ns ping; do sleep 1; done
for i in 1 2 3 4 5; do
	ns register "old.$i" "PYRO:$i@localhost:1" --tag "tag$i"
done
ns remove old.5
ns join bank PYRO:bank@localhost:1 --member a
ns join bank PYRO:bank@localhost:2 --member b
kill -9 $node
wait $node || true
tar -czf format2.tar.gz --owner 0 --group 0 --numeric-owner -C "$dir" .
rm -r "$dir"
