/* SPDX-License-Identifier: Apache-2.0 */
/* Every key of the configuration but those of plugins: where its value goes, what it is when it is not given, and what it is for.
 * The decoder, the check for unknown keys, the lines about keys without effect and config_each_option come from here.
 */
#include "config/config_raw.h"
#include "config/oidc.h"

#include "config/unsupported.h"

#include <stdio.h>
#include <string.h>

enum {
	ORDER_TOP,
	ORDER_SERVER,
	ORDER_CA_SUBJECT,
	ORDER_RATELIMIT,
	ORDER_ENDPOINT,
	ORDER_ACME,
	ORDER_PROMETHEUS,
	ORDER_DOG_STATSD,
	ORDER_STATSD,
	ORDER_M3,
	ORDER_IN_MEM,
	ORDER_HEALTH,
	ORDER_CLUSTER,
	ORDER_AUTOPILOT,
	ORDER_NAMING,
	ORDER_HISTORY
};

static const struct option ca_subject_options[] = {
	OPT(STRINGS, raw_ca_subject, country, "country", NULL, "Country (C) values in the subject of CA certificates"),
	OPT(STRINGS, raw_ca_subject, organization, "organization", NULL,
	    "Organization (O) values in the subject of CA certificates"),
	OPT(STRING, raw_ca_subject, common_name, "common_name", NULL,
	    "Common name (CN) in the subject of CA certificates"),
	END,
};
static const struct section section_ca_subject = { "ca_subject", ORDER_CA_SUBJECT, sizeof(struct raw_ca_subject),
						   ca_subject_options };

static const struct option ratelimit_options[] = {
	OPT(BOOL, raw_ratelimit, attestation, "attestation", "true",
	    "Limit successful node attestations to 1 per second for each client IP address. Failed attempts have "
	    "separate, higher limits"),
	OPT(BOOL, raw_ratelimit, signing, "signing", "true",
	    "Limit X509-SVID and JWT-SVID signing to 500 per second for each caller's SPIFFE ID"),
	END,
};
static const struct section section_ratelimit = { "ratelimit", ORDER_RATELIMIT, sizeof(struct raw_ratelimit),
						  ratelimit_options };

static const struct option acme_options[] = {
	OPT(STRING, raw_acme, directory_url, "directory_url", "https://acme-v02.api.letsencrypt.org/directory",
	    "Directory URL of the ACME server. Change it to use a CA other than Let's Encrypt"),
	OPT(STRING, raw_acme, domain_name, "domain_name", NULL, "DNS name to request the certificate for. Required"),
	OPT(STRING, raw_acme, email, "email", NULL, "Contact email address of the ACME account. Required"),
	OPT(BOOL, raw_acme, tos_accepted, "tos_accepted", "false",
	    "Accept the ACME server's terms of service. Must be true if the ACME server has terms"),
	END,
};
static const struct section section_endpoint_acme = { "bundle endpoint ACME", ORDER_ACME, sizeof(struct raw_acme),
						      acme_options };
static const struct section section_acme = { NULL, 0, sizeof(struct raw_acme), acme_options };

static const struct option serving_cert_file_options[] = {
	OPT(STRING, raw_serving_cert_file, cert_file_path, "cert_file_path", NULL,
	    "PEM file with the certificate and its chain. Required"),
	OPT(STRING, raw_serving_cert_file, key_file_path, "key_file_path", NULL,
	    "PEM file with the private key. Required"),
	OPT(STRING, raw_serving_cert_file, file_sync_interval, "file_sync_interval", "1h",
	    "How often the server reloads the two files"),
	END,
};
static const struct section section_serving_cert_file = { NULL, 0, sizeof(struct raw_serving_cert_file),
							  serving_cert_file_options };

#define PROFILE_PORT_HELP "TCP port of this profile. Default: `port` of `bundle_endpoint`. Applies only there"

static const struct option web_options[] = {
	OPT(INT, raw_web_profile, port, "port", NULL, PROFILE_PORT_HELP),
	BLOCK(BLOCK, raw_web_profile, acme, "acme", &section_acme,
	      "Get the certificate from an ACME server. Applies only in `bundle_endpoint`"),
	BLOCK(BLOCK, raw_web_profile, serving_cert_file, "serving_cert_file", &section_serving_cert_file,
	      "Read the certificate from files. Applies only in `bundle_endpoint`, and only without `acme`"),
	END,
};
static const struct section section_web = { NULL, 0, sizeof(struct raw_web_profile), web_options };

static const struct option spiffe_options[] = {
	OPT(INT, raw_spiffe_profile, port, "port", NULL, PROFILE_PORT_HELP),
	OPT(STRING, raw_spiffe_profile, endpoint_spiffe_id, "endpoint_spiffe_id", NULL,
	    "SPIFFE ID that the remote bundle endpoint must present. Required in `federates_with`; unused in "
	    "`bundle_endpoint`"),
	END,
};
static const struct section section_spiffe = { NULL, 0, sizeof(struct raw_spiffe_profile), spiffe_options };

