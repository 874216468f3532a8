# A pod without credentials, in which the test runs commands.
mode: worker
worker: {pingNodes: false}
replicas: 1
minReadySeconds: 0
terminationGracePeriodSeconds: 21
command: [sleep, "600"]
volumes: [{name: ca, secret: {secretName: broker-serving-cert, items: [{key: ca.crt, path: ca.crt}]}}]
volumeMounts: [{name: ca, mountPath: /ca}]
