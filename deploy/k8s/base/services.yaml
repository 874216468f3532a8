# The name of a Service must not begin with "pyro". Kubernetes sets environment variables for each
# Service in every pod of the namespace, such as PYRO_CLUSTER_SERVICE_HOST for a Service named
# pyro-cluster. Stock Pyro5 and Pyro4 cannot be imported if there is a PYRO_ variable that they do not know.

# For clients: one address that leads to the nodes that are ready. Pyro programs look for a name server
# at port 9090. Calls that go to a node's own name, such as routed calls of stock clients, can still fail or wait for
# DNS during a pod's first 30 s. A node with an empty volume joins only once its name resolves to it.
apiVersion: v1
kind: Service
metadata:
  name: broker
  labels: {app.kubernetes.io/name: broker}
spec:
  selector: {app.kubernetes.io/name: broker}
  ports:
  - {name: pyro, port: 9090, targetPort: pyro}
---
# For the nodes: a DNS name for each, broker-0.broker-nodes, which stays the same when the pod comes back with another IP.
apiVersion: v1
kind: Service
metadata:
  name: broker-nodes
  labels: {app.kubernetes.io/name: broker}
spec:
  clusterIP: None
  # Nodes have to find each other in order to become ready.
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: broker}
  ports:
  - {name: pyro, port: 9090, targetPort: pyro}
  - {name: raft, port: 9092, targetPort: raft}
  - {name: http, port: 9093, targetPort: http}
---
# For the nodes: a fixed address at which they meet while DNS caches still have the IPs of their previous pods.
apiVersion: v1
kind: Service
metadata:
  name: broker-peers
  labels: {app.kubernetes.io/name: broker}
spec:
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: broker}
  ports:
  - {name: raft, port: 9092, targetPort: raft}
