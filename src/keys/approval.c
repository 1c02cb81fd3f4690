/* SPDX-License-Identifier: Apache-2.0 */
#include "keys/approval.h"

#include "base/file.h"
#include "base/gotext.h"
#include "base/log.h"
#include "base/path.h"
#include "base/text_file.h"
#include "config/backup.h"
#include "config/hcl_flatten.h"
#include "config/settings.h"
#include "kube/pod_remedy.h"
#include "setup/setup.h"

#include <errno.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <unistd.h>

#define CA_TTL "ca_ttl="

enum { UNAPPROVED_CA_TTL_S = 7 * 24 * 3600 };

static const char *path_of(const struct config *config, struct arena *arena)
{
	return path_join(arena, config->data_dir, SETTINGS_APPROVED_FILE);
}

/* Whether a shared setting whose key begins with `prefix` is in effect. */
static bool is_shared(const struct config *config, const char *prefix, struct arena *arena)
{
	struct hcl_leaves leaves = { 0 };

	if (config->shared_tree != NULL)
		leaves = hcl_flatten(config->shared_tree, arena);
	for (size_t i = 0; i < leaves.n; i++)
		if (strncasecmp(leaves.items[i].key, prefix, strlen(prefix)) == 0)
			return true;
	return false;
}

/* Appends a line for each recipient of the keys: those from the shared settings, or those from the file. */
static void put_recipients(const struct config *config, bool shared, struct buf *lines, struct arena *arena)
{
	for (size_t i = 0; i < config->n_backups; i++) {
		const struct config_backup *block = &config->backups[i];

		if (block->include_keys &&
		    is_shared(config, arena_printf(arena, "backup.%s.", block->name), arena) == shared)
			for (size_t k = 0; k < block->recipients.n; k++)
				buf_printf(lines, "%s\n", block->recipients.items[k]);
	}
}

static const char *ca_ttl_line(const struct config *config, struct arena *arena)
{
	char text[GO_DURATION_MAX];

	return arena_printf(arena, CA_TTL "%s", go_format_duration(config->ca_ttl_s * GO_SECOND, text));
}

void approval_create(const struct config *config)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct err why = { 0 };
	OWN_BUF lines = { 0 };

	if (access(path_of(config, arena), F_OK) == 0 || errno != ENOENT)
		return;
	buf_printf(&lines, "%s\n", ca_ttl_line(config, arena));
	put_recipients(config, true, &lines, arena);
	if (file_replace(path_of(config, arena), buf_span(&lines), NULL, &why) != CODE_OK)
		log_warn("Failed to record the approved settings", KV("error", why.text));
}

/* The file's lines, and the recipients from the configuration file. */
static struct strings read_approved(const struct config *config, struct arena *arena)
{
	struct strings lines = { 0 };
	struct span text = { 0 };
	OWN_BUF all = { 0 };

	put_recipients(config, false, &all, arena);
	if (text_file_read(path_of(config, arena), TEXT_FILE_MAX, arena, &text, &(struct err){ 0 }) == CODE_OK)
		buf_append(&all, text.data, text.len);
	for (char *rest = arena_strdup(arena, buf_text(&all)); rest != NULL;) {
		char *line = strsep(&rest, "\n");

		line += strspn(line, " \t");
		ARENA_PUSH(arena, lines.items, lines.n, strsep(&line, " \t\r"));
	}
	return lines;
}

static enum code refuse(const struct config *config, const char *consequence, const char *line, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *path = path_of(config, arena);
	const char *word = setup_shell_word(arena, realpath(path, arena_alloc(arena, PATH_MAX)) ?: path);
	const char *command = arena_printf(arena, "run on the node as root: echo %s >> %s", line, word);

	return err_set(err, CODE_PERMISSION_DENIED, "%s; if you made this change, %s", consequence,
		       pod_remedy(REMEDY_APPROVE_SETTING, command));
}

enum code approval_check_recipients(const struct config *config, struct age_recipients recipients, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	const struct strings lines = read_approved(config, arena);

	for (size_t i = 0; i < recipients.n; i++) {
		struct age_recipient approved;
		char text[AGE_KEY_TEXT];
		bool found = false;

		for (size_t k = 0; k < lines.n && !found; k++)
			found = age_recipient_parse(lines.items[k], &approved, &(struct err){ 0 }) == CODE_OK &&
				memcmp(&approved, &recipients.items[i], sizeof approved) == 0;
		if (!found)
			return refuse(config, "backups lack the node's keys until the new recipient is approved",
				      age_recipient_text(&recipients.items[i], text), err);
	}
	return CODE_OK;
}

static int64_t longest_ca_ttl_s(const struct config *config)
{
	OWN_STRUCT(arena) arena = arena_new();
	const struct strings lines = read_approved(config, arena);
	int64_t longest_s = UNAPPROVED_CA_TTL_S, ns;

	for (size_t i = 0; i < lines.n; i++)
		if (strncmp(lines.items[i], CA_TTL, strlen(CA_TTL)) == 0 &&
		    go_parse_duration(lines.items[i] + strlen(CA_TTL), &ns, NULL) == CODE_OK &&
		    ns / GO_SECOND > longest_s)
			longest_s = ns / GO_SECOND;
	return longest_s;
}

enum code approval_check_ca_ttl(const struct config *config, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();

	if (!is_shared(config, "server.ca_ttl", arena) || config->ca_ttl_s <= longest_ca_ttl_s(config))
		return CODE_OK;
	return refuse(config, "the node's CAs expire sooner than the new ca_ttl until that value is approved",
		      ca_ttl_line(config, arena), err);
}

int64_t approval_ca_ttl_s(const struct config *config)
{
	struct err why = { 0 };

	if (approval_check_ca_ttl(config, &why) == CODE_OK)
		return config->ca_ttl_s;
	log_warn("A shared setting needs approval", KV("error", why.text));
	return longest_ca_ttl_s(config);
}
