/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/run/backup_checks.h"

#include "backup/bucket.h"
#include "backup/take.h"
#include "base/fault.h"
#include "base/gotext.h"
#include "base/loop.h"
#include "base/path.h"
#include "preflight/paths.h"

#include <string.h>
#include <time.h>
#include <unistd.h>

enum { PROBE_S = 10 };

static void warn(struct preflight *preflight, const struct config_backup *block, const char *msg, const char *cause)
{
	preflight_warn(preflight, PREFLIGHT_MINOR, msg, "backup", block->name, cause);
}

static bool is_inside(const char *path, const char *directory, struct arena *arena)
{
	char cwd[1024];
	size_t len;

	if (directory[0] != '/' && getcwd(cwd, sizeof cwd) != NULL)
		directory = path_join(arena, cwd, directory);
	directory = path_join(arena, directory, NULL);
	len = strlen(directory);
	return strncmp(path, directory, len) == 0 && (path[len] == '\0' || path[len] == '/');
}

/* Everything that the thread uses, because a thread that hangs is left behind. */
struct probe {
	struct preflight preflight;
	const char *directory;
	enum code code;
	struct err why;
};

static void *run_probe(void *arg)
{
	struct probe *probe = arg;

	probe->code = preflight_directory(&probe->preflight, "directory", probe->directory, &probe->why);
	return NULL;
}

/* A hung network share must not block `validate`, which each rolling restart runs first. */
static void check_writable(struct preflight *preflight, const struct config_backup *block)
{
	struct arena *arena = arena_new();
	struct probe *probe = arena_zalloc(arena, sizeof *probe);
	struct timespec deadline;
	pthread_t thread;

	probe->preflight = (struct preflight){ preflight->mode, .arena = arena };
	probe->directory = arena_strdup(arena, block->directory);
	clock_gettime(CLOCK_REALTIME, &deadline);
	deadline.tv_sec += fault_number("backup.probe_s", PROBE_S);
	thread = xthread(run_probe, probe);
	if (pthread_timedjoin_np(thread, NULL, &deadline) != 0) {
		pthread_detach(thread);
		warn(preflight, block, "Backups will fail, because their directory does not respond", block->directory);
		return;
	}
	if (probe->code != CODE_OK)
		warn(preflight, block, "Backups will fail, because their directory is not writable", probe->why.text);
	arena_free(arena);
}

static void check_directory(struct preflight *preflight, const struct config_backup *block)
{
	if (is_inside(block->directory, preflight->config->data_dir, preflight->arena))
		warn(preflight, block, "The backup directory is inside data_dir, and would be lost with it",
		     "use another disk, or S3");
	if (preflight->mode != PREFLIGHT_RUN)
		check_writable(preflight, block);
}

/* With an upstream CA, a restore needs neither recent CAs nor their keys. */
static void check_usefulness(struct preflight *preflight, const struct config_backup *block)
{
	const struct config *config = preflight->config;
	const struct key_manager_plugin *keys = config->key_manager;
	char longest[GO_DURATION_MAX];

	if (config->upstream != NULL)
		return;
	if (block->interval_s > config->ca_ttl_s / 6)
		warn(preflight, block,
		     "The backup interval is longer than a sixth of ca_ttl, so one failed backup can leave you "
		     "without a backup that agents trust",
		     arena_printf(preflight->arena, "set interval to at most %s, or use an upstream CA",
				  go_format_duration(config->ca_ttl_s / 6 * GO_SECOND, longest)));
	if (strcmp(keys->name, "memory") == 0 && !keys->external)
		warn(preflight, block, "Backups will contain no keys, so all agents need a new bundle after a restore",
		     "use KeyManager \"disk\" instead of \"memory\", or use an upstream CA");
	else if (keys->file != NULL && !block->include_keys)
		warn(preflight, block, "Backups will contain no keys, so all agents need a new bundle after a restore",
		     "encrypt the backups and include the keys, or use an upstream CA");
}

enum code checks_backups(struct preflight *preflight, struct err *err)
{
	for (size_t i = 0; i < preflight->config->n_backups; i++) {
		const struct config_backup *block = &preflight->config->backups[i];
		struct age_recipients recipients;

		TRY(backup_recipients(block, preflight->arena, &recipients, err));
		if (block->directory != NULL)
			check_directory(preflight, block);
		else if (bucket_is_in_endpoint(block->s3))
			warn(preflight, block,
			     "The S3 endpoint contains the bucket's name, so a restore may not find the backups",
			     BUCKET_ENDPOINT_ADVICE);
		check_usefulness(preflight, block);
	}
	return CODE_OK;
}
