# What the test installs: three nodes and the object servers of the example, marked so that a drain can tell them from what else runs there.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
labels:
- pairs: {pyro-cluster/story: "yes"}
  includeTemplates: true
resources:
- ../base
- ../example
components:
- ../components/backups
patches:
- target: {kind: StatefulSet, name: broker}
  patch: |-
    - {op: add, path: /spec/template/spec/containers/0/args/-, value: --backup-every=1m}
