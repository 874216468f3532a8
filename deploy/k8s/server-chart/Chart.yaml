# "make chart" sets the two versions in the archive that it writes.
apiVersion: v2
name: pyro-cluster-server
description: Your servers or workers, connected to the nodes of the pyro-cluster chart
type: application
version: 0.0.0
appVersion: devel
kubeVersion: ">=1.30.0-0"
home: https://github.com/pyro-cluster/pyro-cluster
sources: [https://github.com/pyro-cluster/pyro-cluster]
