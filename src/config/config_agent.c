/* SPDX-License-Identifier: Apache-2.0 */
/* agent {}: its keys, and SPIRE's checks of them in SPIRE's words. */
#include "config/agent.h"

#include "base/gotext.h"
#include "base/host_name.h"
#include "base/id.h"
#include "base/text_file.h"
#include "base/url.h"
#include "config/config_raw.h"

#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/stat.h>
#include <unistd.h>

struct raw_sds {
	bool there;
	const char *svid, *bundle, *all_bundles;
	enum tri plain;
};

struct raw_rates {
	bool there;
	int64_t per_second[RATE_LIMITS];
};

struct raw_trial {
	bool there;
	const char *sync_interval;
	enum tri use_sync, use_xds, require_pq_kem;
	struct raw_rates rates;
};

struct raw_agent {
	bool there;
	const char *trust_domain, *data_dir, *socket_path, *admin_socket_path, *server_address, *join_token, *join_token_file, *plugin_dir;
	const char *bundle_path, *bundle_url, *bundle_socket, *bundle_format, *rebootstrap_mode, *rebootstrap_delay;
	const char *log_file, *log_format, *log_level, *agent_key_type, *workload_key_type, *availability_target;
	int64_t server_port, x509_max, jwt_max;
	int default_port; /* from an enrollment token */
	enum tri insecure, retry, unauthenticated, no_workload_api, no_sds, follow_members, confinement;
	struct strings foreign_claims, delegates, log_selectors;
	const char *bundle_workload_api;
	struct raw_tls tls;
	struct raw_log_rotation log_rotation;
	struct raw_sds sds;
	struct raw_trial experimental;
};

static const struct option sds_options[] = {
	OPT(STRING, raw_sds, svid, "default_svid_name", "default",
	    "SDS resource name for the workload's default (first) X509-SVID"),
	OPT(STRING, raw_sds, bundle, "default_bundle_name", "ROOTCA", "SDS resource name for the local trust bundle"),
	OPT(STRING, raw_sds, all_bundles, "default_all_bundles_name", "ALL",
	    "SDS resource name for the local trust bundle together with the federated bundles. Must differ from "
	    "`default_bundle_name`"),
	OPT(BOOL, raw_sds, plain, "disable_spiffe_cert_validation", "false",
	    "Send bundles as plain trusted CAs instead of configuring Envoy's SPIFFE certificate validator"),
	END,
};
static const struct section section_sds = { NULL, 0, sizeof(struct raw_sds), sds_options };

#define RATE(limit, key, method)                                                                                       \
	OPT(INT, raw_rates, per_second[limit], key, NULL, "Limit for `" method "`. Default: no limit")
static const struct option rate_options[] = {
	RATE(RATE_X509_SVID, "fetch_x509_svid", "FetchX509SVID"),
	RATE(RATE_JWT_SVID, "fetch_jwt_svid", "FetchJWTSVID"),
	RATE(RATE_X509_BUNDLES, "fetch_x509_bundles", "FetchX509Bundles"),
	RATE(RATE_JWT_BUNDLES, "fetch_jwt_bundles", "FetchJWTBundles"),
	RATE(RATE_STREAM_SECRETS, "stream_secrets", "StreamSecrets"),
	RATE(RATE_FETCH_SECRETS, "fetch_secrets", "FetchSecrets"),
	END,
};
static const struct section section_rates = { NULL, 0, sizeof(struct raw_rates), rate_options };

static const struct option trial_options[] = {
	OPT(STRING, raw_trial, sync_interval, "sync_interval", "5s",
	    "How often the agent polls a server that does not push changes, such as SPIRE Server. Trefoil servers "
	    "push changes"),
	OPT(BOOL, raw_trial, use_sync, "use_sync_authorized_entries", "true",
	    "Fetch only the entries that have changed. If false, each sync fetches all entries"),
	OPT(BOOL, raw_trial, require_pq_kem, "require_pq_kem", "false",
	    "Require a post-quantum TLS key exchange with the servers, and on the metrics endpoint. Needs OpenSSL "
	    "3.5 or later"),
	UNSUPPORTED(BOOL, raw_trial, use_xds, "use_xds", NULL),
	BLOCK(BLOCK, raw_trial, rates, "ratelimit", &section_rates,
	      "Calls per second that workloads with the same selectors may start together. Further calls fail with "
	      "`Unavailable` (SPIRE 1.15)"),
	END,
};
static const struct section section_trial = { NULL, 0, sizeof(struct raw_trial), trial_options };

