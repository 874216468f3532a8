{{- $secrets := include "pyro-cluster.secrets" . | fromYaml }}
{{- if $secrets.issuesUsers }}
{{- $name := include "pyro-cluster.name" . }}
{{- $namespace := .Release.Namespace }}
{{- $issuerRef := .Values.certManager.issuerRef | default (dict "name" (print $name "-clients")) }}

{{- if $secrets.serving.issued }}
{{- $certificate := include "pyro-cluster.presentCertificate" . | fromYaml }}
{{- $present := $certificate.issuer }}
{{- $isConfirmed := has (toString .Values.certManager.replacesIssuer) (list $present $certificate.secret) }}
{{- if and $present (ne $present $issuerRef.name) (not $isConfirmed) }}
{{- fail (printf "the nodes have a certificate of the issuer %s. With %s they would shut out all clients and servers, unless both issuers have the same CA. See docs/operate/kubernetes.md#change-the-issuer, and confirm with certManager.replacesIssuer=%s" $present $issuerRef.name $present) }}
{{- end }}
{{- include "pyro-cluster.leaf" (dict "root" . "name" $secrets.serving.secret "commonName" (print $name "-node") "issuerRef" $issuerRef) }}
  usages: [digital signature, client auth, server auth] # a node also calls servers
  dnsNames:
  - localhost # for "kubectl exec" and "kubectl port-forward"
  - {{ $name }}
  - {{ $name }}.{{ $namespace }}
  - {{ $name }}.{{ $namespace }}.svc
  - {{ $name }}.{{ $namespace }}.svc.cluster.local
  - "*.{{ $name }}-nodes.{{ $namespace }}.svc"
  - "*.{{ $name }}-nodes.{{ $namespace }}.svc.cluster.local"
{{- end }}

{{- $users := append (.Values.certManager.clients | default list) "admin" }}
{{- if .Values.podMonitor.enabled }}
{{- $users = append $users "prometheus" }}
{{- end }}
{{- range uniq $users }}
{{- include "pyro-cluster.leaf" (dict "root" $ "name" (print $name "-user-" .) "commonName" . "issuerRef" $issuerRef) }}
  usages: [digital signature, client auth]
{{- end }}
{{- end }}
