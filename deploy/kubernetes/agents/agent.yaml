# Runs Trefoil's agent on each Kubernetes node. The agent attests with its pod's projected service account token.
# The trust domain and the cluster name come from the ConfigMap trefoil-settings in ../trefoil.yaml.
apiVersion: v1
kind: ConfigMap
metadata: { name: spire-agent, namespace: spire }
data:
  agent.conf: |
    agent {
      trust_domain        = "$TRUST_DOMAIN"
      server_address      = "spire-server.$POD_NAMESPACE.svc"
      server_port         = "443"
      data_dir            = "/var/lib/spire"
      socket_path         = "/run/spire/agent-sockets/socket" # Istio requires the file name "socket".
      trust_bundle_path   = "/run/spire/bundle/bundle.spiffe"
      trust_bundle_format = "spiffe"
      rebootstrap_mode    = "always" # Reload trust_bundle_path if the cached bundle no longer verifies the server.
      log_level           = "INFO"
    }

    plugins {
      KeyManager "disk" {
        plugin_data { directory = "/var/lib/spire" } # An in-memory volume.
      }

      NodeAttestor "k8s_psat" {
        plugin_data { cluster = "$KUBERNETES_CLUSTER" }
      }

      WorkloadAttestor "k8s" {
        # Most kubelets have a self-signed certificate. The connection does not leave this machine.
        plugin_data { skip_kubelet_verification = true }
      }
    }

    health_checks {
      listener_enabled = true
      bind_address     = "0.0.0.0"
      bind_port        = "9982"
    }
---
apiVersion: v1
kind: ServiceAccount
metadata: { name: spire-agent, namespace: spire }
---
# The agent queries its kubelet to find the pod of each caller.
# Kubernetes 1.29 to 1.32 also need ../more/agent-before-1.33.yaml.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: { name: trefoil-spire-agent }
rules:
  - { apiGroups: [""], resources: [nodes/pods], verbs: [get] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: { name: trefoil-spire-agent }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: trefoil-spire-agent }
subjects:
  - { kind: ServiceAccount, namespace: spire, name: spire-agent }
---
apiVersion: apps/v1
kind: DaemonSet
metadata: { name: spire-agent, namespace: spire, labels: { app: spire-agent } }
spec:
  selector: { matchLabels: { app: spire-agent } }
  template:
    metadata: { labels: { app: spire-agent } }
    spec:
      serviceAccountName: spire-agent
      hostPID: true # The agent identifies callers by their process ID.
      hostNetwork: true # The agent reaches the kubelet on localhost.
      dnsPolicy: ClusterFirstWithHostNet
      tolerations: [{ operator: Exists }]
      # The agent runs as root because root owns the socket directory.
      securityContext: { runAsUser: 0, runAsGroup: 0, seccompProfile: { type: RuntimeDefault } }
      containers:
        - name: spire-agent
          image: trefoil:0.3.0
          command: [/opt/spire/bin/spire-agent, run]
          args: [-expandEnv, -config, /run/spire/config/agent.conf]
          env:
            - { name: POD_NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
            - { name: RUNTIME_DIRECTORY, value: /var/lib/spire }
          envFrom:
            - { configMapRef: { name: trefoil-settings } }
          ports:
            - { name: healthz, containerPort: 9982 }
          livenessProbe: { httpGet: { path: /live, port: healthz }, initialDelaySeconds: 15, periodSeconds: 30 }
          readinessProbe: { httpGet: { path: /ready, port: healthz }, periodSeconds: 10 }
          securityContext: { readOnlyRootFilesystem: true, allowPrivilegeEscalation: false, capabilities: { drop: [ALL] } }
          resources:
            requests: { cpu: 50m, memory: 32Mi }
            # The agent derives its quotas for workloads from this limit. A lower limit reduces them.
            limits: { memory: 256Mi }
          volumeMounts:
            - { name: config, mountPath: /run/spire/config, readOnly: true }
            - { name: bundle, mountPath: /run/spire/bundle, readOnly: true }
            - { name: token, mountPath: /var/run/secrets/tokens, readOnly: true }
            - { name: sockets, mountPath: /run/spire/agent-sockets }
            - { name: data, mountPath: /var/lib/spire }
      volumes:
        - { name: config, configMap: { name: spire-agent } }
        # The servers publish the bootstrap bundle here. The pod starts only after they have done so.
        - { name: bundle, configMap: { name: spire-bundle, items: [{ key: bundle.spiffe, path: bundle.spiffe }] } }
        - name: token
          projected:
            sources:
              - serviceAccountToken: { path: spire-agent, audience: spire-server, expirationSeconds: 7200 }
        - { name: sockets, hostPath: { path: /run/spire/agent-sockets, type: DirectoryOrCreate } }
        # Caches the SVIDs of the agent and its workloads, so that a restarted container can serve them while no
        # server is reachable. A new pod starts without a cache and attests again.
        - { name: data, emptyDir: { medium: Memory } }