static const struct option agent_options[] = {
	OPT(STRING, raw_agent, trust_domain, "trust_domain", NULL,
	    "Name of the trust domain, the same as on the servers. Required, unless the join token is an enrollment "
	    "token"),
	OPT(STRING, raw_agent, data_dir, "data_dir", ".",
	    "Directory in which the agent stores its own SVID and the cached trust bundle"),
	OPT(STRING, raw_agent, socket_path, "socket_path", CONFIG_AGENT_SOCKET,
	    "Unix socket on which the agent serves the Workload API and Envoy's SDS"),
	OPT(STRING, raw_agent, admin_socket_path, "admin_socket_path", NULL,
	    "Unix socket for the Delegated Identity, Debug and Logger APIs. It must not be in or below the directory "
	    "of `socket_path`. Default: these APIs are off"),
	OPT(STRING, raw_agent, server_address, "server_address", NULL,
	    "DNS name or IP address of the servers. Required, unless the join token is an enrollment token. For "
	    "failover, use a name with several addresses or a comma-separated list. See docs/deploy/agent.md"),
	OPT(INT, raw_agent, server_port, "server_port", NULL,
	    "API port of the servers, usually 8081. If the servers have different ports, omit this key and write each "
	    "address as HOST:PORT"),
	OPT(BOOL, raw_agent, follow_members, "follow_members", NULL,
	    "Learn the API addresses of the cluster's members, and connect to them too. Default: false, unless "
	    "`enroll` wrote the file and `server_address` has the API address of a member. See docs/deploy/agent.md"),
	OPT(STRING, raw_agent, join_token, "join_token", NULL,
	    "Enrollment token from `" NAME " agent token`, or join token from `" NAME " token generate`, for the first "
	    "attestation. If set, the agent uses it instead of the configured NodeAttestor"),
	OPT(STRING, raw_agent, join_token_file, "join_token_file", NULL,
	    "File with the enrollment token or the join token. Cannot be combined with `join_token`. After the agent "
	    "has attested, it needs the file only if the token supplies `trust_domain` or `server_address`"),
	OPT(STRING, raw_agent, plugin_dir, "plugin_dir", NULL,
	    "Directory with the binaries of SPIRE plugins that are not built in, as `AgentTYPE/NAME`. Default: "
	    "`../lib/" NAME "/plugins`, relative to the agent binary. See docs/use/plugins.md"),
	OPT(STRING, raw_agent, bundle_path, "trust_bundle_path", NULL,
	    "File with the bootstrap bundle, which verifies the server until the agent has cached a trust bundle. "
	    "Set exactly one of `trust_bundle_path`, `trust_bundle_url`, `trust_bundle_spiffe_workload_api` and "
	    "`insecure_bootstrap`. An enrollment token needs none of them, and takes precedence"),
	OPT(STRING, raw_agent, bundle_url, "trust_bundle_url", NULL,
	    "https URL from which to download the bootstrap bundle. Use it instead of a file if the CAs rotate "
	    "faster than you can distribute the file"),
	OPT(STRING, raw_agent, bundle_socket, "trust_bundle_unix_socket", NULL,
	    "Unix socket through which to request `trust_bundle_url`. The URL must then start with `http://`, and "
	    "its query parameters must not start with `spiffe-` or `spire-`"),
	OPT(STRING, raw_agent, bundle_workload_api, "trust_bundle_spiffe_workload_api", NULL,
	    "Workload API (`unix:///PATH`) from which to get the bootstrap bundle, such as the socket of another agent "
	    "(SPIRE 1.15)"),
	OPT(STRING, raw_agent, bundle_format, "trust_bundle_format", "pem",
	    "Format of the bootstrap bundle: `pem` or `spiffe`"),
	OPT(BOOL, raw_agent, insecure, "insecure_bootstrap", "false",
	    "Trust the first server that answers, without a bootstrap bundle. An attacker on the network could "
	    "impersonate the server, so use it only for tests"),
	OPT(BOOL, raw_agent, retry, "retry_bootstrap", "true", "Ignored: the agent always retries a failed bootstrap"),
	OPT(STRING, raw_agent, rebootstrap_mode, "rebootstrap_mode", "never",
	    "Whether the agent loads the bootstrap bundle again when the cached bundle no longer verifies the server: "
	    "`never`, `auto` (only if the agent can re-attest) or `always` (like `auto`, but an agent that cannot "
	    "re-attest fails to start). Must be `never` with `insecure_bootstrap`"),
	OPT(STRING, raw_agent, rebootstrap_delay, "rebootstrap_delay", "10m",
	    "How long to tolerate an untrusted server certificate before bootstrapping again"),
	OPT(STRING, raw_agent, log_file, "log_file", NULL, "File to append the log to. Default: standard output"),
	BLOCK(BLOCK, raw_agent, log_rotation, "log_file_rotation", &section_log_rotation,
	      "Rotate `log_file` by size, and on `SIGUSR2`. See docs/operate/service.md (SPIRE 1.16)"),
	OPT(STRING, raw_agent, log_format, "log_format", NULL,
	    "Log format: `text` or `json`. Default: text, with timestamps in seconds instead of nanoseconds"),
	OPT(STRING, raw_agent, log_level, "log_level", "INFO",
	    "Lowest severity to log: `DEBUG`, `INFO`, `WARN` or `ERROR`. `DEBUG` shows the selectors of each caller"),
	OPT(STRING, raw_agent, agent_key_type, "agent_svid_key_type", NULL,
	    "Type of the agent's next keys: `ec-p256`, `ec-p384`, `rsa-2048` or `rsa-4096`. Default: the type of its "
	    "previous key, or `ec-p256` for a new agent (SPIRE 1.16)"),
	OPT(STRING, raw_agent, workload_key_type, "workload_x509_svid_key_type", NULL,
	    "Key type of workload X509-SVIDs, with the same values. Default: `ec-p384` if the agent's key has that "
	    "type, otherwise `ec-p256`"),
	OPT(STRING, raw_agent, availability_target, "availability_target", "0s",
	    "Renew SVIDs while at least this much of their lifetime is left, so that workloads survive a server outage "
	    "of that length. Must be `0s` (renew at half of the lifetime) or at least 24h. Applies only to SVIDs whose "
	    "lifetime exceeds `availability_target` by more than 12h"),
	OPT(INT, raw_agent, x509_max, "x509_svid_cache_max_size", "1000",
	    "Number of X509-SVIDs to cache. SVIDs in use are kept even above this limit. Raise it if the agent has "
	    "more entries and all of them must be available during a server outage"),
	OPT(INT, raw_agent, jwt_max, "jwt_svid_cache_max_size", "1000", "Maximum number of JWT-SVIDs to cache"),
	OPT(BOOL, raw_agent, unauthenticated, "allow_unauthenticated_verifiers", "false",
	    "Let callers that match no entry fetch the local trust bundle, so that they can verify SVIDs"),
	OPT(STRINGS, raw_agent, foreign_claims, "allowed_foreign_jwt_claims", NULL,
	    "Additional claims that `ValidateJWTSVID` returns for JWT-SVIDs of other trust domains"),
	OPT(STRINGS, raw_agent, delegates, "authorized_delegates", NULL,
	    "SPIFFE IDs in this trust domain that may use the Delegated Identity API on `admin_socket_path`. A "
	    "delegate can get the SVIDs and private keys of all workloads of this agent"),
	OPT(STRINGS, raw_agent, log_selectors, "log_selectors", NULL,
	    "Kinds of selectors, such as `k8s:ns` or `unix`, that may appear in the log line for a rejected caller. "
	    "Log level `DEBUG` shows all kinds. Default: all kinds (SPIRE 1.15)"),
	OPT(BOOL, raw_agent, no_workload_api, "disable_workload_api", "false",
	    "Do not serve the Workload API. With `disable_sds_api` as well, the agent does not create `socket_path` "
	    "(SPIRE 1.15)"),
	OPT(BOOL, raw_agent, no_sds, "disable_sds_api", "false", "Do not serve Envoy's SDS (SPIRE 1.15)"),
	OPT(BOOL, raw_agent, confinement, "confinement", "true",
	    "Restrict the agent with Landlock and seccomp. See docs/reference/confinement.md"),
	BLOCK(BLOCK, raw_agent, tls, "tls_config", &section_tls,
	      "Restrict TLS on the metrics endpoint. It does not apply to connections to the servers (SPIRE 1.16)"),
	BLOCK(BLOCK, raw_agent, sds, "sds", &section_sds,
	      "Settings of Envoy's Secret Discovery Service (SDS). See docs/use/integrations.md"),
	BLOCK(BLOCK, raw_agent, experimental, "experimental", &section_trial,
	      "Settings that a later release may change"),
	END,
};
static const struct section section_agent = { "agent", 1, sizeof(struct raw_agent), agent_options };

