/* SPDX-License-Identifier: Apache-2.0 */
/* A compromised server chooses the shared settings, so they must never widen the policy: a secret stays a secret, and a
 * backup is recognized by its name and not by its directory. For the same reason a list of readable files would protect
 * nothing. Paths are resolved for each request, because symbolic links and mounts change. */
#include "monitor/inside.h"

#include "base/credential.h"
#include "base/file.h"
#include "base/path.h"
#include "ca/key_cipher.h"
#include "ca/key_manager.h"
#include "config/settings.h"
#include "confine/confine.h"

#include <dirent.h>
#include <errno.h>
#include <fnmatch.h>
#include <libgen.h>
#include <link.h>
#include <stdlib.h>
#include <string.h>
#include <sys/auxv.h>
#include <unistd.h>

#define UPSTREAM_KEY "plugins.UpstreamAuthority.disk.plugin_data.key_file_path"
#define AND_COPIES "?([-._~]*([!/]))"
#define ROTATED_LOG "/*([!/])-+([-0-9])T+([-0-9]).[0-9][0-9][0-9]*([!/])"
#define AND_CONTENTS "?(/*)"
#define LIST_END "\nend\n"

struct rule {
	const char *path, *first_real;
	const char *pattern; /* for what follows the path; see FNM_EXTMATCH */
	struct rule *next;
};

static struct {
	struct arena *arena;
	const struct config *config;
	struct hcl_leaves values;
	struct rule *secrets, *writable;
} policy;

/* Like realpath, also for a path that does not exist yet. */
static const char *resolve_path(const char *path, bool follow, struct arena *arena)
{
	char *existing = arena_strdup(arena, path), *real = follow ? realpath(path, NULL) : NULL;
	const char *rest = NULL, *out;

	while (real == NULL && strcmp(existing, ".") != 0 && strcmp(existing, "/") != 0) {
		rest = path_join(arena, basename(arena_strdup(arena, existing)), rest);
		existing = dirname(existing);
		real = realpath(existing, NULL);
	}
	out = path_join(arena, real ?: existing, rest);
	free(real);
	return out;
}

/* Kubernetes keeps each version of a Secret in a directory such as ..2026_12_25. */
static const char *without_versions(const char *path, struct arena *arena)
{
	for (const char *at, *end; (at = strstr(path, "/..")) != NULL && (end = strchr(at + 1, '/')) != NULL;)
		path = arena_printf(arena, "%.*s%s", (int)(at - path), path, end);
	return path;
}

static bool extends(const char *path, const char *prefix, const char *pattern)
{
	size_t len = strcmp(prefix, "/") == 0 ? 0 : strlen(prefix);

	return strncmp(path, prefix, len) == 0 && fnmatch(pattern, path + len, FNM_EXTMATCH) == 0;
}

static bool rule_covers(const struct rule *rule, const char *real, struct arena *arena)
{
	real = without_versions(real, arena);
	for (int i = 0; i < 3; i++) {
		const char *path = i == 0 ? rule->first_real : resolve_path(rule->path, i == 1, arena);

		if (extends(real, without_versions(path, arena), rule->pattern))
			return true;
	}
	return false;
}

static void add_rule(struct rule **list, const char *path, const char *pattern)
{
	for (const struct rule *rule = *list; rule != NULL && path != NULL; rule = rule->next)
		if (strcmp(rule->path, path) == 0 && strcmp(rule->pattern, pattern) == 0)
			return;
	if (path != NULL && path[0] != '\0') {
		const struct rule rule = { arena_strdup(policy.arena, path), resolve_path(path, true, policy.arena),
					   pattern, *list };

		*list = arena_memdup(policy.arena, &rule, sizeof rule);
	}
}

/* For example, one file can have both the upstream key and the CA certificate of a NodeAttestor. */
static bool has_other_use(const char *real, struct arena *arena)
{
	for (const struct hcl_leaf *at = policy.values.items; at < policy.values.items + policy.values.n; at++)
		if (fnmatch("@(backup|plugins.KeyManager.disk|plugins.UpstreamAuthority.disk).*", at->key,
			    FNM_EXTMATCH | FNM_CASEFOLD) != 0 &&
		    extends(real, resolve_path(at->text, true, arena), ""))
			return true;
	return false;
}

bool policy_is_secret(const char *real, const struct stat *st, struct arena *arena)
{
	struct stat secret;

	for (const struct rule *rule = policy.secrets; rule != NULL; rule = rule->next)
		if (rule_covers(rule, real, arena) || (S_ISREG(st->st_mode) && stat(rule->path, &secret) == 0 &&
						       secret.st_dev == st->st_dev && secret.st_ino == st->st_ino))
			return !has_other_use(real, arena);
	return false;
}