static const struct option profile_options[] = {
	BLOCK(BLOCK, raw_profile, https_web, "https_web", &section_web,
	      "The endpoint authenticates with a Web PKI certificate"),
	BLOCK(BLOCK, raw_profile, https_spiffe, "https_spiffe", &section_spiffe,
	      "The endpoint authenticates with an X509-SVID"),
	END,
};
const struct section section_profile = { NULL, 0, sizeof(struct raw_profile), profile_options };

static const struct option endpoint_options[] = {
	RESTRICTION(STRING, raw_bundle_endpoint, address, "address", NULL,
		    "the bundle endpoint listens on all interfaces",
		    "IP address to listen on. Default, and for a value that is not an IP address: all interfaces"),
	OPT(INT, raw_bundle_endpoint, port, "port", NULL, "TCP port to listen on, for a profile that sets none"),
	OPT(STRING, raw_bundle_endpoint, refresh_hint, "refresh_hint", "5m",
	    "How often other trust domains should poll the bundle (its `spiffe_refresh_hint`). The server warns "
	    "about values below 1m, and of 24h or more"),
	OPT(BOOL, raw_bundle_endpoint, oidc_discovery, "oidc_discovery", "false",
	    "Also serve the OpenID Connect discovery document and the JWT keys, so that OIDC clients can verify "
	    "JWT-SVIDs. `jwt_issuer` must be the https URL of this endpoint. See docs/use/integrations.md"),
	BLOCK(BLOCK, raw_bundle_endpoint, acme, "acme", &section_endpoint_acme,
	      "Deprecated: use `acme` in `profile \"https_web\"`"),
	BLOCK(NODE, raw_bundle_endpoint, profile, "profile", &section_profile,
	      "How the endpoint authenticates itself: `profile \"https_web\" { ... }` or `profile \"https_spiffe\" "
	      "{}`. It can serve both on different ports. Default: https_spiffe, with a warning"),
	END,
};
static const struct section section_endpoint = { "bundle endpoint", ORDER_ENDPOINT, sizeof(struct raw_bundle_endpoint),
						 endpoint_options };

static const struct option federates_with_options[] = {
	OPT(STRING, raw_federates_with, bundle_endpoint_url, "bundle_endpoint_url", NULL,
	    "https URL of the remote bundle endpoint. Required"),
	BLOCK(NODE, raw_federates_with, bundle_endpoint_profile, "bundle_endpoint_profile", &section_profile,
	      "How to authenticate the remote endpoint: `bundle_endpoint_profile \"https_web\" {}` or "
	      "`bundle_endpoint_profile \"https_spiffe\" { ... }`. Required"),
	OPT(STRING, raw_federates_with, bootstrap_bundle_path, "bootstrap_bundle_path", NULL,
	    "File with the bundle that authenticates the endpoint while no bundle of this trust domain is stored. "
	    "Needs `https_spiffe`, and an `endpoint_spiffe_id` in this trust domain (SPIRE 1.16)"),
	OPT(STRING, raw_federates_with, bootstrap_bundle_format, "bootstrap_bundle_format", NULL,
	    "Format of that file: `pem` or `spiffe`. Default: pem (SPIRE 1.16)"),
	OPT(BOOL, raw_federates_with, follow_redirects, "follow_redirects", NULL,
	    "Follow this endpoint's redirects to other hosts and ports. Default: `follow_redirects` of the "
	    "`federation` block"),
	END,
};
static const struct section section_federates_with = { NULL, 0, sizeof(struct raw_federates_with),
						       federates_with_options };

static const struct option federation_options[] = {
	BLOCK(BLOCK, raw_federation, bundle_endpoint, "bundle_endpoint", &section_endpoint,
	      "Serve the local trust bundle to other trust domains"),
	BLOCK(LABELLED, raw_federation, federates_with, "federates_with", &section_federates_with,
	      "Fetch the bundle of another trust domain and keep it current. The label is the name of that trust "
	      "domain"),
	OPT(BOOL, raw_federation, follow_redirects, "follow_redirects", NULL,
	    "Follow the redirects of remote bundle endpoints to other hosts and ports. Off by default, because a "
	    "remote endpoint could redirect the server into your internal network"),
	END,
};
static const struct section section_federation = { NULL, 0, sizeof(struct raw_federation), federation_options };

