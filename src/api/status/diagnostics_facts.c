/* SPDX-License-Identifier: Apache-2.0 */
/* What this node knows about its process and its configuration without reading a file. `doctor` judges the facts. */
#include "api/status/diagnostics.h"

#include "api/status/diagnostics_inside.h"
#include "authority/upstream.h"
#include "base/cgroup.h"
#include "base/clock.h"
#include "base/fault.h"
#include "base/offload.h"
#include "base/systemd.h"
#include "ca/crypto.h"
#include "ca/key_cipher.h"
#include "ca/key_manager.h"
#include "config/backup.h"
#include "monitor/monitor.h"
#include "server/compared_settings.h"

#include <openssl/crypto.h>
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
	out->fips_mode = crypto_is_fips();
	out->cores = cores_allowed();
	if (getrlimit(RLIMIT_NOFILE, &files) == 0)
		out->open_files_max = files.rlim_cur;
	out->supervisor = supervisor(server->config);
	out->allows_core_dumps = allows_core_dumps(server->config);
	out->allows_fault_injection = fault_is_allowed();
	out->log_level = log_level_name(log_get_level());
	out->scrape_age_s = last_scrape_ms == 0 ? -1 : (clock_mono_ms() - last_scrape_ms) / 1000;
}

struct confinement_probe {
	const struct config *config;
	struct arena *arena;
	Pb__NodeFacts *out;
};

static void add_confinement(void *arg)
{
	const struct confinement_probe *probe = arg;
	const struct upstream *upstream = probe->config->upstream;
	struct strings gaps =
		monitor_find_gaps(probe->config, upstream != NULL ? upstream->key_file : NULL, probe->arena);

	probe->out->confined = gaps.n == 0;
	probe->out->confinement_gaps = gaps.items;
	probe->out->n_confinement_gaps = gaps.n;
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

/* `status` compares the autopilot's settings. */
static void add_shared_settings(const struct server *server, struct arena *arena, Pb__NodeFacts *out)
{
	const struct settings settings = compared_settings(server, arena);

	out->shared_settings = arena_alloc(arena, settings.n * sizeof(Pb__NodeSetting *));
	for (size_t i = 0; i < settings.n; i++) {
		Pb__NodeSetting *setting = pb_new(&pb__node_setting__descriptor, arena);

		setting->key = settings.items[i].key;
		setting->value = settings.items[i].value;
		out->shared_settings[out->n_shared_settings++] = setting;
	}
}

Pb__NodeFacts *diagnostics_facts(struct call *call)
{
	Pb__NodeFacts *facts = pb_new(&pb__node_facts__descriptor, call->arena);

	add_process(call->server, call->arena, facts);
	offload_wait(add_confinement, &(struct confinement_probe){ call->server->config, call->arena, facts });
	add_agents(call, facts);
	add_config(call->server->config, call->arena, facts);
	if (call->server->config->cluster.enabled)
		add_shared_settings(call->server, call->arena, facts);
	return facts;
}
