#!/bin/sh
# Puts fixed bugs back, one at a time, and fails unless the simulation finds each of them in time.
# Arguments select patches of internal/e2e/simulation/testdata/bugs by name.  The checkout stays as it
# is: the compiler gets the patched files as an overlay.
set -eu
cd "$(dirname "$0")/.."
bugs=internal/e2e/simulation/testdata/bugs
[ $# -gt 0 ] || set -- $(basename -s .patch $bugs/*.patch)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
missed=0
for bug; do
	patch=$PWD/$bugs/$bug.patch
	[ -f "$patch" ] || { echo "there is no $bugs/$bug.patch" >&2; exit 2; }
	replace=
	for file in $(sed -n 's,^+++ b/,,p' "$patch"); do
		mkdir -p "$work/$(dirname "$file")"
		cp "$file" "$work/$file"
		replace="$replace,\"$file\":\"$work/$file\""
	done
	git -C "$work" apply "$patch"
	echo "{\"Replace\":{${replace#,}}}" >"$work/overlay.json"
	CGO_ENABLED=0 go test -c -trimpath -vet=off -overlay "$work/overlay.json" -o "$work/simulation" ./internal/e2e/simulation

	out=bin/simulate/$bug
	rm -rf "$out" && mkdir -p "$out"
	began=$(date +%s)
	if ! GOMAXPROCS=1 GOGC=400 "$work/simulation" -test.run Simulation -simulate.duration "${LIMIT:-2m}" -simulate.seed "${SEED:-0}" -simulate.output "$out" >"$out/output" 2>&1 &&
		symptom=$(cat "$out/output" "$out"/*/log.txt | grep -E -m1 "$(sed -n 's/^Symptom: //p' "$patch")"); then
		echo "$bug: found after $(($(date +%s) - began)) s, $(tail -n 1 "$out/output" | sed 's/, FAILED//')"
		echo "$symptom" | sed 's/^ */    /' | cut -c -240
	else
		echo "$bug: NOT FOUND, see $out"
		head -n 8 "$out/output"
		missed=$((missed + 1))
	fi
done
echo "$(($# - missed)) of $# bugs found"
[ $missed = 0 ]
