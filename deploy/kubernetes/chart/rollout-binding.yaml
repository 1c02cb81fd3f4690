# Applies ../rollout-policy.yaml to the StatefulSet of SPIRE's Helm chart. It needs Kubernetes 1.30 or later.
#   kubectl apply -f deploy/kubernetes/rollout-policy.yaml -f deploy/kubernetes/chart/rollout-binding.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: { name: trefoil-rollout-chart }
spec:
  policyName: trefoil-rollout
  validationActions: [Deny]
  paramRef: { name: spire-server, parameterNotFoundAction: Allow }
  matchResources:
    objectSelector: { matchLabels: { app.kubernetes.io/name: server, app.kubernetes.io/component: server } }
