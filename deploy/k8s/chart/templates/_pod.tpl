{{/* What the values add to the pods. Each block is a YAML list or map without indentation. */}}

{{- define "pyro-cluster.annotations" }}
{{- $all := dict "prometheus.io/scrape" "true" "prometheus.io/port" "9093" "prometheus.io/path" "/metrics" }}
{{- if .Values.acl.rules }}
{{- $_ := set $all "pyro-cluster/acl" (include "pyro-cluster.rules" .) }}
{{- end }}
{{- mergeOverwrite $all (.Values.podAnnotations | default dict) | toYaml }}
{{- end }}

{{- define "pyro-cluster.rules" }}
{{- pick .Values.acl "rules" | toYaml }}
{{- end }}

{{/*
Each pod has the rules in an annotation, so new rules replace the pods one at a time. From a ConfigMap,
a typo would reach all pods at once, and stop each node that restarts.
*/}}
{{- define "pyro-cluster.rulesVolume" }}
- name: acl
  downwardAPI:
    items:
    - path: rules.yaml
      fieldRef: {fieldPath: "metadata.annotations['pyro-cluster/acl']"}
{{- end }}

{{- define "pyro-cluster.podSecurity" }}
runAsNonRoot: true
{{- if not .Values.platformAssignsUser }}
runAsUser: 65532
runAsGroup: 65532
fsGroup: 65532 # may write to the volume
fsGroupChangePolicy: OnRootMismatch
{{- end }}
seccompProfile: {type: RuntimeDefault}
{{- end }}

{{/* The fields that a pod takes from the values as they are. Its argument is the values. */}}
{{- define "pyro-cluster.placement" }}
{{- range $key, $value := pick . "serviceAccountName" "imagePullSecrets" "nodeSelector" "affinity" "tolerations" "priorityClassName" }}
{{- with $value }}
{{ dict $key . | toYaml }}
{{- end }}
{{- end }}
{{- end }}

{{/* The Secret with the certificate of commands in the pods. Empty if they use the node's, or none. */}}
{{- define "pyro-cluster.adminSecret" }}
{{- if ne .Values.clientTLS.mode "off" }}
{{- (include "pyro-cluster.secrets" . | fromYaml).admin }}
{{- end }}
{{- end }}

{{- define "pyro-cluster.args" }}
{{- if .Values.insecure }}
- --insecure
{{- end }}
{{- if .Values.holdFormat }}
- --hold-format
{{- end }}
{{- if ne .Values.tls.mode "off" }}
- --node-cert=/tls/tls.crt
- --node-key=/tls/tls.key
- --node-ca=/tls/ca.crt
{{- end }}
{{- if eq .Values.tls.mode "optional" }}
- --node-tls=optional
{{- end }}
{{- with .Values.clientTLS }}
{{- if eq .mode "optional" }}
- --tls=optional
{{- end }}
{{- if include "pyro-cluster.adminSecret" $ }}
- --tls-cert=/client-tls/tls.crt # the variables have the administrator's certificate
- --tls-key=/client-tls/tls.key
{{- end }}
{{- if .verifyClients }}
- --tls-client-ca=/client-tls/ca.crt
{{- end }}
{{- if and (ne .mode "off") (not .toServers) }}
- --tls-ca= # overrides PCLUSTER_TLS_CA: plain TCP to object servers
{{- end }}
{{- end }}
{{- if .Values.acl.rules }}
- --acl-file=/acl/rules.yaml
{{- end }}
{{- with .Values.backups }}
{{- if .enabled }}
- --backup-dir=/backups
- --backup-every={{ .every }}
- --backup-keep={{ .keep }}
{{- end }}
{{- end }}
{{- with .Values.args }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{- define "pyro-cluster.ownEnv" }}
- name: POD_NAME
  valueFrom: {fieldRef: {fieldPath: metadata.name}}
- name: POD_NAMESPACE
  valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
# Go's garbage collector works harder near GOMEMLIMIT, so that the kernel need not end the pod. The
# value is the container's limit in MiB, read as MB: 95 % of the limit.
- name: MEMORY_LIMIT_MIB
  valueFrom: {resourceFieldRef: {resource: limits.memory, divisor: 1Mi}}
- {name: GOMEMLIMIT, value: $(MEMORY_LIMIT_MIB)000000}
# A rolling update ignores the disruption budget, and deletes the last pod even while the first is down. That
# node then keeps running until the others can spare it. Variables, unlike flags, also suit an older image.
- name: PCLUSTER_QUORUM_WAIT
  value: {{ int (.Values.quorumWaitSeconds | default 600) }}s
- name: PCLUSTER_PEER_SERVICE
  value: {{ include "pyro-cluster.name" . }}-peers.$(POD_NAMESPACE).svc:9092
