/* SPDX-License-Identifier: Apache-2.0 */
/* Which keys can be shared. Every setting passes setting_key_resolve, whether it comes from an administrator, another
 * member, a backup or the data directory. */
#include "config/settings_inside.h"

#include "base/string_list.h"

#include <string.h>
#include <strings.h>

#define KEY_CHARACTERS "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_-."
#define USE_THE_FILE "put it into the configuration file of each node"
#define REFUSE(err, ...) err_set((err), CODE_INVALID_ARGUMENT, __VA_ARGS__)

enum { KEY_MAX = 390 };

/* With a final dot, each key or label in the block is a unit of its own. */
static const char *const units[] = {
	"backup.",
	"cluster.admin_ids",
	"cluster.authority_spread",
	"cluster.autopilot.",
	"cluster.election_timeout",
	"cluster.fail_closed",
	"cluster.max_staleness",
	"cluster.signer_permissions",
	"exchange.issuer.",
	"history.",
	"naming.",
	"plugins.CredentialComposer.",
	"plugins.NodeAttestor.",
	"plugins.UpstreamAuthority",
	"registrar",
	"server.admin_ids",
	"server.agent_ttl",
	"server.audit_log_chain",
	"server.audit_log_enabled",
	"server.audit_log_exclude_agent_sync",
	"server.ca_key_type",
	"server.ca_subject",
	"server.ca_ttl",
	"server.default_jwt_svid_ttl",
	"server.default_x509_svid_ttl",
	"server.disable_jwt_svids",
	"server.experimental.agent_spiffe_id_as_selector",
	"server.federation.bundle_endpoint",
	"server.federation.federates_with.",
	"server.federation.follow_redirects",
	"server.jwt_issuer",
	"server.jwt_key_type",
	"server.proxy_protocol_trusted_cidrs",
	"server.prune_attested_nodes_batch_size",
	"server.prune_attested_nodes_expired_for",
	"server.prune_tofu_nodes",
};

bool setting_key_is_within(const char *key, const char *block)
{
	size_t len = strlen(block);

	return strncasecmp(key, block, len) == 0 && (key[len] == '\0' || key[len] == '.');
}

static const char *unit_of(const struct setting_key *key, struct arena *arena)
{
	const char *text = strings_join(arena, key->parts, key->n_parts, ".");

	for (size_t i = 0; i < sizeof units / sizeof *units; i++) {
		size_t len = strlen(units[i]), n_parts = 1;

		if (!setting_key_is_within(text, arena_strndup(arena, units[i], len - (units[i][len - 1] == '.'))))
			continue;
		for (const char *at = units[i]; *at != '\0'; at++)
			n_parts += *at == '.';
		return strings_join(arena, key->parts, n_parts < key->n_parts ? n_parts : key->n_parts, ".");
	}
	return NULL;
}

/* Follows a key through the tables. */
struct walk {
	struct setting_key *key;
	char *rest; /* NULL: the end of the key */
	struct arena *arena;
};

static void add_part(struct walk *walk, const char *part)
{
	walk->key->parts[walk->key->n_parts++] = part;
}

/* A label, such as a trust domain, extends to the next key of its block. */
static void take_label(struct walk *walk, const struct section *section)
{
	const char *label = strsep(&walk->rest, ".");

	while (walk->rest != NULL &&
	       option_find(section, arena_strndup(walk->arena, walk->rest, strcspn(walk->rest, "."))) == NULL)
		label = arena_printf(walk->arena, "%s.%s", label, strsep(&walk->rest, "."));
	add_part(walk, label);
}

/* Returns the keys of the plugin's data, or NULL. Any other plugin than a built-in one is a program, even without
 * plugin_cmd, because the server looks for its name in plugin_dir. */
