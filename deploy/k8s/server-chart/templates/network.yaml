{{- if include "pyro-cluster-server.hasNetworkPolicy" . }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
{{ include "pyro-cluster-server.metadata" . }}
spec:
  podSelector: {{ include "pyro-cluster-server.selector" . }}
  policyTypes: [Ingress]
  ingress:
  - from: # to all ports, since a server may pick any
    - namespaceSelector:
        matchLabels: {kubernetes.io/metadata.name: {{ include "pyro-cluster-server.brokerNamespace" . | quote }}}
      podSelector:
        matchLabels: {app.kubernetes.io/name: {{ quote .Values.broker.name }}}
    - podSelector: {{ include "pyro-cluster-server.selector" . }}
    {{- with .Values.networkPolicy.from }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  {{- with .Values.httpPort }}
  - ports:
    - {protocol: TCP, port: {{ . }}}
  {{- end }}
{{- end }}