static const struct option experimental_options[] = {
	UNSUPPORTED(STRING, raw_experimental, cache_reload_interval, "cache_reload_interval", NULL),
	UNSUPPORTED(STRING, raw_experimental, full_cache_reload_interval, "full_cache_reload_interval", NULL),
	UNSUPPORTED(STRING, raw_experimental, prune_events_older_than, "prune_events_older_than", NULL),
	UNSUPPORTED(STRING, raw_experimental, event_timeout, "event_timeout", NULL),
	UNSUPPORTED(STRING, raw_experimental, sql_transaction_timeout, "sql_transaction_timeout", NULL),
	OPT(BOOL, raw_experimental, require_pq_kem, "require_pq_kem", "false",
	    "Require a post-quantum TLS key exchange on the API port, the bundle endpoint and the metrics endpoint. "
	    "Needs OpenSSL 3.5 or later"),
	OPT(BOOL, raw_experimental, agent_spiffe_id_as_selector, "agent_spiffe_id_as_selector", "false",
	    "Give each agent the selector `spiffe_id:ID` when it attests, so that a node alias can select a single "
	    "agent (SPIRE 1.15)"),
	OPT(BOOL, raw_experimental, allow_nonconforming_agent_ids, "allow_nonconforming_agent_ids", "true",
	    "Accept an agent ID outside `/spire/agent/ATTESTOR`, as SPIRE 1.15 does. From SPIRE 1.16 on, the default "
	    "is false"),
	UNSUPPORTED(STRINGS, raw_experimental, feature_flags, "feature_flags", NULL),
	OPT(STRING, raw_experimental, named_pipe_name, "named_pipe_name", NULL,
	    "Named pipe of the local API on Windows. Setting it is an error; use `socket_path`"),
	END,
};
static const struct section section_experimental = { NULL, 0, sizeof(struct raw_experimental), experimental_options };

