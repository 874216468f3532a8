# The chart installs the same objects as the manifests in deploy/k8s: change both, and run "make test-helm".
# "make chart" sets the two versions in the archive that it writes.
apiVersion: v2
name: pyro-cluster
description: Highly available Pyro, a replicated name server and object groups
type: application
version: 0.0.0
appVersion: devel
kubeVersion: ">=1.30.0-0"
home: https://github.com/pyro-cluster/pyro-cluster
sources: [https://github.com/pyro-cluster/pyro-cluster]
