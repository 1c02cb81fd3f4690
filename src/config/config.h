/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CONFIG_CONFIG_H
#define CONFIG_CONFIG_H

#include "base/arena.h"
#include "base/ip_port.h"
#include "base/err.h"
#include "base/log.h"
#include "base/metric.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct attestor;
struct composer;
struct hcl_item;
struct hcl_value;
struct io_reader;
struct key_manager_plugin;
struct publish_place;
struct upstream;

/* The configuration of a server: SPIRE's file (spire-operation.md section 1), read by config/hcl.h, the flags
 * of `run` laid over it, checked. Everything lives in the arena it was loaded into. Durations in seconds unless the
 * name says otherwise. */

struct strings {
	const char **items;
	size_t n;
};
bool strings_have(const struct strings *strings, const char *text);

struct config_ca_subject {
	struct strings country, organization;
	const char *common_name; /* NULL: none */
};

/* One declared plugin, in the order of the file. */
struct config_plugin {
	const char *type, *name;
	bool enabled;
	const struct hcl_item *data; /* plugin_data; NULL: empty or none */
	const char *data_file;       /* plugin_data_file; NULL: none */
	/* An external one: */
	const char *cmd;      /* plugin_cmd, or what was found in plugin_dir; absolute; NULL: it is built in */
	struct strings args;
	const char *checksum; /* NULL: none */
	const char *text;     /* plugin_data as it is written, without its braces; NULL: none */
};

#define ENDPOINT_KEY "server.federation.bundle_endpoint"

enum config_endpoint_profile { ENDPOINT_HTTPS_SPIFFE, ENDPOINT_HTTPS_WEB };
enum { ENDPOINT_PROFILES = ENDPOINT_HTTPS_WEB + 1 };
const char *config_profile_name(enum config_endpoint_profile profile);

struct config_bundle_endpoint {
	bool enabled;
	const char *address; /* an IP literal; NULL: all interfaces */
	struct config_endpoint_port {
		bool is_served;
		int number;
		const char *key; /* that sets the number */
	} ports[ENDPOINT_PROFILES];
	int64_t refresh_hint_s;
	const char *oidc_host; /* of jwt_issuer; NULL without oidc_discovery */
	const char *oidc_path; /* of the issuer's URL: "" or "/a"; NULL: no discovery */
	/* https_web has one of the two */
	bool acme;
	const char *acme_directory_url, *acme_domain_name, *acme_email;
	bool acme_tos_accepted;
	const char *cert_file_path, *key_file_path; /* NULL without serving_cert_file */
	int64_t file_sync_interval_s;
};

struct config_federates_with {
	const char *trust_domain;
	const char *bundle_endpoint_url;
	enum config_endpoint_profile profile;
	const char *endpoint_spiffe_id; /* of ENDPOINT_HTTPS_SPIFFE */
	bool follow_redirects;          /* to other hosts, too */

	const char *bootstrap_bundle_path; /* NULL: none */
	bool bootstrap_bundle_is_pem;      /* else a SPIFFE bundle */
};

/* cluster {} (peers.md "Configuration"). */
/* What signers may have changed beyond what agents at them need. */
enum {
	CONFIG_SIGNER_ENTRIES = 1,     /* entries, admins' too, and SVIDs that are minted */
	CONFIG_SIGNER_AGENTS = 2,      /* join tokens, bans, evictions */
	CONFIG_SIGNER_FEDERATION = 4,  /* relationships, and bundles of other trust domains */
	CONFIG_SIGNER_AUTHORITIES = 8, /* the own bundle by hand, authorities of other members */
};

enum { CONFIG_ZONE_MAX = 63 };
struct config_autopilot {
	unsigned voters;                           /* 3, 5 or 7; 0: every member with a voter's token votes */
	int64_t replace_after_ms, remove_after_ms; /* 0: never */
	int64_t stable_for_ms;
};
struct config_cluster {
	bool enabled; /* the block is there */
	const char *name;
	const char *bind_address;
	int bind_port;
	const char *advertise, *api_advertise; /* HOST:PORT */
	struct strings known_members;          /* HOST:PORT each */
	struct strings admin_ids;              /* SPIFFE ids of the own trust domain */
	struct strings fail_closed;            /* path prefixes, "/..." */
	int64_t authority_spread_s, drain_s, max_staleness_s, election_timeout_ms;
	unsigned signer_permissions; /* CONFIG_SIGNER_* */
	const char *join_token_file; /* NULL: none */
	const char *zone;            /* NULL: none */
	struct config_autopilot autopilot;
	const struct config_kubernetes *kubernetes; /* config/kubernetes.h; NULL: none */
};

bool config_is_zone(const char *text); /* a valid zone name; every Kubernetes label value but "" is one */

