{{- if .Values.server.webhookPermissions }}
{{ include "trefoil.clusterRole" (dict "root" . "name" "trefoil-k8s-bundle" "account" "spire-server" "rules" `
- { apiGroups: [""], resources: [configmaps], resourceNames: [spire-bundle], verbs: [get, patch] }
- apiGroups: [admissionregistration.k8s.io]
  resources: [mutatingwebhookconfigurations, validatingwebhookconfigurations]
  verbs: [list, patch]
- { apiGroups: [apiregistration.k8s.io], resources: [apiservices], verbs: [list, patch] }
`) }}
{{- end }}
