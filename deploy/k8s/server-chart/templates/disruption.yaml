{{- if .Values.podDisruptionBudget.enabled }}
# A drain evicts a pod, and then waits until its replacement is ready.
apiVersion: policy/v1
kind: PodDisruptionBudget
{{ include "pyro-cluster-server.metadata" . }}
spec:
  maxUnavailable: {{ toJson .Values.podDisruptionBudget.maxUnavailable }}
  unhealthyPodEvictionPolicy: AlwaysAllow # the nodes have the state, so an unready pod holds nothing of value
  selector: {{ include "pyro-cluster-server.selector" . }}
{{- end }}
