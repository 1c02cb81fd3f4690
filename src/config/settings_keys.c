/* SPDX-License-Identifier: Apache-2.0 */
/* Which keys can be shared. Every setting passes setting_key_resolve, whether it comes from an administrator, another
 * member, a backup or the data directory. */
#include "config/settings_inside.h"

#include "base/string_list.h"
#include "config/generated.h"

#include <string.h>
#include <strings.h>

#define KEY_CHARACTERS "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_-."
#define USE_THE_FILE "put it into the configuration file of each node"
#define REFUSE(err, ...) err_set((err), CODE_INVALID_ARGUMENT, __VA_ARGS__)

enum { PLAIN_KEY_MAX = 390 /* of release 0.4.0 */, KEY_MAX = 4096 };

/* With a final dot, each key or label in the block is a unit of its own. */
static const struct {
	const char *key;
	unsigned traits;
} units[] = {
	{ "backup." },
	{ "cluster.admin_ids", SETTING_RELOADS | SETTING_ACCESS },
	{ "cluster.authority_spread" },
	{ "cluster.autopilot." },
	{ "cluster.election_timeout" },
	{ "cluster.fail_closed" },
	{ "cluster.max_staleness" },
	{ "cluster.signer_permissions", SETTING_ACCESS },
	{ "exchange.issuer.", SETTING_EXCHANGE | SETTING_ACCESS },
	{ "history.", SETTING_RELOADS },
	{ "naming." },
	{ "plugins.CredentialComposer." },
	{ "plugins.NodeAttestor.oidc", SETTING_ATTESTOR | SETTING_ACCESS },
	{ "plugins.NodeAttestor.", SETTING_ACCESS },
	{ "plugins.UpstreamAuthority" },
	{ "registrar", SETTING_ACCESS },
	{ "server.admin_ids", SETTING_RELOADS | SETTING_ACCESS },
	{ "server.agent_ttl" },
	{ "server.audit_log_chain" },
	{ "server.audit_log_enabled" },
	{ "server.audit_log_exclude_agent_sync" },
	{ "server.ca_key_type" },
	{ "server.ca_subject" },
	{ "server.ca_ttl" },
	{ "server.default_jwt_svid_ttl" },
	{ "server.default_x509_svid_ttl" },
	{ "server.disable_jwt_svids" },
	{ "server.experimental.agent_spiffe_id_as_selector" },
	{ "server.federation.bundle_endpoint" },
	{ "server.federation.federates_with.", SETTING_ACCESS },
	{ "server.federation.follow_redirects" },
	{ "server.jwt_issuer" },
	{ "server.jwt_key_type" },
	{ "server.max_absence", SETTING_ACCESS },
	{ "server.proxy_protocol_trusted_cidrs", SETTING_ACCESS },
	{ "server.prune_attested_nodes_batch_size" },
	{ "server.prune_attested_nodes_expired_for" },
	{ "server.prune_tofu_nodes" },
};

/* Returns the number of the unit's names, or 0. */
static size_t match_unit(const char *pattern, struct strings names)
{
	for (size_t i = 0; i < names.n; i++) {
		size_t len = strcspn(pattern, ".");

		if (len == 0)
			return i + 1;
		if (strncmp(names.items[i], pattern, len) != 0 || names.items[i][len] != '\0')
			return 0;
		if (pattern[len] == '\0')
			return i + 1;
		pattern += len + 1;
	}
	return pattern[0] == '\0' ? names.n : 0;
}

bool setting_names_within(struct strings key, struct strings block)
{
	for (size_t i = 0; i < block.n; i++)
		if (i == key.n || strcmp(key.items[i], block.items[i]) != 0)
			return false;
	return block.n > 0;
}

/* --- from words to names --- */

struct word {
	const char *text;
	bool is_whole; /* otherwise the next words can belong to the same label */
};

/* Follows a key through the tables. */
struct walk {
	struct arena *arena;
	struct word *words;
	size_t n, at;
	struct setting_key key;
};

static void add_name(struct walk *walk, const char *name)
{
	ARENA_PUSH(walk->arena, walk->key.names.items, walk->key.names.n, name);
	walk->at++;
}

static const char *next_word(const struct walk *walk)
{
	return walk->at < walk->n ? walk->words[walk->at].text : "";
}

