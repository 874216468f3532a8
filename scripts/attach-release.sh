#!/bin/sh
# Attaches the files of "make dist VERSION=TAG" to the GitHub release of that tag, with the program gh.
# A release that does not exist yet is created as a draft.  Files that are attached already are never replaced.
set -eu
cd "$(dirname "$0")/.."
tag=${1:?usage: attach-release.sh TAG}
dist=bin/dist/${tag#v}
(cd "$dist" && sha256sum --check --quiet SHA256SUMS)

if ! gh release view "$tag" >/dev/null 2>&1; then
    case $tag in
    *-*) prerelease=true ;;
    *) prerelease=false ;;
    esac
    gh release create "$tag" --verify-tag --draft --prerelease="$prerelease" --title "$tag" --notes 'CHANGELOG.md lists the changes.'
fi
gh release upload "$tag" "$dist"/*
