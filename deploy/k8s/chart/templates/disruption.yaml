{{- $name := include "pyro-cluster.name" . -}}
# Drains take one node at a time, and only while the others are ready: three nodes can do without one.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels:
    {{- include "pyro-cluster.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  # A pod that is not ready (it crashes, or waits for its volume) may be evicted, or it would block
  # the drain of its machine for ever. This holds only while the other pods are ready. Otherwise the
  # pod stays, because the majority may need it soon.
  unhealthyPodEvictionPolicy: IfHealthyBudget
  selector:
    matchLabels:
      {{- include "pyro-cluster.selectorLabels" . | nindent 6 }}
