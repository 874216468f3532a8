# The image with your program. It is the only value that you must set.
image: ""
imagePullPolicy: IfNotPresent
imagePullSecrets: [] # such as [{name: registry}]

# What the program is:
#   server   a member of a group or of a replicated object, as with pc.serve
#   stock    an unmodified Pyro server, for which a sidecar joins
#   worker   a program that nobody calls, as with pc.work
mode: server

# A replicated object can have 15, since an update needs one spare member.
replicas: 3
autoscaled: false # ignores replicas, and leaves the number to your autoscaler
# In a parent chart, use autoscaled and platformAssignsUser instead of null, which Helm 4.2 ignores there.

# How many new pods an update starts beside the old ones, as a number or a percentage of the replicas.
# In active mode, the new build of a Go object serves only once all old pods have stopped, so with 1 an update
# ends on one serving replica. "100%" keeps the capacity. A replicated Python object has at most 16 members in all.
maxSurge: 1

# Names the objects in place of the release's name. Set it if this chart is a dependency of another.
fullnameOverride: ""

# The release of the nodes' chart.
broker:
  name: broker
  namespace: "" # that of this release if it is empty
  replicas: 3

# Lets cert-manager issue and renew the program's certificate.
certManager:
  enabled: false
  commonName: "" # who the program is in the ACL; the release's name if it is empty
  issuerRef: {} # the issuer of the nodes' chart if it is empty
  duration: "" # such as 8760h; cert-manager's default is 90 days

tls:
  secret: "" # an existing Secret with tls.crt, tls.key and ca.crt, in place of certManager
  clientCert: required # "optional" also admits callers that have a secret, but no certificate
  # A certificate cannot list the addresses of future pods. So the pod 10.1.2.3 advertises 10-1-2-3.DOMAIN,
  # and the certificate is for *.DOMAIN.
  podDomain: "" # NAMESPACE.pod.cluster.local if it is empty

# An existing Secret whose key has the program's NAME:SECRET, for nodes that require one.
auth:
  secret: ""
  key: secret

# For the mode "server".
server:
  # The server admits only the callers that the nodes would admit, and applies the ACL. With false it serves everybody.
  # An image of 0.10 does that only if it is told to, so the chart always says so.
  enforceACL: true

# For the mode "worker".
worker:
  # A new pod counts as started when "pyro-cluster ns ping" succeeds in it. The Python package installs that program.
  # Set this to false if the image does not have it on its PATH.
  pingNodes: true

# For the mode "stock".
sidecar:
  image: localhost/pyro-cluster:devel # that of the nodes
  name: "" # of the group or replicated object; the release's name if it is empty
  object: "" # the server's object id
  port: 0 # at which the server listens on $(POD_IP)
  # Only the first sidecar creates a replicated object. Change its state methods later with "pyro-cluster replicate".
  state: [] # such as [get_state, set_state] for a replicated object; empty for a group
  args: [] # more flags of "pyro-cluster sidecar"
  resources:
    requests: {cpu: 10m, memory: 32Mi}
    limits: {memory: 256Mi}

# The port of the probes and metrics of a server, or of a sidecar's probes. 0 is for a server that answers none.
httpPort: 8080

# Allow 20 s more than the longest call or job. If it is not set, it is 40, and 620 for workers.
# terminationGracePeriodSeconds: 40

# Keeps the program from being process 1, which loses a SIGTERM that comes before it has a handler. If it is not
# set, it is true for workers, which would otherwise take jobs until they are killed. Set it for other Python programs
# too. Set it to false if the image starts an init system, or a hook of yours signals process 1.
# shareProcessNamespace: true

# How long a new pod must stay ready before an update stops an old one. If it is not set, it is 15.
# With less, pods that the nodes cannot reach may replace the good pods of a group. If your program raises
# its ttl, it notices such a fault later, so add a third of the increase. Allow this time for each pod in
# Helm's --timeout.
# minReadySeconds: 15

podDisruptionBudget:
  enabled: true
  maxUnavailable: 1

# Lets only the nodes, and the peers in "from", call the pods. Everybody may still reach httpPort.
# The clients of a group call its pods directly, so they must be in "from", or use the nodes' router (--route).
# The clients of a replicated Go object call its pods directly too. A group proxy does so even with --route.
# Replicated stock servers always get this policy, because whoever reaches them could replace their state.
networkPolicy:
  enabled: false
  from: [] # as in a NetworkPolicy

# For the Prometheus operator. It scrapes /metrics at httpPort, which a worker must serve by itself.
podMonitor:
  enabled: false
  labels: {} # what your Prometheus selects, such as {release: prometheus}

# As in the program's container. A probe here replaces that of the chart.
command: []
args: []
env: []
envFrom: []
volumeMounts: []
lifecycle: {}
startupProbe: {}
readinessProbe: {}
livenessProbe: {}
resources:
  requests: {cpu: 100m, memory: 128Mi}
  limits: {memory: 512Mi}
securityContext:
  allowPrivilegeEscalation: false
  capabilities: {drop: [ALL]}

# As in a pod.
podLabels: {}
podAnnotations: {}
serviceAccountName: "" # without one, the pods get no token for Kubernetes
initContainers: []
volumes: []
nodeSelector: {}
affinity: {}
tolerations: []
priorityClassName: ""
topologySpreadConstraints: [] # if it is empty, the pods prefer different machines
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  seccompProfile: {type: RuntimeDefault}

# Leaves out the three ids above, for a platform that assigns its own, such as OpenShift.
platformAssignsUser: false
