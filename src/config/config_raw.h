/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CONFIG_CONFIG_RAW_H
#define CONFIG_CONFIG_RAW_H

#include "base/buf.h"
#include "base/io.h"
#include "config/config.h"
#include "config/hcl.h"
#include "config/plugin.h"

/* The file as it is written, for config*.c alone: strings that are NULL and numbers that are 0 were not given. The
 * tables of config_table.c say which key goes where; config_decode.c follows them; config.c turns the outcome into
 * struct config. */

struct raw_ca_subject {
	bool there;
	struct strings country, organization;
	const char *common_name;
};

struct raw_acme {
	bool there;
	const char *directory_url, *domain_name, *email;
	enum tri tos_accepted;
};

struct raw_serving_cert_file {
	bool there;
	const char *cert_file_path, *key_file_path, *file_sync_interval;
};

struct raw_web_profile {
	bool there;
	int64_t port;
	struct raw_acme acme;
	struct raw_serving_cert_file serving_cert_file;
};

struct raw_spiffe_profile {
	bool there;
	int64_t port;
	const char *endpoint_spiffe_id;
};

struct raw_profile {
	bool there;
	struct raw_web_profile https_web;
	struct raw_spiffe_profile https_spiffe;
};

struct raw_bundle_endpoint {
	bool there;
	const char *address, *refresh_hint;
	int64_t port;
	enum tri oidc_discovery;
	struct raw_acme acme;
	struct raw_node profile;
};

struct raw_federates_with {
	bool there;
	const char *label;
	const char *bundle_endpoint_url, *bootstrap_bundle_path, *bootstrap_bundle_format;
	struct raw_node bundle_endpoint_profile;
	enum tri follow_redirects;
	size_t index; /* in the order of the file */
};

struct raw_federation {
	bool there;
	struct raw_bundle_endpoint bundle_endpoint;
	struct blocks federates_with; /* struct raw_federates_with */
	enum tri follow_redirects;
};

struct raw_experimental {
	bool there;
	const char *cache_reload_interval, *full_cache_reload_interval, *prune_events_older_than, *event_timeout;
	const char *sql_transaction_timeout, *named_pipe_name;
	enum tri require_pq_kem, agent_spiffe_id_as_selector, allow_nonconforming_agent_ids;
	struct strings feature_flags;
};

struct raw_ratelimit {
	bool there;
	enum tri attestation, signing;
};

struct raw_log_rotation {
	bool there;
	int64_t max_size_mb, max_files, max_age_days;
};

struct raw_tls {
	bool there;
	const char *min_version;
	struct strings cipher_suites, curves;
};

struct raw_server {
	bool there;
	const char *trust_domain, *data_dir, *bind_address, *socket_path, *plugin_dir, *initial_entries;
	int64_t bind_port;
	struct strings admin_ids, abandon_authorities;
	const char *agent_ttl, *max_absence, *ca_ttl, *default_x509_svid_ttl, *default_jwt_svid_ttl;
	const char *ca_key_type, *jwt_key_type, *jwt_issuer;
	struct raw_ca_subject ca_subject;
	enum tri audit_log_enabled, audit_log_chain, audit_log_exclude_agent_sync, disable_jwt_svids;
	enum tri confinement, key_process;
	const char *log_file, *log_format, *log_level;
	struct raw_log_rotation log_rotation;
	struct raw_ratelimit ratelimit;
	struct strings proxy_protocol_trusted_cidrs;
	const char *prune_attested_nodes_expired_for, *max_attested_node_info_staleness;
	int64_t prune_attested_nodes_batch_size;
	enum tri prune_tofu_nodes;
	struct raw_tls tls;
	struct raw_federation federation;
	struct raw_experimental experimental;
};

struct raw_health_checks {
	bool there;
	enum tri listener_enabled;
	const char *bind_address, *bind_port, *live_path, *ready_path;
};

struct raw_prometheus_tls {
	bool there;
	const char *cert_file, *key_file, *client_ca_file;
	enum tri use_spire_svid;
	struct strings authorized_spiffe_ids;
};

