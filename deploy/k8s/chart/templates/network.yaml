{{- $name := include "pyro-cluster.name" . -}}
{{- if include "pyro-cluster.hasNetworkPolicy" . }}
# Only nodes may connect to the port between nodes. Clients and Prometheus may connect from this namespace,
# or from what networkPolicy.from names. This works only if the cluster's network enforces policies.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}
  labels:
    {{- include "pyro-cluster.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "pyro-cluster.selectorLabels" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
  - from:
    - podSelector:
        matchLabels:
          {{- include "pyro-cluster.selectorLabels" . | nindent 10 }}
    ports:
    - {protocol: TCP, port: raft}
  - ports:
    - {protocol: TCP, port: pyro}
    - {protocol: TCP, port: http}
    from:
    {{- with (.Values.networkPolicy).from }}
    - podSelector: # for commands that are run in a node's pod
        matchLabels:
          {{- include "pyro-cluster.selectorLabels" $ | nindent 10 }}
    {{- toYaml . | nindent 4 }}
    {{- else }}
    - podSelector: {}
    {{- end }}
{{- end }}
