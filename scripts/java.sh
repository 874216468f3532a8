#!/bin/sh
# Puts Pyrolite, a Java library for Pyro, into .cache/java.  Does nothing if it is there and up to date.
# It needs JDK 25 and Maven 3.10, which the pom checks.
set -eu
cd "$(dirname "$0")/.."
want=$(cksum <internal/e2e/pyrolite/pom.xml)
[ "$(cat .cache/java/made-from 2>/dev/null)" = "$want" ] && exit 0
if ! command -v mvn >/dev/null 2>&1; then
    echo "java.sh: put JDK 25 and Maven 3.10, or newer, on the PATH" >&2
    exit 1
fi
rm -rf .cache/java
mvn -q -B -Dstyle.color=never -f internal/e2e/pyrolite/pom.xml validate dependency:copy-dependencies -DoutputDirectory="$PWD/.cache/java"
echo "$want" >.cache/java/made-from
