apiVersion: batch/v1
kind: Job
metadata:
  name: loadtest
spec:
  completionMode: Indexed # gives each pod its JOB_COMPLETION_INDEX
  completions: 3
  parallelism: 3
  backoffLimit: 0 # a pod that started again would not run together with the others
  activeDeadlineSeconds: 600 # ends the Job, and with it run.sh, if a pod cannot start; raise it for a longer run
  template:
    spec:
      restartPolicy: Never
      serviceAccountName: loadtest
      enableServiceLinks: false # importing Pyro fails if a Service's name begins with "pyro"
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
      - name: generator
        image: localhost/bank-load:1
        imagePullPolicy: IfNotPresent
        envFrom:
        - configMapRef: {name: loadtest} # START_AT, ACCOUNT and NEXT_IMAGE, from run.sh
        env:
        - {name: PCLUSTER_NS, value: "broker-0.broker-nodes:9090,broker-1.broker-nodes:9090,broker-2.broker-nodes:9090,broker:9090"}
        resources:
          requests: {cpu: 250m, memory: 128Mi}
          limits: {memory: 512Mi}
        securityContext:
          allowPrivilegeEscalation: false
          capabilities: {drop: [ALL]}
---
# What pod-fault.sh and "kubectl rollout" need.  It lets the Job run commands in every pod of the namespace.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: loadtest
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: loadtest
rules:
- {apiGroups: [""], resources: [pods], verbs: [get, list, watch, delete]}
- {apiGroups: [""], resources: [pods/exec], verbs: [get, create]}
- {apiGroups: [apps], resources: [deployments, replicasets], verbs: [get, list, watch]}
- {apiGroups: [apps], resources: [deployments], resourceNames: [bank], verbs: [patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: loadtest
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: loadtest}
subjects:
- {kind: ServiceAccount, name: loadtest}
