{{/*
Objects of cert-manager. Each takes a map with the top context as "root", a "name", and optionally
a "namespace" other than the release's.
*/}}

{{- define "pyro-cluster.certMetadata" }}
metadata:
  name: {{ .name }}
  {{- with .namespace }}
  namespace: {{ quote . }}
  {{- end }}
  labels:
    {{- include "pyro-cluster.labels" .root | nindent 4 }}
{{- end }}

{{/* The beginning of a Certificate for "commonName" from "issuerRef". Its Secret has the same name. */}}
{{- define "pyro-cluster.certificate" }}
{{- with lookup "v1" "Secret" (.namespace | default .root.Release.Namespace) .name }}
{{- if ne (dig "annotations" "cert-manager.io/certificate-name" "" .metadata) $.name }}
{{- fail (printf "cert-manager would overwrite the Secret %s, which it has not made. Give that Secret another name" $.name) }}
{{- end }}
{{- end }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
{{- include "pyro-cluster.certMetadata" . }}
spec:
  secretName: {{ .name }}
  commonName: {{ quote .commonName }}
  issuerRef: {{ toJson .issuerRef }}
{{- end }}

{{/* The beginning of a Certificate of a program. It lasts cert-manager's 90 days, and is renewed after 60. */}}
{{- define "pyro-cluster.leaf" }}
{{- include "pyro-cluster.certificate" . }}
  privateKey: {algorithm: ECDSA, rotationPolicy: Always}
{{- end }}

{{/* A CA below "issuerRef". It keeps its key, since cert-manager does not reissue what a renewed CA has signed. */}}
{{- define "pyro-cluster.ca" }}
{{- include "pyro-cluster.certificate" (merge (dict "commonName" (trunc 64 .name)) .) }}
  isCA: true
  duration: 175200h # 20 years
  privateKey: {algorithm: ECDSA, rotationPolicy: Never}
{{- end }}

{{- define "pyro-cluster.rootCA" }}
---
apiVersion: cert-manager.io/v1
kind: Issuer
{{- $signer := print .name "-self-signed" }}
{{- include "pyro-cluster.certMetadata" (merge (dict "name" $signer) .) }}
spec: {selfSigned: {}}
{{- include "pyro-cluster.ca" (merge (dict "issuerRef" (dict "name" $signer)) .) }}
{{- end }}

{{/* An issuer of a "kind" that signs with the CA in the Secret "ca". */}}
{{- define "pyro-cluster.issuer" }}
---
apiVersion: cert-manager.io/v1
kind: {{ .kind }}
{{- include "pyro-cluster.certMetadata" . }}
spec:
  ca: {secretName: {{ .ca }}}
{{- end }}
