#!/bin/sh
# Writes the chart and the image of the last release to DIR/chart and DIR/image.tar, for a test of "helm upgrade".
set -eu
cd "$(dirname "$0")/.."
[ $# = 3 ] || { echo 'usage: released-chart.sh DIR IMAGE ARCH' >&2; exit 2; }
dir=$1
commit=$(awk '/^[0-9]/ { last = $2 } END { print last }' releases.txt)
if ! git cat-file -e "$commit" 2>/dev/null; then
    echo "released-chart.sh: this clone lacks the release $commit: if it is shallow, run git fetch --unshallow" >&2
    exit 1
fi
source=$(mktemp -d)
trap 'rm -rf "$source"' EXIT
git archive "$commit" | tar -x -C "$source"
make -s -C "$source" image IMAGE="$2" ARCH="$3" IMAGE_ARCHIVE=image.tar
rm -rf "$dir/chart"
mkdir -p "$dir"
mv "$source/deploy/k8s/chart" "$source/image.tar" "$dir"