struct raw_prometheus {
	bool there;
	const char *host;
	int64_t port;
	struct raw_prometheus_tls tls;
};

struct raw_sink {
	bool there;
	const char *address, *env;
};

struct raw_in_mem {
	bool there;
	enum tri enabled;
};

struct raw_telemetry {
	bool there;
	struct raw_prometheus prometheus;
	struct blocks dog_statsd, statsd, m3; /* struct raw_sink */
	struct raw_in_mem in_mem;
	const char *metric_prefix;
	enum tri trust_domain_label, hostname_label;
	struct strings allowed_prefixes, blocked_prefixes, allowed_labels, blocked_labels;
};

struct raw_autopilot {
	bool there;
	int64_t voters;
	const char *replace_after, *stable_for, *remove_after;
};

struct raw_cluster {
	bool there;
	const char *name, *bind_address, *advertise, *api_advertise;
	int64_t bind_port;
	struct strings known_members, admin_ids, fail_closed, signer_permissions;
	const char *authority_spread, *drain, *max_staleness, *election_timeout, *join_token_file;
	const char *zone;
	struct raw_autopilot autopilot;
	struct raw_node kubernetes;
};

struct raw_naming {
	bool there;
	const char *mode;
	struct strings environments;
	enum tri across_environments;
};

struct raw_history {
	bool there;
	const char *keep;
	int64_t max_records;
};

struct raw_config {
	bool there;
	struct raw_server server;
	struct raw_node plugins;
	struct raw_telemetry telemetry;
	struct raw_health_checks health_checks;
	struct raw_cluster cluster;
	struct raw_naming naming;
	struct raw_history history;
	struct raw_node registrar, istio, pod_certificates, exchange;
	struct blocks backups; /* struct raw_backup */
	struct raw_node agent; /* of an agent's file */
};

/* What stands around plugin_data. */
struct raw_plugin {
	bool there;
	const char *plugin_cmd, *plugin_checksum, *plugin_data_file;
	struct strings plugin_args;
	struct raw_node plugin_data;
	enum tri enabled;
};

extern const struct section section_root, section_profile, section_plugin, section_telemetry, section_health;

/* Blocks whose keys stand in the files that check them. */
extern const struct section section_registrar, section_istio, section_backup, section_cluster_kubernetes, section_tls;
extern const struct section section_pod_certificates;

/* Something in the file that deserves a line: found by the decoder, in the order of the file. */
enum finding_kind {
	FINDING_UNKNOWN, /* an error of config_load */
	FINDING_UNREAD,  /* unknown too, but SPIRE says nothing: a warning, except for check_spelling */
	FINDING_IGNORED,
	FINDING_REFUSED,
	FINDING_REPEATED,
	FINDING_EMPTY, /* of a RESTRICTION; without a remark, it is harmless (allow_empty) */
};

struct finding {
	enum finding_kind kind;
	const struct section *section; /* of an unknown key */
	const char *key;               /* the whole path, "server.audit_log_enabled" */
	const char *value;             /* as text; of an unknown key: the key without its path */
	const char *remark;            /* of the option */
	struct hcl_pos pos;
	struct finding *next;
};

void decoder_init(struct decoder *d, struct arena *arena);

/* Reads `items` into `target`, which may hold what an earlier block of the same name said. `path` goes before keys in
 * texts: "At 3:5: server.bind_port: expected a number, got a list". */
enum code decode_items(struct decoder *d, const struct section *section, const char *path, const struct hcl_item *items,
		       void *target, struct err *err);

/* The row of a key, in any case of letters; NULL: the section has none. */
const struct option *option_find(const struct section *section, const char *key);

/* A key that is refused, for what no table knows: `key` has its place in the file in it. */
void config_refuse_key(struct decoder *d, const char *key, const char *remark, struct hcl_pos pos);
void ignore(struct decoder *d, const char *key, const char *remark, struct hcl_pos pos);

/* Gives what is unset its initial value. */
void apply_initial(const struct section *section, void *target);

