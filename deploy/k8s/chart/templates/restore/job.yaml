{{- if .Values.restore.from }}
apiVersion: batch/v1
kind: Job
metadata:
  annotations:
    helm.sh/hook: pre-install
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
  name: {{ .Release.Name }}-restore
spec:
  backoffLimit: 0 # a second attempt would fail for the same reason
  template:
    spec:
      restartPolicy: Never
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        {{- if not .Values.platformAssignsUser }}
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        {{- end }}
        seccompProfile: {type: RuntimeDefault}
      {{- include "pyro-cluster.placement" . | indent 6 }}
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
          claimName: data-{{ .Release.Name }}-0
      - name: backups
        persistentVolumeClaim:
          claimName: {{ .Values.restore.claim | default (printf "backups-%s-0" .Release.Name) | quote }}
{{- end }}