# These are 1/32 and 1/8 of the container's memory limit. Raise them with it.
- name: PCLUSTER_MAX_MESSAGE_SIZE
  value: {{ .Values.maxMessageSize | default "16MiB" | quote }}
- name: PCLUSTER_MAX_MEMORY_PER_CLIENT
  value: {{ .Values.maxMemoryPerClient | default "64MiB" | quote }}
# Credentials are variables rather than flags, so that commands run with "kubectl exec" have them too.
{{- if ne .Values.clientTLS.mode "off" }}
{{- $folder := empty (include "pyro-cluster.adminSecret" .) | ternary "/client-tls" "/admin-tls" }}
- {name: PCLUSTER_TLS_CERT, value: {{ $folder }}/tls.crt}
- {name: PCLUSTER_TLS_KEY, value: {{ $folder }}/tls.key}
- {name: PCLUSTER_TLS_CA, value: /client-tls/ca.crt}
{{- end }}
{{- if .Values.auth.secret }}
- {name: PCLUSTER_SECRET_FILE, value: /auth/secrets}
{{- end }}
{{- end }}

{{/*
The chart's variables, and then extraEnv. Of two with the same name the later one counts, but server-side apply refuses that.
So extraEnvReplaces drops the chart's. That is no default, because client-side apply then deletes both from running nodes.
A variable can refer only to earlier ones, so those that the chart takes from the pod keep their places at the top.
*/}}
{{- define "pyro-cluster.env" }}
{{- $extra := .Values.extraEnv | default list }}
{{- $replacements := dict }}
{{- if .Values.extraEnvReplaces }}
{{- range $extra }}
{{- $_ := set $replacements .name . }}
{{- end }}
{{- end }}
{{- $first := list }}
{{- range include "pyro-cluster.ownEnv" . | fromYamlArray }}
{{- $replacement := get $replacements .name }}
{{- if not $replacement }}
{{- $first = append $first . }}
{{- else if .valueFrom }}
{{- $first = append $first $replacement }}
{{- $extra = without $extra $replacement }}
{{- end }}
{{- end }}
{{- concat $first $extra | toYaml }}
{{- end }}

{{/* Not empty if the values mount a /tmp of their own. */}}
{{- define "pyro-cluster.hasOwnTmp" }}
{{- range .Values.extraVolumeMounts }}
{{- if eq (clean .mountPath) "/tmp" }}true{{ end }}
{{- end }}
{{- end }}

{{- define "pyro-cluster.volumeMounts" }}
{{- if not (include "pyro-cluster.hasOwnTmp" .) }}
- {name: data, mountPath: /tmp, subPath: tmp}
{{- end }}
{{- if ne .Values.tls.mode "off" }}
- {name: tls, mountPath: /tls, readOnly: true}
{{- end }}
{{- if ne .Values.clientTLS.mode "off" }}
- {name: client-tls, mountPath: /client-tls, readOnly: true}
{{- end }}
{{- if include "pyro-cluster.adminSecret" . }}
- {name: admin-tls, mountPath: /admin-tls, readOnly: true}
{{- end }}
{{- if .Values.auth.secret }}
- {name: auth, mountPath: /auth, readOnly: true}
{{- end }}
{{- if .Values.acl.rules }}
- {name: acl, mountPath: /acl, readOnly: true}
{{- end }}
{{- if .Values.backups.enabled }}
- {name: backups, mountPath: /backups}
{{- end }}
{{- with .Values.extraVolumeMounts }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{/* Mode 0440 lets only the pod's group read a Secret. */}}
{{- define "pyro-cluster.volumes" }}
{{- $secrets := include "pyro-cluster.secrets" . | fromYaml }}
{{- if ne .Values.tls.mode "off" }}
- name: tls
  secret: {secretName: {{ quote $secrets.raft.secret }}, defaultMode: 0440}
{{- end }}
{{- if ne .Values.clientTLS.mode "off" }}
- name: client-tls
  secret: {secretName: {{ quote $secrets.serving.secret }}, defaultMode: 0440}
{{- end }}
{{- with include "pyro-cluster.adminSecret" . }}
- name: admin-tls
  secret: {secretName: {{ quote . }}, defaultMode: 0440}
{{- end }}
{{- with .Values.auth.secret }}
- name: auth
  secret: {secretName: {{ quote . }}, defaultMode: 0440, items: [{key: {{ quote $.Values.auth.key }}, path: secrets}]}
{{- end }}
{{- if .Values.acl.rules }}
{{- include "pyro-cluster.rulesVolume" . }}
{{- end }}
{{- with .Values.extraVolumes }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{/* The spec of a claim, from a map with size and class. */}}
{{- define "pyro-cluster.claim" }}
accessModes: [ReadWriteOnce]
resources:
  requests: {storage: {{ quote .size }}}
{{- with .class }}
storageClassName: {{ quote . }}
{{- end }}
{{- end }}
