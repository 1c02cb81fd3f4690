# The StatefulSet controller ignores the PodDisruptionBudget, and starts a rollout even while a pod is down. This
# policy rejects its request to delete a ready pod if the remaining ready pods would be no quorum. The controller then
# retries. Scaling, evictions and `kubectl delete pod` are not affected.
# The policy needs Kubernetes 1.30 or later. For 1.29, see before-1.30/Kustomization.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: { name: trefoil-rollout }
spec:
  failurePolicy: Ignore
  paramKind: { apiVersion: apps/v1, kind: StatefulSet }
  matchConstraints:
    resourceRules:
      - { apiGroups: [""], apiVersions: [v1], operations: [DELETE], resources: [pods] }
  matchConditions:
    - name: controller
      expression: >-
        request.userInfo.username in
        ['system:serviceaccount:kube-system:statefulset-controller', 'system:kube-controller-manager']
  variables:
    - name: owned
      expression: >-
        !has(params.metadata.deletionTimestamp) && has(oldObject.metadata.ownerReferences) &&
        oldObject.metadata.ownerReferences.exists(owner, owner.uid == params.metadata.uid)
    - name: ready
      expression: >-
        !has(oldObject.metadata.deletionTimestamp) && has(oldObject.status.conditions) &&
        oldObject.status.conditions.exists(c, c.type == 'Ready' && c.status == 'True')
    - name: index
      expression: >-
        int(oldObject.metadata.name.substring(size(params.metadata.name) + 1)) -
        (has(params.spec.ordinals) && has(params.spec.ordinals.start) ? params.spec.ordinals.start : 0)
    - name: othersReady
      expression: "(has(params.status.readyReplicas) ? params.status.readyReplicas : 0) - 1"
    # After this policy is deleted and re-created, the API server uses an old copy of the StatefulSet until it restarts.
    # That copy must not block later rollouts. It is older than the pod, and has another revision.
    - name: outdated
      expression: >-
        has(params.status.currentRevision) &&
        oldObject.metadata.labels['controller-revision-hash'] != params.status.currentRevision &&
        int(oldObject.metadata.resourceVersion) > int(params.metadata.resourceVersion)
  validations:
    - expression: >-
        !variables.owned || !variables.ready || variables.outdated || params.spec.replicas < 3 ||
        variables.index < 0 || variables.index >= params.spec.replicas ||
        variables.othersReady > params.spec.replicas / 2
      reason: Forbidden
      message: >-
        the other Trefoil pods would have no quorum; the rollout continues when more of them are ready.
        To update a pod that is not ready, delete it
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: { name: trefoil-rollout }
spec:
  policyName: trefoil-rollout
  validationActions: [Deny]
  paramRef: { name: trefoil, parameterNotFoundAction: Allow } # The StatefulSet in the pod's namespace.
  matchResources:
    objectSelector: { matchLabels: { app: trefoil } }
