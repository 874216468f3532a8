# These defaults are for trying things out, with insecure=true. values-production.yaml has those for real work.

# The chart requires tls.mode=required, and credentials for clients: auth.secret, or clientTLS.verifyClients with
# clientTLS.mode=required. This value waives both, for a trial or while you secure a running cluster. Whatever
# you have configured stays in force.
insecure: false

# Names the objects in place of the release's name (RELEASE below). Set it if this chart is a dependency of another.
# Never change it later: nodes with another name get new, empty volumes.
fullnameOverride: ""

# How many nodes: 1 to try things, 3 to survive the loss of one, 5 for two. docs/operate/kubernetes.md says how
# to have fewer nodes than before: pods that end do not leave the cluster. Do not use "kubectl scale", after which
# Helm 4 refuses upgrades because of a conflict on .spec.replicas.
replicas: 3

# What "make image" or "make dist" writes. Give the name under which your registry has it.
image: localhost/pyro-cluster:devel
imagePullSecrets: [] # such as [{name: registry}]

# Set it together with a new image, to keep the old log format so that you can roll back. Set it to false again
# to finish the upgrade. See docs/operate/upgrading.md.
holdFormat: false

# Each node keeps its data on a volume of its own. Choose fast disks: each write waits until a quorum
# of the nodes has synced it. These values cannot be changed later. Allow five times the size of all tables of
# replicated objects, beside the events that your topics retain.
# A node's /tmp is a folder of this volume. NFS with root squashing may refuse to create it, and the pod then
# reports CreateContainerConfigError. In that case, mount an emptyDir at /tmp with extraVolumes and extraVolumeMounts.
storage:
  size: 1Gi
  class: "" # the cluster's default StorageClass

resources:
  requests: {cpu: 100m, memory: 128Mi}
  limits: {memory: 512Mi} # none for CPU: a node that is throttled misses heartbeats and loses its leadership

# The largest request or result, and the total of one client's large requests: 1/32 and 1/8 of the memory limit.
maxMessageSize: 16MiB
maxMemoryPerClient: 64MiB

# How long a deleted pod keeps running while the other nodes have no quorum without it. A shorter
# grace period ends the wait, as with "kubectl delete pod --grace-period=1". Clusters of one or two nodes do not wait.
# The wait does not help if a node fails after another has already stopped.
quorumWaitSeconds: 600

# Never puts two nodes on one machine, not even during a drain. A pod without a machine of its own stays Pending.
separateMachines: false

# The policy admits only nodes to the Raft port. If you switch it off, set tls.mode to "required".
networkPolicy:
  enabled: true
  # Who may connect to the ports for clients and Prometheus, as in a NetworkPolicy. An empty list means
  # [{podSelector: {}}], which is the release's namespace. [{namespaceSelector: {}}] is every pod.
  from: []

# TLS between the nodes. To switch it on in a running cluster, upgrade to "optional" first, then to
# "required".
tls:
  mode: "off" # or optional, required
  secret: "" # with tls.crt, tls.key and ca.crt; RELEASE-node-tls if it is empty

# TLS for clients. In a running cluster, upgrade to "optional" first, and switch the clients.
clientTLS:
  mode: "off" # or optional, required
  secret: "" # with tls.crt, tls.key and ca.crt; RELEASE-client-tls if it is empty
  verifyClients: false # mTLS: clients need a certificate that ca.crt has signed
  toServers: false # the nodes also connect to object servers by TLS; Python servers need this
  adminSecret: "" # with the tls.crt and tls.key of commands under "kubectl exec"; else they use the node's

# Lets cert-manager issue and renew the certificates for tls and clientTLS, unless you have Secrets for them.
# Commands under "kubectl exec" then act as "admin", and the PodMonitor as "prometheus". With a clientTLS Secret of
# your own, the commands keep their identity until you set clientTLS.adminSecret to RELEASE-user-admin.
certManager:
  enabled: false
  clients: [] # names of further users; each gets the Secret RELEASE-user-NAME
  issuerRef: {} # your issuer for clients, in place of a CA of the chart. The Raft port always has its own CA
  # The name of the present issuer, or of your hand-made Secret, to confirm a change of the clients' CA. Nodes that
  # mount a hand-made Secret keep it until you name it here, even if the chart has issued a certificate earlier.
  replacesIssuer: ""
  # Offers the clients' CA to all namespaces. Whoever may create a Certificate in any of them can claim any name.
  clusterIssuer:
    enabled: false
    namespace: cert-manager # where cert-manager looks for the Secrets of ClusterIssuers

# An existing Secret whose key has the clients' secrets, one NAME:SECRET per line. Commands under "kubectl exec"
# use the first line.
auth:
  secret: ""
  key: secrets

# Rules as in docs/operate/access.md, such as [{who: admin, may: all}, {who: anyone, may: lookup}]. They replace
# the cluster's whenever you change them. An empty list leaves the cluster's rules as they are.
acl:
  rules: []
  # With a name here, a Job stops an install, upgrade or rollback whose rules are invalid, or do not let this user administer.
  # The Job runs before Helm creates other objects, so imagePullSecrets must exist already. Repeat a refused install with
  # "helm upgrade --install". After a refused rollback, Helm allows no upgrade until you roll back to a good revision.
  # Leave this empty if the sidecars of a mesh keep Jobs from ending. Invalid rules then stop the rollout at the first
  # node: correct them soon, and delete each stopped pod.
  administrator: ""

# Each node saves backups to a second volume. docs/operate/kubernetes.md says how to enable them in a running cluster.
backups:
  enabled: false
  every: 1h
  keep: 24
  size: 5Gi
  class: ""

# For "helm install" only: start from a backup.
restore:
  from: "" # /backups for the newest, or /backups/FILE
  claim: "" # the volume to mount at /backups; backups-RELEASE-0 if it is empty

# For the Prometheus operator.
podMonitor:
  enabled: false
  labels: {} # what your Prometheus selects, such as {release: prometheus}
  # In a closed cluster, a scrape without credentials gets pseudonyms in place of names. These three are
  # as in an endpoint of a PodMonitor:
  # authorization: {credentials: {name: prometheus, key: secret}}
  # scheme: https
  # tlsConfig: {serverName: broker, ca: {secret: {name: broker-client-tls, key: ca.crt}}}

# The alerts of deploy/prometheus, for the Prometheus operator.
prometheusRule:
  enabled: false
  labels: {}

# Leaves out the ids of the pods' user and groups, for a platform that assigns its own, such as OpenShift.
platformAssignsUser: false

# More flags of "pyro-cluster server", such as [--profile=lan].
args: []

# As in a pod or its container.
extraEnv: []
# Leaves out the chart's variables that extraEnv also has, as the server-side apply of Helm 4 requires. Do not add it
# to a release that already runs with a name twice, because client-side apply would delete both variables.
extraEnvReplaces: false
extraVolumes: []
extraVolumeMounts: []
podAnnotations: {}
podLabels: {}
serviceAccountName: ""
affinity: {}
nodeSelector: {}
priorityClassName: ""
tolerations: []
