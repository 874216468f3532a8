{{/* Environment variables. The first three blocks are YAML maps from names to values. */}}

{{/* For the container that connects to the nodes: the program, or its sidecar. */}}
{{- define "pyro-cluster-server.clientVariables" }}
PCLUSTER_NS: {{ include "pyro-cluster-server.nodes" . | quote }}
{{- if include "pyro-cluster-server.tlsSecret" . }}
PCLUSTER_TLS_CA: /var/run/pyro-cluster/tls/ca.crt
PCLUSTER_TLS_CERT: /var/run/pyro-cluster/tls/tls.crt
PCLUSTER_TLS_KEY: /var/run/pyro-cluster/tls/tls.key
{{- end }}
{{- if .Values.auth.secret }}
PCLUSTER_SECRET_FILE: /var/run/pyro-cluster/auth/secret
{{- end }}
{{- end }}

{{- define "pyro-cluster-server.serverVariables" }}
{{- include "pyro-cluster-server.clientVariables" . }}
{{- with include "pyro-cluster-server.enforceACL" . }}
PCLUSTER_SERVE_ACL: {{ quote . }}
{{- end }}
{{- with .Values.httpPort }}
PCLUSTER_SERVE_HTTP_PORT: {{ quote . }}
{{- end }}
{{- if include "pyro-cluster-server.tlsSecret" . }}
PCLUSTER_SERVE_ADVERTISE: "{ip}.{{ include "pyro-cluster-server.podDomain" . }}"
{{- end }}
{{- if eq .Values.tls.clientCert "optional" }}
PCLUSTER_SERVE_CLIENT_CERT: optional
{{- end }}
{{- end }}

{{- define "pyro-cluster-server.stockVariables" }}
PYRO_HOST: $(POD_IP)
PYRO_NS_HOST: {{ include "pyro-cluster-server.brokerService" . | quote }}
# 64 MiB in place of 1 GiB. It also bounds the state, so keep it at four times the nodes' maxMessageSize.
PYRO_MAX_MESSAGE_SIZE: "67108864"
{{- if include "pyro-cluster-server.tlsSecret" . }}
PYRO_SSL: "true"
PYRO_SSL_REQUIRECLIENTCERT: "true"
PYRO_SSL_CACERTS: /var/run/pyro-cluster/tls/ca.crt
PYRO_SSL_SERVERCERT: /var/run/pyro-cluster/tls/tls.crt
PYRO_SSL_SERVERKEY: /var/run/pyro-cluster/tls/tls.key
PYRO_SSL_CLIENTCERT: /var/run/pyro-cluster/tls/tls.crt
PYRO_SSL_CLIENTKEY: /var/run/pyro-cluster/tls/tls.key
{{- end }}
{{- end }}

{{/*
The env of a container, from one of the blocks above as "chart", and a list of the values as "user".
The user's variables replace the chart's, because Kubernetes refuses to apply a name twice.
*/}}
{{- define "pyro-cluster-server.env" }}
{{- $chart := fromYaml .chart }}
{{- $podIP := dict "name" "POD_IP" "valueFrom" (dict "fieldRef" (dict "fieldPath" "status.podIP")) }}
{{- $user := list }}
{{- range .user }}
{{- if eq .name "POD_IP" }}
{{- $podIP = . }}
{{- else }}
{{- $chart = omit $chart .name }}
{{- $user = append $user . }}
{{- end }}
{{- end }}
env:
- {{ toJson $podIP }} # it comes first, so that the others can refer to it
{{- range $name, $value := $chart }}
- {name: {{ $name }}, value: {{ quote $value }}}
{{- end }}
{{- with $user }}
{{ toYaml . }}
{{- end }}
{{- end }}
