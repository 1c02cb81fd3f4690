{{- if .Values.server.registrar }}
{{ include "trefoil.clusterRole" (dict "root" . "name" "trefoil-registrar" "account" "spire-server" "rules" `
- { apiGroups: [""], resources: [pods], verbs: [list, watch] }
- { apiGroups: [""], resources: [nodes], verbs: [get, list, watch] }
- { apiGroups: [""], resources: [events], verbs: [create] }
`) }}
{{- end }}