/* Without quotes, a label such as a trust domain extends to the next key of its block. `section` may be NULL. */
static void take_label(struct walk *walk, const struct section *section)
{
	OWN_BUF label = { 0 };

	buf_puts(&label, next_word(walk));
	while (walk->at + 1 < walk->n && !walk->words[walk->at].is_whole && !walk->words[walk->at + 1].is_whole &&
	       (section == NULL || option_find(section, walk->words[walk->at + 1].text) == NULL))
		buf_printf(&label, ".%s", walk->words[++walk->at].text);
	add_name(walk, arena_strdup(walk->arena, buf_text(&label)));
}

/* `name` NULL: any built-in plugin of the type. */
static const struct plugin *find_builtin(const char *type, const char *name)
{
	const struct plugin *const *row = plugin_table;

	while (*row != NULL &&
	       ((*row)->check == NULL || (*row)->external || (*row)->name == NULL ||
		strcasecmp((*row)->type, type) != 0 || (name != NULL && strcmp((*row)->name, name) != 0)))
		row++;
	return *row;
}

/* Returns the keys of the plugin's data, or NULL. Any other plugin than a built-in one is a program, even without
 * plugin_cmd, because the server looks for its name in plugin_dir. */
static const struct section *take_plugin(struct walk *walk)
{
	const char *type = next_word(walk);
	const struct plugin *row = find_builtin(type, NULL);
	bool is_data;

	add_name(walk, row != NULL ? row->type : type);
	if (walk->at == walk->n)
		return NULL;
	row = find_builtin(type, next_word(walk));
	add_name(walk, next_word(walk));
	is_data = strcasecmp(next_word(walk), "plugin_data") == 0;
	if (row == NULL || (!is_data && strncasecmp(next_word(walk), "plugin_", strlen("plugin_")) == 0))
		walk->key.kind = SETTING_PROGRAM;
	if (row == NULL || !is_data || row->keys.options == NULL)
		return NULL;
	add_name(walk, "plugin_data");
	return &row->keys;
}

/* Returns the section of the next name, or NULL if no name may follow. */
static const struct section *take_option(struct walk *walk, const struct section *section)
{
	const struct option *option = option_find(section, next_word(walk));

	if (option == NULL)
		return NULL;
	add_name(walk, option->key);
	walk->key.type = option->type <= OPTION_STRINGS ? option->type : OPTION_BLOCK;
	walk->key.if_empty = option->if_empty;
	if (strcmp(option->key, "kube_config_file") == 0) /* a kubeconfig can have an exec section */
		walk->key.kind = SETTING_PROGRAM;
	if (strcmp(option->key, "access_key_id") == 0 || strcmp(option->key, "secret_access_key") == 0)
		walk->key.kind = SETTING_SECRET;
	if (walk->at == walk->n)
		return NULL;
	if (option->type == OPTION_LABELLED)
		take_label(walk, option->section);
	if (option->type != OPTION_NODE || option->section != NULL)
		return option->section;
	if (section == &section_root)
		return take_plugin(walk);
	take_label(walk, NULL); /* a map of lists, as in registrar.kubernetes.allow */
	walk->key.type = OPTION_STRINGS;
	return NULL;
}

static struct setting_key follow(struct walk *walk)
{
	const struct section *section = &section_root;
	struct setting_key *key = &walk->key;

	while (section != NULL && walk->at < walk->n)
		section = take_option(walk, section);
	for (size_t i = 0; i < sizeof units / sizeof *units && key->unit == 0; i++) {
		key->unit = match_unit(units[i].key, key->names);
		key->traits = key->unit > 0 ? units[i].traits : 0;
	}
	if (key->names.n == 1 && strcmp(key->names.items[0], "exchange") == 0) /* it has only issuers */
		key->traits = SETTING_EXCHANGE | SETTING_ACCESS;
	if (walk->at < walk->n && key->kind == SETTING_SHAREABLE)
		key->kind = SETTING_UNKNOWN;
	else if (key->unit == 0)
		key->kind = SETTING_LOCAL;
	while (walk->at < walk->n)
		add_name(walk, next_word(walk));
	return *key;
}

/* --- the text of a key --- */

/* Returns the end of the word, or NULL if the word is malformed. */
static const char *read_word(const char *text, struct arena *arena, struct word *out)
{
	const char *end = text + strcspn(text, ".\"");
	struct hcl_value *quoted;

	*out = (struct word){ arena_strndup(arena, text, (size_t)(end - text)) };
	if (text[0] != '"')
		return end > text ? end : NULL;
	for (end = text + 1; *end != '"'; end += end[0] == '\\' && end[1] != '\0' ? 2 : 1)
		if (*end == '\0')
			return NULL;
	end++;
	if (setting_parse_value(arena_strndup(arena, text, (size_t)(end - text)), arena, &quoted, NULL) != CODE_OK)
		return NULL;
	*out = (struct word){ quoted->text, true };
	return end;
}

