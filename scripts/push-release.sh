#!/bin/sh
# Pushes the image and both charts of a release to a registry, to which Docker and Helm must be logged in:
#
#   make dist VERSION=v1.2.3 IMAGE_REPOSITORY=registry.example.org/team/pyro-cluster
#   scripts/push-release.sh v1.2.3 registry.example.org/team
#
# The charts go below charts/, because the nodes' chart has the same name and version as the image.
set -eu
cd "$(dirname "$0")/.."
tag=${1:?usage: push-release.sh TAG REGISTRY}
registry=${2:?usage: push-release.sh TAG REGISTRY}
version=${tag#v}
repository=$registry/pyro-cluster
dist=bin/dist/$version
charts="$dist/pyro-cluster-$version.tgz $dist/pyro-cluster-server-$version.tgz"

(cd "$dist" && sha256sum --check --quiet SHA256SUMS)
for chart in $charts; do
    values=$(helm show values "$chart")
    case $values in
    *"image: $repository:$version"*) ;;
    *)
        echo "push-release.sh: $chart names another image: run make dist with IMAGE_REPOSITORY=$repository" >&2
        exit 1
        ;;
    esac
done

# The image comes first, so that no published chart names a missing image.
python3 scripts/dist.py --version="$tag" --repository="$repository" --push-image
for chart in $charts; do
    helm push "$chart" "oci://$registry/charts"
done
