# docs/kubernetes/helm.md in Trefoil's manual describes each value, with examples.

# Required, such as example.org. You cannot change it after the installation.
trustDomain: ""
# Name of this Kubernetes cluster in the agents' SPIFFE IDs. You cannot change it after the installation.
clusterName: kubernetes

image:
  repository: trefoil # Push the image to your registry, and enter its name here.
  tag: "" # Default: the chart's appVersion.
  digest: ""
  pullPolicy: ""
  pullSecrets: [] # Names of Secrets.

# Added to every object.
commonLabels: {}
commonAnnotations: {}

server:
  enabled: true
  replicas: 3 # 1, 3, 5 or 7. 0 stops the servers and keeps their volumes.
  storage: # Kubernetes cannot change these values in an existing StatefulSet.
    size: 2Gi
    storageClass: ""
    accessMode: ReadWriteOncePod
  service:
    type: ClusterIP
    annotations: {}
    loadBalancerSourceRanges: []
  # Creates an entry for each pod that has the annotation spiffe.io/spiffe-id.
  registrar: true
  # Lets the servers write the trust bundle to webhooks, API services and ConfigMaps in other namespaces.
  webhookPermissions: false
  # Merged into server.conf, such as { server: { ca_ttl: 72h } }.
  config: {}
  serviceAccountAnnotations: {}
  podSecurityContext:
    runAsNonRoot: true
    runAsUser: 1000
    runAsGroup: 1000
    fsGroup: 1000
    fsGroupChangePolicy: OnRootMismatch
    seccompProfile: { type: RuntimeDefault }
  topologySpreadConstraints: [] # Default: spread over zones and over nodes.
  resources:
    requests: { cpu: 100m, memory: 128Mi }
  nodeSelector: {}
  affinity: {}
  tolerations: []
  priorityClassName: ""
  podLabels: {}
  podAnnotations: {}
  extraEnv: []
  extraEnvFrom: []
  extraVolumes: []
  extraVolumeMounts: []

# Text of a file for `trefoil apply`. The servers create its entries once, when they bootstrap the cluster.
initialEntries: ""

upstreamAuthority:
  existingSecret: "" # Has the files ca.crt, ca.key and root.crt from `trefoil upstreamauthority init`.

federation:
  bundleEndpoint: false # Serves the trust bundle on port 8443 of the Service trefoil-federation.
  service:
    type: ClusterIP
    annotations: {}
    loadBalancerSourceRanges: []
  federatesWith: {} # Such as { b.example.org: { url: "https://b.example.org:8443", profile: https_web } }.

# Backups are off until you set a recipient and a destination.
backup:
  recipients: [] # Public keys from `trefoil snapshot keygen`.
  interval: 1h
  keep: 24
  keepDaily: 14
  volume:
    enabled: false
    size: 10Gi
    storageClass: "" # Must support ReadWriteMany.
    existingClaim: ""
  s3:
    bucket: ""
    region: ""
    prefix: ""
    endpoint: ""
    existingSecret: "" # Has AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.

agent:
  enabled: true
  image: "" # Complete name of another image for the agents.
  externalServer: # Only with server.enabled: false.
    address: ""
    port: 443
    trustBundle: "" # PEM or SPIFFE format.
  socketDir: /run/spire/agent-sockets
  # The agents use the network of their nodes.
  healthPort: 9982
  metricsPort: 0 # 0 turns the agents' metrics off.
  # Kubelets before 1.33 need the broad permission nodes/proxy. auto follows the version of the API server.
  nodesProxyPermission: auto
  # Merged into agent.conf, such as { agent: { log_level: DEBUG } }.
  config: {}
  resources:
    requests: { cpu: 50m, memory: 32Mi }
    # The agent derives its quotas for workloads from this limit. A lower limit reduces them.
    limits: { memory: 256Mi }
  # The next four values also apply to the CSI driver.
  nodeSelector: {}
  affinity: {}
  tolerations: [{ operator: Exists }]
  priorityClassName: ""
  podLabels: {}
  podAnnotations: {}
  extraEnv: []
  extraEnvFrom: []
  extraVolumes: []
  extraVolumeMounts: []

csiDriver:
  enabled: true
  name: csi.spiffe.io
  kubeletPath: /var/lib/kubelet
  image: ghcr.io/spiffe/spiffe-csi-driver:0.2.12
  registrarImage: registry.k8s.io/sig-storage/csi-node-driver-registrar:v2.15.0
  resources:
    requests: { cpu: 10m, memory: 32Mi }

monitoring:
  # auto creates the object if the Prometheus Operator's custom resource definition exists.
  podMonitor: auto
  prometheusRule: auto
  labels: {} # For the two objects above, such as { release: kube-prometheus-stack }.
  dashboard: true
  dashboardLabels: { grafana_dashboard: "1" }