static const struct option root_options[] = {
	BLOCK(NODE, raw_config, agent, "agent", &section_agent, "General settings of the agent. Required"),
	OPT(NODE, raw_config, plugins, "plugins", NULL,
	    "Plugins: the KeyManager, the NodeAttestor, WorkloadAttestors and SVIDStores. Required"),
	BLOCK(BLOCK, raw_config, telemetry, "telemetry", &section_telemetry, "Metrics. See docs/reference/metrics.md"),
	BLOCK(BLOCK, raw_config, health_checks, "health_checks", &section_health,
	      "HTTP liveness and readiness checks. See docs/deploy/agent.md"),
	END,
};
static const struct section section_file = { "top-level", 0, sizeof(struct raw_config), root_options };

/* The agent shares the table of telemetry {} with the server, except for this default. */
#define AGENT_METRIC_PREFIX "spire_agent"

struct visitor {
	void (*each)(const struct config_option *option, void *ctx);
	void *ctx;
};

static void visit_agent_option(const struct config_option *shared, void *ctx)
{
	const struct visitor *visitor = ctx;
	struct config_option option = *shared;

	if (strcmp(option.path, "telemetry.MetricPrefix") == 0)
		option.initial = AGENT_METRIC_PREFIX;
	visitor->each(&option, visitor->ctx);
}

