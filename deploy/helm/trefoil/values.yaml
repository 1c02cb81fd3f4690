# docs/kubernetes/helm.md in Trefoil's manual has examples.

# Required, such as example.org. Use lowercase letters, digits, ".", "-" and "_".
# You cannot change it after the installation.
trustDomain: ""
# Name of this Kubernetes cluster in the agents' SPIFFE IDs. You cannot change it after the installation.
clusterName: kubernetes
# Each pod in these namespaces gets the identity spiffe://TRUST_DOMAIN/ns/NAMESPACE/sa/ACCOUNT, without an annotation.
identityNamespaces: []

image: # For the servers and the agents.
  repository: trefoil # Push the image to your registry, and enter its name here, without a tag.
  tag: "" # Default: the chart's appVersion.
  plugins: false # Appends "-plugins" to the tag. That image has SPIRE's other plugins, such as vault and aws_kms.
  digest: "" # Begins with "sha256:", and takes precedence over the tag.
  pullPolicy: "" # Always, IfNotPresent or Never.
  pullSecrets: [] # Names of Secrets for a private registry.

commonLabels: {} # Added to all objects and pods, but not to the servers' claims.
commonAnnotations: {} # Added to the same objects as commonLabels.

server:
  enabled: true # Installs the servers.
  replicas: 3 # 1, 3, 5 or 7. 0 stops the servers and keeps their volumes.
  storage: # Kubernetes cannot change these values in an existing StatefulSet.
    size: 2Gi # For each server. See docs/deploy/sizing.md.
    storageClass: "" # Default: the default StorageClass.
    accessMode: ReadWriteOncePod # Use ReadWriteOnce if your storage lacks this mode.
  service: # The Service spire-server, which has the API on ports 443 and 8081.
    type: ClusterIP # Type of the Service.
    annotations: {} # Added to the Service.
    loadBalancerSourceRanges: [] # Networks that may connect. Needs the type LoadBalancer.
  # Creates an entry for each pod that has the annotation spiffe.io/spiffe-id, or that runs in identityNamespaces.
  registrar: true
  # Lets the servers write the trust bundle to webhooks, API services and ConfigMaps in other namespaces.
  webhookPermissions: false
  # Merged into server.conf, such as { server: { ca_ttl: 72h } }.
  # - A list replaces the chart's list, and another KeyManager replaces the chart's KeyManager.
  # - To turn off any other plugin, set `enabled: false` in its block.
  # - The chart rejects unknown keys, except in `plugins`.
  # - Strings stay as they are, including "$". { fromEnv: NAME } inserts an environment variable, whose value must
  #   contain no double quote, backslash or line break.
  config: {}
  serviceAccountAnnotations: {} # For the service account spire-server, such as eks.amazonaws.com/role-arn for IRSA.
  podSecurityContext: # On OpenShift, set runAsUser, runAsGroup and fsGroup to null.
    runAsNonRoot: true
    runAsUser: 1000
    runAsGroup: 1000
    fsGroup: 1000
    fsGroupChangePolicy: OnRootMismatch
    seccompProfile: { type: RuntimeDefault }
  # Replaces the default, which spreads the pods over nodes and zones if possible.
  # The pods have the label `app: trefoil`.
  topologySpreadConstraints: []
  resources: # Requests and limits of each server.
    requests: { cpu: 100m, memory: 128Mi }
  nodeSelector: {} # Labels of the nodes on which the pods may run.
  affinity: {} # Scheduling rules of the pods.
  tolerations: [] # Taints that the pods tolerate.
  priorityClassName: "" # Name of a PriorityClass.
  podLabels: {} # Added to the pods.
  podAnnotations: {} # Added to the pods.
  extraEnv: [] # Added to `env` of the container.
  extraEnvFrom: [] # Added to `envFrom` of the container.
  extraVolumes: [] # Added to the pods.
  extraVolumeMounts: [] # Added to the container.

# Text of a file for `trefoil apply`. The servers create its entries once, when they bootstrap the cluster. Later
# changes do not affect the entries. If the text has a mistake, the first pods exit and log its line.
initialEntries: ""

podCertificates: # The kubelet writes X509-SVIDs into volumes. See docs/kubernetes/pod-certificates.md.
  namespaces: [] # Turns the signer on for the pods of these namespaces.
  signerName: "" # Default: TRUST_DOMAIN/svid.
  federatedBundles: [] # Federated trust domains whose bundles the pods can mount.

upstreamAuthority:
  existingSecret: "" # Has the files ca.crt, ca.key and root.crt from `trefoil upstreamauthority init`.

federation:
  bundleEndpoint: false # Serves the trust bundle on port 8443 of the Service trefoil-federation.
  service: # The Service trefoil-federation.
    type: ClusterIP # Type of the Service.
    annotations: {} # Added to the Service.
    loadBalancerSourceRanges: [] # Networks that may connect. Needs the type LoadBalancer.
  # Bundles to fetch, such as { b.example.org: { url: "https://b.example.org:8443", profile: https_web } }.
  # The profile https_spiffe also accepts spiffeID, which defaults to spiffe://TRUST_DOMAIN/spire/server.
  federatesWith: {}

