{{- $name := include "pyro-cluster.name" . -}}
{{- if .Values.restore.from }}
# The StatefulSet finds this claim by its name.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  annotations:
    helm.sh/hook: pre-install
    helm.sh/hook-weight: "-1"
    helm.sh/hook-delete-policy: hook-failed # the default would delete an existing volume first
    # Argo CD runs install hooks at every sync, and would delete this claim when the Job refuses a volume in use.
    argocd.argoproj.io/hook: Skip
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
  name: data-{{ $name }}-0
  labels:
    {{- include "pyro-cluster.labels" . | nindent 4 }}
spec:
  {{- include "pyro-cluster.claim" .Values.storage | indent 2 }}
{{- end }}
