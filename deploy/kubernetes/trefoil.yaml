# A cluster of three servers that bootstraps automatically. The pods use a ConfigMap to decide which of them goes first.
# Each other pod joins with its service account token. See docs/kubernetes.md.
apiVersion: v1
kind: Namespace
metadata:
  name: spire
  # Only the agents need this level, because they inspect the processes on their machines.
  labels: { pod-security.kubernetes.io/enforce: privileged }
---
# Set these values for your installation. You cannot change the trust domain after the first start.
apiVersion: v1
kind: ConfigMap
metadata: { name: trefoil-settings, namespace: spire }
data:
  TRUST_DOMAIN: example.org
  KUBERNETES_CLUSTER: demo # Part of the agents' SPIFFE IDs: .../spire/agent/k8s_psat/demo/...
---
# The server configuration, which is the same for all pods.
apiVersion: v1
kind: ConfigMap
metadata: { name: trefoil-config, namespace: spire }
data:
  server.conf: |
    server {
      trust_domain = "$TRUST_DOMAIN"
      data_dir     = "/run/spire/data"
      bind_address = "0.0.0.0"
      bind_port    = "8081"
      log_level    = "INFO"
    }

    cluster {
      name          = "$POD_NAME"
      bind_address  = "0.0.0.0"
      bind_port     = 8092 # Not 8082, which spire-controller-manager uses if it runs in the same pod.
      advertise     = "$POD_NAME.trefoil-members.$POD_NAMESPACE.svc:8092"
      api_advertise = "$POD_NAME.trefoil-members.$POD_NAMESPACE.svc:8081"
      known_members = [
        "trefoil-0.trefoil-members.$POD_NAMESPACE.svc:8092",
        "trefoil-1.trefoil-members.$POD_NAMESPACE.svc:8092",
        "trefoil-2.trefoil-members.$POD_NAMESPACE.svc:8092",
      ]

      kubernetes {
        object = "trefoil"
      }
    }

    plugins {
      KeyManager "disk" {
        plugin_data {
          keys_path = "/run/spire/data/keys.json"
        }
      }

      NodeAttestor "k8s_psat" {
        plugin_data {
          clusters = {
            "$KUBERNETES_CLUSTER" = {
              service_account_allow_list = ["$POD_NAMESPACE:spire-agent"]
            }
          }
        }
      }

      # Publishes the bootstrap bundle, with which new agents verify the servers.
      BundlePublisher "k8s_configmap" {
        plugin_data {
          clusters = {
            "$KUBERNETES_CLUSTER" = {
              namespace      = "$POD_NAMESPACE"
              configmap_name = "spire-bundle"
              configmap_key  = "bundle.spiffe"
              format         = "spiffe"
            }
          }
        }
      }
    }

    # Creates an entry for each pod that has the annotation spiffe.io/spiffe-id.
    registrar {
      kubernetes {
        clusters = {
          "$KUBERNETES_CLUSTER" = {}
        }
      }
    }

    health_checks {
      listener_enabled = true
      bind_address     = "0.0.0.0"
      bind_port        = "8080"
    }

    telemetry {
      Prometheus {
        host = "0.0.0.0"
        port = 9988
      }
    }
---
# The servers write the data of the next two ConfigMaps. Applying this file again keeps that data.
# Anyone who can modify the ConfigMap trefoil, or create pods with the service account spire-server, can join the
# cluster and sign any identity. Grant these permissions only to Trefoil's administrators.
apiVersion: v1
kind: ConfigMap
metadata: { name: trefoil, namespace: spire }
---
apiVersion: v1
kind: ConfigMap
metadata: { name: spire-bundle, namespace: spire }
---
apiVersion: v1
kind: ServiceAccount
metadata: { name: spire-server, namespace: spire }
---
# Permissions to bootstrap, join and leave the cluster, and to publish the bundle. attestation.yaml allows TokenReviews.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: { name: trefoil, namespace: spire }
rules:
  - { apiGroups: [""], resources: [configmaps], resourceNames: [trefoil], verbs: [get, patch] }
  - { apiGroups: [""], resources: [configmaps], resourceNames: [spire-bundle], verbs: [patch] }
  - { apiGroups: [""], resources: [pods], verbs: [get] }
  - { apiGroups: [apps], resources: [statefulsets], resourceNames: [trefoil], verbs: [get] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: { name: trefoil, namespace: spire }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: trefoil }
