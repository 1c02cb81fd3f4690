/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CONFIG_AGENT_H
#define CONFIG_AGENT_H

#include "config/config.h"
#include "config/enrollment_token.h"

#define CONFIG_AGENT_SOCKET "/tmp/spire-agent/public/api.sock" /* unless something says else */

/* SPIRE's agent.conf. Of struct config it fills trust_domain, data_dir, socket_path, require_pq_kem, log, plugins, and what health_checks {}
 * and telemetry {} say; the rest is here. config_plugins follows, as for a server. */

struct node_attestor;
struct svid_store;
struct workload_attestor;

/* The methods that experimental.ratelimit can limit. */
enum rate_limit {
	RATE_X509_SVID,
	RATE_JWT_SVID,
	RATE_X509_BUNDLES,
	RATE_JWT_BUNDLES,
	RATE_STREAM_SECRETS,
	RATE_FETCH_SECRETS,
	RATE_LIMITS,
};

struct config_agent {
	struct strings servers; /* names or IP addresses, without brackets */
	int server_port;        /* of the first one */
	struct strings addresses;      /* the same servers as HOST:PORT */
	enum follow_members follow;
	const char *admin_socket_path; /* NULL: none */
	const char *join_token, *join_token_file; /* either may hold an enrollment token */
	bool join_token_is_pipe;                  /* so it can be read only once */
	bool needs_enrollment_token;              /* no trust_bundle_* key is set, and neither is insecure_bootstrap */

	const char *trust_bundle_workload_api; /* the path of a socket; if it is set, the next three are not */
	const char *trust_bundle_path, *trust_bundle_url, *trust_bundle_unix_socket; /* none of them: insecure_bootstrap */
	bool trust_bundle_is_spiffe;                                                 /* else PEM */
	enum { REBOOTSTRAP_NEVER, REBOOTSTRAP_AUTO, REBOOTSTRAP_ALWAYS } rebootstrap;
	int64_t rebootstrap_delay_s;

	int64_t sync_interval_ms, availability_target_s;
	bool syncs_whole; /* by GetAuthorizedEntries */
	const char *agent_key_type, *workload_key_type; /* NULL: not set; see agent/sync/key_types.c */
	size_t x509_cache_max, jwt_cache_max;
	bool allow_unauthenticated_verifiers, serves_workload_api, serves_sds;
	int64_t rate_limits[RATE_LIMITS]; /* calls per second; 0: no limit */
	struct strings log_selectors;     /* `items` is NULL unless the key is set */
	struct strings foreign_jwt_claims, delegates;
	struct {
		const char *svid, *bundle, *all_bundles; /* names */
		bool plain;                              /* no SPIFFE validator */
	} sds;

	/* by config_plugins */
	const char *keys_path; /* of KeyManager "disk"; NULL: "memory" */
	struct node_attestor *node_attestor;
	struct workload_attestor *workload_attestors;
	struct svid_store *svid_stores;
};

struct config_agent_flags { /* "", 0, false: not given */
	const char *config, *data_dir, *join_token, *join_token_file, *log_file, *log_format, *log_level, *server_address, *socket_path;
	const char *trust_domain, *trust_bundle, *trust_bundle_url, *trust_bundle_format, *rebootstrap_mode, *rebootstrap_delay;
	int64_t server_port;
	bool expand_env, log_source_location, allow_unauthenticated_verifiers, insecure_bootstrap, retry_bootstrap;
	bool allow_dump, handover;
	bool disable_workload_api, disable_sds_api;
};

/* As config_load. */
enum code config_load_agent(const struct config_agent_flags *flags, struct arena *arena, struct config *out, struct config_notes *notes,
			    struct err *err);

/* The same without flags, as if join_token_file already contained `token`. */
enum code config_preview_agent(const char *path, const char *token, struct arena *arena, struct config *out,
			       struct config_notes *notes, struct err *err);

/* Returns the socket's path in a Workload API address (unix:///PATH). An error names the configuration key `key`. */
enum code config_workload_api_path(const char *key, const char *address, struct arena *arena, const char **out,
				   struct err *err);

/* Like config_each_option, for the agent's file. The program must be linked with the agent's plugin_table. */
void config_each_agent_option(void (*each)(const struct config_option *option, void *ctx), void *ctx);

#endif
