/* SPDX-License-Identifier: Apache-2.0 */
/* What was meant by a key that is unknown where it stands: one that has another name now, or that belongs elsewhere. */
#include "config/config_raw.h"

#include "base/spelling.h"
#include "config/unsupported.h"

#include <string.h>
#include <strings.h>
#include <sys/param.h>

static const char *renamed(const char *key)
{
	static const char *const former[][2] = {
		{ "default_svid_ttl", "use default_x509_svid_ttl and default_jwt_svid_ttl instead" },
		{ "svid_ttl", "use default_x509_svid_ttl and default_jwt_svid_ttl instead" },
		{ "registration_uds_path", "use socket_path instead" },
		{ "upstream_bundle", "remove the key; the upstream CA's roots are always in the trust bundle" },
	};

	for (size_t i = 0; i < sizeof former / sizeof former[0]; i++)
		if (strcasecmp(key, former[i][0]) == 0)
			return former[i][1];
	return NULL;
}

static const char *remedy(const struct finding *f)
{
	const struct section *server = option_find(&section_root, "server")->section;

	if (f->section == &section_root && is_plugin_type(f->value))
		return "move the block into plugins {}";
	if (f->section == &section_root && option_find(server, f->value) != NULL)
		return "move it into server {}";
	if (f->section == server && is_plugin_type(f->value))
		return "move the block into the top-level plugins {} block";
	if (f->section == server && option_find(&section_root, f->value) != NULL)
		return "move it out of server {} to the top level";
	return f->section == server ? renamed(f->value) : NULL;
}

void note_remedies(struct check *c)
{
	for (const struct finding *f = c->decoder.findings; f != NULL; f = f->next) {
		const char *what = f->kind == FINDING_UNKNOWN ? remedy(f) : NULL;

		if (what != NULL)
			NOTE(c, LOG_ERROR, "Configuration key is misplaced or obsolete", KV("key", f->key),
			     KV_NUM("line", f->pos.line), KV("remedy", what));
	}
}

enum code name_unknown_keys(struct check *c, const char *path, struct err *err)
{
	OWN_BUF text = { 0 };

	buf_puts(&text, err->text);
	for (const struct finding *f = c->decoder.findings; f != NULL; f = f->next)
		if ((f->kind == FINDING_UNKNOWN || f->kind == FINDING_UNREAD) &&
		    strcmp(f->key, arena_printf(c->arena, "%s.%s", path, f->value)) == 0)
			buf_printf(&text, "; the key %s (line %d) is unknown", go_quoted(c->arena, f->value),
				   f->pos.line);
	return err_set(err, err->code, "%s", buf_text(&text));
}

/* A key also resembles one that has further words, as `encryption_key` resembles `encryption_key_file`. */
static bool resembles(const char *typed, const char *key)
{
	size_t len = strlen(typed);

	return spelling_is_within(typed, key, MIN(len / 4, 2)) ||
	       (strncasecmp(typed, key, len) == 0 && key[len] == '_');
}

/* An unsupported key counts if it would be refused, because its author relies on it. */
static const char *intended_key(const struct finding *f)
{
	size_t block_len = strlen(f->key) - strlen(f->value);

	for (const struct option *option = f->section->options; option->key != NULL; option++)
		if (resembles(f->value, option->key))
			return option->key;
	for (const struct unsupported_key *key = unsupported_keys; key->path != NULL; key++)
		if (key->verdict == VERDICT_REFUSE && strncasecmp(key->path, f->key, block_len) == 0 &&
		    resembles(f->value, key->path + block_len))
			return key->path + block_len;
	return NULL;
}

enum code check_spelling(struct check *c, struct err *err)
{
	for (const struct finding *f = c->decoder.findings; f != NULL; f = f->next) {
		/* The server does not use the DataStore block, so a mistake there cannot weaken it. */
		bool matters = f->kind == FINDING_UNREAD && strstr(f->key, "plugins.DataStore.") != f->key;
		const char *intended = matters ? intended_key(f) : NULL;

		if (intended != NULL)
			return err_set(err, CODE_INVALID_ARGUMENT,
				       "the key %s (line %d) is unknown and would have no effect; did you mean \"%s\"?",
				       go_quoted(c->arena, f->key), f->pos.line, intended);
	}
	return CODE_OK;
}
