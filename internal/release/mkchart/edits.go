package main

// conditions are the values without which the chart omits a manifest.
var conditions = map[string]string{
	"podmonitor.yaml":    ".Values.podMonitor.enabled",
	"restore/claim.yaml": ".Values.restore.from",
	"restore/job.yaml":   ".Values.restore.from",
}

// These surround the ids of the pod's user and groups.
const (
	fixedUser      = "        {{- if not .Values.platformAssignsUser }}\n"
	endOfFixedUser = "        {{- end }}\n"
)

// manifests are files below deploy/k8s, with what the values of the chart change in them.  The named
// templates are in deploy/k8s/chart/templates.
var manifests = map[string]map[string]string{
	"base/disruption.yaml": nil,
	"base/network.yaml":    nil,
	"base/services.yaml":   nil,
	"base/statefulset.yaml": {
		"apiVersion: apps/v1\n": `{{- include "pyro-cluster.checks" . }}
apiVersion: apps/v1
`,
		"  replicas: 3 # as many as --expect and the names in --join\n": "  replicas: {{ .Values.replicas }}\n",
		"        - --expect=3\n": "        - --expect={{ .Values.replicas }}\n",
		"        - --join=broker-0.broker-nodes.$(POD_NAMESPACE).svc:9092,broker-1.broker-nodes.$(POD_NAMESPACE).svc:9092,broker-2.broker-nodes.$(POD_NAMESPACE).svc:9092\n": `        {{- if gt (int .Values.replicas) 1 }}
        - --join={{ range $i := until (int .Values.replicas) }}{{ if $i }},{{ end }}{{ $.Release.Name }}-{{ $i }}.{{ $.Release.Name }}-nodes.$(POD_NAMESPACE).svc:9092{{ end }}
        {{- end }}
`,
		"        image: localhost/pyro-cluster:devel # \"make image\" writes it; an overlay's \"images:\" puts another in its place\n": "        image: {{ .Values.image | quote }}\n",
		`          requests: {cpu: 100m, memory: 128Mi}
          limits: {memory: 512Mi} # none for CPU: a node that is throttled misses heartbeats and loses its leadership
`: "          {{- toYaml .Values.resources | nindent 10 }}\n",
		`        prometheus.io/scrape: "true"
        prometheus.io/port: "9093"
        prometheus.io/path: /metrics`: `        {{- include "pyro-cluster.annotations" . | nindent 8 }}`,
		"        runAsUser: 65532\n":                                  fixedUser + "        runAsUser: 65532\n",
		"OnRootMismatch # no walk through all files at every start\n": "OnRootMismatch\n" + endOfFixedUser,
		// The defaults are for "helm upgrade --reuse-values" from a chart without these values.
		"value: 16MiB}":        "value: {{ .Values.maxMessageSize | default \"16MiB\" | quote }} }",
		"value: 64MiB}":        "value: {{ .Values.maxMemoryPerClient | default \"64MiB\" | quote }} }",
		"value: 600s}":         "value: {{ int (.Values.quorumWaitSeconds | default 600) }}s}",
		"Seconds: 635":         "Seconds: {{ add (.Values.quorumWaitSeconds | default 600) 35 }}",
		"        - --insecure": `        {{- include "pyro-cluster.args" . | indent 8 }}`,
		"        ports:": `        {{- include "pyro-cluster.env" . | indent 8 }}
        ports:`,
		"  volumeClaimTemplates:": `        {{- include "pyro-cluster.volumeMounts" . | indent 8 }}
      {{- with include "pyro-cluster.volumes" . }}
      volumes: {{- indent 6 . }}
      {{- end }}
      {{- include "pyro-cluster.placement" . | indent 6 }}
  volumeClaimTemplates:`,
		`      accessModes: [ReadWriteOnce]
      resources:
        requests: {storage: 1Gi}`: `      {{- include "pyro-cluster.claim" .Values.storage | indent 6 }}
  {{- if .Values.backups.enabled }}
  - metadata:
      name: backups
    spec:
      {{- include "pyro-cluster.claim" .Values.backups | indent 6 }}
  {{- end }}`,
	},
	"podmonitor.yaml": {
		"  labels: {app.kubernetes.io/name: broker}": `  labels: {{ merge (dict "app.kubernetes.io/name" .Release.Name) .Values.podMonitor.labels | toJson }}`,
		"    interval: 15s": `    interval: 15s
    {{- with pick .Values.podMonitor "authorization" "scheme" "tlsConfig" }}
    {{- toYaml . | nindent 4 }}
    {{- end }}`,
	},
	"restore/claim.yaml": {
		"metadata:": `metadata:
  annotations:
    helm.sh/hook: pre-install
    helm.sh/hook-weight: "-1"
    helm.sh/hook-delete-policy: hook-failed # the default would delete an existing volume first`,
		`  accessModes: [ReadWriteOnce]
  resources:
    requests: {storage: 1Gi}`: `  {{- include "pyro-cluster.claim" .Values.storage | indent 2 }}`,
	},
	"restore/job.yaml": {
		"metadata:": `metadata:
  annotations:
    helm.sh/hook: pre-install
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded`,
		"        runAsUser: 65532\n":                   fixedUser + "        runAsUser: 65532\n",
		"OnRootMismatch\n":                             "OnRootMismatch\n" + endOfFixedUser,
		"localhost/pyro-cluster:devel":                 "{{ .Values.image | quote }}",
		"/backups # the newest backup; or name a file": "{{ .Values.restore.from | quote }}",
		"backups-broker-0":                             `{{ .Values.restore.claim | default (printf "backups-%s-0" .Release.Name) | quote }}`,
		`          requests: {cpu: 100m, memory: 128Mi}
          limits: {memory: 512Mi}`: "          {{- toYaml .Values.resources | nindent 10 }}",
		"      containers:": `      {{- include "pyro-cluster.placement" . | indent 6 }}
      containers:`,
	},
}
