#!/bin/sh
# Prints a directory with the program of a release, pyro-cluster, and its python/ if it has one.
# The argument is a version in releases.txt, or any commit.  Each commit is built once.
set -eu
cd "$(dirname "$0")/.."
name=${1:?usage: release.sh VERSION|COMMIT}
# The quotes make awk compare text, since 0.1 and 0.10 are the same number.
listed=$(awk -v version="$name" '$1 == version "" { print $2 }' releases.txt)
if ! commit=$(git rev-parse --quiet --verify "${listed:-$name}^{commit}"); then
    echo "release.sh: this clone lacks the release or commit $name: if it is shallow, run git fetch --unshallow" >&2
    exit 1
fi
dir=$PWD/.cache/releases/$commit
mkdir -p .cache/releases
exec 9>"$dir.lock"
flock 9
if [ ! -d "$dir" ]; then
    work=$(mktemp -d "$dir.XXXXXX")
    trap 'rm -rf "$work"' EXIT
    git archive --prefix source/ "$commit" | tar -x -C "$work"
    CGO_ENABLED=0 GOWORK=off go build -C "$work/source" -trimpath -buildvcs=false -o "$work/built/" ./cmd/pyro-cluster
    [ ! -d "$work/source/python" ] || mv "$work/source/python" "$work/built"
    mv "$work/built" "$dir"
fi
echo "$dir"
