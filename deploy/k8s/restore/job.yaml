apiVersion: batch/v1
kind: Job
metadata:
  name: broker-restore
spec:
  backoffLimit: 0 # a second attempt would fail for the same reason
  template:
    spec:
      restartPolicy: Never
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
      - name: restore
        image: localhost/pyro-cluster:devel
        imagePullPolicy: IfNotPresent
        args:
        - restore
        - --data-dir=/data/node # refused if it has a node's data
        - /backups # the newest backup; or name a file
        resources:
          requests: {cpu: 100m, memory: 128Mi}
          limits: {memory: 512Mi}
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: {drop: [ALL]}
        volumeMounts:
        - {name: data, mountPath: /data}
        - {name: backups, mountPath: /backups, readOnly: true}
      volumes:
      - name: data
        persistentVolumeClaim: {claimName: data-broker-0}
      - name: backups
        persistentVolumeClaim: {claimName: backups-broker-0}
