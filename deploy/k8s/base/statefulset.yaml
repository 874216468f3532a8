apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: broker
  labels: {app.kubernetes.io/name: broker}
spec:
  serviceName: broker-nodes
  replicas: 3 # as many as --expect and the names in --join
  # Start all nodes at once. A node is ready when it has a leader, which takes a majority, so the first
  # node would never be ready on its own.
  podManagementPolicy: Parallel
  # One at a time, the next when the last is ready. With a partition, a pod that is deleted during an update
  # returns with the new version, so an update can repair the node that it waits for.
  updateStrategy: {type: RollingUpdate, rollingUpdate: {partition: 0}}
  # Volumes hold what was acknowledged; only people delete them.
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  selector:
    matchLabels: {app.kubernetes.io/name: broker}
  template:
    metadata:
      labels: {app.kubernetes.io/name: broker}
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "9093"
        prometheus.io/path: /metrics
    spec:
      # Keep the variables of other Services out. They could change the node's settings, or break a
      # Python program that somebody adds to the pod.
      enableServiceLinks: false
      automountServiceAccountToken: false # a node asks nothing of Kubernetes
      # Two nodes on one machine would be lost together, and with them the majority.  With a single machine there is no other choice, and these
      # constraints allow it.
      topologySpreadConstraints:
      - topologyKey: kubernetes.io/hostname
        maxSkew: 1
        whenUnsatisfiable: DoNotSchedule
        nodeTaintsPolicy: Honor # or a tainted control plane counts as an empty machine, and pods stay Pending
        labelSelector:
          matchLabels: {app.kubernetes.io/name: broker}
      - topologyKey: topology.kubernetes.io/zone
        maxSkew: 1
        whenUnsatisfiable: ScheduleAnyway # two zones are still better than one
        labelSelector:
          matchLabels: {app.kubernetes.io/name: broker}
      # 3 s of preStop, at most PCLUSTER_QUORUM_WAIT, and 25 s to finish calls and to hand leadership over.
      # The rest is for closing files on a busy machine.
      terminationGracePeriodSeconds: 635
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532 # may write to the volume
        fsGroupChangePolicy: OnRootMismatch # no walk through all files at every start
        seccompProfile: {type: RuntimeDefault}
      containers:
      - name: node
        image: localhost/pyro-cluster:devel # "make image" writes it; an overlay's "images:" puts another in its place
        imagePullPolicy: IfNotPresent
        args:
        - server
        # Not the volume itself: some file systems put a folder lost+found into it, and the node would take it for data.
        - --data-dir=/data/node
        - --host= # all addresses, IPv4 and IPv6
        - --udp-port=0 # broadcasts do not cross the network of pods
        # To clients and to the other nodes, by a name that means the same in every namespace.  An IP would not do: a pod that comes back has
        # another one.
        - --advertise=$(POD_NAME).broker-nodes.$(POD_NAMESPACE).svc
        # Both count only for a node without data.
        - --expect=3
        - --join=broker-0.broker-nodes.$(POD_NAMESPACE).svc:9092,broker-1.broker-nodes.$(POD_NAMESPACE).svc:9092,broker-2.broker-nodes.$(POD_NAMESPACE).svc:9092
        - --log-format=json
        # Clients need no credentials, and the nodes talk plain TCP, so only network.yaml keeps strangers out. Keep this
        # flag until clients are authenticated, and the nodes have the mutual TLS of overlays/tls.
        - --insecure
        env:
        - name: POD_NAME
          valueFrom: {fieldRef: {fieldPath: metadata.name}}
        - name: POD_NAMESPACE
          valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
        # Go's garbage collector works harder near GOMEMLIMIT, so that the kernel need not end the pod. The
        # value is the container's limit in MiB, read as MB: 95 % of the limit.
        - name: MEMORY_LIMIT_MIB
          valueFrom: {resourceFieldRef: {resource: limits.memory, divisor: 1Mi}}
        - {name: GOMEMLIMIT, value: $(MEMORY_LIMIT_MIB)000000}
        # A rolling update ignores the disruption budget, and deletes the last pod even while the first is down. That
        # node then keeps running until the others can spare it. Variables, unlike flags, also suit an older image.
        - {name: PCLUSTER_QUORUM_WAIT, value: 600s}
        - {name: PCLUSTER_PEER_SERVICE, value: "broker-peers.$(POD_NAMESPACE).svc:9092"}
        # These are 1/32 and 1/8 of the container's memory limit. Raise them with it.
        - {name: PCLUSTER_MAX_MESSAGE_SIZE, value: 16MiB}
        - {name: PCLUSTER_MAX_MEMORY_PER_CLIENT, value: 64MiB}
        ports:
        - {name: pyro, containerPort: 9090}
        - {name: raft, containerPort: 9092}
        - {name: http, containerPort: 9093}
        # The other probes wait until the process answers for the first time. The node answers at once, even
        # while it reads a long log. The minute is for machines that have many pods to start.
        startupProbe:
          httpGet: {path: /livez, port: http}
          periodSeconds: 1
          failureThreshold: 60
        # The node has a leader, and all that the leader had committed. Only then may clients connect, and an
        # update or a drain go on to the next node.
        readinessProbe:
          httpGet: {path: /readyz, port: http}
          periodSeconds: 1
          timeoutSeconds: 2 # the node itself gives up asking the leader after 1 s, and says so
          failureThreshold: 2
        # The process answers. This must not depend on a leader: to restart nodes that have lost their majority
        # would only keep them from forming it again.
        livenessProbe:
          httpGet: {path: /livez, port: http}
          periodSeconds: 10
          timeoutSeconds: 5
          failureThreshold: 3
          terminationGracePeriodSeconds: 30 # a hung node is of no use to the quorum
        lifecycle:
          # Kubernetes ends a pod and takes it out of Services at the same time.  The node goes on until new connections go to the others.
          preStop: {sleep: {seconds: 3}}
        resources:
          requests: {cpu: 100m, memory: 128Mi}
          limits: {memory: 512Mi} # none for CPU: a node that is throttled misses heartbeats and loses its leadership
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: {drop: [ALL]}
        volumeMounts:
        - {name: data, mountPath: /data}
        # Commands such as "ns export" need this. An emptyDir would make "kubectl drain" and autoscalers refuse the pod.
        - {name: data, mountPath: /tmp, subPath: tmp}
  volumeClaimTemplates:
  - metadata:
      name: data
    spec:
      accessModes: [ReadWriteOnce]
      resources:
        requests: {storage: 1Gi}
