{{/* Refuses values that cannot work, or that would be ignored. */}}
{{- define "pyro-cluster-server.checks" }}
{{- if not .Values.image }}
{{- fail "image is missing. Set it to the image with your program" }}
{{- end }}
{{- if and (hasKey .Values "enabled") (not .Values.enabled) }}
{{- fail "enabled=false works only in a parent chart, whose Chart.yaml has it as the condition of this dependency" }}
{{- end }}
{{- $besideNodes := eq (include "pyro-cluster-server.brokerNamespace" .) .Release.Namespace }}
{{- if and $besideNodes (eq (include "pyro-cluster-server.name" .) .Values.broker.name) }}
{{- fail "the servers have the name of the nodes, whose Services would select them. Set fullnameOverride" }}
{{- end }}
{{- range keys (include "pyro-cluster-server.labels" . | fromYaml) }}
{{- if hasKey ($.Values.podLabels | default dict) . }}
{{- fail (printf "podLabels has %s, by which the chart finds its pods. Remove it" .) }}
{{- end }}
{{- end }}
{{- if and .Values.networkPolicy.from (not (include "pyro-cluster-server.hasNetworkPolicy" .)) }}
{{- fail "networkPolicy.from has no effect while networkPolicy.enabled is false" }}
{{- end }}
{{- if and .Values.podMonitor.enabled (or (eq .Values.mode "stock") (not .Values.httpPort)) }}
{{- fail "podMonitor needs a program that serves /metrics at httpPort, which a sidecar does not" }}
{{- end }}
{{- include "pyro-cluster-server.sidecarChecks" . }}
{{- include "pyro-cluster-server.tlsChecks" . }}
{{- end }}

{{- define "pyro-cluster-server.sidecarChecks" }}
{{- with .Values.sidecar }}
{{- if ne $.Values.mode "stock" }}
{{- if or .name .object .port .state .args }}
{{- fail "sidecar has settings, but only mode=stock has a sidecar" }}
{{- end }}
{{- else if not (and .object .port) }}
{{- fail "mode=stock needs sidecar.object and sidecar.port: the server's object id, and its port" }}
{{- else if eq (int .port) (int $.Values.httpPort) }}
{{- fail "sidecar.port is also the port of the sidecar's probes. Set another httpPort" }}
{{- end }}
{{- end }}
{{- end }}

{{- define "pyro-cluster-server.tlsChecks" }}
{{- with .Values.certManager }}
{{- if and .enabled $.Values.tls.secret }}
{{- fail "certManager.enabled and tls.secret exclude each other. Remove one of them" }}
{{- else if and (not .enabled) (or .commonName .issuerRef .duration) }}
{{- fail "certManager has settings, but certManager.enabled is false" }}
{{- end }}
{{- end }}
{{- $isOptional := eq .Values.tls.clientCert "optional" }}
{{- if and (or $isOptional .Values.tls.podDomain) (not (include "pyro-cluster-server.tlsSecret" .)) }}
{{- fail "tls has settings, but there is no certificate. Set certManager.enabled or tls.secret" }}
{{- else if and $isOptional (or (ne .Values.mode "server") (eq (include "pyro-cluster-server.enforceACL" .) "false")) }}
{{- fail "tls.clientCert=optional needs mode=server without server.enforceACL=false, since nothing else would keep strangers out" }}
{{- end }}
{{- end }}
