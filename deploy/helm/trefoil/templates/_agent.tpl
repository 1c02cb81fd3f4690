{{/*
Not empty if a new agent pod starts beside the old one and takes over its socket. SPIRE's agent cannot do that.
--reuse-values can leave the value unset.
*/}}
{{- define "trefoil.handover" -}}
{{- include "trefoil.switch" (list (dig "handover" "auto" .Values.agent) (not .Values.agent.image)) -}}
{{- end }}

{{/* The name of the chart's own PriorityClass, if the agents use it. */}}
{{- define "trefoil.agentPriorityClass" -}}
{{- if not (or .Values.agent.priorityClassName (include "trefoil.plain" .)) -}}
  {{- include "trefoil.globalName" (list . "trefoil-agent") -}}
{{- end -}}
{{- end }}

{{/* trefoil.placement for the agents and the CSI driver. */}}
{{- define "trefoil.agentPlacement" -}}
{{- include "trefoil.placement" (list . .Values.agent) -}}
{{- include "trefoil.fields" (dict "indent" 6 "priorityClassName" (include "trefoil.agentPriorityClass" .)) -}}
{{- end }}
