{{- $name := include "pyro-cluster.name" . -}}
# The name of a Service must not begin with "pyro". Kubernetes sets environment variables for each
# Service in every pod of the namespace, such as PYRO_CLUSTER_SERVICE_HOST for a Service named
# pyro-cluster. Stock Pyro5 and Pyro4 cannot be imported if there is a PYRO_ variable that they do not know.

# For clients: one address that leads to the nodes that are ready. Pyro programs look for a name server
# at port 9090.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels:
    {{- include "pyro-cluster.labels" . | nindent 4 }}
spec:
  selector:
    {{- include "pyro-cluster.selectorLabels" . | nindent 4 }}
  ports:
  - {name: pyro, port: 9090, targetPort: pyro}
---
# For the nodes: a DNS name for each, RELEASE-0.RELEASE-nodes, which stays the same when the pod comes back with another IP.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-nodes
  labels:
    {{- include "pyro-cluster.labels" . | nindent 4 }}
spec:
  clusterIP: None
  # Nodes have to find each other in order to become ready.
  publishNotReadyAddresses: true
  selector:
    {{- include "pyro-cluster.selectorLabels" . | nindent 4 }}
  ports:
  - {name: pyro, port: 9090, targetPort: pyro}
  - {name: raft, port: 9092, targetPort: raft}
  - {name: http, port: 9093, targetPort: http}
---
# For the nodes: a fixed address at which they meet while DNS caches still have the IPs of their previous pods.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-peers
  labels:
    {{- include "pyro-cluster.labels" . | nindent 4 }}
spec:
  publishNotReadyAddresses: true
  selector:
    {{- include "pyro-cluster.selectorLabels" . | nindent 4 }}
  ports:
  - {name: raft, port: 9092, targetPort: raft}
