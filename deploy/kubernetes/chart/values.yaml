# Values that make the chart `spire` from helm-charts-hardened run a Trefoil cluster of three servers.
# They also need the post-renderer in this directory. See docs/kubernetes/manifests.md.
spire-server:
  image:
    registry: "" # Set this to your registry.
    repository: trefoil
    tag: 0.7.0
  replicaCount: 3
  # The chart allows several replicas only with an external database. Trefoil never connects to this database.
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
  terminationGracePeriodSeconds: 300 # Only a pod whose vote is needed takes this long.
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
      whenUnsatisfiable: ScheduleAnyway # DoNotSchedule can strand a pod with a local volume after a drain.
      nodeTaintsPolicy: Honor
      labelSelector: { matchLabels: { app.kubernetes.io/name: server, app.kubernetes.io/component: server } }
