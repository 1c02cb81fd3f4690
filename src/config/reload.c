/* SPDX-License-Identifier: Apache-2.0 */
/* Two files are compared as sorted lists of (key, value), so the comparison needs no table of keys and also covers
 * the data of external plugins. */
#include "config/reload.h"

#include "base/file.h"
#include "base/json_writer.h"
#include "base/log_recent.h"
#include "base/redact.h"
#include "config/config_raw.h"
#include "config/hcl_flatten.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <strings.h>
#include <sys/stat.h>
#include <unistd.h>

#define SUBSYSTEM KV("subsystem_name", "reconfigurer")

enum code config_reload_open(const char *path, int *fd, struct err *err)
{
	int opened = open(path, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
	struct stat st;

	if (opened < 0)
		return err_errno(err, CODE_UNAVAILABLE, errno, "open", path);
	if (fstat(opened, &st) != 0 || !S_ISREG(st.st_mode)) {
		close(opened);
		return err_set(err, CODE_FAILED_PRECONDITION, "%s is not a regular file, so it cannot be read again",
			       path);
	}
	*fd = opened;
	return CODE_OK;
}

struct position {
	int fd;
	const char *path;
	uint64_t at;
};

static enum code read_at(void *ctx, void *out, size_t room, size_t *got, struct err *err)
{
	struct position *position = ctx;
	ssize_t n = file_pread(position->fd, out, room, position->at);

	if (n < 0)
		return err_errno(err, CODE_UNAVAILABLE, errno, "read", position->path);
	*got = (size_t)n;
	position->at += *got;
	return CODE_OK;
}

enum code config_reload_read(int fd, const char *path, bool expand_env, struct arena *arena, struct span *out,
			     struct err *err)
{
	const struct io_reader source = { read_at, &(struct position){ fd, path } };

	return read_config_source(source, path, expand_env, arena, out, err);
}

/* --- comparing --- */

static bool is_listed(const char *key, const char *const *keys)
{
	while (*keys != NULL && strcasecmp(*keys, key) != 0)
		keys++;
	return *keys != NULL;
}

struct strings config_changed_keys(const struct hcl_value *before, const struct hcl_value *after,
				   const char *const *reloadable, struct arena *arena)
{
	const struct hcl_leaves old = hcl_flatten(before, arena), new = hcl_flatten(after, arena);
	struct strings changed = { arena_alloc(arena, (old.n + new.n) * sizeof *changed.items), 0 };

	for (size_t i = 0, k = 0; i < old.n || k < new.n;) {
		int order = i == old.n ? 1 : k == new.n ? -1 : strcmp(old.items[i].key, new.items[k].key);
		const char *key = order <= 0 ? old.items[i].key : new.items[k].key;
		bool differs = order != 0 || strcmp(old.items[i].text, new.items[k].text) != 0;

		if (differs && !is_listed(key, reloadable) &&
		    (changed.n == 0 || strcmp(changed.items[changed.n - 1], key) != 0))
			changed.items[changed.n++] = key;
		i += order <= 0;
		k += order >= 0;
	}
	return changed;
}

/* --- logging --- */

bool config_reload_log_level(enum log_level before, enum log_level after)
{
	enum log_level current = log_get_level();

	if (after == before)
		return false;
	log_set_level(after);
	if (after != current)
		log_record(RECORD_LOG_LEVEL, (const struct log_pair[]){ KV("old_log_level", log_level_name(current)),
									KV("new_log_level", log_level_name(after)),
									SUBSYSTEM,
									{ 0 } });
	return true;
}

void config_reload_log_success(const char *path, struct strings applied, struct strings pending, struct arena *arena)
{
	if (pending.n > 0)
		log_warn("Configuration changes need a restart to take effect", SUBSYSTEM,
			 KV_LIST("keys", json_text(arena, J_STRINGS(NULL, pending.items, pending.n))));
	log_info("Configuration reloaded", SUBSYSTEM, KV("path", path),
		 KV_LIST("applied", json_text(arena, J_STRINGS(NULL, applied.items, applied.n))));
}

/* The error can quote a secret of the rejected file, so the support bundle gets the line without the error. */
void config_reload_log_failure(const struct err *why)
{
	static const char msg[] = "Failed to reload the configuration; nothing was changed";

	log_write_foreign(LOG_ERROR, msg, (const struct log_pair[]){ SUBSYSTEM, KV("error", why->text), { 0 } });
	log_recent_keep(LOG_ERROR, msg, (const struct log_pair[]){ SUBSYSTEM, KV("error", REDACTED), { 0 } });
}
