{{- /* The chart's part of agent.conf. The agent replaces each $NAME with an environment variable. */ -}}
{{- $external := .Values.agent.externalServer -}}
agent:
  trust_domain: $TRUST_DOMAIN
  server_address: {{ $external.address | default "spire-server.$POD_NAMESPACE.svc" | quote }}
  server_port: {{ ternary 443 $external.port .Values.server.enabled | quote }}
  data_dir: /var/lib/spire
  socket_path: /run/spire/agent-sockets/socket # Istio requires the file name "socket".
  trust_bundle_path: /run/spire/bundle/bundle.{{ include "trefoil.bundleFormat" . }}
  trust_bundle_format: {{ include "trefoil.bundleFormat" . }}
  rebootstrap_mode: always # Reload trust_bundle_path if the cached bundle no longer verifies the server.
  log_level: INFO

plugins:
  {{- if not (omit (dig "plugins" "KeyManager" dict .Values.agent.config) "disk") }}
  KeyManager:
    disk:
      plugin_data: { directory: /var/lib/spire } # An in-memory volume.
  {{- end }}
  {{- if not (omit (dig "plugins" "NodeAttestor" dict .Values.agent.config) "k8s_psat") }}
  NodeAttestor:
    k8s_psat:
      plugin_data: { cluster: {{ include "trefoil.clusterName" . | quote }} }
  {{- end }}
  WorkloadAttestor:
    k8s:
      # Most kubelets have a self-signed certificate. The connection does not leave this machine.
      plugin_data: { skip_kubelet_verification: true }

health_checks: { listener_enabled: true, bind_address: 0.0.0.0, bind_port: {{ quote .Values.agent.healthPort }} }

{{- with .Values.agent.metricsPort }}
telemetry:
  Prometheus: { host: 0.0.0.0, port: {{ . }} }
{{- end }}