/* naming {}: conventions for names (config/naming.h). */
enum config_naming_mode { NAMING_OFF, NAMING_WARN, NAMING_ENFORCE };
struct config_naming {
	enum config_naming_mode mode; /* NAMING_OFF without the block */
	struct strings environments;
	bool across_environments;
};

struct config_history {
	int64_t keep_s; /* 0: nothing is recorded */
	uint64_t max_records;
};

/* tls_config {}, with OpenSSL's names. All zero: the defaults of net/tls.c. */
struct config_tls {
	bool only_tls13;
	const char *ciphers;   /* for TLS 1.2, separated by colons; NULL: the default */
	struct strings groups; /* none: the default */
};

/* One Statsd or DogStatsd block. */
struct config_statsd {
	bool has_tags;         /* DogStatsD */
	const char *address;   /* as written */
	const char *unix_path; /* NULL: UDP */
	const char *host;
	uint16_t port;
};

struct config {
	/* server */
	const char *trust_domain;
	const char *data_dir;
	const char *initial_entries;  /* a file or a folder; NULL: none */
	const char *path;             /* of the configuration file */
	bool has_password;            /* that file contains a token or a password */
	const struct hcl_value *tree; /* that file as it was parsed, for config/reload.h */
	const char *text;             /* that file, with its variables expanded */
	bool is_generated;            /* `init` or `join` wrote that file, and it is unchanged */
	const char *settings;         /* the shared settings (config/settings.h); "": none */
	const struct hcl_value *shared_tree; /* those of them that apply */
	const char *applied_settings;        /* the same as a text */
	const struct blocks *attestor_issuers; /* of the built-in NodeAttestor oidc, or NULL */
	const char *bind_address; /* without brackets */
	int bind_port;
	const char *socket_path; /* absolute */
	struct strings admin_ids; /* a running server reads both lists through server/admin_ids.h */
	int64_t ca_ttl_s, default_x509_svid_ttl_s, default_jwt_svid_ttl_s;
	int64_t max_absence_s;                  /* 0: agents and partners cannot return */
	int64_t agent_ttl_s;                    /* never 0: defaults to default_x509_svid_ttl_s */
	const char *ca_key_type, *jwt_key_type; /* such as "ec-p256"; NULL: see authority/key_choice.h */
	struct config_ca_subject ca_subject;
	const char *jwt_issuer;                     /* NULL: no iss */
	bool disable_jwt_svids, require_pq_kem, agent_id_as_selector, refuses_nonconforming_ids;
	const struct subnet *proxies; /* whose word is taken for a client's address */
	size_t n_proxies;
	int64_t prune_attested_nodes_expired_for_s; /* 0: off */
	int64_t prune_attested_nodes_batch_size; /* 0: 1000 */
	bool prune_tofu_nodes;
	bool ratelimit_attestation, ratelimit_signing; /* both true unless the file says no */
	bool audit_log_enabled, audit_log_chain; /* the second one only with the first */
	bool audit_log_exclude_agent_sync;
	bool confinement; /* by Landlock and seccomp; also for an agent */
	bool key_process;
	struct strings abandon_authorities;
	struct log_options log;
	struct config_tls tls;

	/* server.federation */
	struct config_bundle_endpoint bundle_endpoint;
	bool follow_redirects;      /* of endpoints whose relationship is not in federates_with */
	struct config_federates_with *federates_with;
	size_t n_federates_with;

	/* plugins: all that are declared; the fields below are filled by config_plugins */
	struct config_plugin *plugins;
	size_t n_plugins;
	const struct key_manager_plugin *key_manager; /* ca/key_manager.h */
	bool unique_id;             /* in workloads' X509-SVIDs (authority/compose_uniqueid.c) */
	struct composer *composers; /* external CredentialComposers (authority/compose.h); NULL: none */
	struct attestor *attestors; /* NodeAttestors but "join_token" (api/attest/attest.h); NULL: none */
	const char *attesting_path; /* ends in "/": an SVID below it can attest as an agent (x509pop); NULL: none */
	struct upstream *upstream;    /* the UpstreamAuthority (authority/upstream.h); NULL: none */
	struct publish_place *places; /* where BundlePublishers and Notifiers put the bundle (publish/publish.h); NULL: nowhere */
	const char *datastore_type, *datastore_connection; /* of DataStore "sql", for moving from SPIRE and back; NULL: none */
	const char *datastore_path;                        /* its file, with sqlite3; else NULL */