subjects:
  - { kind: ServiceAccount, namespace: spire, name: spire-server }
---
# Gives each pod a DNS name. The names must resolve before the pods are ready, because a pod becomes ready only after
# it has reached the other members.
apiVersion: v1
kind: Service
metadata: { name: trefoil-members, namespace: spire, labels: { app: trefoil } }
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app: trefoil }
  ports:
    - { name: members, port: 8092 }
    - { name: grpc, port: 8081 }
---
# The address for agents. It leads only to pods that are ready.
apiVersion: v1
kind: Service
metadata: { name: spire-server, namespace: spire, labels: { app: trefoil } }
spec:
  selector: { app: trefoil }
  ports:
    - { name: grpc, port: 443, targetPort: grpc }
    - { name: api, port: 8081, targetPort: grpc } # The usual port for nested servers and Istio's caAddress.
---
# Three servers tolerate one failure. A pod that is not ready does not block a node drain.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: { name: trefoil, namespace: spire }
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector: { matchLabels: { app: trefoil } }
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: trefoil, namespace: spire, labels: { app: trefoil } }
spec:
  serviceName: trefoil-members
  replicas: 3
  # With OrderedReady, the cluster could not restart after a full outage: the first pod is not ready without a second.
  podManagementPolicy: Parallel
  # A rollout stops at a pod that fails soon after its start.
  minReadySeconds: 10
  selector: { matchLabels: { app: trefoil } }
  template:
    metadata: { labels: { app: trefoil } }
    spec:
      serviceAccountName: spire-server
      # A pod normally exits after about 7 s. If the other pods need its vote, it keeps running for up to this long.
      terminationGracePeriodSeconds: 300
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: { matchLabels: { app: trefoil } }
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor # Do not count tainted nodes as empty.
          labelSelector: { matchLabels: { app: trefoil } }
      containers:
        - name: spire-server
          image: trefoil:0.3.0
          args: [-expandEnv, -config, /run/spire/config/server.conf]
          env:
            - { name: POD_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: POD_NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
          envFrom:
            - { configMapRef: { name: trefoil-settings } }
          ports:
            - { name: grpc, containerPort: 8081 }
            - { name: members, containerPort: 8092 }
            - { name: healthz, containerPort: 8080 }
            - { name: metrics, containerPort: 9988 }
          # The health checks start only after the pod has joined the cluster. Allow ten minutes for that.
          startupProbe:
            httpGet: { path: /live, port: healthz }
            periodSeconds: 5
            failureThreshold: 120
            terminationGracePeriodSeconds: 30
          livenessProbe:
            httpGet: { path: /live, port: healthz }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
            # A hung server does not react to SIGTERM. Do not wait for the pod's long grace period to restart it.
            terminationGracePeriodSeconds: 30
          # A stopping server fails /ready for 5 s before it closes its port. The probe must notice within that time.
          readinessProbe: { httpGet: { path: /ready, port: healthz }, periodSeconds: 2, timeoutSeconds: 5, failureThreshold: 1 }
          resources:
            requests: { cpu: 100m, memory: 128Mi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /run/spire/data }
            - { name: config, mountPath: /run/spire/config, readOnly: true }
            - { name: token, mountPath: /var/run/secrets/tokens, readOnly: true }
            - { name: tmp, mountPath: /tmp } # Holds the local API socket, which the CLI uses.
      volumes:
        - { name: config, configMap: { name: trefoil-config } }
        - { name: tmp, emptyDir: {} }
        - name: token # The token with which a pod joins the cluster.
          projected:
            sources:
              - serviceAccountToken: { path: trefoil, audience: trefoil-members, expirationSeconds: 600 }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOncePod] # Two pods that shared a volume would run as the same member.
        resources: { requests: { storage: 2Gi } }