static const struct option server_options[] = {
	OPT(STRING, raw_server, trust_domain, "trust_domain", NULL,
	    "Name of the trust domain, such as `example.org`. Required. It cannot be changed after the first start"),
	OPT(STRING, raw_server, data_dir, "data_dir", NULL,
	    "Directory for the state database, the Raft log and the node's identity. Required. Only one process can "
	    "use it at a time"),
	OPT(STRING, raw_server, initial_entries, "initial_entries", NULL,
	    "File or folder with entries that are created once, as the set `initial`, by the node that creates the "
	    "state. See docs/use/apply.md"),
	RESTRICTION(STRING, raw_server, bind_address, "bind_address", "0.0.0.0", "the API listens on all interfaces",
		    "IP address or DNS name on which the API listens for agents and remote administrators"),
	OPT(INT, raw_server, bind_port, "bind_port", "8081", "TCP port of the API"),
	OPT(STRING, raw_server, socket_path, "socket_path", "/tmp/spire-server/private/api.sock",
	    "Unix socket of the local API, which the CLI uses. Anyone who can connect to it is an administrator"),
	OPT(STRING, raw_server, plugin_dir, "plugin_dir", NULL,
	    "Directory with the binaries of SPIRE plugins that are not built in, as `TYPE/NAME`. Default: "
	    "`../lib/" NAME "/plugins`, relative to the server binary. See docs/use/plugins.md"),
	OPT(STRINGS, raw_server, admin_ids, "admin_ids", NULL,
	    "SPIFFE IDs that have admin rights on the API port without an admin entry. The cluster commands need "
	    "`cluster.admin_ids`. See docs/operate/access-control.md"),
	OPT(STRING, raw_server, agent_ttl, "agent_ttl", NULL,
	    "Lifetime of agent X509-SVIDs. A longer lifetime lets agents survive a longer outage of the servers. "
	    "Default: `default_x509_svid_ttl`, or 4 hours in a file from `init` or `join`"),
	OPT(STRING, raw_server, max_absence, "max_absence", "2160h",
	    "How long after the expiry of its SVID or its trust bundle a `" NAME
	    "-agent` or a Trefoil partner can return "
	    "automatically. `0` turns this off. See docs/incidents/agents-after-outage.md"),
	OPT(STRING, raw_server, default_x509_svid_ttl, "default_x509_svid_ttl", "1h",
	    "Lifetime of X509-SVIDs whose entry sets no TTL. Use at most one sixth of `ca_ttl`, and at most "
	    "7 days; "
	    "otherwise some SVIDs get a shorter lifetime"),
	OPT(STRING, raw_server, default_jwt_svid_ttl, "default_jwt_svid_ttl", "5m",
	    "Lifetime of JWT-SVIDs whose entry sets no TTL. The same limit applies as for `default_x509_svid_ttl`"),
	OPT(STRING, raw_server, ca_ttl, "ca_ttl", "24h",
	    "Lifetime of CA certificates and JWT keys. It also limits how long a backup stays usable. See "
	    "docs/operate/ca-rotation.md and docs/operate/backup-restore.md"),
	OPT(STRING, raw_server, ca_key_type, "ca_key_type", NULL,
	    "Key type of new CAs: `rsa-2048`, `rsa-4096`, `ec-p256` or `ec-p384`. Default: the type of the current CA, "
	    "or `ec-p256` in a new trust domain"),
	OPT(STRING, raw_server, jwt_key_type, "jwt_key_type", NULL,
	    "Key type of new JWT keys, with the same values as `ca_key_type`. Default: `ca_key_type` if that is set, "
	    "and otherwise the type of the current JWT key"),
	BLOCK(BLOCK, raw_server, ca_subject, "ca_subject", &section_ca_subject,
	      "Subject of CA certificates. Default: `C=US, O=SPIFFE`"),
	OPT(STRING, raw_server, jwt_issuer, "jwt_issuer", NULL,
	    "Value of the `iss` claim in JWT-SVIDs. Set it for OIDC clients. Default: no `iss` claim"),
	OPT(BOOL, raw_server, disable_jwt_svids, "disable_jwt_svids", "false",
	    "Do not issue JWT-SVIDs or create JWT keys. Use the same value on all nodes (SPIRE 1.14)"),
	OPT(BOOL, raw_server, audit_log_enabled, "audit_log_enabled", "false",
	    "Log an audit record for each API call, regardless of `log_level`. See docs/operate/audit-log.md"),
	OPT(BOOL, raw_server, audit_log_exclude_agent_sync, "audit_log_exclude_agent_sync", "false",
	    "Omit the audit records of successful calls that fetch one bundle or an agent's entries (SPIRE 1.16)"),
	OPT(BOOL, raw_server, audit_log_chain, "audit_log_chain", "false",
	    "Link the audit records in a hash chain, so that `" NAME " logger verify` detects changed and deleted "
	    "records. Needs `audit_log_enabled`"),
	OPT(BOOL, raw_server, confinement, "confinement", "true",
	    "Restrict the server with Landlock and seccomp. See docs/reference/confinement.md"),
	OPT(BOOL, raw_server, key_process, "key_process", "true",
	    "Keep the keys of KeyManagers `disk` and `memory` and of UpstreamAuthority `disk` in a separate process"),
	OPT(STRINGS, raw_server, abandon_authorities, "abandon_authorities", NULL,
	    "IDs of authorities whose keys are lost. The server replaces them instead of refusing to start"),
	OPT(STRING, raw_server, log_level, "log_level", "INFO",
	    "Lowest severity to log: `panic`, `fatal`, `error`, `warn`, `info`, `debug` or `trace`"),
	OPT(STRING, raw_server, log_format, "log_format", NULL,
	    "Log format: `text` or `json`. Default: text, with timestamps in seconds instead of nanoseconds"),
	OPT(STRING, raw_server, log_file, "log_file", NULL, "File to append the log to. Default: standard output"),
	BLOCK(BLOCK, raw_server, log_rotation, "log_file_rotation", &section_log_rotation,
	      "Rotate `log_file` by size, and on `SIGUSR2`. See docs/operate/service.md (SPIRE 1.16)"),
	BLOCK(BLOCK, raw_server, ratelimit, "ratelimit", &section_ratelimit,
	      "Rate limits for each client. Agents behind a load balancer or NAT share the attestation rate of one "
	      "address; for them, set `proxy_protocol_trusted_cidrs` or turn that limit off"),
	OPT(STRINGS, raw_server, proxy_protocol_trusted_cidrs, "proxy_protocol_trusted_cidrs", NULL,
	    "Networks of load balancers that send a PROXY protocol header, such as `10.0.0.0/8`. The server takes "
	    "the client's address from that header (SPIRE 1.15)"),
	OPT(STRING, raw_server, prune_attested_nodes_expired_for, "prune_attested_nodes_expired_for", NULL,
	    "Delete the records of agents whose SVID has been expired for this duration. Set it if machines are "
	    "often replaced. Default: never delete"),
	OPT(INT, raw_server, prune_attested_nodes_batch_size, "prune_attested_nodes_batch_size", "1000",
	    "Maximum number of expired agents to delete in one batch (SPIRE 1.14)"),
	OPT(BOOL, raw_server, prune_tofu_nodes, "prune_tofu_nodes", "false",
	    "Also delete expired agents that cannot re-attest (trust on first use), such as agents that used a join "
	    "token. Needs `prune_attested_nodes_expired_for`"),
	UNSUPPORTED(STRING, raw_server, max_attested_node_info_staleness, "max_attested_node_info_staleness", NULL),
	BLOCK(BLOCK, raw_server, tls, "tls_config", &section_tls,
	      "Restrict TLS on the API port, the bundle endpoint and the metrics endpoint. It does not apply to the "
	      "peer port or to outgoing connections (SPIRE 1.16)"),
	BLOCK(BLOCK, raw_server, federation, "federation", &section_federation,
	      "Federation with other trust domains. See docs/use/federation.md"),
	BLOCK(BLOCK, raw_server, experimental, "experimental", &section_experimental,
	      "Settings that a later release may change"),
	END,
};
static const struct section section_server = { "server", ORDER_SERVER, sizeof(struct raw_server), server_options };

