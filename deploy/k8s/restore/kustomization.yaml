# Restores a backup to a new data volume for the first node. docs/operate/kubernetes.md has the procedure.
# To restore another file than the newest, or from another volume, change /backups or the claim in job.yaml.
# Do not "kubectl delete -k" this directory: that would delete the restored volume.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
- claim.yaml
- job.yaml
