# Both Python examples, with the label that lets the test's drains evict them.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
labels:
- pairs: {pyro-cluster/story: "yes"}
  includeTemplates: true
resources:
- ../../../../examples/kubernetes/bank
- ../../../../examples/kubernetes/sidecar
