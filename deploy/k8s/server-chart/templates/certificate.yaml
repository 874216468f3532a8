{{- if .Values.certManager.enabled }}
{{- $name := include "pyro-cluster-server.name" . }}
{{- $secret := include "pyro-cluster-server.tlsSecret" . }}
{{- with lookup "v1" "Secret" .Release.Namespace $secret }}
{{- if ne (dig "annotations" "cert-manager.io/certificate-name" "" .metadata) $name }}
{{- fail (printf "cert-manager would overwrite the Secret %s, which it has not made. To use it, set tls.secret in place of certManager.enabled" $secret) }}
{{- end }}
{{- end }}
apiVersion: cert-manager.io/v1
kind: Certificate
{{ include "pyro-cluster-server.metadata" . }}
spec:
  secretName: {{ $secret }}
  {{- include "pyro-cluster-server.identity" . | nindent 2 }}
  {{- with .Values.certManager.duration }}
  duration: {{ . }}
  {{- end }}
  privateKey: {algorithm: ECDSA, rotationPolicy: Always}
{{- end }}
