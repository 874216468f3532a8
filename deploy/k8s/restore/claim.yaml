# The StatefulSet finds this claim by its name. Give it the size and class of the other data volumes.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-broker-0
  labels: {app.kubernetes.io/name: broker}
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: {storage: 1Gi}
