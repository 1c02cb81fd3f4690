# Lets agents read namespaces. WorkloadAttestor "k8s" needs this only with enable_namespace_labels = true.
#
#   kubectl apply -f deploy/kubernetes/more/agent-namespace-labels.yaml    # For the service account spire:spire-agent.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: { name: trefoil-spire-agent-namespaces }
rules:
  - { apiGroups: [""], resources: [namespaces], verbs: [get] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: { name: trefoil-spire-agent-namespaces }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: trefoil-spire-agent-namespaces }
subjects:
  - { kind: ServiceAccount, namespace: spire, name: spire-agent }
