# Restores a backup to a new data volume for the first node. docs/kubernetes-operations.md has the procedure.
# Do not "kubectl delete -k" this directory: that would delete the restored volume.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
- claim.yaml
- job.yaml
