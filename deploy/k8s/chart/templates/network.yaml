{{- $name := include "pyro-cluster.name" . -}}
{{- if include "pyro-cluster.hasNetworkPolicy" . }}
# Only nodes may connect to the port between nodes. Clients and Prometheus may connect from everywhere,
# unless networkPolicy.from names them. This works only if the cluster's network enforces policies.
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
    {{- with (.Values.networkPolicy).from }}
    from:
    - podSelector: # for commands that are run in a node's pod
        matchLabels:
          {{- include "pyro-cluster.selectorLabels" $ | nindent 10 }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end }}
