/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/cluster/backup_source.h"

#include "base/clock.h"
#include "base/gotime.h"
#include "base/log.h"
#include "base/string_list.h"
#include "cli/terminal.h"
#include "preflight/preflight.h"

#include <errno.h>
#include <stdlib.h>
#include <unistd.h>

#define CREDENTIALS "CREDENTIALS_DIRECTORY"

void backup_source_find_config(struct backup_source_flags *flags)
{
	static const char path[] = "/etc/" NAME "/server.conf";

	if (flags->config[0] == '\0' && (access(path, F_OK) == 0 || errno != ENOENT))
		flags->config = path;
}

enum code backup_source_load(const struct backup_source_flags *flags, struct arena *arena, struct config *out,
			     struct err *err)
{
	struct config_flags all = { .config = flags->config, .expand_env = flags->expand_env };
	bool in_unit = getenv(CREDENTIALS) != NULL;
	struct config_notes notes;
	enum code rc;

	if (flags->config[0] == '\0')
		return err_set(
			err, CODE_INVALID_ARGUMENT,
			"-config is required: the server's configuration file, whose backup block says where the "
			"backups are");
	log_to_standard_error();
	log_set_level(LOG_ERROR);
	all.data_dir = flags->data_dir != NULL ? flags->data_dir : "";
	all.settings = flags->settings;
	all.joins = true; /* the trust domain exists already, so the rules for a new one do not apply */
	all.bind_address = all.socket_path = all.trust_domain = "";
	all.log_file = all.log_format = all.log_level = "";
	preflight_assume_credentials();
	rc = config_load(&all, arena, out, &notes, err);
	if (!in_unit)
		unsetenv(CREDENTIALS); /* base/credential.h then searches systemd's stores */
	if (rc != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT,
				"invalid configuration (run `" NAME " validate` for details)");
	return CODE_OK;
}

struct job {
	struct backup_source source;
	backup_source_fn *fn;
	void *ctx;
	struct err *err;
	bool has_no_config;
	enum code rc;
};

static enum code choose_trust_domain(struct backup_source *source, struct err *err)
{
	const char *location = storage_location(source->block, "", source->arena);
	struct strings found;

	TRY(catalog_trust_domains(source->storage, source->arena, &found, err));
	if (found.n == 0)
		return err_set(err, CODE_NOT_FOUND,
			       "there is no backup in %s; pass a backup file, or the destination that has the folders "
			       "TRUST_DOMAIN/CLUSTER_ID",
			       location);
	if (found.n == 1 && source->trust_domain[0] == '\0')
		source->trust_domain = found.items[0];
	if (strings_have(&found, source->trust_domain))
		return CODE_OK;
	return err_set(err, CODE_INVALID_ARGUMENT,
		       "the backups in %s belong to %s; choose one with -trustDomain for `init`, or else with -config",
		       location, printable(strings_join(source->arena, found.items, found.n, ", ")));
}

static enum code list(struct job *job)
{
	struct backup_source *source = &job->source;

	if (job->has_no_config)
		TRY(choose_trust_domain(source, job->err));
	TRY(catalog_list(source->storage, source->trust_domain, source->cluster_id, source->arena, &source->catalog,
			 job->err));
	if (job->has_no_config)
		catalog_keep_successor(&source->catalog);
	return CODE_OK;
}

static void run_job(void *arg)
{
	struct job *job = arg;

	job->rc = BUSY("Listing the backups", list(job));
	if (job->rc == CODE_OK)
		job->rc = job->fn(&job->source, job->ctx, job->err);
}

static enum code run_in_loop(struct job job, const char *cluster_id, struct err *err)
{
	struct fetcher *fetcher;
	struct loop *loop;

	if (cluster_id[0] != '\0')
		job.source.cluster_id = cluster_id;
	loop = loop_new_private("backups");
	if (loop == NULL)
		return err_errno(err, CODE_UNAVAILABLE, errno, "cannot create an event loop", NULL);
	fetcher = fetcher_new(loop);
	job.source.storage = storage_new(job.source.block, fetcher);
	if (!loop_run_task(loop, run_job, &job))
		job.rc = err_set(err, CODE_UNAVAILABLE, "cannot start a task");
	storage_free(job.source.storage);
	loop_free(loop);
	fetcher_free(fetcher);
	return job.rc;
}

enum code backup_source_run(const struct backup_source_flags *flags, const struct config *config, struct arena *arena,
			    backup_source_fn *fn, void *ctx, struct err *err)
{
	struct job job = { { config->trust_domain, .arena = arena }, fn, ctx, err };

	TRY(config_backup_find(config, flags->name, &job.source.block, err));
	return run_in_loop(job, flags->cluster, err);
}

enum code backup_source_run_at(const struct backup_destination *destination, struct arena *arena, backup_source_fn *fn,
			       void *ctx, struct err *err)
{
	const struct job job = {
		{ destination->trust_domain, &destination->block, .arena = arena }, fn, ctx, err, .has_no_config = true
	};

	return run_in_loop(job, destination->cluster_id, err);
}

const char *backup_source_location(const struct backup_source *source)
{
	const char *folder = arena_printf(source->arena, "%s/", source->trust_domain);

	if (source->cluster_id != NULL)
		folder = arena_printf(source->arena, "%s%s/", folder, source->cluster_id);
	return storage_location(source->block, folder, source->arena);
}

void backup_source_warn_skipped(const struct catalog *catalog, const struct catalog_entry *latest, struct arena *arena)
{
	for (const struct catalog_entry *entry = &catalog->entries[catalog->n - 1]; entry > latest; entry--) {
		if (entry->taken_at == latest->taken_at || catalog_is_future(entry, clock_wall_s()))
			continue;
		terminal_say("Warning: `latest` is %s, and not the later backup %s, which has %s",
			     catalog_describe(latest, arena), catalog_describe(entry, arena),
			     entry->epoch != 0 && entry->epoch < latest->epoch ? "an older epoch"
									       : "no higher revision");
		return;
	}
}

enum code backup_source_latest(const struct backup_source *source, const struct catalog_entry **out, struct err *err)
{
	const struct catalog *catalog = &source->catalog;
	int64_t now_s = clock_wall_s();
	char time[GO_TIME_MAX];
	size_t future = 0;

	if (catalog->n == 0)
		return err_set(err, CODE_NOT_FOUND, "there is no backup in %s; check %s",
			       backup_source_location(source),
			       source->cluster_id != NULL ? "the ID of -cluster with `" NAME " snapshot list`"
							  : "trust_domain and the backup block in the configuration");
	TRY(catalog_latest(catalog, now_s, out, err));
	for (size_t i = 0; i < catalog->n; i++)
		future += catalog_is_future(&catalog->entries[i], now_s);
	go_time_rfc3339(catalog->entries[catalog->n - 1].taken_at, time);
	if (catalog_is_future(*out, now_s))
		terminal_say("Warning: all backups%s are dated in the future, up to %s; check this machine's clock",
			     future < catalog->n ? " of the newest epoch" : "", time);
	else if (future > 0)
		terminal_say(
			"Warning: `latest` ignores %zu %s dated in the future, up to %s; check this machine's clock",
			future, cli_plural(future, "backup", "backups"), time);
	backup_source_warn_skipped(catalog, *out, source->arena);
	return CODE_OK;
}