void config_each_agent_option(void (*each)(const struct config_option *option, void *ctx), void *ctx)
{
	each_option_of_file(&section_file, visit_agent_option, &(struct visitor){ each, ctx });
}

#define BAD(...) err_set(err, CODE_INVALID_ARGUMENT, __VA_ARGS__)

static void apply_flags(const struct config_agent_flags *flags, struct raw_agent *raw)
{
	lay_over(&raw->data_dir, flags->data_dir);
	lay_over(&raw->join_token, flags->join_token);
	lay_over(&raw->join_token_file, flags->join_token_file);
	lay_over(&raw->log_file, flags->log_file);
	lay_over(&raw->log_format, flags->log_format);
	lay_over(&raw->log_level, flags->log_level);
	lay_over(&raw->server_address, flags->server_address);
	lay_over(&raw->socket_path, flags->socket_path);
	lay_over(&raw->trust_domain, flags->trust_domain);
	lay_over(&raw->bundle_path, flags->trust_bundle);
	lay_over(&raw->bundle_url, flags->trust_bundle_url);
	lay_over(&raw->bundle_format, flags->trust_bundle_format);
	lay_over(&raw->rebootstrap_mode, flags->rebootstrap_mode);
	lay_over(&raw->rebootstrap_delay, flags->rebootstrap_delay);
	raw->server_port = flags->server_port != 0 ? flags->server_port : raw->server_port;
	raw->no_workload_api = flags->disable_workload_api ? TRI_TRUE : raw->no_workload_api;
	raw->no_sds = flags->disable_sds_api ? TRI_TRUE : raw->no_sds;
	raw->insecure = flags->insecure_bootstrap ? TRI_TRUE : raw->insecure;
	raw->unauthenticated = flags->allow_unauthenticated_verifiers ? TRI_TRUE : raw->unauthenticated;
}

static bool has_bundle_source(const struct raw_agent *raw)
{
	return raw->insecure == TRI_TRUE || raw->bundle_path != NULL || raw->bundle_url != NULL ||
	       raw->bundle_workload_api != NULL;
}

static void fill_from_token(struct check *c, const struct enrollment_token *token, struct raw_agent *raw)
{
	OWN_BUF list = { 0 };

	if (raw->trust_domain == NULL)
		raw->trust_domain = token->trust_domain;
	if (raw->server_address != NULL) {
		raw->default_port = atoi(host_port(token->addresses[0]));
		return;
	}
	for (size_t i = 0; i < token->n_addresses; i++) {
		const char *address = token->addresses[i];
		const char *end = raw->server_port != 0 ? strrchr(address, ':') : strchr(address, '\0');

		buf_printf(&list, "%.*s,", (int)(end - address), address);
	}
	raw->server_address = arena_strdup(c->arena, buf_text(&list));
}

/* An enrollment token supplies what the configuration omits. An attested agent with a complete configuration does not
 * need its token, so a missing or damaged token is an error here only if a value depends on it. */
static enum code apply_token(struct check *c, const char *future_token, struct raw_agent *raw, struct err *err)
{
	bool lacks_values = raw->server_address == NULL || raw->trust_domain == NULL;
	const char *file = raw->join_token_file, *text = raw->join_token;
	struct config_agent *out = c->out->agent;
	const struct enrollment_token *token;
	struct stat st;