	/* health_checks, telemetry */
	bool health_enabled;
	const char *health_address, *health_live_path, *health_ready_path;
	int health_port;
	bool prometheus_enabled;
	bool metrics_enabled; /* for Prometheus or any other sink */
	const struct config_statsd *statsd;
	size_t n_statsd;
	struct strings allowed_labels, blocked_labels;
	const char *prometheus_host;
	int prometheus_port;
	const char *metric_prefix;               /* "spire_server" */
	bool trust_domain_label, hostname_label; /* EnableTrustDomainLabel (false), EnableHostnameLabel (true) */
	struct strings allowed_prefixes, blocked_prefixes; /* '.' separates */
	struct config_metrics_tls {
		bool enabled, own_svid;
		const char *cert_file, *key_file; /* unless own_svid */
		const char *client_ca_file;       /* NULL: anybody, or: */
		struct strings authorized_ids;
	} metrics_tls;

	struct config_cluster cluster;
	struct config_naming naming;
	struct config_history history;            /* a running server reads it through server/history_settings.h */
	const struct config_registrar *registrar; /* config/registrar.h; NULL: none */
	const struct config_istio *istio;         /* config/istio.h; NULL: none */
	const struct config_backup *backups;      /* config/backup.h */
	size_t n_backups;
	const struct config_pod_certificates *pod_certificates; /* config/pod_certificates.h; NULL: none */
	const struct config_exchange *exchange;                 /* config/oidc.h; NULL: none */

	struct config_agent *agent; /* config/agent.h; NULL: it is a server's */
};

struct metric_page_options config_metric_page(const struct config *config, char host[256]);

/* The flags of `run` and `validate` (spire-operation.md 1.8): what is set wins over the file. */
struct config_flags {
	const char *config; /* path; "": conf/server/server.conf */
	bool expand_env;
	const char *bind_address, *data_dir, *socket_path, *trust_domain, *log_file, *log_format,
		*log_level;  /* "" = not given */
	int64_t server_port; /* 0 = not given */
	bool log_source_location;
	bool joins; /* no flag of both: a token to join a cluster with was given */
	const struct io_reader *source; /* no flag: the content of `config`; NULL: that path is opened */
	const char *settings; /* no flag: the shared settings; NULL: those in the data directory, if they can be read */
};

/* What is worth a line in the log once it is open: the order is SPIRE's. `log_write(note.level, note.msg, note.pairs)`.
 */
struct config_note {
	enum log_level level;
	const char *msg;
	const struct log_pair *pairs; /* ended by LOG_KIND_END */
	bool may_change_identities;   /* an attestor has an unknown key, which may restrict or make selectors */
};

struct config_notes {
	struct config_note *items;
	size_t n;
};
void config_notes_log(const struct config_notes *notes);

/* Reads, merges, checks: what `validate` finds. Texts of errors are SPIRE's (1.1 to 1.9). Nothing is written, no file
 * but the configuration is opened (the host name in bind_address is looked up). The contents of plugin_data, and how
 * many plugins of which type there are, are not looked at: SPIRE starts its log before it does. `notes` is also filled
 * on failure (unknown keys are lines of the log, and the error says "unknown configuration detected"); out->log is then
 * the log to write them to. */
enum code config_load(const struct config_flags *flags, struct arena *arena, struct config *out,
		      struct config_notes *notes, struct err *err);

/* From now on, that error also names the first unknown key and its line, which SPIRE's text does not. */
void config_locate_unknown_keys(void);

/* The second half, for `run`, after its "Configured" line: the type constraints of plugins and their data, with SPIRE's
 * texts
 * (`plugin type "KeyManager" constraint not satisfied: expected exactly 1 but got 2`). Opens plugin_data_file where one
 * is named, nothing else: what keys_path and ca_bundle_path name is read, and x509pop's options are judged, by those
 * who use them. `notes` begins anew. */
enum code config_plugins(struct config *config, struct arena *arena, struct config_notes *notes, struct err *err);
/* The same for only one plugin, if it is declared. */
enum code config_one_plugin(struct config *config, const char *type, const char *name, struct arena *arena,
			    struct err *err);

bool config_has_plugin(const struct config_plugin *plugin); /* else it has no effect */

/* plugin_data_file of an external plugin, as it is now. */
enum code config_read_data(const struct config_plugin *plugin, struct arena *arena, const char **out, struct err *err);

/* One row of the table that the file is read by, for docs/reference/server-config.md. */
struct config_option {
	const char *path;    /* "server.ca_ttl" */
	const char *type;    /* "string" "number" "bool" "list" "block" "blocks" "labelled blocks" */
	const char *initial; /* NULL: none */
	const char *help;
	const char
		*remark; /* NULL: it works. Else why it has no effect, or what to write instead where it is refused */
	bool refused;
};

/* Every key of the file, and of the plugins that are built; the strings live for the call only. */
void config_each_option(void (*each)(const struct config_option *option, void *ctx), void *ctx);

#endif
