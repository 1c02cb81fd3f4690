{{- if and .Values.agent.enabled .Values.csiDriver.enabled }}
{{- $csi := .Values.csiDriver }}
{{- $kubelet := clean $csi.kubeletPath }}
# On OpenShift, the label allows the volume in pods of every security profile.
apiVersion: storage.k8s.io/v1
kind: CSIDriver
{{ include "trefoil.metadata" (dict "root" . "name" (toYaml $csi.name) "global" true
     "labels" (dict "security.openshift.io/csi-ephemeral-volume-profile" "restricted")) }}
spec:
  attachRequired: false
  podInfoOnMount: true
  fsGroupPolicy: None
  volumeLifecycleModes: [Ephemeral]
---
apiVersion: apps/v1
kind: DaemonSet
{{ include "trefoil.metadata" (dict "root" . "name" "spiffe-csi-driver" "labels" (dict "app" "spiffe-csi-driver")) }}
spec:
  selector: { matchLabels: { app: spiffe-csi-driver } }
  minReadySeconds: 10
  template:
    {{- include "trefoil.podMetadata" (dict "root" . "app" "spiffe-csi-driver") | nindent 4 }}
    spec:
      automountServiceAccountToken: false
      {{- include "trefoil.agentPlacement" . }}
      {{- if .Values.openshift }}
      serviceAccountName: spiffe-csi-driver
      {{- end }}
      {{- with $csi.selinuxImage }}
      initContainers:
        - name: relabel-sockets
          image: {{ toYaml . }}
          command: [chcon, -R, -t, container_file_t, /agent-sockets]
          securityContext: { privileged: true, runAsUser: 0 }
          {{- include "trefoil.fields" (dict "resources" $csi.resources "indent" 10) }}
          volumeMounts:
            - { name: sockets, mountPath: /agent-sockets }
      {{- end }}
      containers:
        - name: spiffe-csi-driver
          image: {{ toYaml $csi.image }}
          args:
            - -plugin-name={{ $csi.name }}
            - -workload-api-socket-dir=/agent-sockets
            - -csi-socket-path=/plugin/csi.sock
          env:
            - { name: MY_NODE_NAME, valueFrom: { fieldRef: { fieldPath: spec.nodeName } } }
          securityContext: { privileged: true } # Required to mount volumes in other pods.
          {{- include "trefoil.fields" (dict "resources" $csi.resources "indent" 10) }}
          volumeMounts:
            - { name: sockets, mountPath: /agent-sockets, readOnly: true }
            - { name: plugin, mountPath: /plugin }
            - { name: pods, mountPath: {{ $kubelet }}/pods, mountPropagation: Bidirectional }
        - name: node-driver-registrar # Registers the driver with the kubelet.
          image: {{ toYaml $csi.registrarImage }}
          args:
            - -csi-address=/plugin/csi.sock
            - -kubelet-registration-path={{ $kubelet }}/plugins/{{ $csi.name }}/csi.sock
            - -http-endpoint=:9809
          # Fails if the registration socket is gone. The driver itself has no health endpoint.
          livenessProbe: { httpGet: { path: /healthz, port: 9809 }, initialDelaySeconds: 30, timeoutSeconds: 10 }
          readinessProbe: { httpGet: { path: /healthz, port: 9809 }, timeoutSeconds: 10 }
          {{- include "trefoil.fields" (dict "resources" $csi.resources "indent" 10) }}
          volumeMounts:
            - { name: plugin, mountPath: /plugin }
            - { name: registration, mountPath: /registration }
      volumes:
        - { name: sockets, hostPath: { path: {{ .Values.agent.socketDir }}, type: DirectoryOrCreate } }
        - { name: plugin, hostPath: { path: {{ $kubelet }}/plugins/{{ $csi.name }}, type: DirectoryOrCreate } }
        - { name: pods, hostPath: { path: {{ $kubelet }}/pods, type: Directory } }
        - { name: registration, hostPath: { path: {{ $kubelet }}/plugins_registry, type: Directory } }
{{- end }}
