# All servers write to this volume, so that a restore finds the newest backup of any pod. Use storage that does not fail
# together with the servers' volumes, and that has the reclaim policy Retain.
apiVersion: v1
kind: PersistentVolumeClaim
metadata: { name: trefoil-backups, namespace: spire }
spec:
  accessModes: [ReadWriteMany]
  resources: { requests: { storage: 10Gi } }
