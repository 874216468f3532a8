#!/bin/sh
# Runs the tests that call a function of package internal/testutil/tier: Long, which "make test" leaves out, or Samples, which it
# shortens.  The first argument is that name, and the others are flags for "go test".
set -eu
cd "$(dirname "$0")/.."
call="tier.${1:?usage: test-long.sh Long|Samples [FLAG...]}("
shift
files=$(grep -rlF --include='*_test.go' --exclude-dir='.?*' "$call" .)
tests=$(awk -v call="$call" '
	/^func / { name = $2; sub(/\(.*/, "", name) }
	index($0, call) {
		if (name ~ /^Test/) print name
		else { print FILENAME ":" FNR ": call package tier from the test function itself" >"/dev/stderr"; exit 1 }
	}' $files)
exec go test "$@" -run "^($(echo "$tests" | sort -u | paste -sd '|' -))\$" $(dirname $files | sort -u)
