{{- $attestor := dig "plugins" "WorkloadAttestor" "k8s" "plugin_data" dict .Values.agent.config }}
{{- if and .Values.agent.enabled $attestor.enable_namespace_labels }}
{{ include "trefoil.clusterRole" (dict "root" . "name" "trefoil-spire-agent-namespaces"
     "account" "spire-agent" "rules" `
- { apiGroups: [""], resources: [namespaces], verbs: [get] }
`) }}
{{- end }}
