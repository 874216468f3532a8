# One node, to try things. To make three of it, apply "base"; do not raise "replicas" here,
# because each new node would form its own cluster.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
- ../../base
patches:
- target: {kind: StatefulSet, name: broker}
  patch: |-
    - {op: replace, path: /spec/replicas, value: 1}
    - {op: test, path: /spec/template/spec/containers/0/args/5, value: --expect=3}
    - {op: replace, path: /spec/template/spec/containers/0/args/5, value: --expect=1}
    # nobody to look for
    - {op: remove, path: /spec/template/spec/containers/0/args/6}
