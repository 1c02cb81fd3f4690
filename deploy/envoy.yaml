# Envoy as a sidecar of service-a. It forwards requests from 127.0.0.1:10000 to service-b over mutual TLS.
# The agent provides the certificate, the key and the trust bundle over SDS, and renews them without a restart.
# If you adapt this file, keep transport_api_version and the cluster spire-agent. See docs/use/integrations.md.
node: { id: service-a, cluster: example }
static_resources:
  listeners:
    - name: to-service-b
      address: { socket_address: { address: 127.0.0.1, port_value: 10000 } }
      filter_chains:
        - filters:
            - name: http
              typed_config:
                "@type": type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager
                stat_prefix: to-service-b
                http_filters:
                  - name: router
                    typed_config: { "@type": type.googleapis.com/envoy.extensions.filters.http.router.v3.Router }
                route_config:
                  virtual_hosts:
                    - { name: all, domains: ["*"], routes: [{ match: { prefix: / }, route: { cluster: service-b } }] }
  clusters:
    - name: service-b
      type: STRICT_DNS
      load_assignment:
        cluster_name: service-b
        endpoints: [{ lb_endpoints: [{ endpoint: { address: { socket_address: { address: service-b, port_value: 8443 } } } }] }]
      transport_socket:
        name: tls
        typed_config:
          "@type": type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.UpstreamTlsContext
          common_tls_context:
            tls_certificate_sds_secret_configs:
              - name: spiffe://example.org/service-a            # The SPIFFE ID of this workload.
                sds_config: &agent
                  resource_api_version: V3
                  api_config_source:
                    api_type: GRPC
                    transport_api_version: V3
                    grpc_services: [{ envoy_grpc: { cluster_name: spire-agent } }]
            combined_validation_context:
              # The expected server. Without this match, Envoy accepts any workload of the trust domain.
              default_validation_context:
                match_typed_subject_alt_names: [{ san_type: URI, matcher: { exact: spiffe://example.org/service-b } }]
              validation_context_sds_secret_config:
                name: spiffe://example.org                      # The local trust bundle. "ALL" adds federated bundles.
                sds_config: *agent
    - name: spire-agent
      connect_timeout: 1s
      typed_extension_protocol_options:
        envoy.extensions.upstreams.http.v3.HttpProtocolOptions:
          "@type": type.googleapis.com/envoy.extensions.upstreams.http.v3.HttpProtocolOptions
          explicit_http_config: { http2_protocol_options: {} }
      load_assignment:
        cluster_name: spire-agent
        endpoints: [{ lb_endpoints: [{ endpoint: { address: { pipe: { path: /run/spire/sockets/agent.sock } } } }] }]