	out->join_token_is_pipe = file != NULL && stat(file, &st) == 0 && !S_ISREG(st.st_mode);
	if ((file == NULL) == (text == NULL) || (!lacks_values && raw->server_port != 0 && has_bundle_source(raw)))
		return CODE_OK;
	if (file != NULL && (text = future_token) == NULL) {
		if (text_file_read_token(file, c->arena, &text, err) != CODE_OK) {
			out->needs_enrollment_token = !has_bundle_source(raw);
			if (!lacks_values)
				return CODE_OK;
			return err_wrap(err, CODE_INVALID_ARGUMENT,
					"%s must be configured, or come from an enrollment token",
					raw->server_address == NULL ? "server_address" : "trust_domain");
		}
		if (out->join_token_is_pipe) {
			raw->join_token = text;
			raw->join_token_file = NULL;
		}
	}
	out->needs_enrollment_token = !has_bundle_source(raw) && token_kind_of(text) != TOKEN_KINDS;
	if (enrollment_token_unwrap(text, c->arena, &token, err) != CODE_OK)
		return lacks_values ? err->code : CODE_OK;
	if (token != NULL)
		fill_from_token(c, token, raw);
	return CODE_OK;
}

static enum code add_server(struct check *c, const struct raw_agent *raw, const char *name, struct err *err)
{
	const char *colon = strrchr(name, ':'), *host = name;
	bool has_port = colon != NULL && (colon == strchr(name, ':') || colon[-1] == ']');
	int64_t port = raw->server_port != 0 ? raw->server_port : raw->default_port;
	struct config_agent *out = c->out->agent;

	if (raw->experimental.use_xds == TRI_TRUE && (strchr(name, '/') != NULL || (!has_port && port == 0)))
		return BAD("use_xds has no effect, because the agent has no xDS client; set server_address and "
			   "server_port to the DNS name and the port of the servers");
	if (strchr(name, '/') != NULL || (has_port && (raw->server_port != 0 || !token_is_address(name))))
		return BAD("server_address %s: expected a DNS name or an IP address; put the port in server_port",
			   go_quoted(c->arena, name));
	if (has_port) {
		host = arena_strndup(c->arena, name, (size_t)(colon - name));
		port = atoi(colon + 1);
	}
	if (port == 0)
		return BAD("server_port must be configured");
	if (port < 0 || port > 65535)
		return BAD("server_port: expected a port from 1 to 65535, got %lld", (long long)port);
	if (out->servers.n == 0)
		out->server_port = (int)port;
	host = out->servers.items[out->servers.n++] = trim_brackets(c->arena, host);
	out->addresses.items[out->addresses.n++] =
		arena_printf(c->arena, strchr(host, ':') != NULL ? "[%s]:%d" : "%s:%d", host, (int)port);
	return CODE_OK;
}

/* The `enroll` of release 0.3.0 wrote no follow_members. The first line of its files survives an operator's edits. */
static enum follow_members choose_follow(const struct check *c, enum tri key)
{
	static const char stamp[] = "# Written by `" NAME "-agent enroll`";

	if (key == TRI_TRUE || key == TRI_FALSE)
		return key == TRI_TRUE ? FOLLOW_ALWAYS : FOLLOW_NEVER;
	return strncmp(c->out->text, stamp, strlen(stamp)) == 0 ? FOLLOW_IF_DIRECT : FOLLOW_NEVER;
}

static enum code check_servers(struct check *c, const struct raw_agent *raw, struct err *err)
{
	struct config_agent *out = c->out->agent;
	char *rest = arena_strdup(c->arena, raw->server_address != NULL ? raw->server_address : "");

