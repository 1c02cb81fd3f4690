# For Kubernetes 1.29 to 1.32, whose kubelets do not know the permission nodes/pods.
# Warning: nodes/proxy also allows running commands in every pod of the cluster, including the servers. Delete these
# objects as soon as all kubelets run 1.33 or later.
#
#   kubectl apply -f deploy/kubernetes/more/agent-before-1.33.yaml    # For the service account spire:spire-agent.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: { name: trefoil-spire-agent-proxy }
rules:
  - { apiGroups: [""], resources: [nodes/proxy], verbs: [get] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: { name: trefoil-spire-agent-proxy }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: trefoil-spire-agent-proxy }
subjects:
  - { kind: ServiceAccount, namespace: spire, name: spire-agent }
