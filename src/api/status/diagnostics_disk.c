/* SPDX-License-Identifier: Apache-2.0 */
/* The diagnostics that need the file system. A worker collects them, and the task stops waiting for it after a moment,
 * because a hung disk is a likely reason to ask. The worker therefore has its own arena. */
#include "api/status/diagnostics_inside.h"

#include "base/clock.h"
#include "base/fault.h"
#include "base/memory.h"
#include "base/offload.h"
#include "base/path.h"
#include "base/task.h"
#include "config/backup.h"
#include "preflight/plugin_version.h"
#include "server/server.h"

#include <errno.h>
#include <string.h>
#include <sys/stat.h>

#define SERVICE_DIRECTORY "/etc/" NAME
#define CREDENTIALS "/run/credentials/"

enum { DISK_MS = 2000 };

struct job {
	struct arena *arena;
	const struct config *config; /* outlives the job, because a loop waits for its jobs */
	Pb__NodeDiskFacts facts;
};

static void append(struct arena *arena, const char ***items, size_t *n, const char *text)
{
	ARENA_PUSH(arena, *items, *n, text);
}

static bool is_credential(const char *path)
{
	return strncmp(path, CREDENTIALS, strlen(CREDENTIALS)) == 0;
}

static void check_first_start_file(struct job *job, const char *path)
{
	Pb__NodeDiskFacts *facts = &job->facts;
	struct err why = { 0 };
	struct stat st;

	if (strings_have(&(struct strings){ facts->first_start_files, facts->n_first_start_files }, path))
		return;
	if (stat(path, &st) == 0) {
		if (S_ISREG(st.st_mode) && st.st_size > 1) /* more than a newline */
			append(job->arena, &facts->first_start_files, &facts->n_first_start_files, path);
	} else if (errno != ENOENT && errno != ENOTDIR) {
		err_errno(&why, CODE_UNAVAILABLE, errno, "stat", path);
		facts->first_start_error = arena_strdup(job->arena, why.text);
	}
}

/* The systemd unit hands the server copies of the files in /etc/trefoil, which last until the next start. The
 * originals decide what that start does. */
static void check_first_start(struct job *job)
{
	const struct config *config = job->config;
	const char *token_file = config->cluster.join_token_file, *directory;

	if (!config->cluster.enabled || config->cluster.kubernetes != NULL)
		return;
	directory = is_credential(config->path) ? SERVICE_DIRECTORY : path_join(job->arena, config->path, "..");
	check_first_start_file(job, path_join(job->arena, directory, "first-start"));
	check_first_start_file(job, path_join(job->arena, directory, "join"));
	if (token_file != NULL && !is_credential(token_file))
		check_first_start_file(job, path_join(job->arena, token_file, NULL));
}

static void check_socket(struct job *job)
{
	const char *socket_path = job->config->socket_path, *path = socket_path;
	struct stat st;

	if (stat(path, &st) != 0 || (st.st_mode & S_IWOTH) == 0)
		return;
	while (strcmp(path, "/") != 0) {
		path = path_join(job->arena, path, "..");
		if (stat(path, &st) == 0 && (st.st_mode & S_IXOTH) == 0)
			return;
	}
	job->facts.open_socket = socket_path;
}

static void check_backup_directories(struct job *job)
{
	const struct config *config = job->config;
	struct stat data, st;

	if (stat(config->data_dir, &data) != 0)
		return;
	for (const struct config_backup *block = config->backups; block != config->backups + config->n_backups; block++)
		if (block->directory != NULL && stat(block->directory, &st) == 0 && st.st_dev == data.st_dev)
			append(job->arena, &job->facts.backups_on_data_disk, &job->facts.n_backups_on_data_disk,
			       block->name);
}

static void work(void *ctx)
{
	struct job *job = ctx;
	const struct strings versions = plugin_versions(job->config, job->arena);

	job->facts.plugin_versions = versions.items;
	job->facts.n_plugin_versions = versions.n;
	job->facts.memory_bytes = memory_allowed();
	check_first_start(job);
	check_socket(job);
	check_backup_directories(job);
}

static void release(void *ctx)
{
	arena_free(((struct job *)ctx)->arena);
}

static Pb__NodeDiskFacts *copy_facts(const struct job *job, struct arena *arena)
{
	const Pb__NodeDiskFacts *from = &job->facts;
	Pb__NodeDiskFacts *to = arena_memdup(arena, from, sizeof *from);

	to->first_start_error = arena_strdup(arena, from->first_start_error);
	to->first_start_files = arena_alloc(arena, from->n_first_start_files * sizeof(char *));
	for (size_t i = 0; i < from->n_first_start_files; i++)
		to->first_start_files[i] = arena_strdup(arena, from->first_start_files[i]);
	to->backups_on_data_disk = arena_alloc(arena, from->n_backups_on_data_disk * sizeof(char *));
	for (size_t i = 0; i < from->n_backups_on_data_disk; i++)
		to->backups_on_data_disk[i] = from->backups_on_data_disk[i];
	to->plugin_versions = arena_alloc(arena, from->n_plugin_versions * sizeof(char *));
	for (size_t i = 0; i < from->n_plugin_versions; i++)
		to->plugin_versions[i] = arena_strdup(arena, from->plugin_versions[i]);
	return to;
}

Pb__NodeDiskFacts *diagnostics_disk(struct call *call)
{
	const struct config *config = call->server->config;
	struct arena *arena = arena_new();
	struct job *job = arena_alloc(arena, sizeof *job);
	Pb__NodeDiskFacts *facts;
	int64_t former_ms;
	enum code rc;

	*job = (struct job){ arena, config, PB__NODE_DISK_FACTS__INIT };
	former_ms = task_limit(clock_mono_ms() + fault_number("diagnostics.disk_ms", DISK_MS));
	rc = offload(work, release, job);
	task_limit(former_ms);
	if (rc != CODE_OK)
		return NULL;
	facts = copy_facts(job, call->arena);
	release(job);
	return facts;
}
