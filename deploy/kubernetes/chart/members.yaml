# The cluster block for server.conf. It is JSON because the chart generates server.conf as JSON.
apiVersion: v1
kind: ConfigMap
metadata:
  name: trefoil-cluster
  annotations: { config.kubernetes.io/local-config: "true" } # Only input for kustomize; not applied.
data:
  block: |-
    {
      "cluster": {
        "name": "$POD_NAME",
        "bind_port": 8092,
        "advertise": "$POD_NAME.trefoil-members.$POD_NAMESPACE.svc:8092",
        "api_advertise": "$POD_NAME.trefoil-members.$POD_NAMESPACE.svc:8081",
        "known_members": [
          "spire-server-0.trefoil-members.$POD_NAMESPACE.svc:8092",
          "spire-server-1.trefoil-members.$POD_NAMESPACE.svc:8092",
          "spire-server-2.trefoil-members.$POD_NAMESPACE.svc:8092"
        ],
        "kubernetes": { "object": "trefoil" }
      },
---
# The servers write the data of this ConfigMap.
apiVersion: v1
kind: ConfigMap
metadata: { name: trefoil }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: { name: trefoil }
rules:
  - { apiGroups: [""], resources: [configmaps], resourceNames: [trefoil], verbs: [get, patch] }
  - { apiGroups: [""], resources: [pods], verbs: [get] }
  - { apiGroups: [apps], resources: [statefulsets], resourceNames: [spire-server], verbs: [get] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: { name: trefoil }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: trefoil }
subjects:
  - { kind: ServiceAccount, namespace: spire, name: spire-server }
---
apiVersion: v1
kind: Service
metadata: { name: trefoil-members }
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app.kubernetes.io/name: server, app.kubernetes.io/component: server }
  ports:
    - { name: members, port: 8092 }
    - { name: grpc, port: 8081 }
