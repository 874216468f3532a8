# For the Prometheus operator.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: broker
  labels: {app.kubernetes.io/name: broker}
spec:
  # The alerts select job="pyro-cluster", the value of this pod label. The default job is NAMESPACE/NAME.
  jobLabel: app.kubernetes.io/part-of
  selector:
    matchLabels: {app.kubernetes.io/name: broker}
  podMetricsEndpoints:
  - port: http
    path: /metrics
    interval: 15s
    relabelings: # the alerts tell clusters apart by this label and the namespace
    - {sourceLabels: [__meta_kubernetes_pod_label_app_kubernetes_io_name], targetLabel: pyro_cluster}
