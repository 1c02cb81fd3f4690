{{- if .Values.server.enabled }}
# The server configuration, which is the same for all pods.
apiVersion: v1
kind: ConfigMap
{{ include "trefoil.metadata" (dict "root" . "name" "trefoil-config") }}
data:
  server.conf: |
    {{- include "trefoil.serverConfig" . | nindent 4 }}
  {{- with .Values.initialEntries }}
  {{ include "trefoil.initialEntriesFile" $ }}: {{ print (trimSuffix "\n" .) "\n" | toJson }}
  {{- end }}
---
# The servers record the cluster's members here. Applying this object again keeps that data.
# Anyone who can modify this ConfigMap, or create pods with the service account spire-server, can join the cluster and
# sign any identity. Grant these permissions only to Trefoil's administrators.
apiVersion: v1
kind: ConfigMap
{{ include "trefoil.metadata" (dict "root" . "name" "trefoil" "keep" true) }}
---
{{- end }}
# The servers publish the bootstrap bundle here. Applying this object again keeps that data.
apiVersion: v1
kind: ConfigMap
{{ include "trefoil.metadata" (dict "root" . "name" "spire-bundle"
     "keep" (not .Values.agent.externalServer.trustBundle)) }}
{{- with .Values.agent.externalServer.trustBundle }}
data:
  bundle.{{ include "trefoil.bundleFormat" $ }}: {{ toJson . }}
{{- end }}
