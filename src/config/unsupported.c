/* SPDX-License-Identifier: Apache-2.0 */
/* The table of SPIRE's keys that Trefoil does not implement. */
#include "config/unsupported.h"

#include <strings.h>

#define KEY(programs, verdict, type, path, help, remark)                                                               \
	{ (programs), (path), OPTION_##type, VERDICT_##verdict, (help), (remark) }
#define SERVER(verdict, type, key, help, remark) KEY(FOR_SERVER, verdict, type, "server." key, help, remark)
#define AGENT(verdict, type, key, help, remark) KEY(FOR_AGENT, verdict, type, "agent." key, help, remark)
#define BOTH(verdict, type, key, help, remark)                                                                         \
	SERVER(verdict, type, key, help, remark), AGENT(verdict, type, key, help, remark)
#define SERVER_PLUGIN(plugin, verdict, type, key, help, remark)                                                        \
	KEY(FOR_SERVER, verdict, type, "plugins." plugin ".plugin_data." key, help, remark)
#define ATTESTOR(name, verdict, type, key, help, remark)                                                               \
	KEY(FOR_AGENT, verdict, type, "plugins.WorkloadAttestor." name ".plugin_data." key, help, remark)

#define NO_CACHE                                                                                                       \
	"each node reads entries and agents from its local state, and each write invalidates the affected caches"
#define NO_PROFILER "Trefoil does not include Go's profiler"
#define NO_WIT "Trefoil does not issue WIT-SVIDs"
#define WITHOUT_WIT NO_WIT "; move the workloads to X509-SVIDs or JWT-SVIDs, then remove the key"
#define FIXED_TIMEOUTS "the agent's timeouts are fixed (docs/reference/agent-behavior.md)"
#define NO_PIPE "named pipes exist only on Windows; use socket_path or admin_socket_path"
#define NO_BROKER "this agent does not serve the SPIFFE Broker API"
#define NO_SIGSTORE                                                                                                    \
	"this agent does not verify image signatures; verify them before containers start, then remove the sigstore "  \
	"block and the image signature selectors from your entries, or keep running SPIRE Agent on this machine"

const struct unsupported_key unsupported_keys[] = {
	/* SPIRE's caches */
	SERVER(WARN, STRING, "max_attested_node_info_staleness", "How long SPIRE caches agent records", NO_CACHE),
	SERVER(WARN, STRING, "experimental.cache_reload_interval", "Reload interval of SPIRE's entry cache", NO_CACHE),
	SERVER(WARN, STRING, "experimental.full_cache_reload_interval",
	       "Interval between full reloads of SPIRE's entry cache", NO_CACHE),
	SERVER(WARN, BOOL, "experimental.events_based_cache", "Update SPIRE's entry cache from events", NO_CACHE),
	SERVER(WARN, STRING, "experimental.prune_events_older_than", "How long SPIRE keeps cache events", NO_CACHE),
	SERVER(WARN, STRING, "experimental.event_timeout", "How long SPIRE waits for a skipped cache event", NO_CACHE),
	SERVER(WARN, STRING, "experimental.sql_transaction_timeout", "Deprecated name of `event_timeout`", NO_CACHE),
	AGENT(WARN, STRING, "experimental.jwt_svid_cache_hit_timeout",
	      "How long to wait for a server before returning a cached JWT-SVID", "the timeout is always 1s"),

	/* The agent's connection to the servers */
	AGENT(WARN, BOOL, "experimental.use_xds", "Find the servers through xDS (SPIRE 1.16)",
	      "the agent has no xDS client, and resolves server_address with DNS"),
	AGENT(WARN, STRING, "experimental.server_load_balancing_config", "gRPC load balancing policy (SPIRE 1.16)",
	      "the agent uses one server at a time, and fails over to the others"),
	AGENT(WARN, NODE, "experimental.sync_retry_backoff", "Delays between failed syncs (SPIRE 1.16)",
	      "the agent's retry delays are fixed"),
	AGENT(WARN, INT, "experimental.max_bundle_workers", "Concurrent requests for bundles (SPIRE 1.16)",
	      "the number of requests is not configurable"),
	AGENT(WARN, STRING, "experimental.rpc_timeout", "Timeout of calls to a server (SPIRE 1.16)", FIXED_TIMEOUTS),
	AGENT(WARN, STRING, "attest_timeout", "Timeout of an attestation", FIXED_TIMEOUTS),
	AGENT(WARN, STRING, "keepalive_time", "Interval between keepalive pings", FIXED_TIMEOUTS),
	AGENT(WARN, STRING, "keepalive_timeout", "Timeout of a keepalive ping", FIXED_TIMEOUTS),

	/* Go and Windows */
	BOTH(WARN, BOOL, "log_source_location", "Add the source file and line to log lines",
	     "Trefoil does not log source locations"),
	BOTH(WARN, BOOL, "profiling_enabled", "Enable Go's profiler", NO_PROFILER),
	BOTH(WARN, INT, "profiling_port", "HTTP port of the profiler", NO_PROFILER),
	BOTH(WARN, INT, "profiling_freq", "Seconds between profile dumps", NO_PROFILER),
	BOTH(WARN, STRINGS, "profiling_names", "Profiles to dump", NO_PROFILER),
	AGENT(REFUSE, STRING, "experimental.named_pipe_name", "Named pipe of the Workload API", NO_PIPE),
	AGENT(REFUSE, STRING, "experimental.admin_named_pipe_name", "Named pipe of the admin APIs", NO_PIPE),
	ATTESTOR("docker", WARN, STRING, "docker_host", "Address of the Docker daemon on Windows",
		 "the key applies only on Windows; use docker_socket_path"),
	SERVER_PLUGIN("UpstreamAuthority.spire", WARN, STRING, "experimental.workload_api_named_pipe_name",
		      "Named pipe of the Workload API", "named pipes exist only on Windows; use workload_api_socket"),

	/* WIT-SVIDs. SPIRE has these keys only in `experimental`, but release 0.3.0 also accepts them outside. */
	BOTH(REFUSE, STRINGS, "experimental.feature_flags", "SPIRE's feature flags, of which only `wit-svid` exists",
	     WITHOUT_WIT),
	BOTH(REFUSE, BOOL, "experimental.enable_wit_svids", "Issue WIT-SVIDs (SPIRE 1.16)", WITHOUT_WIT),
	SERVER(WARN, STRING, "experimental.wit_key_type", "Key type of WIT authorities (SPIRE 1.14)", NO_WIT),
	SERVER(WARN, STRING, "experimental.wit_issuer", "Issuer of WIT-SVIDs (SPIRE 1.15)", NO_WIT),
	SERVER(WARN, STRING, "experimental.default_wit_svid_ttl", "Lifetime of WIT-SVIDs (SPIRE 1.16)", NO_WIT),
	AGENT(WARN, INT, "experimental.wit_svid_cache_max_size", "Number of WIT-SVIDs to cache (SPIRE 1.16)", NO_WIT),
	AGENT(WARN, INT, "experimental.ratelimit.fetch_wit_svid", "Limit for `FetchWITSVID`", NO_WIT),
	AGENT(WARN, INT, "experimental.ratelimit.fetch_wit_bundles", "Limit for `FetchWITBundles`", NO_WIT),
	SERVER(WARN, STRING, "wit_key_type", "Key type of WIT authorities", NO_WIT),
	SERVER(WARN, STRING, "wit_issuer", "Issuer of WIT-SVIDs", NO_WIT),
	SERVER(WARN, STRING, "default_wit_svid_ttl", "Lifetime of WIT-SVIDs", NO_WIT),
	AGENT(WARN, INT, "wit_svid_cache_max_size", "Number of WIT-SVIDs to cache", NO_WIT),

	/* Authorization and attestation */
	SERVER(REFUSE, NODE, "experimental.auth_opa_policy_engine", "Custom OPA authorization policy for the API",
	       "only the built-in authorization policy would apply to API calls; remove the block, and use roles "
	       "to limit callers (docs/operate/roles.md)"),
	AGENT(WARN, BOOL, "allow_pidfd_uid_gid_mismatch", "Accept callers whose process has another owner (SPIRE 1.17)",
	      "the agent does not compare the process's owner with the socket's credentials"),
	AGENT(REFUSE, NODE, "trust_bundle_configmap", "ConfigMap with the bootstrap bundle (proposed for SPIRE)",
	      "the agent could not verify the server; mount the ConfigMap and set trust_bundle_path, or set "
	      "trust_bundle_url"),
	ATTESTOR("k8s", REFUSE, NODE, "sigstore", "Verify image signatures", NO_SIGSTORE),
	ATTESTOR("k8s", REFUSE, NODE, "experimental.sigstore", "Verify image signatures", NO_SIGSTORE),
	ATTESTOR("docker", REFUSE, NODE, "sigstore", "Verify image signatures", NO_SIGSTORE),
	ATTESTOR("docker", REFUSE, NODE, "experimental.sigstore", "Verify image signatures", NO_SIGSTORE),
	ATTESTOR("k8s", WARN, BOOL, "exclude_completed_pods", "Do not cache pods that have finished",
		 "the agent keeps only the selectors of each pod, for less than poll_retry_interval"),

	/* The Broker API */
	AGENT(REFUSE, NODE, "experimental.broker", "SPIFFE Broker API (SPIRE 1.15)",
	      NO_BROKER "; run SPIRE's agent on this machine, which works with Trefoil's servers, or remove the block"),
	ATTESTOR("k8s", WARN, NODE, "experimental.broker", "Permissions of brokers (SPIRE 1.15)", NO_BROKER),
	ATTESTOR("k8s", WARN, NODE, "experimental.api_server", "Cache of Kubernetes objects (SPIRE 1.15)",
		 "the agent reads only namespaces from the API server, and caches each for one second"),

	/* Monitoring */
	KEY(FOR_SERVER | FOR_AGENT, WARN, STRING, "health_checks.check_interval",
	    "Interval between health checks (SPIRE 1.16)", "the checks run at each request"),
	KEY(FOR_SERVER | FOR_AGENT, WARN, BLOCKS, "telemetry.M3", "Send metrics to M3",
	    "no metrics are sent to M3; use Prometheus, Statsd or DogStatsd"),
	KEY(FOR_SERVER | FOR_AGENT, WARN, BLOCK, "telemetry.InMem", "Collect metrics in memory",
	    "SIGUSR1 does not write metrics to the log; use Prometheus, Statsd or DogStatsd"),
	{ 0 },
};

const struct unsupported_key *unsupported_key_find(const char *path)
{
	for (const struct unsupported_key *key = unsupported_keys; key->path != NULL; key++)
		if (strcasecmp(key->path, path) == 0)
			return key;
	return NULL;
}
