{{- define "pyro-cluster-server.name" }}
{{- .Values.fullnameOverride | default .Release.Name }}
{{- end }}

{{/* These labels select the pods. Kubernetes refuses an upgrade that changes them. */}}
{{- define "pyro-cluster-server.labels" -}}
app.kubernetes.io/name: {{ include "pyro-cluster-server.name" . | quote }}
app.kubernetes.io/component: pyro-cluster-server
{{- end }}

{{- define "pyro-cluster-server.metadata" -}}
metadata:
  name: {{ include "pyro-cluster-server.name" . | quote }}
  labels:
    {{- include "pyro-cluster-server.labels" . | nindent 4 }}
{{- end }}

{{- define "pyro-cluster-server.selector" }}
{{- dict "matchLabels" (include "pyro-cluster-server.labels" . | fromYaml) | toJson }}
{{- end }}

{{- define "pyro-cluster-server.brokerNamespace" }}
{{- .Values.broker.namespace | default .Release.Namespace }}
{{- end }}

{{/* The host of the Service that leads to the ready nodes. */}}
{{- define "pyro-cluster-server.brokerService" }}
{{- printf "%s.%s.svc" .Values.broker.name (include "pyro-cluster-server.brokerNamespace" .) }}
{{- end }}

{{/* The addresses of all nodes, and of their Service, which works even while DNS has those of deleted pods. */}}
{{- define "pyro-cluster-server.nodes" }}
{{- $broker := .Values.broker.name }}
{{- $namespace := include "pyro-cluster-server.brokerNamespace" . }}
{{- range $i := until (int .Values.broker.replicas) }}
{{- printf "%s-%d.%s-nodes.%s.svc:9090," $broker $i $broker $namespace }}
{{- end }}
{{- include "pyro-cluster-server.brokerService" . }}:9090
{{- end }}

{{/* The fields of the Certificate that decide whether the nodes and the clients accept it, as YAML. */}}
{{- define "pyro-cluster-server.identity" }}
{{- $brokerNamespace := include "pyro-cluster-server.brokerNamespace" . -}}
commonName: {{ .Values.certManager.commonName | default (include "pyro-cluster-server.name" .) | quote }}
{{- if .Values.certManager.issuerRef }}
issuerRef: {{ toJson .Values.certManager.issuerRef }}
{{- else if eq $brokerNamespace .Release.Namespace }}
issuerRef: {name: {{ .Values.broker.name }}-clients}
{{- else }}
issuerRef: {kind: ClusterIssuer, name: {{ .Values.broker.name }}-clients.{{ $brokerNamespace }}}
{{- end }}
{{- if eq .Values.mode "worker" }}
usages: [digital signature, client auth]
{{- else }}
usages: [digital signature, client auth, server auth]
dnsNames: ["*.{{ include "pyro-cluster-server.podDomain" . }}"]
{{- end }}
{{- end }}

{{/*
The Secret with the certificate. Empty without TLS.

Another identity gets another Secret, so that a mistake stops a rollout at its first pod. In the same Secret
it would reach all running pods, and shut them out when they next connect.
*/}}
{{- define "pyro-cluster-server.tlsSecret" }}
{{- if .Values.certManager.enabled }}
{{- $digest := include "pyro-cluster-server.identity" . | fromYaml | toJson | sha256sum | trunc 8 }}
{{- include "pyro-cluster-server.name" . }}-cert-{{ $digest }}
{{- else }}
{{- .Values.tls.secret }}
{{- end }}
{{- end }}

{{- define "pyro-cluster-server.podDomain" }}
{{- .Values.tls.podDomain | default (print .Release.Namespace ".pod.cluster.local") }}
{{- end }}

{{/* "true", "false", or empty if the server keeps its default. */}}
{{- define "pyro-cluster-server.enforceACL" }}
{{- if kindIs "bool" (.Values.server).enforceACL }}{{ .Values.server.enforceACL }}{{ end }}
{{- end }}

{{/* Not empty if the pods get a NetworkPolicy. Only the nodes may call a replicated stock server, which cannot refuse anybody. */}}
{{- define "pyro-cluster-server.hasNetworkPolicy" }}
{{- if or .Values.networkPolicy.enabled .Values.sidecar.state }}true{{ end }}
{{- range .Values.sidecar.args }}
{{- if regexMatch "^--state(=|$)" . }}true{{ end }}
{{- end }}
{{- end }}

{{/* pc.serve gives its calls 20 s, and needs some more to leave and to exit. Jobs take longer than calls. */}}
{{- define "pyro-cluster-server.graceSeconds" }}
{{- .Values.terminationGracePeriodSeconds | default (eq .Values.mode "worker" | ternary 620 40) | int }}
{{- end }}

{{/* The entries of a map that are not empty, as YAML. */}}
{{- define "pyro-cluster-server.given" }}
{{- range $key, $value := . }}
{{- with $value }}
{{ dict $key . | toYaml }}
{{- end }}
{{- end }}
{{- end }}
