/* SPDX-License-Identifier: Apache-2.0 */
#include "daemon/backup_checks.h"

#include "backup/bucket.h"
#include "backup/take.h"
#include "base/clock.h"
#include "base/duration_text.h"
#include "base/fault.h"
#include "base/loop.h"
#include "base/path.h"
#include "base/task.h"
#include "config/settings.h"
#include "preflight/paths.h"
#include "publish/aws.h"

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

	probe->code = (probe->preflight.mode == PREFLIGHT_SERVICE ? preflight_own_directory : preflight_directory)(
		&probe->preflight, "directory", probe->directory, &probe->why);
	return NULL;
}

/* A hung network share must not block `validate`, which each rolling restart runs first. */
static enum code check_writable(const struct preflight *preflight, const struct config_backup *block, struct err *err)
{
	struct arena *arena = arena_new();
	struct probe *probe = arena_zalloc(arena, sizeof *probe);
	struct timespec deadline;
	pthread_t thread;
	enum code rc;

	probe->preflight = (struct preflight){ preflight->mode, .arena = arena };
	probe->directory = arena_strdup(arena, block->directory);
	clock_gettime(CLOCK_REALTIME, &deadline);
	deadline.tv_sec += fault_number("backup.probe_s", PROBE_S);
	thread = xthread(run_probe, probe);
	if (pthread_timedjoin_np(thread, NULL, &deadline) != 0) {
		pthread_detach(thread);
		return err_set(err, CODE_DEADLINE_EXCEEDED, "%s", block->directory);
	}
	rc = probe->code == CODE_OK ? CODE_OK : err_set(err, CODE_FAILED_PRECONDITION, "%s", probe->why.text);
	arena_free(arena);
	return rc;
}

static void check_directory(struct preflight *preflight, const struct config_backup *block)
{
	struct err why = { 0 };

	if (is_inside(block->directory, preflight->config->data_dir, preflight->arena))
		warn(preflight, block, "The backup directory is inside data_dir, and would be lost with it",
		     "use another disk, or S3");
	if (preflight->mode != PREFLIGHT_RUN && check_writable(preflight, block, &why) != CODE_OK)
		warn(preflight, block,
		     why.code == CODE_DEADLINE_EXCEEDED ? "Backups will fail, because their directory does not respond"
							: "Backups will fail, because their directory is not writable",
		     why.text);
}

/* With an upstream CA, a restore needs neither recent CAs nor their keys. */
static void check_usefulness(struct preflight *preflight, const struct config_backup *block)
{
	const struct config *config = preflight->config;
	const struct key_manager_plugin *keys = config->key_manager;

	if (config->upstream != NULL)
		return;
	if (block->interval_s > config->ca_ttl_s / 6)
		warn(preflight, block,
		     "The backup interval is longer than a sixth of ca_ttl, so one failed backup can leave you "
		     "without a backup that agents trust",
		     arena_printf(preflight->arena, "set interval to at most %s, or use an upstream CA",
				  duration_exact(config->ca_ttl_s / 6 * GO_SECOND, preflight->arena)));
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

/* --- for new shared settings --- */

static bool differs(const struct config_backup *block, const char *before, const char *after, struct arena *arena)
{
	return settings_differ_in(before, after, setting_labelled("backup", block->name, arena));
}

static bool is_shared(const struct config_backup *block, const struct config *config, struct arena *arena)
{
	return differs(block, "", config->settings, arena);
}

struct bucket_probe {
	const struct config_backup_s3 *s3;
	const char *folder;
	int64_t deadline_ms;
	struct fetcher *fetcher;
	struct arena *arena;
	enum code code;
	struct err *err;
};

/* Backups work in a bucket that refuses deletions, so the small object may stay. No listing shows it. */
static enum code try_bucket(struct bucket *bucket, const struct bucket_probe *probe, struct err *err)
{
	const char *key = arena_printf(probe->arena, "%scheck", probe->folder);

	bucket_set_hurry(bucket, true);
	TRY(bucket_list(bucket, key, &(struct file_list){ .arena = probe->arena }, err));
	TRY(bucket_put(bucket, key, (struct span){ (const uint8_t *)"\n", 1 }, err));
	bucket_delete(bucket, key, &(struct err){ 0 });
	return CODE_OK;
}

static void probe_bucket(void *arg)
{
	struct bucket_probe *probe = arg;
	struct aws_credentials found;
	struct bucket *bucket;

	probe->code = CODE_OK;
	task_limit(probe->deadline_ms);
	if (probe->s3->access_key_id == NULL &&
	    aws_credentials(probe->fetcher, NULL, probe->s3->region, probe->arena, &found, probe->err) != CODE_OK) {
		probe->code =
			err_set(probe->err, CODE_FAILED_PRECONDITION,
				"%s; copy " SETTINGS_ENVIRONMENT " with the AWS credentials to this node, and let "
				"the group " NAME " read it",
				arena_strdup(probe->arena, probe->err->text));
		return;
	}
	bucket = bucket_new(probe->s3, probe->fetcher);
	probe->code = try_bucket(bucket, probe, probe->err);
	bucket_free(bucket);
}

static enum code run_bucket_probe(struct bucket_probe *probe)
{
	struct loop *loop = loop_new_private("probe");

	if (loop == NULL)
		return err_set(probe->err, CODE_UNAVAILABLE, "cannot start the check; try again");
	probe->fetcher = fetcher_new(loop);
	loop_run_task(loop, probe_bucket, probe);
	loop_free(loop);
	fetcher_free(probe->fetcher);
	if (probe->code != CODE_OK && clock_mono_ms() >= probe->deadline_ms)
		return err_set(probe->err, CODE_UNAVAILABLE, "S3 or the source of the AWS credentials hangs");
	return probe->code;
}

enum code checks_shared_buckets(const struct config *config, const char *old_settings, int64_t deadline_ms,
				struct arena *arena, struct err *err)
{
	for (size_t i = 0; i < config->n_backups; i++) {
		const struct config_backup *block = &config->backups[i];
		struct bucket_probe probe = { block->s3, .deadline_ms = deadline_ms, .arena = arena, .err = err };

		probe.folder = arena_printf(arena, "%s/", config->trust_domain);
		if (block->s3 != NULL && is_shared(block, config, arena) &&
		    differs(block, old_settings, config->settings, arena) && run_bucket_probe(&probe) != CODE_OK)
			return err_wrap(err, CODE_INVALID_ARGUMENT, "backup \"%s\"", block->name);
	}
	return CODE_OK;
}

enum code checks_shared_directories(const struct preflight *preflight, const char *old_settings, struct err *err)
{
	const struct config *config = preflight->config;

	for (size_t i = 0; i < config->n_backups; i++) {
		const struct config_backup *block = &config->backups[i];

		if (block->directory == NULL || !is_shared(block, config, preflight->arena) ||
		    !differs(block, old_settings, config->settings, preflight->arena) ||
		    check_writable(preflight, block, err) == CODE_OK)
			continue;
		if (err->code == CODE_DEADLINE_EXCEEDED)
			return err_set(err, CODE_INVALID_ARGUMENT, "backup \"%s\": the directory %s does not respond",
				       block->name, block->directory);
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "backup \"%s\": the server cannot write to %s; the directory must belong to the "
			       "server's user. " NAME ".service can write only to /var/backups/" NAME
			       ", if that existed when it started",
			       block->name, block->directory);
	}
	return CODE_OK;
}
