{{- include "pyro-cluster-server.checks" . -}}
apiVersion: apps/v1
kind: Deployment
{{ include "pyro-cluster-server.metadata" . }}
spec:
  {{- $isAutoscaled := or .Values.autoscaled (kindIs "invalid" .Values.replicas) }}
  {{- if not $isAutoscaled }}
  replicas: {{ .Values.replicas }}
  {{- end }}
  strategy:
    rollingUpdate: {maxUnavailable: 0, maxSurge: {{ .Values.maxSurge | default 1 | toJson }} } # a new pod is ready before an old one leaves
  {{- if hasKey .Values "minReadySeconds" }}
  minReadySeconds: {{ .Values.minReadySeconds }}
  {{- else }}
  # A new pod is ready at first, even if it is about to crash or the nodes cannot reach it. Without this wait,
  # such pods would replace all good ones.
  minReadySeconds: 15
  {{- end }}
  selector: {{ include "pyro-cluster-server.selector" . }}
  template:
    metadata:
      labels: {{ merge (include "pyro-cluster-server.labels" . | fromYaml) (.Values.podLabels | default dict) | toJson }}
      annotations: {{ toJson .Values.podAnnotations }}
    spec:
      enableServiceLinks: false # importing Pyro fails if a Service's name begins with "pyro"
      {{- if not .Values.serviceAccountName }}
      automountServiceAccountToken: false
      {{- end }}
      terminationGracePeriodSeconds: {{ include "pyro-cluster-server.graceSeconds" . }}
      {{- $security := .Values.podSecurityContext }}
      {{- if and $security .Values.platformAssignsUser }}
      {{- $security = omit $security "runAsUser" "runAsGroup" "fsGroup" }}
      {{- end }}
      securityContext: {{ toJson $security }}
      {{- $fields := pick .Values "serviceAccountName" "imagePullSecrets" "initContainers" "nodeSelector" "affinity" "tolerations" "priorityClassName" }}
      {{- $_ := set $fields "shareProcessNamespace" (dig "shareProcessNamespace" (eq .Values.mode "worker") .Values.AsMap) }}
      {{- include "pyro-cluster-server.given" $fields | indent 6 }}
      topologySpreadConstraints:
      {{- with .Values.topologySpreadConstraints }}
      {{- toYaml . | nindent 6 }}
      {{- else }}
      # There is no constraint for zones, since the scheduler would then ignore both on machines without a zone.
      - topologyKey: kubernetes.io/hostname
        maxSkew: 1
        whenUnsatisfiable: ScheduleAnyway
        labelSelector: {{ include "pyro-cluster-server.selector" $ }}
        matchLabelKeys: [pod-template-hash] # the pods that an update removes do not count
      {{- end }}
      containers:
      - {{ include "pyro-cluster-server.program" . | indent 8 | trim }}
      {{- if eq .Values.mode "stock" }}
      - {{ include "pyro-cluster-server.sidecar" . | indent 8 | trim }}
      {{- end }}
      volumes:
      {{- with include "pyro-cluster-server.tlsSecret" . }}
      - name: pyro-cluster-tls
        secret: {secretName: {{ quote . }}, defaultMode: 0440}
      {{- end }}
      {{- with .Values.auth.secret }}
      - name: pyro-cluster-auth
        secret: {secretName: {{ quote . }}, defaultMode: 0440, items: [{key: {{ quote $.Values.auth.key }}, path: secret}]}
      {{- end }}
      {{- with .Values.volumes }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
