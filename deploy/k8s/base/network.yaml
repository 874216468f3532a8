# Only nodes may connect to the port between nodes. Clients and Prometheus may connect from this namespace.
# To admit others, add them to /spec/ingress/1/from.
# This works only if the cluster's network enforces policies.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: broker
  labels: {app.kubernetes.io/name: broker}
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: broker}
  policyTypes: [Ingress]
  ingress:
  - from:
    - podSelector:
        matchLabels: {app.kubernetes.io/name: broker}
    ports:
    - {protocol: TCP, port: raft}
  - from:
    - podSelector: {}
    ports:
    - {protocol: TCP, port: pyro}
    - {protocol: TCP, port: http}
