#!/bin/sh
# Measures which statements the quick tests run, and prints the least covered packages and files first.
# The arguments are for pytest.  "make coverage" runs this script.
#
# A Go statement counts if the tests of any package run it in their own process, but not in a program that they start.
set -eu
cd "$(dirname "$0")/.."
out=$PWD/bin/coverage
rm -rf "$out"
mkdir -p "$out/go-data"

# The product is the program and the importable packages, without the examples and the support of tests.
product=$(go list ./... | grep -vE '/(examples|internal/(e2e|testutil|repocheck))(/|$)' | paste -sd , -)
tested=$(go list ./... | grep -v /internal/e2e)
# "go test" would repeat the list of all packages in each line.  The counters of all test programs add up in one directory.
if ! go test -short -vet=off -count=1 -coverpkg "$product" $tested -args -test.gocoverdir "$out/go-data" >"$out/go.log"; then
    sed 's/coverage: .*//' "$out/go.log"
    exit 1
fi
go tool covdata textfmt -i "$out/go-data" -o "$out/go.out"
go tool cover -html "$out/go.out" -o "$out/go.html"

.venv/bin/coverage run -m pytest -q "$@"
.venv/bin/coverage combine --quiet
.venv/bin/coverage html --quiet --directory "$out/python"

.venv/bin/coverage report --sort cover --skip-covered
printf '\n  Cover   Stmts  Go package\n'
# A line of the profile has a place, its number of statements, and whether they have run.
awk 'NR > 1 {
    sub(/\/[^\/]*$/, "", $1)
    statements[$1] += $2
    covered[$1] += $3 ? $2 : 0
} END {
    for (package in statements)
        printf "%6.1f%% %7d  %s\n", 100 * covered[package] / statements[package], statements[package], package
}' "$out/go.out" | sort -n
go tool cover -func "$out/go.out" | awk 'END { printf "%7s          TOTAL\n", $NF }'
echo "The lines are in bin/coverage/go.html and bin/coverage/python/index.html."
