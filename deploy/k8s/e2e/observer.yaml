# The test's own pod: the load generator, and the place in which it runs the command line.  It measures, so it stays on one node that is
# neither crashed nor drained.
apiVersion: v1
kind: Pod
metadata:
  name: {{.Name}}
  labels: {app.kubernetes.io/name: {{.Name}}, app.kubernetes.io/part-of: pyro-cluster}
spec:
  enableServiceLinks: false
  automountServiceAccountToken: false
  restartPolicy: Never
  nodeSelector: {kubernetes.io/hostname: {{.Node}}}
  securityContext:
    runAsNonRoot: true
    runAsUser: 65532
    runAsGroup: 65532
    seccompProfile: {type: RuntimeDefault}
  containers:
  - name: load
    image: {{.Image}}
    imagePullPolicy: IfNotPresent
    args:
    - loadtest
    - run
    - PYRONAME:{{.Group}}
    - --ns={{.NS}}
    - --name=story
    - --work={{.Work}}
    - --rate={{.Rate}}
    - --timeout={{.Timeout}}
    - --slo=errors<1% # calls may fail in a crash, and the test allows none in the planned steps
    - --warmup=2s
    - --interval=1s
    - --duration=24h # the test ends it
    - --control={{.Control}}
    - --output=json
    securityContext:
      allowPrivilegeEscalation: false
      readOnlyRootFilesystem: true
      capabilities: {drop: [ALL]}
    resources:
      requests: {cpu: 100m, memory: 64Mi}
      limits: {memory: 512Mi}