	out->servers.items = arena_alloc(c->arena, strlen(rest) * sizeof *out->servers.items);
	out->addresses.items = arena_alloc(c->arena, strlen(rest) * sizeof *out->addresses.items);
	for (const char *name; (name = strtok_r(rest, ", ", &rest)) != NULL;)
		TRY(add_server(c, raw, name, err));
	if (out->servers.n == 0)
		return BAD("server_address must be configured");
	if (raw->trust_domain == NULL)
		return BAD("trust_domain must be configured");
	if (id_parse_td(raw->trust_domain, c->arena, &c->out->trust_domain, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "could not parse trust_domain %s",
				go_quoted(c->arena, raw->trust_domain));
	if (raw->join_token != NULL && raw->join_token_file != NULL)
		return BAD("only one of join_token or join_token_file can be specified, not both");
	if (raw->join_token_file != NULL && access(raw->join_token_file, R_OK) != 0)
		NOTE(c, LOG_WARN, "Cannot read join_token_file; the agent needs it unless it has already attested",
		     KV("path", raw->join_token_file));
	out->follow = choose_follow(c, raw->follow_members);
	out->join_token = raw->join_token;
	out->join_token_file = raw->join_token_file;
	return CODE_OK;
}

static enum code check_bundle_url(struct check *c, const struct raw_agent *raw, struct err *err)
{
	const char *query;
	struct url url;

	if (raw->bundle_url == NULL)
		return raw->bundle_socket == NULL ? CODE_OK : BAD("if trust_bundle_unix_socket is specified, so must be trust_bundle_url");
	if (url_parse(raw->bundle_url, c->arena, &url, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "unable to parse trust bundle URL");
	if (raw->bundle_socket == NULL)
		return strcmp(url.scheme, "https") == 0 ? CODE_OK : BAD("trust bundle URL must start with https://");
	if (strcmp(url.scheme, "http") != 0)
		return BAD("trust bundle URL must start with http:// when used with trust bundle unix socket");
	query = arena_printf(c->arena, "&%s", url.query);
	if (strstr(query, "&spiffe-") != NULL || strstr(query, "&spire-") != NULL)
		return BAD("trust_bundle_url query params can not start with %s", strstr(query, "&spiffe-") != NULL ? "spiffe-" : "spire-");
	return CODE_OK;
}

enum code config_workload_api_path(const char *key, const char *address, struct arena *arena, const char **out,
				   struct err *err)
{
	struct url url;

	if (url_parse(address, arena, &url, err) != CODE_OK || strcmp(url.scheme, "unix") != 0 || url.host[0] != '\0' ||
	    url.path[0] != '/' || url.has_query || url.fragment[0] != '\0')
		return BAD("%s is not a valid SPIFFE Workload API endpoint address: expected unix:///PATH, got %s%s",
			   key, go_quoted(arena, address),
			   strncmp(address, "tcp:", 4) == 0 ? "; TCP endpoints are not supported" : "");
	*out = url.path;
	return CODE_OK;
}

static enum code check_bundle_workload_api(struct check *c, const struct raw_agent *raw, struct err *err)
{
	static const char key[] = "trust_bundle_spiffe_workload_api";

	if (raw->insecure == TRI_TRUE)
		return BAD("only one of insecure_bootstrap or %s can be specified, not both", key);
	if (raw->bundle_url != NULL || raw->bundle_path != NULL)
		return BAD("only one of trust_bundle_%s or %s can be specified, not both",
			   raw->bundle_url != NULL ? "url" : "path", key);
	if (raw->bundle_socket != NULL)
		return BAD("trust_bundle_unix_socket can not be used with %s", key);
	return config_workload_api_path(key, raw->bundle_workload_api, c->arena,
					&c->out->agent->trust_bundle_workload_api, err);
}

static enum code check_bootstrap(struct check *c, const struct raw_agent *raw, struct err *err)
{
	bool insecure = raw->insecure == TRI_TRUE, path = raw->bundle_path != NULL, url = raw->bundle_url != NULL;
	struct config_agent *out = c->out->agent;

