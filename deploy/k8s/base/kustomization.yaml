# Three nodes. Choose the namespace with "kubectl apply -n", or with "namespace:" in an overlay.
# Overlays must not use namePrefix or nameSuffix: the arguments of the nodes contain their names, and
# kustomize does not change names there. A Service whose name begins with "pyro" would also break stock
# Pyro5 (see services.yaml).
#
# network.yaml admits only the pods of this namespace; patch /spec/ingress/1/from to admit others. To keep two nodes
# off one machine during a drain, add minDomains: 3 to the first of the StatefulSet's topologySpreadConstraints.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
labels:
- pairs: {app.kubernetes.io/part-of: pyro-cluster}
  includeTemplates: true
resources:
- services.yaml
- statefulset.yaml
- disruption.yaml
- network.yaml
