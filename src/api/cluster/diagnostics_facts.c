/* SPDX-License-Identifier: Apache-2.0 */
/* What this node knows about its process and its configuration without reading a file. `doctor` judges the facts. */
#include "api/cluster/diagnostics.h"

#include "api/cluster/diagnostics_inside.h"
#include "authority/upstream.h"
#include "base/clock.h"
#include "base/fault.h"
#include "base/gotext.h"
#include "base/string_list.h"
#include "base/systemd.h"
#include "ca/key_cipher.h"
#include "ca/key_manager.h"
#include "config/backup.h"
#include "server/admin_ids.h"
#include "server/history_settings.h"

#include <openssl/crypto.h>
#include <sched.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/utsname.h>
#include <unistd.h>

static _Atomic int64_t scraped_ms; /* clock_mono_ms; 0: never */

void diagnostics_note_scrape(void)
{
	scraped_ms = clock_mono_ms();
}

/* --- the process --- */

/* A nested server that is not root must stay dumpable, because its agent inspects it (base/memory.h). */
static bool allows_core_dumps(const struct config *config)
{
	bool is_workload = config->upstream != NULL && config->upstream->is_server && geteuid() != 0;
	struct rlimit core;

	if (getrlimit(RLIMIT_CORE, &core) == 0 && core.rlim_max != 0)
		return true;
	return !is_workload && prctl(PR_GET_DUMPABLE) == 1;
}

static const char *supervisor(const struct config *config)
{
	if (systemd_listens())
		return "systemd";
	return config->cluster.kubernetes != NULL || getenv("KUBERNETES_SERVICE_HOST") != NULL ? "kubernetes" : "";
}

static void add_process(const struct server *server, struct arena *arena, Pb__NodeFacts *out)
{
	int64_t last_scrape_ms = scraped_ms;
	struct utsname system;
	struct rlimit files;
	cpu_set_t cores;

	out->version = VERSION;
	out->uptime_s = (clock_mono_ms() - server->started_ms) / 1000;
	if (uname(&system) == 0) {
		out->host_name = arena_strdup(arena, system.nodename);
		out->kernel = arena_printf(arena, "%s %s", system.sysname, system.release);
		out->architecture = arena_strdup(arena, system.machine);
	}
	out->libraries = arena_alloc(arena, 2 * sizeof *out->libraries);
	out->libraries[out->n_libraries++] = OpenSSL_version(OPENSSL_VERSION);
	out->libraries[out->n_libraries++] = arena_printf(arena, "libuv %s", uv_version_string());
	if (sched_getaffinity(0, sizeof cores, &cores) == 0)
		out->cores = (uint32_t)CPU_COUNT(&cores);
	if (getrlimit(RLIMIT_NOFILE, &files) == 0)
		out->open_files_max = files.rlim_cur;
	out->supervisor = supervisor(server->config);
	out->allows_core_dumps = allows_core_dumps(server->config);
	out->allows_fault_injection = fault_is_allowed();
	out->log_level = log_level_name(log_get_level());
	out->scrape_age_s = last_scrape_ms == 0 ? -1 : (clock_mono_ms() - last_scrape_ms) / 1000;
}

static void add_agents(struct call *call, Pb__NodeFacts *out)
{
	struct agent_filter attested = AGENT_FILTER_ALL;
	OWN_STRUCT(view) view = NULL;

	attested.banned = 0;
	if (call_view(call, &view) == CODE_OK)
		view_agent_count(view, &attested, &out->agents, NULL);
}

/* --- the configuration --- */

static bool has_unencrypted_keys(const struct key_manager_plugin *keys)
{
	const struct key_encryption *encryption = keys->encryption;

	return keys->file != NULL && (encryption == NULL || encryption->decrypt_only ||
				      (encryption->key_file == NULL && encryption->credential == NULL));
}

static void add_config(const struct config *config, struct arena *arena, Pb__NodeFacts *out)
{
	/* An external plugin can have the name of a built-in one. */
	out->key_manager = arena_printf(arena, "%s%s", config->key_manager->name,
					config->key_manager->external ? " (external)" : "");
	out->keys_unencrypted = has_unencrypted_keys(config->key_manager);
	out->upstream_authority = config->upstream != NULL ? config->upstream->name : "";
	out->audit_log = config->audit_log_enabled;
	out->audit_log_chain = config->audit_log_chain;
	out->prometheus = config->prometheus_enabled;
	out->statsd = config->n_statsd > 0;
	out->signers_may_create_entries = (config->cluster.signer_permissions & CONFIG_SIGNER_ENTRIES) != 0;
	out->ca_ttl_s = config->ca_ttl_s;
	out->agent_ttl_s = config->agent_ttl_s;
	out->x509_svid_ttl_s = config->default_x509_svid_ttl_s;
	out->jwt_svid_ttl_s = config->disable_jwt_svids ? 0 : config->default_jwt_svid_ttl_s;
	out->backups = arena_alloc(arena, config->n_backups * sizeof *out->backups);
	for (size_t i = 0; i < config->n_backups; i++)
		out->backups[out->n_backups++] = config->backups[i].name;
	out->plugins_without_checksum = arena_alloc(arena, config->n_plugins * sizeof *out->plugins_without_checksum);
	for (size_t i = 0; i < config->n_plugins; i++) {
		const struct config_plugin *plugin = &config->plugins[i];

		if (plugin->enabled && plugin->cmd != NULL && plugin->checksum == NULL)
			out->plugins_without_checksum[out->n_plugins_without_checksum++] =
				arena_printf(arena, "%s %s", plugin->type, plugin->name);
	}
}