	if (raw->bundle_workload_api != NULL)
		TRY(check_bundle_workload_api(c, raw, err));
	if (insecure && path && url)
		return BAD("only one of insecure_bootstrap, trust_bundle_url, or trust_bundle_path can be specified, not the three options");
	if (insecure + path + url == 2)
		return BAD("only one of %s or %s can be specified, not both", insecure ? "insecure_bootstrap" : "trust_bundle_url",
			   path ? "trust_bundle_path" : "trust_bundle_url");
	if (!has_bundle_source(raw) && !out->needs_enrollment_token)
		return BAD(
			"trust_bundle_path or trust_bundle_url must be configured unless insecure_bootstrap is set%s",
			raw->join_token_file != NULL ? ", or the token is from `" NAME " agent token`" : "");
	out->trust_bundle_is_spiffe = strcmp(raw->bundle_format, "spiffe") == 0;
	if (!out->trust_bundle_is_spiffe && strcmp(raw->bundle_format, "pem") != 0)
		return BAD("invalid value for trust_bundle_format, expected \"pem\" or \"spiffe\"");
	TRY(check_bundle_url(c, raw, err));
	if (raw->retry == TRI_FALSE)
		NOTE(c, LOG_WARN, "retry_bootstrap = false has no effect: the agent always retries");
	out->trust_bundle_path = raw->bundle_path;
	out->trust_bundle_url = raw->bundle_url;
	out->trust_bundle_unix_socket = raw->bundle_socket;
	out->rebootstrap = strcmp(raw->rebootstrap_mode, "auto") == 0 ? REBOOTSTRAP_AUTO : strcmp(raw->rebootstrap_mode, "always") == 0 ? REBOOTSTRAP_ALWAYS : REBOOTSTRAP_NEVER;
	if (out->rebootstrap == REBOOTSTRAP_NEVER && strcmp(raw->rebootstrap_mode, "never") != 0)
		return BAD("unknown rebootstrap mode specified: %s", raw->rebootstrap_mode);
	if (out->rebootstrap != REBOOTSTRAP_NEVER && insecure)
		return BAD("insecure_bootstrap option can not be used with rebootstrapping");
	return read_seconds("error parsing rebootstrap delay duration", raw->rebootstrap_delay, &out->rebootstrap_delay_s, err);
}

static enum code check_sockets(struct check *c, const struct raw_agent *raw, struct err *err)
{
	struct config_agent *out = c->out->agent;
	const char *public;
	struct spiffe_id id;

	TRY(absolute_path(c->arena, raw->socket_path, &c->out->socket_path, err));
	public = c->out->socket_path;
	out->serves_workload_api = raw->no_workload_api != TRI_TRUE;
	c->out->confinement = raw->confinement == TRI_TRUE;
	out->serves_sds = raw->no_sds != TRI_TRUE;
	if (raw->admin_socket_path != NULL) {
		size_t folder_len = (size_t)(strrchr(public, '/') - public); /* 0: the root, which nobody mounts for a workload */

		TRY(absolute_path(c->arena, raw->admin_socket_path, &out->admin_socket_path, err));
		if ((out->serves_workload_api || out->serves_sds) &&
		    strncmp(out->admin_socket_path, public, (folder_len > 0 ? folder_len : strlen(public)) + 1) == 0)
			return BAD("admin socket cannot be in the same directory or a subdirectory as that containing the Workload API socket");
	}
	for (size_t i = 0; i < raw->delegates.n; i++)
		if (id_parse(raw->delegates.items[i], c->arena, &id, err) != CODE_OK || id_check_member(&id, c->out->trust_domain, err) != CODE_OK)
			return err_wrap(err, CODE_INVALID_ARGUMENT, "error validating authorized delegate");
	out->delegates = raw->delegates;
	out->foreign_jwt_claims = raw->foreign_claims;
	out->allow_unauthenticated_verifiers = raw->unauthenticated == TRI_TRUE;
	if (strcmp(raw->sds.bundle, raw->sds.all_bundles) == 0)
		NOTE(c, LOG_WARN,
		     "sds.default_all_bundles_name has no effect because it equals default_bundle_name; change one of "
		     "them");
	out->sds.svid = raw->sds.svid;
	out->sds.bundle = raw->sds.bundle;
	out->sds.all_bundles = raw->sds.all_bundles;
	out->sds.plain = raw->sds.plain == TRI_TRUE;
	return CODE_OK;
}

static enum code check_svids(struct check *c, const struct raw_agent *raw, struct err *err)
{
	struct config_agent *out = c->out->agent;
	int64_t ns;

	if (go_parse_duration(raw->experimental.sync_interval, &ns, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "could not parse synchronization interval");
	out->sync_interval_ms = ns < 1000000 ? 5000 : ns / 1000000;
	out->syncs_whole = raw->experimental.use_sync != TRI_TRUE;
	c->out->require_pq_kem = raw->experimental.require_pq_kem == TRI_TRUE;
	TRY(read_seconds("unable to parse availability_target", raw->availability_target, &out->availability_target_s, err));
	if (out->availability_target_s != 0 && out->availability_target_s < INT64_C(24) * 3600)
		return BAD("availability_target must be at least 24h0m0s");
	if (raw->x509_max < 0 || raw->jwt_max < 0)
		return BAD("%s_svid_cache_max_size should not be negative", raw->x509_max < 0 ? "x509" : "jwt");
	out->x509_cache_max = (size_t)raw->x509_max;
	out->jwt_cache_max = (size_t)raw->jwt_max;
	if (raw->agent_key_type != NULL)
		TRY(check_key_type(c, "agent_svid_key_type", raw->agent_key_type, &out->agent_key_type, err));
	if (raw->workload_key_type != NULL)
		TRY(check_key_type(c, "workload_x509_svid_key_type", raw->workload_key_type, &out->workload_key_type,
				   err));
	return CODE_OK;
}

static void check_rates(struct check *c, const struct raw_rates *raw)
{
	for (size_t i = 0; i < RATE_LIMITS; i++) {
		if (raw->per_second[i] < 0)
			NOTE(c, LOG_WARN, "Ignoring a negative rate limit in experimental.ratelimit",
			     KV("key", rate_options[i].key));
		else
			c->out->agent->rate_limits[i] = raw->per_second[i];
	}
}

static enum code check_serves_something(const struct config *config, struct err *err)
{
	const struct config_agent *agent = config->agent;

