{{- /* Whoever gets a certificate of this CA can join as a node. So it signs nothing else, and its Issuer stays in this namespace. */}}
{{- $raft := (include "pyro-cluster.secrets" . | fromYaml).raft }}
{{- if $raft.issued }}
{{- $name := include "pyro-cluster.name" . }}
{{- $ca := print $name "-raft-ca" }}
{{- $issuer := print $name "-raft" }}
{{- include "pyro-cluster.rootCA" (dict "root" . "name" $ca) }}
{{- include "pyro-cluster.issuer" (dict "root" . "kind" "Issuer" "name" $issuer "ca" $ca) }}
{{- include "pyro-cluster.leaf" (dict "root" . "name" $raft.secret "commonName" (print $name "-node") "issuerRef" (dict "name" $issuer)) }}
  usages: [digital signature, client auth, server auth]
  uris: ["pyro-cluster:node"]
  dnsNames: ["*.{{ $name }}-nodes.{{ .Release.Namespace }}.svc"]
{{- end }}
