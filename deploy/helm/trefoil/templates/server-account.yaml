{{- /* Servers outside this Kubernetes cluster use this account too, so a release without servers also has it. */ -}}
apiVersion: v1
kind: ServiceAccount
{{ include "trefoil.metadata" (dict "root" . "name" "spire-server"
     "annotations" .Values.server.serviceAccountAnnotations) }}
---
# Permissions to publish the bundle, and to bootstrap, join and leave the cluster.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
{{ include "trefoil.metadata" (dict "root" . "name" "trefoil") }}
rules:
  {{- if .Values.server.enabled }}
  - { apiGroups: [""], resources: [configmaps], resourceNames: [trefoil], verbs: [get, patch] }
  {{- end }}
  # With resourceNames, "create" allows only a server-side apply of this ConfigMap, which repairs a deletion.
  - { apiGroups: [""], resources: [configmaps], resourceNames: [spire-bundle], verbs: [get, patch, create] }
  {{- if .Values.server.enabled }}
  - { apiGroups: [""], resources: [pods], verbs: [get] }
  - { apiGroups: [apps], resources: [statefulsets], resourceNames: [trefoil], verbs: [get] }
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
{{ include "trefoil.metadata" (dict "root" . "name" "trefoil") }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: trefoil }
subjects:
  - { kind: ServiceAccount, namespace: {{ toYaml .Release.Namespace }}, name: spire-server }
