{{- if include "trefoil.plain" . }}
apiVersion: v1
kind: Namespace
metadata:
  name: {{ .Release.Namespace }}
  # Only the agents need this level, because they inspect the processes on their machines.
  labels: { pod-security.kubernetes.io/enforce: privileged }
---
{{- end }}
# The settings of this installation. You cannot change the trust domain after the first start.
apiVersion: v1
kind: ConfigMap
{{ include "trefoil.metadata" (dict "root" . "name" "trefoil-settings" "keep" .Values.server.enabled) }}
{{- /* The API server then also rejects a change by a tool that skips the checks in check-cluster.yaml. */}}
{{- if not (include "trefoil.plain" .) }}
immutable: true
{{- end }}
data:
  TRUST_DOMAIN: {{ toYaml .Values.trustDomain }}
  KUBERNETES_CLUSTER: {{ toYaml .Values.clusterName }} # Part of the agents' SPIFFE IDs.
