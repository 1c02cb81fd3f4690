{{- if and .Values.openshift .Values.agent.enabled }}
{{- range $account := ternary (list "spire-agent" "spiffe-csi-driver") (list "spire-agent") .Values.csiDriver.enabled }}
{{- $driver := eq $account "spiffe-csi-driver" }}
{{- if $driver }}
{{- if not $.Values.csiDriver.selinuxImage }}
  {{- fail "openshift needs csiDriver.selinuxImage: name an image that has chcon, with its registry" }}
{{- end }}
---
apiVersion: v1
kind: ServiceAccount
{{ include "trefoil.metadata" (dict "root" $ "name" $account) }}
{{- end }}
---
apiVersion: security.openshift.io/v1
kind: SecurityContextConstraints
{{ include "trefoil.metadata" (dict "root" $ "name" (printf "%s-%s" $.Release.Namespace $account) "global" true) }}
users: ["system:serviceaccount:{{ $.Release.Namespace }}:{{ $account }}"]
allowPrivilegedContainer: {{ $driver }}
allowPrivilegeEscalation: {{ $driver }}
allowHostPID: {{ not $driver }}
allowHostNetwork: {{ not $driver }}
allowHostPorts: {{ not $driver }}
allowHostIPC: false
allowHostDirVolumePlugin: true
readOnlyRootFilesystem: {{ not $driver }}
seccompProfiles: [runtime/default]
volumes: [configMap, emptyDir, hostPath, projected, secret]
{{- range list "runAsUser" "seLinuxContext" "fsGroup" "supplementalGroups" }}
{{ . }}: { type: RunAsAny }
{{- end }}
{{- end }}
{{- end }}
