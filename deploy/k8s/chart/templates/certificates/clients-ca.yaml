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
{{- $signer := ternary (print $name "-sub-ca") $root $isShared }}

{{- $present := include "pyro-cluster.presentCertificate" . | fromYaml }}
{{- if $present }}
{{- $rootSecret := lookup "v1" "Secret" $home $root | default dict }}
{{- $isInUse := eq $present.issuer (print $name "-clients") }}
{{- /* A renewed CA has another certificate. So a release that keeps its CA is recognized by its objects, and is not checked. */}}
{{- $hasRoot := lookup "cert-manager.io/v1" "Certificate" $home $root }}
{{- $hasSigner := lookup "cert-manager.io/v1" "Certificate" $here $signer }}
{{- $keepsCA := all (eq $present.secret $serving.secret) $hasRoot $hasSigner }}

{{- if and $isInUse (not $keepsCA) (not $rootSecret) }}
{{- $copy := printf "kubectl get secret -n %s %s -o yaml | grep -v '^  namespace:' | kubectl create -n %s -f -" (ternary $here $there $isShared) $root $home }}
{{- fail (printf "the namespace %s lacks the CA that has signed %s, and a new CA would shut out the present clients. If you have switched certManager.clusterIssuer, copy the CA:\n\n%s" $home $present.secret $copy) }}
{{- end }}

{{- $futureCA := dig "data" "ca.crt" "" $rootSecret | b64dec | trim }}
{{- $isTrusted := and $futureCA (contains $futureCA $present.ca) }}
{{- $confirmation := $present.issuer | default $present.secret }}
{{- $isConfirmed := has (toString .Values.certManager.replacesIssuer) (list $confirmation $present.secret) }}
{{- if and $present.isMounted (not (or $keepsCA $isTrusted $isConfirmed)) }}
{{- fail (printf "the nodes trust the CA in the Secret %s. The chart would sign with another one, %s in the namespace %s, which would shut out all clients and servers. See docs/operate/kubernetes.md#change-the-issuer for how to keep the CA, or confirm with certManager.replacesIssuer=%s" $present.secret $root $home $confirmation) }}
{{- end }}
{{- end }}

{{- if $isShared }}
{{- $clusterIssuer := dict "kind" "ClusterIssuer" "name" (printf "%s-clients.%s" $name $here) }}
{{- include "pyro-cluster.rootCA" (dict "root" . "name" $root "namespace" $there) }}
{{- include "pyro-cluster.issuer" (merge (dict "root" . "ca" $root) $clusterIssuer) }}
{{- include "pyro-cluster.ca" (dict "root" . "name" $signer "issuerRef" $clusterIssuer) }}
{{- else }}
{{- include "pyro-cluster.rootCA" (dict "root" . "name" $root) }}
{{- end }}
{{- include "pyro-cluster.issuer" (dict "root" . "kind" "Issuer" "name" (print $name "-clients") "ca" $signer) }}
{{- end }}
