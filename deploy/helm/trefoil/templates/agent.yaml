{{- if .Values.agent.enabled }}
{{- $agent := .Values.agent }}
{{- $config := include "trefoil.agentConfig" . }}
{{- $bundle := print "bundle." (include "trefoil.bundleFormat" .) }}
{{- $handover := include "trefoil.handover" . }}
{{- $annotations := dict }}
{{- if $handover }}{{/* For check-cluster.yaml in other releases. */}}
  {{- $_ := set $annotations "trefoil/host-ports" (list $agent.healthPort $agent.metricsPort | compact | toJson) }}
{{- end }}
{{- with include "trefoil.agentPriorityClass" . }}
# Some clusters allow system-node-critical only in kube-system. This class has the highest value that others may have.
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
{{ include "trefoil.metadata" (dict "root" $ "name" . "global" true) }}
value: 1000000000
preemptionPolicy: Never # An upgrade of the agents must not evict workloads.
description: Protects Trefoil's agents and the SPIFFE CSI driver from preemption.
---
{{- end }}
apiVersion: v1
kind: ConfigMap
{{ include "trefoil.metadata" (dict "root" . "name" "spire-agent") }}
data:
  agent.conf: |
    {{- $config | nindent 4 }}
---
apiVersion: v1
kind: ServiceAccount
{{ include "trefoil.metadata" (dict "root" . "name" "spire-agent") }}
---
# The agent queries its kubelet to find the pod of each caller.
{{ include "trefoil.clusterRole" (dict "root" . "name" "trefoil-spire-agent" "account" "spire-agent" "rules" `
- { apiGroups: [""], resources: [nodes/pods], verbs: [get] }
`) }}
---
apiVersion: apps/v1
kind: DaemonSet
{{ include "trefoil.metadata" (dict "root" . "name" "spire-agent" "labels" (dict "app" "spire-agent")
     "annotations" $annotations) }}
spec:
  selector: { matchLabels: { app: spire-agent } }
  {{- if $handover }}
  updateStrategy: { type: RollingUpdate, rollingUpdate: { maxSurge: 1, maxUnavailable: 0 } }
  {{- else }}
  minReadySeconds: 10
  {{- end }}
  template:
    {{- include "trefoil.podMetadata" (dict "root" . "app" "spire-agent" "values" $agent
          "config" $config) | nindent 4 }}
    spec:
      serviceAccountName: spire-agent
      hostPID: true # The agent identifies callers by their process ID.
      hostNetwork: true # The agent reaches the kubelet on localhost.
      dnsPolicy: ClusterFirstWithHostNet
      {{- include "trefoil.agentPlacement" . }}
      # The agent runs as root because root owns the socket directory.
      securityContext: { runAsUser: 0, runAsGroup: 0, seccompProfile: { type: RuntimeDefault } }
      containers:
        - name: spire-agent
          image: {{ $agent.image | default (include "trefoil.image" .) | toYaml }}
          {{- include "trefoil.fields" (dict "imagePullPolicy" .Values.image.pullPolicy "indent" 10) }}
          command: [/opt/spire/bin/spire-agent, run]
          args: [-expandEnv, -config, /run/spire/config/agent.conf{{ if $handover }}, -handover{{ end }}]
          env:
            - { name: POD_NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
            - { name: RUNTIME_DIRECTORY, value: /var/lib/spire }
            {{- if .Values.image.plugins }}
            # External plugins need a writable directory for their sockets.
            - { name: TMPDIR, value: /var/lib/spire }
            {{- end }}
            {{- if and .Values.openshift (not (toJson $agent.extraEnv | contains "\"MY_NODE_NAME\"")) }}
            # On premises, OpenShift's kubelet listens only on the node's address.
            - { name: MY_NODE_NAME, valueFrom: { fieldRef: { fieldPath: status.hostIP } } }
            {{- end }}
            {{- with $agent.extraEnv }}{{ toYaml . | nindent 12 }}{{ end }}
          envFrom:
            {{- with $agent.extraEnvFrom }}{{ toYaml . | nindent 12 }}{{ end }}
            - { configMapRef: { name: trefoil-settings } }
          {{- if $handover }}
          # Two agents share the node's network during an upgrade. A declared port would keep the new pod from being
          # scheduled, and an HTTP probe would reach the old pod.
          {{- $check := "/opt/spire/bin/spire-agent, healthcheck, -verbose, -socketPath, /var/lib/spire/status.sock" }}
          livenessProbe:
            exec: { command: [{{ $check }}, -live] }
            initialDelaySeconds: 15
            periodSeconds: 30
            timeoutSeconds: 10
          readinessProbe:
            exec: { command: [{{ $check }}] }
            # Keeps the old agent until the new one has run for a while. With minReadySeconds instead, a surge rollout
            # can stall although the new pod is ready (observed with Kubernetes 1.34).
            initialDelaySeconds: 10
            periodSeconds: 10
            timeoutSeconds: 10
          {{- else }}
          ports:
            - { name: healthz, containerPort: {{ $agent.healthPort }} }
            {{- with $agent.metricsPort }}
            - { name: metrics, containerPort: {{ . }} }
            {{- end }}
          livenessProbe: { httpGet: { path: /live, port: healthz }, initialDelaySeconds: 15, periodSeconds: 30 }
          readinessProbe: { httpGet: { path: /ready, port: healthz }, periodSeconds: 10 }
          {{- end }}
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
          # The agent derives its quotas for workloads from the memory limit. A lower limit reduces them.
          {{- include "trefoil.fields" (dict "resources" $agent.resources "indent" 10) }}
          volumeMounts:
            - { name: config, mountPath: /run/spire/config, readOnly: true }
            - { name: bundle, mountPath: /run/spire/bundle, readOnly: true }
            - { name: token, mountPath: /var/run/secrets/tokens, readOnly: true }
            - { name: sockets, mountPath: /run/spire/agent-sockets }
            - { name: data, mountPath: /var/lib/spire }
            {{- with $agent.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
      volumes:
        - { name: config, configMap: { name: spire-agent } }
        # The servers publish the bootstrap bundle here. The pod starts only after they have done so.
        - { name: bundle, configMap: { name: spire-bundle, items: [{ key: {{ $bundle }}, path: {{ $bundle }} }] } }
        - name: token
          projected:
            sources:
              - serviceAccountToken: { path: spire-agent, audience: spire-server, expirationSeconds: 7200 }
        - { name: sockets, hostPath: { path: {{ $agent.socketDir }}, type: DirectoryOrCreate } }
        # Caches the SVIDs of the agent and its workloads, so that a restarted container can serve them while no
        # server is reachable. A new pod starts without a cache and attests again.
        - { name: data, emptyDir: { medium: Memory } }
        {{- with $agent.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
{{- end }}
