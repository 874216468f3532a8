{{- if .Values.podMonitor.enabled }}
# For the Prometheus operator.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ .Release.Name }}
  labels: {{ merge (dict "app.kubernetes.io/name" .Release.Name) .Values.podMonitor.labels | toJson }}
spec:
  # The alerts select job="pyro-cluster", the value of this pod label. The default job is NAMESPACE/NAME.
  jobLabel: app.kubernetes.io/part-of
  selector:
    matchLabels:
      {{- include "pyro-cluster.selectorLabels" . | nindent 6 }}
  podMetricsEndpoints:
  - port: http
    path: /metrics
    interval: 15s
    {{- with pick .Values.podMonitor "authorization" "scheme" "tlsConfig" }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
    relabelings: # the alerts tell clusters apart by this label and the namespace
    - {sourceLabels: [__meta_kubernetes_pod_label_app_kubernetes_io_name], targetLabel: pyro_cluster}
{{- end }}
