# Three nodes that accept only mutual TLS from each other. They need the Secret broker-node-tls, which
# overlays/tls-optional describes. If a cluster already runs without TLS, apply overlays/tls-optional
# first, because its nodes could not talk to these. They keep --insecure, because their clients
# still need no credentials.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
- ../tls-optional
patches:
- target: {kind: StatefulSet, name: broker}
  patch: |-
    - {op: test, path: /spec/template/spec/containers/0/args/12, value: --node-tls=optional}
    - {op: remove, path: /spec/template/spec/containers/0/args/12}
