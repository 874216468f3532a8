{{- if .Values.acl.rules }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-acl
  labels:
    {{- include "pyro-cluster.labels" . | nindent 4 }}
data:
  rules.yaml: |
    {{- toYaml .Values.acl | nindent 4 }}
{{- end }}
