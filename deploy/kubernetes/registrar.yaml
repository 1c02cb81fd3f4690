# Permissions for the registrar {} block, which creates entries for pods with the annotation spiffe.io/spiffe-id.
# The server only reads pods and nodes. See docs/integrations.md.
#
#   kubectl apply -f deploy/kubernetes/registrar.yaml      # For the service account spire:spire-server.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: { name: trefoil-registrar }
rules:
  - { apiGroups: [""], resources: [pods], verbs: [list, watch] }
  - { apiGroups: [""], resources: [nodes], verbs: [get, list, watch] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: { name: trefoil-registrar }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: trefoil-registrar }
subjects:
  - { kind: ServiceAccount, namespace: spire, name: spire-server }
