# The SPIFFE CSI driver. It mounts the agent's socket in pods, so that they need no hostPath volume.
apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata:
  name: csi.spiffe.io
  # On OpenShift, allow the volume in pods of every security profile.
  labels: { security.openshift.io/csi-ephemeral-volume-profile: restricted }
spec:
  attachRequired: false
  podInfoOnMount: true
  fsGroupPolicy: None
  volumeLifecycleModes: [Ephemeral]
---
apiVersion: apps/v1
kind: DaemonSet
metadata: { name: spiffe-csi-driver, namespace: spire, labels: { app: spiffe-csi-driver } }
spec:
  selector: { matchLabels: { app: spiffe-csi-driver } }
  template:
    metadata: { labels: { app: spiffe-csi-driver } }
    spec:
      automountServiceAccountToken: false
      tolerations: [{ operator: Exists }]
      containers:
        - name: spiffe-csi-driver
          image: ghcr.io/spiffe/spiffe-csi-driver:0.2.12
          args: [-workload-api-socket-dir, /agent-sockets, -csi-socket-path, /plugin/csi.sock]
          env:
            - { name: MY_NODE_NAME, valueFrom: { fieldRef: { fieldPath: spec.nodeName } } }
          securityContext: { privileged: true } # Required to mount volumes in other pods.
          resources:
            requests: { cpu: 10m, memory: 32Mi }
          volumeMounts:
            - { name: sockets, mountPath: /agent-sockets, readOnly: true }
            - { name: plugin, mountPath: /plugin }
            - { name: pods, mountPath: /var/lib/kubelet/pods, mountPropagation: Bidirectional }
        - name: node-driver-registrar # Registers the driver with the kubelet.
          image: registry.k8s.io/sig-storage/csi-node-driver-registrar:v2.15.0
          args: [-csi-address, /plugin/csi.sock, -kubelet-registration-path, /var/lib/kubelet/plugins/csi.spiffe.io/csi.sock]
          resources:
            requests: { cpu: 10m, memory: 32Mi }
          volumeMounts:
            - { name: plugin, mountPath: /plugin }
            - { name: registration, mountPath: /registration }
      volumes:
        - { name: sockets, hostPath: { path: /run/spire/agent-sockets, type: DirectoryOrCreate } }
        - { name: plugin, hostPath: { path: /var/lib/kubelet/plugins/csi.spiffe.io, type: DirectoryOrCreate } }
        - { name: pods, hostPath: { path: /var/lib/kubelet/pods, type: Directory } }
        - { name: registration, hostPath: { path: /var/lib/kubelet/plugins_registry, type: Directory } }