static const struct option health_options[] = {
	OPT(BOOL, raw_health_checks, listener_enabled, "listener_enabled", "false",
	    "Serve the liveness and readiness checks over HTTP"),
	OPT(STRING, raw_health_checks, bind_address, "bind_address", "localhost",
	    "Address to listen on. Use `0.0.0.0` if a load balancer or the kubelet runs the checks"),
	OPT(STRING, raw_health_checks, bind_port, "bind_port", "80", "TCP port to listen on"),
	OPT(STRING, raw_health_checks, live_path, "live_path", "/live", "URL path of the liveness check"),
	OPT(STRING, raw_health_checks, ready_path, "ready_path", "/ready", "URL path of the readiness check"),
	END,
};
const struct section section_health = { "health check", ORDER_HEALTH, sizeof(struct raw_health_checks),
					       health_options };

static const struct option prometheus_tls_options[] = {
	OPT(STRING, raw_prometheus_tls, cert_file, "cert_file", NULL,
	    "PEM file with the endpoint's certificate and its chain. Required unless `use_spire_svid` is true"),
	OPT(STRING, raw_prometheus_tls, key_file, "key_file", NULL, "PEM file with the private key for `cert_file`"),
	OPT(BOOL, raw_prometheus_tls, use_spire_svid, "use_spire_svid", "false",
	    "Present the server's or agent's own X509-SVID instead of `cert_file` and `key_file`"),
	RESTRICTION(STRING, raw_prometheus_tls, client_ca_file, "client_ca_file", NULL,
		    "any client can read the metrics",
		    "PEM file with CA certificates. Clients must present a certificate from one of these CAs"),
	RESTRICTION(STRINGS, raw_prometheus_tls, authorized_spiffe_ids, "authorized_spiffe_ids", NULL,
		    "any client can read the metrics",
		    "Clients must present an X509-SVID with one of these SPIFFE IDs. Cannot be combined with "
		    "`client_ca_file`"),
	END,
};
static const struct section section_prometheus_tls = { "Prometheus TLS", ORDER_PROMETHEUS, sizeof(struct raw_prometheus_tls),
						       prometheus_tls_options };

static const struct option prometheus_options[] = {
	OPT(STRING, raw_prometheus, host, "host", "localhost",
	    "Address to listen on. Use `0.0.0.0` if Prometheus runs on another machine"),
	OPT(INT, raw_prometheus, port, "port", NULL, "TCP port to listen on"),
	BLOCK(BLOCK, raw_prometheus, tls, "tls", &section_prometheus_tls, "Serve the metrics over TLS (SPIRE 1.15)"),
	END,
};
static const struct section section_prometheus = { "Prometheus", ORDER_PROMETHEUS, sizeof(struct raw_prometheus),
						   prometheus_options };

static const struct option statsd_options[] = {
	OPT(STRING, raw_sink, address, "address", NULL, "`HOST:PORT` of the collector (UDP)"),
	END,
};
static const struct option dog_statsd_options[] = {
	OPT(STRING, raw_sink, address, "address", NULL,
	    "`HOST:PORT` of the collector (UDP), or `unix:///PATH` of its datagram socket. Default: the environment "
	    "variables `DD_AGENT_HOST` and `DD_DOGSTATSD_PORT` (8125)"),
	END,
};
static const struct option m3_options[] = {
	OPT(STRING, raw_sink, address, "address", NULL, "Address of the collector. Ignored, like the whole block"),
	OPT(STRING, raw_sink, env, "env", NULL, "Environment tag of the metrics. Ignored, like the whole block"),
	END,
};
static const struct section section_dog_statsd = { "DogStatsd", ORDER_DOG_STATSD, sizeof(struct raw_sink),
						   dog_statsd_options };
static const struct section section_statsd = { "Statsd", ORDER_STATSD, sizeof(struct raw_sink), statsd_options };
static const struct section section_m3 = { "M3", ORDER_M3, sizeof(struct raw_sink), m3_options };

static const struct option in_mem_options[] = { END };
static const struct section section_in_mem = { "InMem", ORDER_IN_MEM, sizeof(struct raw_in_mem), in_mem_options };

