{{- $name := include "pyro-cluster.name" . -}}
{{- if .Values.restore.from }}
apiVersion: batch/v1
kind: Job
metadata:
  annotations:
    helm.sh/hook: pre-install
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
  name: {{ $name }}-restore
spec:
  backoffLimit: 0 # a second attempt would fail for the same reason
  template:
    {{- with .Values.podLabels }}
    metadata:
      labels: {{ toJson . }}
    {{- end }}
    spec:
      restartPolicy: Never
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        {{- include "pyro-cluster.podSecurity" . | indent 8 }}
      {{- /* A parent chart creates the nodes' ServiceAccount only after this hook. */}}
      {{- include "pyro-cluster.placement" (omit .Values "serviceAccountName") | indent 6 }}
      containers:
      - name: restore
        image: {{ .Values.image | quote }}
        imagePullPolicy: IfNotPresent
        args:
        - restore
        - --data-dir=/data/node # refused if it has a node's data
        - {{ .Values.restore.from | quote }}
        resources:
          {{- toYaml .Values.resources | nindent 10 }}
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: {drop: [ALL]}
        volumeMounts:
        - {name: data, mountPath: /data}
        - {name: backups, mountPath: /backups, readOnly: true}
      volumes:
      - name: data
        persistentVolumeClaim:
          claimName: data-{{ $name }}-0
      - name: backups
        persistentVolumeClaim:
          claimName: {{ .Values.restore.claim | default (printf "backups-%s-0" $name) | quote }}
{{- end }}
