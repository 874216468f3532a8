{{/*
Says which Secrets the pods use, and which of them cert-manager makes. The result is YAML:

  raft: {secret: NAME, issued: true}      the nodes' certificate among themselves
  serving: {secret: NAME, issued: true}   their certificate towards clients and servers
  issuesUsers: true                       the nodes trust the certificates that the chart requests for users
  admin: NAME                             the certificate of commands in the pods; empty for that of the node
*/}}
{{- define "pyro-cluster.secrets" }}
{{- $name := include "pyro-cluster.name" . }}
{{- $manager := .Values.certManager | default dict }}
{{- $raft := dict "root" . "given" .Values.tls.secret "manual" (print $name "-node-tls") "issued" (print $name "-raft-cert") }}
{{- $raft = include "pyro-cluster.chooseSecret" $raft | fromYaml }}
{{- $serving := dict "root" . "given" .Values.clientTLS.secret "manual" (print $name "-client-tls") "issued" (print $name "-serving-cert") }}
{{- $serving = include "pyro-cluster.chooseSecret" $serving | fromYaml }}
{{- $issuesUsers := all $manager.enabled (or $serving.issued $manager.issuerRef) }}
{{- /* With a Secret of the user, commands keep the name to which the ACL has granted their rights. */}}
{{- $admin := .Values.clientTLS.adminSecret | default (ternary (print $name "-user-admin") "" $serving.issued) }}
{{- dict "raft" $raft "serving" $serving "issuesUsers" $issuesUsers "admin" $admin | toYaml }}
{{- end }}

{{/* The name of the issuer that has signed the nodes' certificate towards clients. Empty if there is none yet. */}}
{{- define "pyro-cluster.presentIssuer" }}
{{- $serving := (include "pyro-cluster.secrets" . | fromYaml).serving }}
{{- with lookup "v1" "Secret" .Release.Namespace $serving.secret }}
{{- dig "annotations" "cert-manager.io/issuer-name" "" .metadata }}
{{- end }}
{{- end }}

{{/*
Chooses between a Secret that the values give, one that was made by hand under the default name, and one of
cert-manager. A cluster keeps the one that it has, because its nodes would not trust a certificate of a new CA.
*/}}
{{- define "pyro-cluster.chooseSecret" }}
{{- $namespace := .root.Release.Namespace }}
{{- $issues := all (.root.Values.certManager).enabled (not .given) }}
{{- if and $issues (lookup "v1" "Secret" $namespace .manual) (not (lookup "v1" "Secret" $namespace .issued)) }}
{{- $issues = false }}
{{- end }}
secret: {{ ternary .issued (.given | default .manual) $issues | quote }}
issued: {{ $issues }}
{{- end }}