static const struct option telemetry_options[] = {
	BLOCK(BLOCK, raw_telemetry, prometheus, "Prometheus", &section_prometheus,
	      "Serve metrics for Prometheus over HTTP"),
	BLOCK(BLOCKS, raw_telemetry, dog_statsd, "DogStatsd", &section_dog_statsd,
	      "Send metrics to DogStatsD collectors, with labels as tags. See docs/operate/monitoring.md"),
	BLOCK(BLOCKS, raw_telemetry, statsd, "Statsd", &section_statsd,
	      "Send metrics to StatsD collectors, with label values appended to the names. See "
	      "docs/operate/monitoring.md"),
	UNSUPPORTED(BLOCKS, raw_telemetry, m3, "M3", &section_m3),
	UNSUPPORTED(BLOCK, raw_telemetry, in_mem, "InMem", &section_in_mem),
	OPT(STRING, raw_telemetry, metric_prefix, "MetricPrefix", "spire_server",
	    "Prefix of the metric names that are shared with SPIRE"),
	OPT(BOOL, raw_telemetry, trust_domain_label, "EnableTrustDomainLabel", "false",
	    "Add the label `trust_domain` to metrics"),
	OPT(BOOL, raw_telemetry, hostname_label, "EnableHostnameLabel", "true", "Add the label `host` to metrics"),
	OPT(STRINGS, raw_telemetry, allowed_prefixes, "AllowedPrefixes", NULL,
	    "Export metrics whose names start with one of these prefixes, even if a shorter prefix is in "
	    "`BlockedPrefixes`"),
	OPT(STRINGS, raw_telemetry, blocked_prefixes, "BlockedPrefixes", NULL,
	    "Do not export metrics whose names start with one of these prefixes. Separate the parts with dots, as in "
	    "`spire_server.rpc`"),
	OPT(STRINGS, raw_telemetry, allowed_labels, "AllowedLabels", NULL,
	    "If set, export only these labels. For Prometheus, it applies only to `host` and `trust_domain`"),
	OPT(STRINGS, raw_telemetry, blocked_labels, "BlockedLabels", NULL,
	    "Labels to omit. For Prometheus, only `host` and `trust_domain` can be omitted"),
	END,
};
const struct section section_telemetry = { NULL, 0, sizeof(struct raw_telemetry), telemetry_options };

static const struct option autopilot_options[] = {
	OPT(INT, raw_autopilot, voters, "voters", NULL,
	    "Number of voters: 3, 5 or 7. Additional nodes join as spares. Default: every node that joins as a voter "
	    "gets a vote"),
	OPT(STRING, raw_autopilot, replace_after, "replace_after", "1m",
	    "How long a voter must be unable to replicate before a spare gets its vote. Choose more than a reboot "
	    "takes. `0` disables replacement"),
	OPT(STRING, raw_autopilot, stable_for, "stable_for", "10s",
	    "How long a spare must be healthy before it can get a vote"),
	OPT(STRING, raw_autopilot, remove_after, "remove_after", "0",
	    "How long a non-voting member must be unreachable before it is removed. `0` disables removal"),
	END,
};
static const struct section section_autopilot = { "cluster autopilot", ORDER_AUTOPILOT, sizeof(struct raw_autopilot),
						  autopilot_options, true };

