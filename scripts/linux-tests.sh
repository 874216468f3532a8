#!/bin/sh
# Lists the quick Go tests that other systems than Linux leave out, since "go test" does not mention them.
set -eu
cd "$(dirname "$0")/.."
echo 'NOT TESTED, since these Go tests need Linux, wholly or in part:'
find . \( -name '.?*' -o -path ./internal/e2e \) -prune -o -name '*_test.go' -exec awk '
	FNR == 1 && FILENAME ~ /_linux_test\.go$/ { print "  " FILENAME }
	/^func / { name = $2; sub(/\(.*/, "", name) }
	/tier\.Linux\(/ { print "  " FILENAME ": " name }' {} + | sort -u