static const struct section *take_plugin(struct walk *walk)
{
	const char *type = strsep(&walk->rest, "."), *name = strsep(&walk->rest, "."), *next;
	const struct plugin *const *row = plugin_table;

	while (*row != NULL && (name == NULL || (*row)->check == NULL || (*row)->external || (*row)->name == NULL ||
				strcasecmp((*row)->type, type) != 0 || strcmp((*row)->name, name) != 0))
		row++;
	add_part(walk, *row != NULL ? (*row)->type : type);
	if (name == NULL)
		return NULL;
	add_part(walk, name);
	next = walk->rest != NULL ? walk->rest : "";
	walk->key->runs_program = *row == NULL || (strncasecmp(next, "plugin_", strlen("plugin_")) == 0 &&
						   !setting_key_is_within(next, "plugin_data"));
	if (walk->key->runs_program || !setting_key_is_within(next, "plugin_data") || (*row)->keys.options == NULL)
		return NULL;
	strsep(&walk->rest, ".");
	add_part(walk, "plugin_data");
	return &(*row)->keys;
}

/* Returns the section of the next part, or NULL if no part may follow. */
static const struct section *take_option(struct walk *walk, const struct section *section)
{
	const struct option *option =
		option_find(section, arena_strndup(walk->arena, walk->rest, strcspn(walk->rest, ".")));

	if (option == NULL)
		return NULL;
	strsep(&walk->rest, ".");
	add_part(walk, option->key);
	walk->key->type = option->type <= OPTION_STRINGS ? option->type : OPTION_BLOCK;
	if (walk->rest == NULL)
		return NULL;
	if (option->type == OPTION_LABELLED)
		take_label(walk, option->section);
	if (option->type != OPTION_NODE || option->section != NULL)
		return option->section;
	if (section == &section_root)
		return take_plugin(walk);
	add_part(walk, walk->rest); /* a map of lists, as in registrar.kubernetes.allow */
	walk->key->type = OPTION_STRINGS;
	walk->rest = NULL;
	return NULL;
}

static enum code check_meaning(const char *given, struct setting_key *key, struct err *err)
{
	const char *last = key->parts[key->n_parts - 1];

	key->runs_program |= strcmp(last, "kube_config_file") == 0; /* a kubeconfig can have an exec section */
	if (key->runs_program)
		return REFUSE(err, "%s cannot be shared, because it can name a program to run; " USE_THE_FILE, given);
	if (strcmp(last, "access_key_id") == 0 || strcmp(last, "secret_access_key") == 0)
		return REFUSE(err,
			      "%s cannot be shared, because the cluster stores no secrets; put the credentials "
			      "into " SETTINGS_ENVIRONMENT " on each node",
			      given);
	return CODE_OK;
}

enum code setting_key_resolve(const char *key, struct arena *arena, struct setting_key *out, struct err *err)
{
	struct walk walk = { out, arena_strdup(arena, key), arena };
	const struct section *section = &section_root;
	size_t len = strlen(key);

	*out = (struct setting_key){ 0 };
	if (len == 0 || len > KEY_MAX || strspn(key, KEY_CHARACTERS) < len || strstr(key, "..") != NULL ||
	    key[len - 1] == '.')
		return REFUSE(err, "%.80s is no key; write a key as in server.ca_ttl", go_quoted(arena, key));
	while (section != NULL && walk.rest != NULL && out->n_parts + 4 <= SETTING_PARTS_MAX)
		section = take_option(&walk, section);
	out->text = strings_join(arena, out->parts, out->n_parts, ".");
	out->unit = unit_of(out, arena);
	if (out->unit != NULL)
		TRY(check_meaning(key, out, err));
	if (walk.rest != NULL && !out->runs_program)
		return REFUSE(err,
			      "%s is not a key of the configuration; docs/operate/settings.md lists the shared keys",
			      key);
	if (out->unit == NULL)
		return REFUSE(err, "%s is not a shared setting (docs/operate/settings.md); " USE_THE_FILE, key);
	return CODE_OK;
}
