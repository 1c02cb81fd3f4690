# A cluster of three that founds itself: the API server is the judge of who is first, and who joins shows the token of its own pod. docs/kubernetes.md
apiVersion: v1
kind: Namespace
metadata:
  name: spire
  labels: { pod-security.kubernetes.io/enforce: privileged } # for the agents, which look at their machine's processes; the servers need none of it
---
# What differs from installation to installation. A trust domain cannot be changed later.
apiVersion: v1
kind: ConfigMap
metadata: { name: trefoil-settings, namespace: spire }
data:
  TRUST_DOMAIN: example.org
  KUBERNETES_CLUSTER: demo # in the agents' SPIFFE IDs: .../spire/agent/k8s_psat/demo/...
---
# One file for all pods.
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
      bind_port     = 8092 # 8082 is taken where spire-controller-manager runs in the same pod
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

      # Where agents find whom to trust at their first start.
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

    # Pods that ask for it by their annotation get the identity of their service account.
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
# These two are filled by the servers. To apply this file again leaves what is in them.
# Who may change the first one, or make pods with the account below, may become a member and sign: give both to nobody else.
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
# To found and to join, and to publish the bundle. That others' tokens may be reviewed is in attestation.yaml.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: { name: trefoil, namespace: spire }
rules:
  - { apiGroups: [""], resources: [configmaps], resourceNames: [trefoil], verbs: [get, patch] }
  - { apiGroups: [""], resources: [configmaps], resourceNames: [spire-bundle], verbs: [patch] }
  - { apiGroups: [""], resources: [pods], verbs: [get] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: { name: trefoil, namespace: spire }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: trefoil }
subjects:
  - { kind: ServiceAccount, namespace: spire, name: spire-server }
---
# Gives each pod a name. A member is found before it is ready, for it is not ready before it has heard the others.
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
# For agents: those pods that answer.
apiVersion: v1
kind: Service
metadata: { name: spire-server, namespace: spire, labels: { app: trefoil } }
spec:
  selector: { app: trefoil }
  ports:
    - { name: grpc, port: 443, targetPort: grpc }
    - { name: api, port: 8081, targetPort: grpc } # the port that servers and Istio's caAddress usually name
---
# Three survive the loss of one. A pod that does not get ready holds up no node's drain.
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
  # One after the other, none but the first would come back after all were gone: it waits for a second one.
  podManagementPolicy: Parallel
  selector: { matchLabels: { app: trefoil } }
  template:
    metadata: { labels: { app: trefoil } }
    spec:
      serviceAccountName: spire-server
      terminationGracePeriodSeconds: 30 # a leader hands over, serves on for 5 s, and ends after 7 s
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
          nodeTaintsPolicy: Honor # machines that no pod of ours may run on do not count as empty ones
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
          # The health page is there when the node has been let in: until then the startup probe waits, for ten minutes.
          startupProbe: { httpGet: { path: /live, port: healthz }, periodSeconds: 5, failureThreshold: 120 }
          livenessProbe: { httpGet: { path: /live, port: healthz }, periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 6 }
          # A server that ends is no longer ready for 5 s before it closes: agents' connections must not go to it then.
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
            - { name: tmp, mountPath: /tmp } # the API's socket, which commands in the pod use
      volumes:
        - { name: config, configMap: { name: trefoil-config } }
        - { name: tmp, emptyDir: {} }
        - name: token # by which a pod joins
          projected:
            sources:
              - serviceAccountToken: { path: trefoil, audience: trefoil-members, expirationSeconds: 600 }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOncePod] # two pods with one volume would be two members with one key
        resources: { requests: { storage: 2Gi } }
