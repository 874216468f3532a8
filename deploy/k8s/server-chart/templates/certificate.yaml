{{- if .Values.certManager.enabled }}
{{- $name := include "pyro-cluster-server.name" . }}
{{- $secret := include "pyro-cluster-server.tlsSecret" . }}
{{- with lookup "v1" "Secret" .Release.Namespace $secret }}
{{- if ne (dig "annotations" "cert-manager.io/certificate-name" "" .metadata) $name }}
{{- fail (printf "cert-manager would overwrite the Secret %s, which it has not made. To use it, set tls.secret in place of certManager.enabled" $secret) }}
{{- end }}
{{- end }}
{{- $brokerNamespace := include "pyro-cluster-server.brokerNamespace" . }}
apiVersion: cert-manager.io/v1
kind: Certificate
{{ include "pyro-cluster-server.metadata" . }}
spec:
  secretName: {{ $secret }}
  commonName: {{ .Values.certManager.commonName | default $name | quote }}
  {{- if .Values.certManager.issuerRef }}
  issuerRef: {{ toJson .Values.certManager.issuerRef }}
  {{- else if eq $brokerNamespace .Release.Namespace }}
  issuerRef: {name: {{ .Values.broker.name }}-clients}
  {{- else }}
  issuerRef: {kind: ClusterIssuer, name: {{ .Values.broker.name }}-clients.{{ $brokerNamespace }}}
  {{- end }}
  {{- with .Values.certManager.duration }}
  duration: {{ . }}
  {{- end }}
  privateKey: {algorithm: ECDSA, rotationPolicy: Always}
  {{- if eq .Values.mode "worker" }}
  usages: [digital signature, client auth]
  {{- else }}
  usages: [digital signature, client auth, server auth]
  dnsNames: ["*.{{ include "pyro-cluster-server.podDomain" . }}"]
  {{- end }}
{{- end }}
