{{- if (.Values.prometheusRule).enabled }}
{{- $name := include "pyro-cluster.name" . }}
{{- /* Helm reads only files within the chart, so "make chart-alerts" copies them from deploy/prometheus. */}}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  labels: {{ merge (dict "app.kubernetes.io/name" $name) (.Values.prometheusRule.labels | default dict) | toJson }}
spec:
  {{- .Files.Get "files/alerts.yaml" | nindent 2 }}
{{- end }}
