tls: {mode: required}
clientTLS: {mode: required, verifyClients: true}
auth: {secret: clients}
acl:
  rules:
  - {who: local, may: all}
  - {who: bank, may: ["lookup:*bank*", "register:*bank*", "call:*bank.*"], may not: "call:bank.close"}
backups: {enabled: true, every: 1m}
extraEnv: [{name: PCLUSTER_AUDIT_LOG, value: /audit/log.jsonl}]
extraVolumes: [{name: audit, emptyDir: {}}]
extraVolumeMounts: [{name: audit, mountPath: /audit}]
podAnnotations: {example.org/team: payments}
affinity:
  nodeAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      nodeSelectorTerms:
      - matchExpressions: [{key: kubernetes.io/os, operator: In, values: [linux]}]
