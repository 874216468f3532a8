# Each node saves a backup of the whole cluster every hour, to a second volume, and keeps 24.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
- target: {kind: StatefulSet, name: broker}
  patch: |-
    - {op: add, path: /spec/template/spec/containers/0/args/-, value: --backup-dir=/backups}
    - {op: add, path: /spec/template/spec/containers/0/args/-, value: --backup-every=1h}
    - {op: add, path: /spec/template/spec/containers/0/args/-, value: --backup-keep=24}
    - {op: add, path: /spec/template/spec/containers/0/volumeMounts/-, value: {name: backups, mountPath: /backups}}
    - op: add
      path: /spec/volumeClaimTemplates/-
      value:
        metadata: {name: backups}
        spec:
          accessModes: [ReadWriteOnce]
          resources:
            requests: {storage: 5Gi}
