{{- $volume := .Values.backup.volume }}
{{- if and $volume.enabled (not $volume.existingClaim) }}
# All servers write to this volume, so that a restore finds the newest backup of any pod. Use storage that does not fail
# together with the servers' volumes, and that has the reclaim policy Retain.
apiVersion: v1
kind: PersistentVolumeClaim
{{ include "trefoil.metadata" (dict "root" . "name" "trefoil-backups" "keep" true) }}
spec:
  accessModes: [ReadWriteMany]
  resources: { requests: { storage: {{ $volume.size }} } }
  {{- include "trefoil.fields" (dict "storageClassName" $volume.storageClass "indent" 2) }}
{{- end }}
