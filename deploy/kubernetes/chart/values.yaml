# Values for the chart `spire` of helm-charts-hardened, with which its servers are three nodes of a cluster of ours. What the chart has no value
# for is added by Kustomization beside this file. docs/kubernetes.md, "From SPIRE's Helm chart", has the commands.
spire-server:
  image:
    registry: "" # where yours is
    repository: trefoil
    tag: 0.3.0
  replicaCount: 3
  # No database is used. But the chart lets a server have replicas only if it names one; the server reads this and sets it aside.
  dataStore:
    sql:
      databaseType: postgres
      host: none
  persistence:
    size: 2Gi
    accessMode: ReadWriteOncePod
  podDisruptionBudget:
    enabled: true
    maxUnavailable: 1
  terminationGracePeriodSeconds: 30
  livenessProbe:
    initialDelaySeconds: 0
    periodSeconds: 10
    timeoutSeconds: 5
    failureThreshold: 6
  readinessProbe:
    initialDelaySeconds: 0
    periodSeconds: 2
    timeoutSeconds: 5
    failureThreshold: 1
  extraEnv:
    - name: POD_NAME
      valueFrom: { fieldRef: { fieldPath: metadata.name } }
    - name: POD_NAMESPACE
      valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
  extraVolumes:
    - name: trefoil-token
      projected:
        sources:
          - serviceAccountToken: { path: trefoil, audience: trefoil-members, expirationSeconds: 600 }
  extraVolumeMounts:
    - { name: trefoil-token, mountPath: /var/run/secrets/tokens, readOnly: true }
  topologySpreadConstraints:
    - maxSkew: 1
      topologyKey: kubernetes.io/hostname
      whenUnsatisfiable: DoNotSchedule
      nodeTaintsPolicy: Honor
      labelSelector: { matchLabels: { app.kubernetes.io/name: server, app.kubernetes.io/component: server } }
