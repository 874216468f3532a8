# Nodes that talk with and without TLS. This is the first of two steps by which a running cluster of
# "base" changes to mutual TLS. When it is rolled out and pyro_node_plain_connections is 0 on all nodes,
# apply overlays/tls, which refuses nodes without TLS.
#
# The nodes need the Secret broker-node-tls with tls.crt, tls.key and ca.crt. The certificate is for
# clients and servers, has the URI pyro-cluster:node, and its names cover *.broker-nodes.NAMESPACE.svc.
# docs/operate/kubernetes.md#without-cert-manager shows how to make the Secret.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
- ../../base
patches:
- target: {kind: StatefulSet, name: broker}
  patch: |-
    - {op: add, path: /spec/template/spec/containers/0/args/-, value: --node-cert=/tls/tls.crt}
    - {op: add, path: /spec/template/spec/containers/0/args/-, value: --node-key=/tls/tls.key}
    - {op: add, path: /spec/template/spec/containers/0/args/-, value: --node-ca=/tls/ca.crt}
    - {op: add, path: /spec/template/spec/containers/0/args/-, value: --node-tls=optional}
    - {op: add, path: /spec/template/spec/containers/0/volumeMounts/-, value: {name: tls, mountPath: /tls, readOnly: true}}
    # readable by the group of the pod alone
    - {op: add, path: /spec/template/spec/volumes, value: [{name: tls, secret: {secretName: broker-node-tls, defaultMode: 0440}}]}
