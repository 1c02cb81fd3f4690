/* SPDX-License-Identifier: Apache-2.0 */
#include "keys/approval.h"

#include "base/file.h"
#include "base/gotext.h"
#include "base/log.h"
#include "base/path.h"
#include "base/pod_remedy.h"
#include "base/string_list.h"
#include "base/text_file.h"
#include "config/hcl_flatten.h"
#include "config/settings.h"
#include "setup/setup.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/param.h>
#include <unistd.h>

#define CA_TTL "ca_ttl="

enum { UNAPPROVED_CA_TTL_S = 7 * 24 * 3600 };

static const char *path_of(const struct config *config, struct arena *arena)
{
	return path_join(arena, settings_has_protected_files() ? SETTINGS_UPSTREAM_DIR : config->data_dir,
			 SETTINGS_APPROVED_FILE);
}

static bool is_shared(const struct config *config, struct arena *arena)
{
	const struct hcl_leaves leaves = hcl_flatten(config->shared_tree, arena);

	for (size_t i = 0; i < leaves.n; i++)
		if (strcasecmp(leaves.items[i].key, "server.ca_ttl") == 0)
			return true;
	return false;
}

static const char *ca_ttl_line(const struct config *config, struct arena *arena)
{
	char text[GO_DURATION_MAX];

	return arena_printf(arena, CA_TTL "%s", go_format_duration(config->ca_ttl_s * GO_SECOND, text));
}

void approval_create(const struct config *config)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *path = path_join(arena, config->data_dir, SETTINGS_APPROVED_FILE);
	struct err why = { 0 };
	OWN_BUF line = { 0 };

	if (access(path, F_OK) == 0 || errno != ENOENT)
		return;
	buf_printf(&line, "%s\n", ca_ttl_line(config, arena));
	if (file_replace(path, buf_span(&line), NULL, &why) != CODE_OK)
		log_warn("Failed to record the approved settings", KV("error", why.text));
}

/* People write the line as they would in server.conf, or for `settings set`. Returns 0 for any other line. */
static int64_t read_line(char *line)
{
	const char *key = strsep(&line, "=");
	char value[GO_DURATION_MAX], name[sizeof "server.ca_ttl" + 1];
	int64_t ns;

	if (line == NULL || sscanf(key, " %14s", name) != 1 ||
	    (strcmp(name, "ca_ttl") != 0 && strcmp(name, "server.ca_ttl") != 0))
		return 0;
	line += strspn(line, " \t\"'");
	snprintf(value, sizeof value, "%.*s", (int)strcspn(line, " \t\r\"'#"), line);
	return go_parse_duration(value, &ns, NULL) == CODE_OK ? ns / GO_SECOND : 0;
}

/* `unreadable` says why the file could not be read. */
static int64_t longest_ca_ttl_s(const struct config *config, struct err *unreadable)
{
	OWN_STRUCT(arena) arena = arena_new();
	int64_t longest_s = UNAPPROVED_CA_TTL_S;
	struct span text;

	if (text_file_read(path_of(config, arena), TEXT_FILE_MAX, arena, &text, unreadable) != CODE_OK)
		return longest_s;
	for (char *rest = arena_strndup(arena, (const char *)text.data, text.len); rest != NULL;) {
		int64_t ttl_s = read_line(strsep(&rest, "\n"));

		longest_s = MAX(longest_s, ttl_s);
	}
	return longest_s;
}

enum code approval_check_ca_ttl(const struct config *config, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *path = path_of(config, arena), *command;
	struct err unreadable = { 0 };

	if (!is_shared(config, arena) || config->ca_ttl_s <= longest_ca_ttl_s(config, &unreadable))
		return CODE_OK;
	if (unreadable.code != CODE_OK && access(path, F_OK) == 0)
		return err_set(err, CODE_PERMISSION_DENIED,
			       "the node's CAs expire sooner than the new ca_ttl, because its approval cannot be "
			       "read: %s",
			       unreadable.text);
	command = arena_printf(arena, "run on the node as root: echo %s >> %s", ca_ttl_line(config, arena),
			       shell_word(arena, realpath(path, arena_alloc(arena, PATH_MAX)) ?: path));
	return err_set(
		err, CODE_PERMISSION_DENIED,
		"the node's CAs expire sooner than the new ca_ttl until that value is approved; if you made this "
		"change, %s",
		pod_remedy(REMEDY_APPROVE_SETTING, command));
}

int64_t approval_ca_ttl_s(const struct config *config)
{
	struct err why = { 0 };

	if (approval_check_ca_ttl(config, &why) == CODE_OK)
		return config->ca_ttl_s;
	log_warn("A shared setting needs approval", KV("error", why.text));
	return longest_ca_ttl_s(config, &why);
}