	if (agent->serves_workload_api || agent->serves_sds || agent->admin_socket_path != NULL)
		return CODE_OK;
	for (size_t i = 0; i < config->n_plugins; i++)
		if (config->plugins[i].enabled && strcmp(config->plugins[i].type, "SVIDStore") == 0)
			return CODE_OK;
	return BAD("the agent would serve nothing: the Workload API and SDS are disabled, and there is no "
		   "admin_socket_path and no SVIDStore; remove disable_workload_api or disable_sds_api");
}

static enum code check_agent(struct check *c, const struct raw_agent *raw, struct err *err)
{
	if (!c->raw->plugins.there)
		return BAD("plugins section must be configured");
	TRY(check_refusals(c, err));
	if (check_servers(c, raw, err) != CODE_OK || check_bootstrap(c, raw, err) != CODE_OK)
		return name_unknown_keys(c, "agent", err);
	TRY(check_log(c, raw->log_level, raw->log_file, raw->log_format, err));
	TRY(check_log_rotation(c, &raw->log_rotation, err));
	c->out->data_dir = raw->data_dir;
	TRY(check_sockets(c, raw, err));
	TRY(check_svids(c, raw, err));
	check_rates(c, &raw->experimental.rates);
	c->out->agent->log_selectors = raw->log_selectors;
	TRY(check_plugin_blocks(c, err));
	TRY(check_serves_something(c->out, err));
	TRY(check_health(c, err));
	TRY(check_telemetry(c, err));
	TRY(check_tls(c, &raw->tls, err));
	if (raw->tls.there && !c->out->metrics_tls.enabled)
		NOTE(c, LOG_INFO, "tls_config applies only to the metrics endpoint, which does not use TLS");
	TRY(check_unknown(c, err));
	return check_findings(c, err);
}

static enum code load_agent(const struct config_agent_flags *flags, const char *future_token, struct arena *arena,
			    struct config *out, struct config_notes *notes, struct err *err)
{
	struct raw_config *file = arena_zalloc(arena, sizeof *file);
	struct check c = { .raw = file, .arena = arena, .out = out, .notes = notes };
	struct raw_agent raw = { 0 };

	*out = (struct config){ .agent = arena_zalloc(arena, sizeof *out->agent) };
	*notes = (struct config_notes){ 0 };
	decoder_init(&c.decoder, arena);
	TRY(parse_file(flags->config[0] != '\0' ? flags->config : "conf/agent/agent.conf", flags->expand_env, &section_file, &c, file, err));
	TRY(decode_items(&c.decoder, &section_agent, "agent", file->agent.items, &raw, err));
	apply_flags(flags, &raw);
	if (file->telemetry.metric_prefix == NULL || file->telemetry.metric_prefix[0] == '\0')
		file->telemetry.metric_prefix = AGENT_METRIC_PREFIX;
	apply_initial(&section_file, file);
	apply_initial(&section_agent, &raw);
	file->server.plugin_dir = raw.plugin_dir;
	TRY(apply_token(&c, future_token, &raw, err));
	return check_agent(&c, &raw, err);
}

enum code config_load_agent(const struct config_agent_flags *flags, struct arena *arena, struct config *out,
			    struct config_notes *notes, struct err *err)
{
	return load_agent(flags, NULL, arena, out, notes, err);
}

enum code config_preview_agent(const char *path, const char *token, struct arena *arena, struct config *out,
			       struct config_notes *notes, struct err *err)
{
	const struct config_agent_flags flags = { path, "", "", "", "", "", "", "", "", "", "", "", "", "", "" };

	return load_agent(&flags, token, arena, out, notes, err);
}
