{{- /*
The CA of clients and servers. The servers' chart relies on the names of its issuers: the Issuer NAME-clients,
and the ClusterIssuer NAME-clients.NAMESPACE.

A ClusterIssuer can use only Secrets in cert-manager's namespace. With one, the root therefore lives there,
and the Issuer here signs with an intermediate CA.
*/}}
{{- $serving := (include "pyro-cluster.secrets" . | fromYaml).serving }}
{{- if and $serving.issued (not .Values.certManager.issuerRef) }}
{{- $name := include "pyro-cluster.name" . }}
{{- $here := .Release.Namespace }}
{{- $shared := .Values.certManager.clusterIssuer | default dict }}
{{- $there := $shared.namespace | default "cert-manager" }}
{{- $isShared := all $shared.enabled }}
{{- $root := printf "%s-ca.%s" $name $here }}

{{- $home := ternary $there $here $isShared }}
{{- $isInUse := eq (include "pyro-cluster.presentIssuer" .) (print $name "-clients") }}
{{- if and $isInUse (not (lookup "v1" "Secret" $home $root)) }}
{{- $copy := printf "kubectl get secret -n %s %s -o yaml | grep -v '^  namespace:' | kubectl create -n %s -f -" (ternary $here $there $isShared) $root $home }}
{{- fail (printf "the namespace %s lacks the CA that has signed %s, and a new CA would shut out the present clients. If you have switched certManager.clusterIssuer, copy the CA:\n\n%s" $home $serving.secret $copy) }}
{{- end }}

{{- $signer := $root }}
{{- if $isShared }}
{{- $clusterIssuer := dict "kind" "ClusterIssuer" "name" (printf "%s-clients.%s" $name $here) }}
{{- $signer = print $name "-sub-ca" }}
{{- include "pyro-cluster.rootCA" (dict "root" . "name" $root "namespace" $there) }}
{{- include "pyro-cluster.issuer" (merge (dict "root" . "ca" $root) $clusterIssuer) }}
{{- include "pyro-cluster.ca" (dict "root" . "name" $signer "issuerRef" $clusterIssuer) }}
{{- else }}
{{- include "pyro-cluster.rootCA" (dict "root" . "name" $root) }}
{{- end }}
{{- include "pyro-cluster.issuer" (dict "root" . "kind" "Issuer" "name" (print $name "-clients") "ca" $signer) }}
{{- end }}