/* Calls `each` for every key below `root`, and then for the keys of the plugins in plugin_table. */
void each_option_of_file(const struct section *root, void (*each)(const struct config_option *, void *), void *ctx);

/* config_file.c: the whole file, $NAME and ${NAME} replaced by the environment if `expand_env`. NOT_FOUND: there is no
 * such file. */
enum code read_config_file(const char *path, bool expand_env, struct arena *arena, struct span *out, struct err *err);
/* The same for an open file, which errors call `path`. */
enum code read_config_source(struct io_reader source, const char *path, bool expand_env, struct arena *arena,
			     struct span *out, struct err *err);
/* hcl_parse. It also names a file of another format, and notes invisible and typographic characters in strings. */
enum code parse_config_text(struct check *c, const char *path, struct span text, struct hcl_value **root,
			    struct err *err);
bool holds_state(struct arena *arena, const char *data_dir); /* a server has run there */
/* As Go's filepath.Abs: below the working directory, without "." ".." and "//". */
enum code absolute_path(struct arena *arena, const char *path, const char **out, struct err *err);

/* The parts of config.c that have a file of their own. */

/* `text` as Go's duration, in seconds (a part of a second counts as none, unless there is nothing else); not negative.
 * A text of error begins with `what`: SPIRE's words. */
enum code read_seconds(const char *what, const char *text, int64_t *out, struct err *err);

/* What the files of servers and of agents have in common. */
enum code parse_file(const char *path, bool expand_env, const struct section *root, struct check *c, struct raw_config *raw, struct err *err);
void lay_over(const char **field, const char *flag); /* a flag that is given wins */
/* Sets *out to the type's name in lower case. Errors name the configuration key `key`. */
enum code check_key_type(struct check *c, const char *key, const char *text, const char **out, struct err *err);
enum code check_log(struct check *c, const char *level, const char *file, const char *format, struct err *err);
extern const struct section section_log_rotation;
enum code check_log_rotation(struct check *c, const struct raw_log_rotation *raw,
			     struct err *err); /* after check_log */
const char *trim_brackets(struct arena *arena, const char *host);
enum code check_health(struct check *c, struct err *err);
enum code check_telemetry(struct check *c, struct err *err);
enum code check_tls(struct check *c, const struct raw_tls *raw, struct err *err);

enum code check_federation_urls(struct check *c, struct err *err); /* what SPIRE looks at first */
enum code check_federation(struct check *c, struct err *err);
enum code check_cluster(struct check *c, struct err *err);
void fit_cluster_to_ca_ttl(struct check *c); /* after every check that raises authority_spread */
enum code check_naming(struct check *c, struct err *err);
enum code check_history(struct check *c, struct err *err);
enum code check_cluster_kubernetes(struct check *c, struct err *err);
enum code check_registrar(struct check *c, struct err *err);
enum code check_istio(struct check *c, struct err *err);
enum code check_pod_certificates(struct check *c, struct err *err);
enum code check_backups(struct check *c, struct err *err);
enum code check_plugin_blocks(struct check *c, struct err *err);

bool is_plugin_type(const char *type); /* "KeyManager" */

void note_remedies(struct check *c); /* of unknown keys: what they are called now, where they belong (config_hints.c) */

/* Unknown keys as an error, a line of the log for each section that has some. Again after blocks that are decoded later. */
enum code check_unknown(struct check *c, struct err *err);

/* Warns of what has no effect, refuses what would be dangerous without one: all such keys in one text. */
enum code check_findings(struct check *c, struct err *err);
/* Only the refusals. Call it before checks that would blame another key for the absence of a refused one. */
enum code check_refusals(struct check *c, struct err *err);

/* Refuses an unknown key that SPIRE would ignore, if it resembles a key of its block. A misspelled key leaves the
 * default in force, such as no encryption. */
enum code check_spelling(struct check *c, struct err *err);

/* After a failed check: appends the unknown keys directly below `path` to the error, because they may be its cause.
 * Returns the error's code. */
enum code name_unknown_keys(struct check *c, const char *path, struct err *err);

#endif
