# A patch for the Deployment or StatefulSet of a test environment, with which pod-fault.sh can kill and pause its pods:
#
#   kubectl patch deployment/bank --patch-file signals.yaml
#
# "kubectl delete" is no crash, since it sends SIGTERM first, even with --force.  And a program that is process 1 of its
# container ignores signals from inside.  So the containers share their processes, and a second one sends the signals.
spec:
  template:
    spec:
      shareProcessNamespace: true
      initContainers:
      - name: signals
        restartPolicy: Always # a sidecar
        image: localhost/bank:1 # any image with sh and sleep
        imagePullPolicy: IfNotPresent
        command: [sleep, "2000000000"]
        resources:
          requests: {cpu: 1m, memory: 8Mi}
          limits: {memory: 32Mi}
        securityContext:
          allowPrivilegeEscalation: false
          capabilities: {drop: [ALL]}
