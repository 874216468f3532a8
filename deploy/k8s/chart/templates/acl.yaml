{{- if .Values.acl.rules }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-acl
  labels: {app.kubernetes.io/name: {{ .Release.Name }}, app.kubernetes.io/part-of: pyro-cluster}
data:
  rules.yaml: |
    {{- toYaml .Values.acl | nindent 4 }}
{{- end }}
