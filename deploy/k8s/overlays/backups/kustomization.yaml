# Three nodes with scheduled backups. To combine them with another overlay, list the component in your own kustomization.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
- ../../base
components:
- ../../components/backups