static const struct option cluster_options[] = {
	OPT(STRING, raw_cluster, name, "name", NULL,
	    "Name of this node, unique in the cluster: 1 to 63 characters from a-z, 0-9 and `-`. Default: the host "
	    "name up to the first dot"),
	RESTRICTION(STRING, raw_cluster, bind_address, "bind_address", "0.0.0.0",
		    "the peer port listens on all interfaces",
		    "IP address or DNS name on which the node listens for other members"),
	OPT(INT, raw_cluster, bind_port, "bind_port", "8082", "TCP port for other members (the peer port)"),
	OPT(STRING, raw_cluster, advertise, "advertise", NULL,
	    "`HOST:PORT` at which other members reach this node's peer port. Default: `bind_address` and "
	    "`bind_port`, with the host name in place of a wildcard address"),
	OPT(STRING, raw_cluster, api_advertise, "api_advertise", NULL,
	    "`HOST:PORT` at which clients and other members reach this node's API port. Default: "
	    "`server.bind_address` and `server.bind_port`, with the host name in place of a wildcard address"),
	OPT(STRINGS, raw_cluster, known_members, "known_members", NULL,
	    "Peer addresses (`HOST:PORT`) of the cluster's nodes. `-bootstrap` fails if one of them already serves "
	    "the trust domain, which prevents a second cluster by mistake"),
	OPT(STRINGS, raw_cluster, admin_ids, "admin_ids", NULL,
	    "SPIFFE IDs in this trust domain that may run the cluster commands through the API port. See "
	    "docs/operate/access-control.md"),
	OPT(STRING, raw_cluster, authority_spread, "authority_spread", "10m",
	    "How long a new CA or JWT key is published in the trust bundle before it signs. Raise it if some clients "
	    "refresh the bundle less often. See docs/operate/ca-rotation.md"),
	OPT(STRING, raw_cluster, drain, "drain", "5s",
	    "How long a node keeps serving during a graceful shutdown after its readiness check starts to fail. "
	    "Allow enough time for your load balancer to notice"),
	OPT(STRINGS, raw_cluster, fail_closed, "fail_closed", NULL,
	    "SPIFFE ID paths, such as `/ns/payments/`, that this node signs only while it has contact with the "
	    "leader. Each path includes the paths below it. Use it where a stale entry is worse than an outage"),
	OPT(STRINGS, raw_cluster, signer_permissions, "signer_permissions", NULL,
	    "What administrators may change through a signer: any of `entries`, `agents`, `federation` and "
	    "`authorities`. Use the same value on all nodes. Default: nothing. See docs/deploy/multi-site.md"),
	OPT(STRING, raw_cluster, max_staleness, "max_staleness", "1h",
	    "How long this node keeps signing without contact with the leader. A higher value bridges longer "
	    "outages, but the node may miss a ban or a deleted entry for that long. Capped at one third of `ca_ttl`, "
	    "and at 23 days"),
	OPT(STRING, raw_cluster, election_timeout, "election_timeout", "300ms",
	    "How long a voter waits without contact with the leader before it starts an election: 60ms to 1m. Use "
	    "the same value on all nodes, and more than three round trips to the most distant member"),
	OPT(STRING, raw_cluster, join_token_file, "join_token_file", NULL,
	    "File with the cluster token with which this node joins. Used only while the node has no state. `-join` "
	    "and `TREFOIL_JOIN_TOKEN` take precedence"),
	OPT(STRING, raw_cluster, zone, "zone", NULL,
	    "Failure domain of this node, such as an availability zone: 1 to 63 letters, digits, `-`, `_` and `.`. "
	    "The autopilot spreads voters across zones. Default in Kubernetes: the zone label of the pod's node"),
	BLOCK(BLOCK, raw_cluster, autopilot, "autopilot", &section_autopilot,
	      "Automatic replacement of failed voters. The leader's settings apply, so use the same block on all "
	      "nodes. See docs/operate/autopilot.md"),
	BLOCK(NODE, raw_cluster, kubernetes, "kubernetes", &section_cluster_kubernetes,
	      "Let the pods of a StatefulSet bootstrap and join the cluster automatically. See "
	      "docs/kubernetes/install.md"),
	END,
};
static const struct section section_cluster = { "cluster", ORDER_CLUSTER, sizeof(struct raw_cluster), cluster_options, true };

static const struct option naming_options[] = {
	OPT(STRING, raw_naming, mode, "mode", "warn",
	    "What to do with a name that breaks the conventions: `warn` logs it, `enforce` rejects it, `off` skips "
	    "the check"),
	OPT(STRINGS, raw_naming, environments, "environments", NULL,
	    "Allowed first labels of trust domain names. Default: `[\"prod\", \"staging\", \"dev\"]`"),
	OPT(BOOL, raw_naming, across_environments, "across_environments", "false",
	    "Allow federation between trust domains of different environments"),
	END,
};
static const struct section section_naming = { "naming", ORDER_NAMING, sizeof(struct raw_naming), naming_options };

static const struct option history_options[] = {
	OPT(STRING, raw_history, keep, "keep", "720h",
	    "How long the history keeps a record. `\"0\"` stops the recording. A reload applies a change"),
	OPT(LIMIT, raw_history, max_records, "max_records", "200000",
	    "Maximum number of records, from 100 to 10000000. A record counts once for each started KiB. A reload "
	    "applies a change"),
	END,
};
static const struct section section_history = { "history", ORDER_HISTORY, sizeof(struct raw_history), history_options,
						true };

static const struct option root_options[] = {
	BLOCK(BLOCK, raw_config, server, "server", &section_server, "General settings of the server. Required"),
	OPT(NODE, raw_config, plugins, "plugins", NULL,
	    "Plugins, such as the KeyManager and the NodeAttestors. Required"),
	BLOCK(BLOCK, raw_config, telemetry, "telemetry", &section_telemetry, "Metrics. See docs/reference/metrics.md"),
	BLOCK(BLOCK, raw_config, health_checks, "health_checks", &section_health,
	      "HTTP liveness and readiness checks. See docs/operate/monitoring.md"),
	BLOCK(BLOCK, raw_config, cluster, "cluster", &section_cluster,
	      "Run this server as a node of a cluster. Without this block it is a single server. "
	      "See docs/deploy/cluster.md"),
	BLOCK(BLOCK, raw_config, naming, "naming", &section_naming,
	      "Check trust domain names and SPIFFE IDs against naming conventions. Off without this block. See "
	      "docs/use/naming.md"),
	BLOCK(BLOCK, raw_config, history, "history", &section_history,
	      "Limits of the change history, which is also recorded without this block. In a cluster, the leader's "
	      "values apply"),
	BLOCK(NODE, raw_config, registrar, "registrar", &section_registrar,
	      "Create entries automatically for annotated Kubernetes pods. See docs/use/integrations.md"),
	BLOCK(NODE, raw_config, istio, "istio", &section_istio,
	      "Serve Istio's certificate API on the API port. See docs/use/integrations.md"),
	BLOCK(NODE, raw_config, pod_certificates, "pod_certificates", &section_pod_certificates,
	      "Sign the certificates that kubelets request for pods. See docs/kubernetes/pod-certificates.md"),
	BLOCK(NODE, raw_config, exchange, "exchange", &section_exchange,
	      "Issue SVIDs for OIDC tokens at the bundle endpoint"),
	BLOCK(LABELLED, raw_config, backups, "backup", &section_backup,
	      "Write backups on a schedule. Each block has its own name and destination. See "
	      "docs/operate/backup-restore.md"),
	END,
};
const struct section section_root = { "top-level", ORDER_TOP, sizeof(struct raw_config), root_options };