/* --- the settings that must be equal on all members --- */

static const char *duration(struct arena *arena, int64_t ms)
{
	return go_format_duration(ms * (GO_SECOND / 1000), arena_alloc(arena, GO_DURATION_MAX));
}

static const char *set_text(struct arena *arena, struct strings set)
{
	const char **items;

	if (set.n == 0)
		return "";
	items = arena_memdup(arena, set.items, set.n * sizeof *items);
	return strings_join(arena, items, strings_sort_unique(items, set.n), ", ");
}

/* In the order of the file. Join tokens work without their plugin. */
static struct strings plugins_of_type(const struct config *config, const char *type, struct arena *arena)
{
	struct strings names = { arena_alloc(arena, config->n_plugins * sizeof *names.items) };

	for (size_t i = 0; i < config->n_plugins; i++)
		if (config->plugins[i].enabled && strcmp(config->plugins[i].type, type) == 0 &&
		    strcmp(config->plugins[i].name, "join_token") != 0)
			names.items[names.n++] = config->plugins[i].name;
	return names;
}

static const char *composers(const struct config *config, struct arena *arena)
{
	struct strings names = plugins_of_type(config, "CredentialComposer", arena);

	return strings_join(arena, names.items, names.n, ", "); /* their order matters */
}

static const char *signer_permissions(const struct config *config, struct arena *arena)
{
	static const struct {
		unsigned bit;
		const char *name;
	} rows[] = { { CONFIG_SIGNER_ENTRIES, "entries" },
		     { CONFIG_SIGNER_AGENTS, "agents" },
		     { CONFIG_SIGNER_FEDERATION, "federation" },
		     { CONFIG_SIGNER_AUTHORITIES, "authorities" } };
	const char *names[sizeof rows / sizeof *rows];
	size_t n = 0;

	for (size_t i = 0; i < sizeof rows / sizeof *rows; i++)
		if ((config->cluster.signer_permissions & rows[i].bit) != 0)
			names[n++] = rows[i].name;
	return strings_join(arena, names, n, ", ");
}

static const char *federated_domains(const struct config *config, struct arena *arena)
{
	struct strings names = { arena_alloc(arena, config->n_federates_with * sizeof *names.items) };

	for (; names.n < config->n_federates_with; names.n++)
		names.items[names.n] = config->federates_with[names.n].trust_domain;
	return set_text(arena, names);
}

/* If one of these differs, a result depends on which node answers or leads. `status` compares the autopilot's
 * settings. An empty value means that the setting is absent. */
static void add_shared_settings(const struct server *server, struct arena *arena, Pb__NodeFacts *out)
{
	static const char *const naming[] = { [NAMING_OFF] = "", [NAMING_WARN] = "warn", [NAMING_ENFORCE] = "enforce" };
	const struct config *config = server->config;
	const struct admin_ids admins = admin_ids_get(server);
	const struct config_history history = history_settings_get(server);
	const char *const rows[][2] = {
		{ "server.admin_ids", set_text(arena, admins.server) },
		{ "server.agent_ttl", duration(arena, config->agent_ttl_s * 1000) },
		{ "server.ca_ttl", duration(arena, config->ca_ttl_s * 1000) },
		{ "server.default_jwt_svid_ttl", duration(arena, config->default_jwt_svid_ttl_s * 1000) },
		{ "server.default_x509_svid_ttl", duration(arena, config->default_x509_svid_ttl_s * 1000) },
		{ "server.disable_jwt_svids", config->disable_jwt_svids ? "true" : "false" },
		{ "server.jwt_issuer", config->jwt_issuer != NULL ? config->jwt_issuer : "" },
		{ "server.experimental.agent_spiffe_id_as_selector", config->agent_id_as_selector ? "true" : "false" },
		{ "server.federation.federates_with", federated_domains(config, arena) },
		{ "cluster.admin_ids", set_text(arena, admins.cluster) },
		{ "cluster.authority_spread", duration(arena, config->cluster.authority_spread_s * 1000) },
		{ "cluster.election_timeout", duration(arena, config->cluster.election_timeout_ms) },
		{ "cluster.fail_closed", set_text(arena, config->cluster.fail_closed) },
		{ "cluster.signer_permissions", signer_permissions(config, arena) },
		{ "history.keep", duration(arena, history.keep_s * 1000) },
		{ "history.max_records", arena_printf(arena, "%llu", (unsigned long long)history.max_records) },
		{ "naming.mode", naming[config->naming.mode] },
		{ "plugins.CredentialComposer", composers(config, arena) },
		{ "plugins.NodeAttestor", set_text(arena, plugins_of_type(config, "NodeAttestor", arena)) },
		{ "plugins.UpstreamAuthority", out->upstream_authority },
		{ "registrar", config->registrar != NULL ? "set" : "" },
	};

	out->shared_settings = arena_alloc(arena, sizeof rows / sizeof *rows * sizeof(Pb__NodeSetting *));
	for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
		Pb__NodeSetting *setting = pb_new(&pb__node_setting__descriptor, arena);

		setting->key = rows[i][0];
		setting->value = rows[i][1];
		out->shared_settings[out->n_shared_settings++] = setting;
	}
}

Pb__NodeFacts *diagnostics_facts(struct call *call)
{
	Pb__NodeFacts *facts = pb_new(&pb__node_facts__descriptor, call->arena);

	add_process(call->server, call->arena, facts);
	add_agents(call, facts);
	add_config(call->server->config, call->arena, facts);
	if (call->server->config->cluster.enabled)
		add_shared_settings(call->server, call->arena, facts);
	return facts;
}
