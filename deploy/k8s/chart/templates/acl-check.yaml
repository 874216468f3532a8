{{- if .Values.acl.administrator }}
{{- $name := include "pyro-cluster.name" . }}
# If this Job fails, Helm changes nothing, so that no node ever gets invalid rules.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-acl-check
  annotations:
    helm.sh/hook: pre-install,pre-upgrade,pre-rollback
    helm.sh/hook-weight: "-2" # before a restore
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0 # a second attempt would fail for the same reason
  template:
    metadata:
      labels: {{ .Values.podLabels | default dict | toJson }}
      annotations:
        pyro-cluster/acl: {{ include "pyro-cluster.rules" . | toJson }}
    spec:
      restartPolicy: Never
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        {{- include "pyro-cluster.podSecurity" . | indent 8 }}
      {{- /* The nodes' affinity may keep other pods off all their machines, and their ServiceAccount may not exist yet. */}}
      {{- include "pyro-cluster.placement" (omit .Values "affinity" "serviceAccountName") | indent 6 }}
      containers:
      - name: check
        image: {{ .Values.image | quote }}
        imagePullPolicy: IfNotPresent
        args: [acl, test, /acl/rules.yaml, --do=admin, {{ print "--as=" .Values.acl.administrator | quote }}]
        resources:
          requests: {cpu: 50m, memory: 32Mi}
          limits: {cpu: "1", memory: 128Mi}
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: {drop: [ALL]}
        volumeMounts:
        - {name: acl, mountPath: /acl, readOnly: true}
      volumes:
      {{- include "pyro-cluster.rulesVolume" . | indent 6 }}
{{- end }}