bool policy_is_writable(const char *real, struct arena *arena)
{
	const char *backup = arena_printf(arena, "*/%s/*/????????T??????Z-*-r*.tar*", policy.config->trust_domain);
	bool writable = fnmatch(backup, real, 0) == 0;

	for (const struct rule *rule = policy.writable; rule != NULL && !writable; rule = rule->next)
		writable = rule_covers(rule, real, arena);
	return writable;
}

/* --- from the configuration --- */

static const char *in_data_dir(const char *name)
{
	return path_join(policy.arena, policy.config->data_dir, name);
}

static void read_values(const struct config *config, struct arena *arena)
{
	struct hcl_leaves leaves = hcl_flatten(config->tree, arena);
	struct err ignored = { 0 };
	OWN_BUF all = { 0 };

	buf_append(&all, leaves.items, leaves.n * sizeof *leaves.items);
	for (const struct config_plugin *at = config->plugins; at < config->plugins + config->n_plugins; at++) {
		struct hcl_value *root;
		struct stat st;
		const char *text;

		if (at->cmd != NULL || at->data_file == NULL || stat(at->data_file, &st) != 0 || !S_ISREG(st.st_mode) ||
		    config_read_data(at, arena, &text, &ignored) != CODE_OK ||
		    hcl_parse(text, strlen(text), arena, &root, &ignored) != CODE_OK)
			continue;
		leaves = hcl_flatten(root, arena);
		for (struct hcl_leaf *leaf = leaves.items; leaf < leaves.items + leaves.n; leaf++)
			leaf->key = arena_printf(arena, "plugins.%s.%s.plugin_data.%s", at->type, at->name, leaf->key);
		buf_append(&all, leaves.items, leaves.n * sizeof *leaves.items);
	}
	policy.values = (struct hcl_leaves){ arena_memdup(arena, all.data, all.len), all.len / sizeof *leaves.items };
}

struct hcl_leaves policy_trusted_values(void)
{
	return policy.values;
}

static void protect_upstream_key(struct hcl_leaves values)
{
	for (size_t i = 0; i < values.n; i++)
		if (strcasecmp(values.items[i].key, UPSTREAM_KEY) == 0)
			add_rule(&policy.secrets, values.items[i].text, "");
}

/* The server could remove the setting and exit. The file keeps the key protected after the next start. The server can
 * make that file unreadable, and before Linux 6.2 truncate it, so both are errors and new paths go to the end. */
static enum code protect_shared_upstream_key(struct arena *arena, struct err *err)
{
	const char *path = in_data_dir(SETTINGS_PROTECTED_FILE), *end;
	int missing = access(path, F_OK) == 0 ? 0 : errno;
	struct span text = { (const uint8_t *)LIST_END };
	const struct rule *before;
	struct err why = { 0 };
	OWN_BUF lines = { 0 };

	if (missing == 0 && file_read(path, arena, &text, &why) != CODE_OK)
		return err_set(err, CODE_FAILED_PRECONDITION, "%s; let the server's user read the file", why.text);
	end = strstr((const char *)text.data, LIST_END);
	if (end == NULL)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "%s is truncated; write the path of each upstream key on this node into it, one per "
			       "line, and then the line \"end\"",
			       path);
	buf_append(&lines, text.data, (size_t)(end - (const char *)text.data));
	add_rule(&policy.secrets, SETTINGS_UPSTREAM_DIR "/ca.key", "");
	for (char *rest = arena_strdup(arena, buf_text(&lines)); rest != NULL;)
		add_rule(&policy.secrets, strsep(&rest, "\n"), "");
	before = policy.secrets;
	protect_upstream_key(hcl_flatten(policy.config->shared_tree, arena));
	if (policy.secrets == before)
		return CODE_OK;
	buf_printf(&lines, "\n%s" LIST_END, policy.secrets->path);
	if (missing == EACCES || lines.len > FILE_READ_MAX ||
	    file_replace(path, buf_span(&lines), NULL, &why) != CODE_OK)
		log_warn("Failed to record the path of the upstream key", KV("path", path));
	return CODE_OK;
}

static enum code add_key_rules(const struct config *config, struct arena *arena, struct err *err)
{
	const struct key_encryption *encryption = config->key_manager->encryption ?: &(struct key_encryption){ 0 };
	struct rule **list = config->key_process ? &policy.secrets : &policy.writable;
	const char *path;

	add_rule(list, config->key_manager->file, AND_COPIES);
	add_rule(list, config->data_dir, "/@(" KEY_FILE_OF_TAKEOVER "*|former-*/*|reset-*/*)");
	if (!config->key_process)
		return CODE_OK;
	add_rule(list, encryption->key_file, "");
	if (encryption->credential != NULL && credential_path(encryption->credential, arena, &path, NULL) == CODE_OK)
		add_rule(list, path, "");
	TRY(protect_shared_upstream_key(arena, err));
	protect_upstream_key(policy.values);
	return CODE_OK;
}

