{{- if and .Values.agent.enabled (include "trefoil.nodesProxy" .) }}
{{ include "trefoil.clusterRole" (dict "root" . "name" "trefoil-spire-agent-proxy" "account" "spire-agent" "rules" `
- { apiGroups: [""], resources: [nodes/proxy], verbs: [get] }
`) }}
{{- end }}
