#!/bin/sh
# Rehearses an upgrade and its rollback on accounts.state. The folders present, next and rollback each have one version
# of table_bank.py, and a copy of rehearse.py.
#
# The comparison covers only what rehearse.py prints, so print every field that matters. A rehearsal covers neither
# waiting jobs nor the clients of the old version.
set -e
out=$(mktemp -d)
trap 'rm -r "$out"' EXIT
python present/rehearse.py accounts.state "$out/present.state" > "$out/expected"

step() {
    echo "step: $*"
    version=$1
    shift
    python "$version/rehearse.py" "$@" > "$out/values"
    diff "$out/expected" "$out/values"
}

step next     accounts.state         "$out/upgraded.state"
step next     "$out/upgraded.state"  "$out/rewritten.state" --rewrite
step rollback "$out/rewritten.state" "$out/back-late.state"     # every entry has the new form
step rollback "$out/upgraded.state"  "$out/back-early.state"    # most entries still have the old form
echo "the rehearsal has passed"