static struct setting_key follow_text(const char *text, struct arena *arena)
{
	struct walk walk = { arena };
	struct word word;

	for (const char *at = text; strnlen(text, KEY_MAX) < KEY_MAX; at++) {
		at = read_word(at, arena, &word);
		if (at == NULL || (*at != '.' && *at != '\0'))
			break;
		ARENA_PUSH(arena, walk.words, walk.n, word);
		if (*at == '\0')
			return follow(&walk);
	}
	return (struct setting_key){ text, .kind = SETTING_INVALID };
}

bool setting_needs_quotes(const char *key)
{
	return key[strspn(key, KEY_CHARACTERS)] != '\0' || strlen(key) > PLAIN_KEY_MAX;
}

/* No stored key has an equals sign, which separates it from its value. */
static const char *quote(const char *name, struct arena *arena)
{
	if (name[0] != '\0' && strchr(name, '.') == NULL && !setting_needs_quotes(name))
		return name;
	return string_replace(arena, config_quote(arena, name), "=", "\\x3d");
}

static struct setting_key with_text(struct setting_key key, struct arena *arena)
{
	OWN_STRUCT(arena) scratch = arena_new();
	const char **quoted = arena_alloc(scratch, key.names.n * sizeof *quoted);

	if (key.kind == SETTING_INVALID)
		return key;
	key.text = strings_join(arena, key.names.items, key.names.n, ".");
	if (!setting_needs_quotes(key.text) && setting_names_within(follow_text(key.text, scratch).names, key.names))
		return key;
	for (size_t i = 0; i < key.names.n; i++)
		quoted[i] = quote(key.names.items[i], scratch);
	key.text = strings_join(arena, quoted, key.names.n, ".");
	if (strlen(key.text) >= KEY_MAX)
		key.kind = SETTING_INVALID;
	return key;
}

struct setting_key setting_key_of_text(const char *text, struct arena *arena)
{
	return with_text(follow_text(text, arena), arena);
}

struct setting_key setting_key_of_names(const char **names, size_t n, struct arena *arena)
{
	struct walk walk = { arena };

	for (size_t i = 0; i < n; i++)
		ARENA_PUSH(arena, walk.words, walk.n, ((struct word){ names[i], true }));
	return with_text(follow(&walk), arena);
}

enum code setting_key_resolve(const char *text, struct arena *arena, struct setting_key *out, struct err *err)
{
	*out = setting_key_of_text(text, arena);
	switch (out->kind) {
	case SETTING_SHAREABLE:
		return CODE_OK;
	case SETTING_UNKNOWN:
		return REFUSE(err,
			      "%s is not a key of the configuration; docs/operate/settings.md lists the shared keys",
			      out->text);
	case SETTING_LOCAL:
		return REFUSE(err, "%s is not a shared setting (docs/operate/settings.md); " USE_THE_FILE, out->text);
	case SETTING_PROGRAM:
		return REFUSE(err, "%s cannot be shared, because it can name a program to run; " USE_THE_FILE,
			      out->text);
	case SETTING_SECRET:
		return REFUSE(err,
			      "%s cannot be shared, because the cluster stores no secrets; put the credentials "
			      "into " SETTINGS_ENVIRONMENT " on each node",
			      out->text);
	case SETTING_INVALID:
		break;
	}
	return REFUSE(err, "%.80s is no key; write a key as in server.ca_ttl", go_quoted(arena, text));
}

/* --- for other modules --- */

enum code setting_check_key(const char *key, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct setting_key resolved = follow_text(key, arena);

	if (resolved.kind == SETTING_LOCAL && resolved.type == OPTION_BLOCK) /* it may contain units */
		for (size_t i = 0; i < sizeof units / sizeof *units; i++)
			if (strncasecmp(units[i].key, key, strlen(key)) == 0 && units[i].key[strlen(key)] == '.')
				return CODE_OK;
	return setting_key_resolve(key, arena, &resolved, err);
}

const char *setting_unit(const char *key, struct arena *arena)
{
	const struct setting_key resolved = follow_text(key, arena);

	return resolved.unit > 0 ? setting_key_of_names(resolved.names.items, resolved.unit, arena).text : key;
}

const char *setting_labelled(const char *block, const char *label, struct arena *arena)
{
	return arena_printf(arena, "%s.%s", block, quote(label, arena));
}

unsigned setting_traits(const char *key)
{
	OWN_STRUCT(arena) arena = arena_new();

	return follow_text(key, arena).traits;
}
