{{- /*
The StatefulSet controller ignores the PodDisruptionBudget. This policy stops a rollout that would break the quorum.
`helm uninstall` keeps both objects: after the last such policy is deleted, a new one works only once the API server has
restarted. Without the StatefulSet, the policy has no effect.
*/}}
{{- if and .Values.server.enabled (semverCompare ">=1.30.0-0" .Capabilities.KubeVersion.Version) }}
{{- $name := include "trefoil.globalName" (list . "trefoil-rollout") }}
{{- $metadata := include "trefoil.metadata" (dict "root" . "name" $name "global" true "keep" true) }}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
{{ $metadata }}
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
{{ $metadata }}
spec:
  policyName: {{ $name }}
  validationActions: [Deny]
  paramRef: { name: trefoil, parameterNotFoundAction: Allow } # The StatefulSet in the pod's namespace.
  matchResources:
    objectSelector: { matchLabels: { app: trefoil } }
    {{- if not (include "trefoil.plain" .) }}
    namespaceSelector: { matchLabels: { kubernetes.io/metadata.name: {{ quote .Release.Namespace }} } }
    {{- end }}
{{- end }}
