# Three nodes with scheduled backups. To combine them with another overlay, list the component in your own kustomization.
# In a running cluster, first delete the StatefulSet without its pods: see docs/operate/kubernetes.md#back-up-the-cluster.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
- ../../base
components:
- ../../components/backups
