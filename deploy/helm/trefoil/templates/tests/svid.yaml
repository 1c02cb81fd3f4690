{{- if and .Values.server.enabled .Values.server.registrar .Values.agent.enabled .Values.csiDriver.enabled }}
# `helm test` runs this pod. To get its SVID, the pod needs the registrar, a server, an agent and the CSI driver.
apiVersion: v1
kind: Pod
{{ include "trefoil.metadata" (dict "root" . "name" "trefoil-test" "annotations" (dict
     "helm.sh/hook" "test" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded"
     "spiffe.io/spiffe-id" (printf "ns/%s/sa/default" .Release.Namespace))) }}
spec:
  {{- /* trefoil.placement is indented for a pod template. */}}
  {{- include "trefoil.placement" (list . .Values.agent) | replace "\n    " "\n" }}
  restartPolicy: OnFailure # The entry needs a few seconds to reach the agent.
  activeDeadlineSeconds: 180
  automountServiceAccountToken: false
  securityContext: { runAsNonRoot: true, seccompProfile: { type: RuntimeDefault } }
  containers:
    - name: fetch
      image: {{ include "trefoil.image" . | toYaml }}
      {{- include "trefoil.fields" (dict "imagePullPolicy" .Values.image.pullPolicy "indent" 6) }}
      command: [/opt/spire/bin/trefoil-agent, api, fetch, x509, -socketPath, /run/spire/sockets/socket]
      securityContext: { readOnlyRootFilesystem: true, allowPrivilegeEscalation: false, capabilities: { drop: [ALL] } }
      volumeMounts:
        - { name: spiffe, mountPath: /run/spire/sockets, readOnly: true }
  volumes:
    - { name: spiffe, csi: { driver: {{ quote .Values.csiDriver.name }}, readOnly: true } }
{{- end }}
