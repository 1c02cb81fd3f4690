{{- /* The chart's part of server.conf. The server replaces each $NAME with an environment variable. */ -}}
{{- $cluster := include "trefoil.clusterName" . | quote -}}
server:
  trust_domain: $TRUST_DOMAIN
  data_dir: /run/spire/data
  bind_address: 0.0.0.0
  bind_port: "8081"
  log_level: INFO
  {{- if .Values.initialEntries }}
  initial_entries: /run/spire/config/{{ include "trefoil.initialEntriesFile" . }}
  {{- end }}
  {{- if .Values.federation.bundleEndpoint }}
  federation:
    bundle_endpoint:
      address: 0.0.0.0
      port: 8443
      {{- if or (include "trefoil.webPort" .)
                (not (dig "server" "federation" "bundle_endpoint" "profile" "" .Values.server.config)) }}
      profile: { https_spiffe: {} }
      {{- end }}
  {{- end }}

cluster:
  name: $POD_NAME
  bind_address: 0.0.0.0
  bind_port: 8092 # Not 8082, which spire-controller-manager uses if it runs in the same pod.
  advertise: $POD_NAME.trefoil-members.$POD_NAMESPACE.svc:8092
  api_advertise: $POD_NAME.trefoil-members.$POD_NAMESPACE.svc:8081
  known_members: # Independent of the number of replicas, so that scaling restarts no pod.
    - trefoil-0.trefoil-members.$POD_NAMESPACE.svc:8092
    - trefoil-1.trefoil-members.$POD_NAMESPACE.svc:8092
    - trefoil-2.trefoil-members.$POD_NAMESPACE.svc:8092
  kubernetes: { object: trefoil }

plugins:
  {{- if not (omit (dig "plugins" "KeyManager" dict .Values.server.config) "disk") }}
  KeyManager:
    disk:
      plugin_data: { keys_path: /run/spire/data/keys.json }
  {{- end }}
  NodeAttestor:
    k8s_psat:
      plugin_data:
        clusters:
          {{ $cluster }}:
            service_account_allow_list: ["$POD_NAMESPACE:spire-agent"]
  # Publishes the bootstrap bundle, with which new agents verify the servers.
  BundlePublisher:
    k8s_configmap:
      plugin_data:
        clusters:
          {{ $cluster }}:
            namespace: $POD_NAMESPACE
            configmap_name: spire-bundle
            configmap_key: bundle.spiffe
            format: spiffe
  {{- if .Values.upstreamAuthority.existingSecret }}
  UpstreamAuthority:
    disk:
      plugin_data:
        cert_file_path: /var/lib/trefoil-upstream/ca.crt
        key_file_path: /var/lib/trefoil-upstream/ca.key
        bundle_file_path: /var/lib/trefoil-upstream/root.crt
  {{- end }}

{{- if .Values.server.registrar }}
registrar:
  kubernetes:
    {{- with .Values.identityNamespaces }}
    identity_namespaces: {{ toJson . }}
    {{- end }}
    clusters:
      {{ $cluster }}: {}
{{- end }}

{{- if (.Values.podCertificates).namespaces }}
pod_certificates:
  signer_name: {{ include "trefoil.signerName" . | quote }}
  federated_bundles: {{ .Values.podCertificates.federatedBundles | default list | toJson }}
  clusters:
    {{ $cluster }}: { namespaces: {{ toJson .Values.podCertificates.namespaces }} }
{{- end }}

health_checks: { listener_enabled: true, bind_address: 0.0.0.0, bind_port: "8080" }

telemetry:
  Prometheus: { host: 0.0.0.0, port: 9988 }