static const struct option plugin_options[] = {
	OPT(STRING, raw_plugin, plugin_cmd, "plugin_cmd", NULL,
	    "Path of an external plugin's binary. Default: the built-in plugin of this name, or else a binary in "
	    "`plugin_dir`. See docs/use/plugins.md"),
	OPT(STRINGS, raw_plugin, plugin_args, "plugin_args", NULL, "Command-line arguments for the plugin binary"),
	RESTRICTION(STRING, raw_plugin, plugin_checksum, "plugin_checksum", NULL,
		    "the binary of an external plugin is not verified",
		    "SHA-256 of the plugin binary, in hexadecimal. A binary with a different checksum is not started"),
	OPT(NODE, raw_plugin, plugin_data, "plugin_data", NULL, "The plugin's own settings"),
	OPT(STRING, raw_plugin, plugin_data_file, "plugin_data_file", NULL,
	    "File with the plugin's own settings. Cannot be combined with `plugin_data`"),
	OPT(BOOL, raw_plugin, enabled, "enabled", "true",
	    "Set to false to disable the plugin without removing its block"),
	END,
};
const struct section section_plugin = { NULL, 0, sizeof(struct raw_plugin), plugin_options };

static const char *type_name(enum option_type type)
{
	static const char *const names[] = { "string", "number", "number",          "bool", "list",
					     "block",  "blocks", "labelled blocks", "block" };

	return names[type];
}

struct walk {
	unsigned program; /* FOR_SERVER or FOR_AGENT */
	void (*each)(const struct config_option *option, void *ctx);
	void *ctx;
};

static void visit_unsupported(const struct walk *walk, const struct unsupported_key *key)
{
	walk->each(&(struct config_option){ key->path, type_name(key->type), NULL, key->help, key->remark,
					    key->verdict != VERDICT_WARN },
		   walk->ctx);
}

static void each_of(const struct walk *walk, const struct section *section, const char *path)
{
	size_t len = strlen(path);
	char whole[128];

	for (const struct option *option = section->options; option->key != NULL; option++) {
		const struct unsupported_key *key;

		snprintf(whole, sizeof whole, "%s%s%s", path, len == 0 ? "" : ".", option->key);
		key = unsupported_key_find(whole);
		if (key != NULL)
			visit_unsupported(walk, key);
		else
			walk->each(&(struct config_option){ whole, type_name(option->type), option->initial,
							    option->help },
				   walk->ctx);
		if (option->section != NULL)
			each_of(walk, option->section, whole);
	}
	for (const struct unsupported_key *key = unsupported_keys; key->path != NULL; key++)
		if ((key->programs & walk->program) != 0 && strncmp(key->path, path, len) == 0 &&
		    strrchr(key->path, '.') == key->path + len && option_find(section, key->path + len + 1) == NULL)
			visit_unsupported(walk, key);
}

void each_option_of_file(const struct section *root, void (*each)(const struct config_option *, void *), void *ctx)
{
	const struct walk walk = { root == &section_root ? FOR_SERVER : FOR_AGENT, each, ctx };

	each_of(&walk, root, "");
	each_of(&walk, &section_plugin, "plugins.TYPE.NAME");
	for (size_t i = 0; plugin_table[i] != NULL; i++) {
		char path[128];

		if (plugin_table[i]->keys.options == NULL)
			continue;
		snprintf(path, sizeof path, "plugins.%s.%s.plugin_data", plugin_table[i]->type, plugin_table[i]->name);
		each_of(&walk, &plugin_table[i]->keys, path);
	}
}

void config_each_option(void (*each)(const struct config_option *option, void *ctx), void *ctx)
{
	each_option_of_file(&section_root, each, ctx);
}
