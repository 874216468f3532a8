# The callers. The test fills in their program. They lack the label for which drains look.
mode: worker
replicas: 1
minReadySeconds: 0
terminationGracePeriodSeconds: 21
resources: {requests: {cpu: 200m}}
volumes: [{name: prometheus, secret: {secretName: broker-user-prometheus}}]
volumeMounts: [{name: prometheus, mountPath: /prometheus}]
