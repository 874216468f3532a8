#!/bin/sh
# Runs the tests that "make test" shortens or leaves out: those that call package internal/tier.
# The arguments are flags for "go test".
set -eu
cd "$(dirname "$0")/.."
files=$(grep -rl --include='*_test.go' --exclude-dir='.?*' 'pyro-cluster/internal/tier"' .)
tests=$(awk '
	/^func / { name = $2; sub(/\(.*/, "", name) }
	/tier\.(Long|Samples)\(/ {
		if (name ~ /^Test/) print name
		else { print FILENAME ":" FNR ": call package tier from the test function itself" >"/dev/stderr"; exit 1 }
	}' $files)
exec go test "$@" -run "^($(echo "$tests" | sort -u | paste -sd '|' -))\$" $(dirname $files | sort -u)
