# The values for the checklist in docs/operate/deploy.md. Put your own values into a second file:
#
#   helm install broker deploy/k8s/chart -f deploy/k8s/chart/values-production.yaml -f broker.yaml
#
# It needs three machines, cert-manager and the Prometheus operator. Without that operator,
# set podMonitor.enabled and prometheusRule.enabled to false.
#
# These points of the checklist are left to you:
#
# - Set image, and a storage.class with fast disks that honour fsync. The volumes cannot be changed later.
# - Write the ACL of your own services.
# - Give the PodMonitor and the PrometheusRule the labels that your Prometheus selects.
# - Copy the backups and the CAs' Secrets out of the Kubernetes cluster, and restore a backup once.
# - If you need an audit log, add --audit-log to args, with a volume on which you can rotate it.
# - Run NTP on the machines, and add --profile=wan to args if they are far apart.
# - Go through the checklist's sections on your programs and on rehearsals.

separateMachines: true
storage: {size: 10Gi}
backups: {enabled: true, size: 20Gi}

# This is enough for about 100 programs.
resources:
  requests: {cpu: 250m, memory: 512Mi}
  limits: {memory: 512Mi}

certManager: {enabled: true}
tls: {mode: required}
clientTLS: {mode: required, verifyClients: true, toServers: true}

# A list in your values replaces the whole list here, so repeat the items that you keep.
acl:
  administrator: admin
  rules:
  - {who: admin, may: all}
  - {who: prometheus, may: lookup}
  - {who: bank, may: "register:bank"} # the server of docs/operate/kubernetes.md

networkPolicy:
  from:
  - podSelector: {} # the nodes' namespace
  - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}

podMonitor: {enabled: true}
prometheusRule: {enabled: true}