# Backups are off until you set a recipient and a destination.
backup:
  recipients: [] # Public keys from `trefoil snapshot keygen`. Each matching private key can decrypt the backups.
  interval: 1h # Time between backups, in hours or minutes.
  keep: 24 # Number of each server's newest backups to keep. 0 keeps all.
  keepDaily: 14 # Number of days whose last backup is also kept.
  volume: # Becomes the block `backup "local"`.
    enabled: false # Writes backups to a volume that all servers share.
    size: 10Gi # Size of the claim trefoil-backups, which cannot shrink later.
    storageClass: "" # Must support ReadWriteMany, and cannot change later.
    existingClaim: "" # Your own claim, instead of trefoil-backups.
  s3: # Becomes the block `backup "offsite"`.
    bucket: "" # Writes backups to this bucket.
    region: "" # Required with a bucket.
    prefix: "" # Folder in the bucket.
    endpoint: "" # URL of an S3-compatible service.
    existingSecret: "" # Has AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. Not needed with IRSA.

agent:
  enabled: true # Installs the agents.
  # Complete name of another image for the agents, such as ghcr.io/spiffe/spire-agent:1.15.5.
  # SPIRE's agent needs a memory request of 64Mi and a limit of 1Gi.
  image: ""
  # In an upgrade, starts each new agent beside the old one, so that no call fails. Needs Trefoil's agent.
  # auto is true, unless you set agent.image.
  handover: auto
  externalServer: # Only with server.enabled: false.
    address: "" # DNS name or IP address of the servers.
    port: 443 # API port of the servers.
    trustBundle: "" # Bootstrap bundle, in PEM or SPIFFE format.
  socketDir: /run/spire/agent-sockets # Directory of the agent's socket on each node.
  healthPort: 9982 # Port of the health checks on each node. The agents use the network of their nodes.
  metricsPort: 0 # Port of the metrics on each node. 0 turns them off.
  # Grants nodes/proxy, which kubelets before 1.33 need. That permission also allows running commands in any pod.
  # auto follows the version of the API server, so set true if only the kubelets are older than 1.33.
  nodesProxyPermission: auto
  # Merged into agent.conf, such as { agent: { log_level: DEBUG } }. The rules of server.config apply.
  # Another NodeAttestor replaces the chart's NodeAttestor.
  config: {}
  resources: # Requests and limits of each agent.
    requests: { cpu: 50m, memory: 32Mi }
    # The agent derives its quotas for workloads from this limit. A lower limit reduces them.
    limits: { memory: 256Mi }
  # The next four values also apply to the CSI driver.
  nodeSelector: {} # Labels of the nodes on which the pods may run.
  affinity: {} # Scheduling rules of the pods.
  tolerations: [{ operator: Exists }] # By default, agents run on every node.
  priorityClassName: "" # Default: a class of the chart, with a high priority that evicts no other pods.
  podLabels: {} # Added to the pods.
  podAnnotations: {} # Added to the pods.
  extraEnv: [] # Added to `env` of the container.
  extraEnvFrom: [] # Added to `envFrom` of the container.
  extraVolumes: [] # Added to the pods.
  extraVolumeMounts: [] # Added to the container.

csiDriver:
  enabled: true # Installs the SPIFFE CSI driver with the agents.
  name: csi.spiffe.io # Name of the driver in the volumes of pods.
  kubeletPath: /var/lib/kubelet # The kubelet's root directory, which differs in distributions such as k0s and MicroK8s.
  # Image of the driver.
  image: ghcr.io/spiffe/spiffe-csi-driver:0.2.12
  # Image of the container that registers the driver with the kubelet.
  registrarImage: registry.k8s.io/sig-storage/csi-node-driver-registrar:v2.15.0
  resources: # Requests and limits of these two containers.
    requests: { cpu: 10m, memory: 32Mi }
  # For nodes with enforcing SELinux: an image that has chcon. The driver's pod then relabels the agent's socket, so
  # that workloads may connect. Untested.
  selinuxImage: ""

# Creates SecurityContextConstraints for the agents and the CSI driver. Also set csiDriver.selinuxImage. Untested.
openshift: false

monitoring:
  # true, false or auto. auto creates the PodMonitor if the Prometheus Operator's custom resource definition exists.
  # If you install the operator later, run `helm upgrade`.
  podMonitor: auto
  prometheusRule: auto # The same choice for the alert rules, which cover only the release's namespace.
  labels: {} # For the two objects above, such as { release: kube-prometheus-stack }.
  dashboard: true # Creates the ConfigMap trefoil-dashboard. Grafana's sidecar must search the release's namespace.
  dashboardLabels: { grafana_dashboard: "1" } # The labels that Grafana's sidecar selects.
