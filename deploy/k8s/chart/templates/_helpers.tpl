{{/* The name of the StatefulSet and of the clients' Service. The names of all other objects begin with it. */}}
{{- define "pyro-cluster.name" }}
{{- .Values.fullnameOverride | default .Release.Name }}
{{- end }}

{{/* The label that selects the pods of a release. Kubernetes refuses an upgrade that changes it. */}}
{{- define "pyro-cluster.selectorLabels" -}}
app.kubernetes.io/name: {{ include "pyro-cluster.name" . }}
{{- end }}

{{- define "pyro-cluster.labels" -}}
{{ include "pyro-cluster.selectorLabels" . }}
app.kubernetes.io/part-of: pyro-cluster
{{- end }}

{{/* The Raft addresses of all nodes, separated by commas. */}}
{{- define "pyro-cluster.peers" }}
{{- $name := include "pyro-cluster.name" . }}
{{- $peers := list }}
{{- range $i := until (int .Values.replicas) }}
{{- $peers = append $peers (printf "%s-%d.%s-nodes.$(POD_NAMESPACE).svc:9092" $name $i $name) }}
{{- end }}
{{- join "," $peers }}
{{- end }}

{{/* Not empty unless the NetworkPolicy is switched off. Values that are reused from an older chart lack the key. */}}
{{- define "pyro-cluster.hasNetworkPolicy" }}
{{- if dig "enabled" true (.Values.networkPolicy | default dict) }}true{{ end }}
{{- end }}

{{/* Not empty if clients need a certificate. */}}
{{- define "pyro-cluster.requiresCertificate" }}
{{- if and .Values.clientTLS.verifyClients (eq .Values.clientTLS.mode "required") }}true{{ end }}
{{- end }}

{{/* Not empty if clients need a secret. Its file may also come from a volume of the user's own. */}}
{{- define "pyro-cluster.requiresSecret" }}
{{- if .Values.auth.secret }}true{{ end }}
{{- range .Values.args }}
{{- if hasPrefix "--secret-file=" . }}true{{ end }}
{{- end }}
{{- range .Values.extraEnv }}
{{- if eq .name "PCLUSTER_SECRET_FILE" }}true{{ end }}
{{- end }}
{{- end }}
