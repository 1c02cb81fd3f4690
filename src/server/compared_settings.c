/* SPDX-License-Identifier: Apache-2.0 */
#include "server/compared_settings.h"

#include "base/gotext.h"
#include "base/string_list.h"
#include "config/oidc.h"
#include "server/admin_ids.h"
#include "server/history_settings.h"
#include "server/loaded_config.h"

#include <string.h>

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

/* A reload can remove all issuers of the attestor oidc. */
static struct strings attestors(const struct config *config, const struct config *loaded, struct arena *arena)
{
	struct strings names = plugins_of_type(config, "NodeAttestor", arena);

	for (size_t i = 0; i < names.n && config->attestor_issuers != NULL && loaded->attestor_issuers == NULL; i++)
		if (strcmp(names.items[i], "oidc") == 0)
			names.items[i] = names.items[--names.n];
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

struct settings compared_settings(const struct server *server, struct arena *arena)
{
	static const char *const naming[] = { [NAMING_OFF] = "", [NAMING_WARN] = "warn", [NAMING_ENFORCE] = "enforce" };
	const struct config *config = server->config, *loaded = server_loaded(server, arena);
	const struct admin_ids admins = admin_ids_get(server);
	const struct config_history history = history_settings_get(server);
	const struct shared_setting rows[] = {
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
		{ "plugins.NodeAttestor", set_text(arena, attestors(config, loaded, arena)) },
		{ "plugins.UpstreamAuthority", set_text(arena, plugins_of_type(config, "UpstreamAuthority", arena)) },
		{ "registrar", config->registrar != NULL ? "set" : "" },
		{ "exchange", issuers_summary(config->exchange != NULL ? exchange_issuers(loaded) : NULL, arena) },
		{ "plugins.NodeAttestor.oidc",
		  issuers_summary(config->attestor_issuers != NULL ? loaded->attestor_issuers : NULL, arena) },
	};

	return (struct settings){ arena, arena_memdup(arena, rows, sizeof rows), sizeof rows / sizeof *rows };
}
