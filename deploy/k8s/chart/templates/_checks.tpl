{{/* Refuses release names that do not work, and values that would be ignored. */}}
{{- define "pyro-cluster.checks" }}
{{- $name := include "pyro-cluster.name" . }}
{{- if not (regexMatch "^[a-z]([-a-z0-9]*[a-z0-9])?$" $name) }}
{{- fail "the release names a Service, so it must begin with a letter and have only a-z, 0-9 and -. Give it another name, or another fullnameOverride" }}
{{- else if gt (len $name) 52 }}
{{- fail "Kubernetes cannot create the pods of a StatefulSet whose name has over 52 characters. Give it another name, or another fullnameOverride" }}
{{- else if not (kindIs "string" (fromYaml (print "name: " $name)).name) }}
{{- fail (printf "YAML does not read the release name %s as a string. Give it another name, or another fullnameOverride" $name) }}
{{- else if regexMatch "^(pyro|pcluster$|pcluster-)" $name }}
{{- fail "a Service whose name begins with pyro or pcluster sets variables that break programs in its namespace. Give it another name, or another fullnameOverride" }}
{{- end }}
{{- with .Values.clientTLS }}
{{- if and (eq .mode "off") (or .secret .adminSecret .verifyClients .toServers) }}
{{- fail "clientTLS has settings, but clientTLS.mode is off. Set it to required or optional" }}
{{- end }}
{{- end }}
{{- if and (hasKey .Values "enabled") (not .Values.enabled) }}
{{- fail "enabled=false works only in a parent chart, whose Chart.yaml has it as the condition of this dependency" }}
{{- end }}
{{- range keys (include "pyro-cluster.labels" . | fromYaml) }}
{{- if hasKey ($.Values.podLabels | default dict) . }}
{{- fail (printf "podLabels has %s, by which the chart finds its pods. Remove it" .) }}
{{- end }}
{{- end }}
{{- if and .Values.acl.administrator (not .Values.acl.rules) }}
{{- fail "acl.administrator has no effect without acl.rules. Set it to \"\"" }}
{{- end }}
{{- include "pyro-cluster.certManagerChecks" . }}
{{- if and (.Values.networkPolicy).from (not (include "pyro-cluster.hasNetworkPolicy" .)) }}
{{- fail "networkPolicy.from has no effect while networkPolicy.enabled is false. Remove one of them" }}
{{- end }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- /* Kubernetes refuses this too, but only after Helm has changed the other objects. */}}
{{- if and $.Values.backups.enabled (eq (len .spec.volumeClaimTemplates) 1) }}
{{- fail "running nodes cannot gain the volumes of backups.enabled, which values-production.yaml also sets. To keep their data, see docs/operate/kubernetes.md#back-up-the-cluster. To discard a trial, uninstall it and delete its volumes, which a new installation would take over: see docs/operate/kubernetes.md#remove-a-cluster" }}
{{- end }}
{{- end }}
{{- if and .Values.restore.from .Release.IsUpgrade }}
{{- fail "restore.from works only with helm install. To upgrade, add --set restore.from=" }}
{{- end }}
{{- if and .Values.restore.claim (not .Values.restore.from) .Release.IsInstall }}
{{- fail "restore.claim needs restore.from, such as /backups" }}
{{- end }}
{{- include "pyro-cluster.securityChecks" . }}
{{- include "pyro-cluster.installedPolicyChecks" . }}
{{- end }}

{{/* Refuses nodes that strangers could use. That also stops an upgrade which has forgotten its values. */}}
{{- define "pyro-cluster.securityChecks" }}
{{- $missing := list }}
{{- if not (or (include "pyro-cluster.requiresCertificate" .) (include "pyro-cluster.requiresSecret" .)) }}
{{- $missing = append $missing "credentials for clients (auth.secret, or clientTLS.verifyClients=true with clientTLS.mode=required)" }}
{{- end }}
{{- if ne .Values.tls.mode "required" }}
{{- $missing = append $missing "TLS between the nodes (tls.mode=required)" }}
{{- end }}
{{- if and $missing (not .Values.insecure) }}
{{- fail (printf "the values lack %s. With cert-manager, a new installation needs only --set certManager.enabled=true,tls.mode=required,clientTLS.mode=required,clientTLS.verifyClients=true,clientTLS.toServers=true: see docs/operate/kubernetes.md#secure-the-cluster. For a trial, or until you have secured a running cluster, set insecure=true" (join " and " $missing)) }}
{{- end }}
{{- end }}

{{/* Refuses to narrow an open policy unasked, which would cut off running programs in other namespaces. */}}
{{- define "pyro-cluster.installedPolicyChecks" }}
{{- if and (include "pyro-cluster.hasNetworkPolicy" .) (not (.Values.networkPolicy).from) }}
{{- with lookup "networking.k8s.io/v1" "NetworkPolicy" .Release.Namespace (include "pyro-cluster.name" .) }}
{{- range .spec.ingress }}
{{- if or (not .from) (has (dict "namespaceSelector" dict) .from) }}
{{- fail "the installed NetworkPolicy admits everybody, and this upgrade would admit only the nodes' namespace. Set networkPolicy.from to those who connect, including Prometheus: [{podSelector: {}}] is this namespace, and [{namespaceSelector: {}}] is every pod. See docs/operate/kubernetes.md#limit-who-can-connect" }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- define "pyro-cluster.certManagerChecks" }}
{{- $secrets := include "pyro-cluster.secrets" . | fromYaml }}
{{- with .Values.certManager }}
{{- $isShared := (.clusterIssuer).enabled }}
{{- if and (not .enabled) (or .issuerRef .replacesIssuer .clients $isShared) }}
{{- fail "certManager has settings, but certManager.enabled is false" }}
{{- else if and .issuerRef $isShared }}
{{- fail "certManager.clusterIssuer shares the chart's own CA, which certManager.issuerRef replaces. Remove one of them" }}
{{- else if and (or .clients $isShared) (not $secrets.issuesUsers) }}
{{- $wayBack := "" }}
{{- if and (not $.Values.clientTLS.secret) (lookup "v1" "Secret" $.Release.Namespace (print (include "pyro-cluster.name" $) "-serving-cert")) }}
{{- $wayBack = print ". To return to the certificate that the chart has issued earlier, confirm with certManager.replacesIssuer=" $secrets.serving.secret }}
{{- end }}
{{- fail (printf "the nodes trust the CA in your Secret %s, so the chart cannot issue certificates to clients. Set certManager.issuerRef to an issuer of that CA%s" $secrets.serving.secret $wayBack) }}
{{- end }}
{{- end }}
{{- end }}
