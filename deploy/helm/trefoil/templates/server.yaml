{{- if .Values.server.enabled }}
{{- $server := .Values.server }}
{{- $backup := .Values.backup }}
# Three servers tolerate one failure. A pod that is not ready does not block a node drain.
apiVersion: policy/v1
kind: PodDisruptionBudget
{{ include "trefoil.metadata" (dict "root" . "name" "trefoil") }}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector: { matchLabels: { app: trefoil } }
---
apiVersion: apps/v1
kind: StatefulSet
{{ include "trefoil.metadata" (dict "root" . "name" "trefoil" "labels" (dict "app" "trefoil")) }}
spec:
  serviceName: trefoil-members
  replicas: {{ $server.replicas }}
  # With OrderedReady, the cluster could not restart after a full outage: the first pod is not ready without a second.
  podManagementPolicy: Parallel
  # A rollout stops at a pod that fails soon after its start.
  minReadySeconds: 10
  selector: { matchLabels: { app: trefoil } }
  template:
    {{- include "trefoil.podMetadata" (dict "root" . "app" "trefoil" "values" $server
          "config" (include "trefoil.serverConfig" .)) | nindent 4 }}
    spec:
      serviceAccountName: spire-server
      # A pod normally exits after about 7 s. If the other pods need its vote, it keeps running for up to this long.
      terminationGracePeriodSeconds: 300
      {{- include "trefoil.fields" (dict "securityContext" $server.podSecurityContext "indent" 6) }}
      {{- $placed := deepCopy $server }}
      {{- if not $server.topologySpreadConstraints }}
      # Separate nodes are only preferred. A strict spread constraint accepts two pods on one node while another node is
      # drained, and later rejects the same placement, which strands a pod with a local volume.
      {{- /* A soft spread constraint would not do: beside the one for zones, it skips nodes without a zone. */}}
      {{- $key := "preferredDuringSchedulingIgnoredDuringExecution" }}
      {{- $term := dict "topologyKey" "kubernetes.io/hostname"
            "labelSelector" (dict "matchLabels" (dict "app" "trefoil")) }}
      {{- $terms := append (dig "affinity" "podAntiAffinity" $key list $server)
            (dict "weight" 100 "podAffinityTerm" $term) }}
      {{- $placed = mergeOverwrite $placed (dict "affinity" (dict "podAntiAffinity" (dict $key $terms))) }}
      {{- end }}
      {{- include "trefoil.placement" (list . $placed) }}
      topologySpreadConstraints:
        {{- with $server.topologySpreadConstraints }}
        {{- toYaml . | nindent 8 }}
        {{- else }}
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: { matchLabels: { app: trefoil } }
        {{- end }}
      containers:
        - name: spire-server
          image: {{ include "trefoil.image" . | toYaml }}
          {{- include "trefoil.fields" (dict "imagePullPolicy" .Values.image.pullPolicy "indent" 10) }}
          args: [-expandEnv, -config, /run/spire/config/server.conf]
          env:
            - { name: POD_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: POD_NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
            {{- with $server.extraEnv }}{{ toYaml . | nindent 12 }}{{ end }}
          envFrom:
            {{- /* The last source wins, so the user's sources cannot change the trust domain. */}}
            {{- with $server.extraEnvFrom }}{{ toYaml . | nindent 12 }}{{ end }}
            {{- with $backup.s3.existingSecret }}
            - { secretRef: { name: {{ quote . }} } }
            {{- end }}
            - { configMapRef: { name: trefoil-settings } }
          ports:
            - { name: grpc, containerPort: 8081 }
            - { name: members, containerPort: 8092 }
            - { name: healthz, containerPort: 8080 }
            - { name: metrics, containerPort: 9988 }
            {{- if .Values.federation.bundleEndpoint }}
            - { name: federation, containerPort: 8443 }
            {{- end }}
          # The health checks start only after the pod has joined the cluster. Allow ten minutes for that.
          startupProbe:
            httpGet: { path: /live, port: healthz }
            periodSeconds: 5
            failureThreshold: 120
            terminationGracePeriodSeconds: 30
          livenessProbe:
            httpGet: { path: /live, port: healthz }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
            # A hung server does not react to SIGTERM. Do not wait for the pod's long grace period to restart it.
            terminationGracePeriodSeconds: 30
          # A stopping server fails /ready for 5 s before it closes its port. The probe must notice within that time.
          readinessProbe:
            httpGet: { path: /ready, port: healthz }
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 1
          {{- include "trefoil.fields" (dict "resources" $server.resources "indent" 10) }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /run/spire/data }
            - { name: config, mountPath: /run/spire/config, readOnly: true }
            - { name: token, mountPath: /var/run/secrets/tokens, readOnly: true }
            - { name: tmp, mountPath: /tmp } # Holds the local API socket, which the CLI uses.
            {{- if $backup.volume.enabled }}
            - { name: backups, mountPath: /var/backups/trefoil }
            {{- end }}
            {{- if .Values.upstreamAuthority.existingSecret }}
            - { name: upstream, mountPath: /var/lib/trefoil-upstream, readOnly: true }
            {{- end }}
            {{- with $server.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
      volumes:
        - { name: config, configMap: { name: trefoil-config } }
        - { name: tmp, emptyDir: {} }
        - name: token # The token with which a pod joins the cluster.
          projected:
            sources:
              - serviceAccountToken: { path: trefoil, audience: trefoil-members, expirationSeconds: 600 }
        {{- if $backup.volume.enabled }}
        - name: backups
          persistentVolumeClaim: { claimName: {{ $backup.volume.existingClaim | default "trefoil-backups" | quote }} }
        {{- end }}
        {{- with .Values.upstreamAuthority.existingSecret }}
        - { name: upstream, secret: { secretName: {{ quote . }}, defaultMode: 288 } } # Mode 0440.
        {{- end }}
        {{- with $server.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
  {{- /* The template is immutable, so it gets none of the labels and annotations that an upgrade can change. */}}
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [{{ $server.storage.accessMode }}] # Two pods that shared a volume would run as the same member.
        resources: { requests: { storage: {{ $server.storage.size }} } }
        {{- include "trefoil.fields" (dict "storageClassName" $server.storage.storageClass "indent" 8) }}
{{- end }}