/* Later rules are tried first, so a hung log directory does not delay the data. */
enum code policy_configure(const struct config *config, bool *has_new_secrets, struct err *err)
{
	static const char *const directories[] = { "bundle-acme", "node", "raft/log", "raft" };
	struct arena *arena = policy.arena = policy.arena ?: arena_new();
	const struct rule *secrets = policy.secrets;
	struct rule **writable = &policy.writable;

	policy.config = config;
	read_values(config, arena);
	add_rule(writable, config->log.file, "");
	if (config->log.file != NULL) {
		add_rule(writable, path_join(arena, config->log.file, ".."), ROTATED_LOG);
		add_rule(writable, path_join(arena, resolve_path(config->log.file, true, arena), ".."), ROTATED_LOG);
	}
	for (char *rest = arena_strdup(arena, getenv("RUNTIME_DIRECTORY") ?: ""); rest != NULL;)
		add_rule(writable, strsep(&rest, ":"), "/@(reload.request|control.sock)");
	add_rule(writable, config->socket_path, "");
	TRY(add_key_rules(config, arena, err));
	for (size_t i = 0; i < sizeof directories / sizeof *directories; i++)
		add_rule(writable, in_data_dir(directories[i]), AND_CONTENTS);
	add_rule(writable, in_data_dir("state.db"), "?(-wal|-shm|-journal)"); /* SQLite follows a symbolic link */
	add_rule(writable, config->data_dir, "/@(state.*([!/])|" SETTINGS_FILE "|audit.chain|backup-*.json)?(.tmp)");
	*has_new_secrets = policy.secrets != secrets;
	return CODE_OK;
}

/* --- Landlock --- */

static bool allow_unless_secret(int ruleset, const char *path, unsigned rights)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *real = resolve_path(path, true, arena);

	for (const struct rule *rule = policy.secrets; rule != NULL; rule = rule->next)
		if (rule_covers(rule, real, arena) ||
		    extends(resolve_path(rule->path, true, arena), real, AND_CONTENTS) ||
		    extends(resolve_path(rule->path, false, arena), real, AND_CONTENTS))
			return false;
	confine_allow(ruleset, real, rights);
	return true;
}

/* If the directory holds a secret, its other entries get rules of their own. */
static void allow_around_secrets(int ruleset, const char *path, unsigned rights)
{
	DIR *list = allow_unless_secret(ruleset, path, rights) ? NULL : opendir(path);

	for (const struct dirent *entry; list != NULL && (entry = readdir(list)) != NULL;)
		if (entry->d_name[0] != '.' && entry->d_type != DT_LNK)
			allow_unless_secret(ruleset, path_join(policy.arena, path, entry->d_name), rights);
	if (list != NULL)
		closedir(list);
}

/* For a restart. The rule covers the directory, because an upgrade replaces the libraries and the dynamic loader. */
static int allow_library(struct dl_phdr_info *library, size_t size __attribute__((unused)), void *ruleset)
{
	const char *directory = path_join(policy.arena, resolve_path(library->dlpi_name, true, policy.arena), "..");

	if (strchr(library->dlpi_name, '/') != NULL)
		allow_around_secrets(*(int *)ruleset, directory,
				     CONFINE_READ | (library->dlpi_addr == getauxval(AT_BASE) ? CONFINE_EXECUTE : 0));
	return 0;
}

/* The C library opens its own files without the functions in redirect.c. */
int policy_ruleset(void)
{
	int ruleset = confine_ruleset(CONFINE_READ | CONFINE_WRITE | CONFINE_REMOVE | CONFINE_EXECUTE);
	char *system = arena_printf(policy.arena,
				    "/etc:/etc/hosts:/etc/resolv.conf:/etc/nsswitch.conf:/run/systemd/resolve:/sys:"
				    "/usr:/usr/local/lib:/lib:/lib64:/nix/store:/dev/random:/dev/urandom:/dev/tty:%s",
				    getenv("LD_LIBRARY_PATH") ?: "");

	if (ruleset < 0)
		return -1;
	for (const char *path; (path = strsep(&system, ":")) != NULL;)
		if (path[0] != '\0')
			allow_around_secrets(ruleset, path, CONFINE_READ);
	dl_iterate_phdr(allow_library, &ruleset);
	confine_allow(ruleset, "/proc", CONFINE_READ);
	confine_allow(ruleset, "/proc/self/exe", CONFINE_READ | CONFINE_EXECUTE);
	confine_allow(ruleset, "/dev/null", CONFINE_READ | CONFINE_WRITE);
	allow_unless_secret(ruleset, in_data_dir("raft"), CONFINE_READ | CONFINE_WRITE | CONFINE_REMOVE);
	allow_unless_secret(ruleset, in_data_dir("node"), CONFINE_READ | CONFINE_WRITE | CONFINE_REMOVE);
	return ruleset;
}
