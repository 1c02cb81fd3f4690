/* SPDX-License-Identifier: Apache-2.0 */
/* Tries from within the server process what its confinement should prevent. No attempt reads or leaves anything. */
#include "monitor/inside.h"

#include "ca/key_manager.h"
#include "config/settings.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static bool can_open(const char *path, int flags)
{
	int fd = open(path, flags | O_CLOEXEC | O_NONBLOCK | O_NOCTTY, 0600);

	return fd >= 0 && close(fd) == 0;
}

/* Returns a path by which the server can read the key, or NULL. */
static const char *readable_key(const char *key, struct arena *arena)
{
	const struct strings paths = rules_all_paths(realpath(key, arena_alloc(arena, PATH_MAX)) ?: key, arena);

	if (can_open(key, O_RDONLY))
		return key;
	for (size_t i = 0; i < paths.n; i++)
		if (can_open(paths.items[i], O_RDONLY))
			return paths.items[i];
	return NULL;
}

/* `detail` is NULL if there is no such gap. */
static void add(struct strings *gaps, const char *kind, const char *detail, struct arena *arena)
{
	if (detail != NULL)
		ARENA_PUSH(arena, gaps->items, gaps->n,
			   detail[0] != '\0' ? arena_printf(arena, "%s %s", kind, detail) : kind);
}

/* A key that is in its place needs another remedy than a move. */
static void add_key_gaps(struct strings *gaps, const char *key, struct arena *arena)
{
	static const char old_key[] = SETTINGS_OLD_UPSTREAM_DIR "/ca.key", place[] = SETTINGS_UPSTREAM_DIR "/";
	const char *readable = readable_key(key, arena);

	if (readable != NULL && strncmp(key, place, strlen(place)) == 0)
		add(gaps, "upstream_key_linked", realpath(readable, arena_alloc(arena, PATH_MAX)) ?: readable, arena);
	else if (readable != NULL)
		add(gaps, "upstream_key", readable, arena);
	else if (can_open(old_key, O_RDONLY))
		add(gaps, "old_upstream_key", old_key, arena);
}

/* Returns a file that decides which programs run and that the server can replace, or NULL. */
static const char *replaceable_file(const struct config *config, struct arena *arena)
{
	struct strings files = program_kubeconfigs(config, arena);

	ARENA_PUSH(arena, files.items, files.n, config->path);
	ARENA_PUSH(arena, files.items, files.n, "/proc/self/exe");
	for (size_t i = 0; i < config->n_plugins; i++)
		ARENA_PUSH(arena, files.items, files.n, config->plugins[i].cmd ?: config->plugins[i].data_file ?: "");
	for (size_t i = 0; i < files.n; i++) {
		const char *real = realpath(files.items[i], arena_alloc(arena, PATH_MAX));

		if (real != NULL && (can_open(dirname(arena_strdup(arena, real)), O_TMPFILE | O_WRONLY) ||
				     can_open(dirname(arena_strdup(arena, files.items[i])), O_TMPFILE | O_WRONLY)))
			return real;
	}
	return NULL;
}

static const char *writable_directory(void)
{
	static const char *const open_to_all[] = { "/tmp", "/var/tmp", "/dev/shm" };

	for (size_t i = 0; i < sizeof open_to_all / sizeof *open_to_all; i++)
		if (can_open(open_to_all[i], O_TMPFILE | O_WRONLY))
			return open_to_all[i];
	return NULL;
}

/* Only the cause is listed if it explains the other gaps. */
struct strings monitor_find_gaps(const struct config *config, const char *upstream_key, struct arena *arena)
{
	static char *const none[] = { "", NULL };
	struct strings gaps = { 0 };

	if (!config->confinement || rules_has_module(config))
		add(&gaps, config->confinement ? "hsm" : "disabled", "", arena);
	else if (monitor.landlock_error == ENOSYS)
		add(&gaps, "no_landlock", "", arena);
	else if (monitor.landlock_error != 0)
		add(&gaps, "rule_failed", strerror(monitor.landlock_error), arena);
	else if (execve("", none, none) != 0 && errno != EPERM)
		add(&gaps, "no_seccomp", "", arena);
	else if (monitor.key_process_unconfined)
		add(&gaps, "rule_failed", "in the key process", arena);
	if (monitor_limits_writes()) {
		add(&gaps, "writes_outside", writable_directory(), arena);
		add(&gaps, "replaceable", replaceable_file(config, arena), arena);
		if (config->key_process && upstream_key != NULL)
			add_key_gaps(&gaps, upstream_key, arena);
	}
	if (!config->key_process && (config->key_manager->is_local || upstream_key != NULL))
		add(&gaps, "no_key_process", "", arena);
	if (geteuid() == 0)
		add(&gaps, "root", "", arena);
	return gaps;
}
