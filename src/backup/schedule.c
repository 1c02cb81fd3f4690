/* SPDX-License-Identifier: Apache-2.0 */
/* Each backup block has a worker: one task on a private loop, whose thread may block. Health checks do not watch that
 * loop.
 *
 * A destination can hang forever, as a lost NFS server does, and a shutdown must not wait for it. So the worker marks
 * the time that it spends in its destination, and does not use the server during that time. backups_close abandons a
 * worker that stays there, and an abandoned worker never comes back. */
#include "backup/schedule.h"

#include "availability/availability.h"
#include "backup/delegate.h"
#include "backup/take.h"
#include "backup/watch.h"
#include "base/blocking.h"
#include "base/cond.h"
#include "base/fault.h"
#include "base/job.h"
#include "base/letter.h"
#include "base/list.h"
#include "base/log.h"
#include "raft/clocks.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum {
	POLL_MS = 1000,
	RETRY_MS = 30 * 1000,
	GAP_MS = 10 * 1000,
	SKIP_AFTER_MS = 30 * 1000, /* every start begins out of service, which is not worth a warning */
	STALL_MS = 5 * 60 * 1000,
	CONFIRM_MS = 60 * 1000,
	VERIFY_MS = 60 * 60 * 1000, /* with the default interval, a new backup comes first, and nothing is read twice */
	READ_ATTEMPTS = 3,          /* one failed request says nothing about the file */
	READ_BYTES = 64 << 10,
	CLOSE_MS = 3000,
};

#define ABOUT(w) KV("subsystem_name", "backup"), KV("name", (w)->block->name)

struct worker {
	struct server *server;
	struct key_manager *keys;
	const struct config_backup *block;
	struct loop *loop;
	pthread_t thread;
	bool started;
	atomic_bool cancelled;

	/* Only for the worker's thread. */
	struct reader *reader;
	struct fetcher *fetcher;
	struct storage *storage;
	struct timing timing;
	struct link requests;
	struct wait wake;
	int64_t confirm_ms;   /* when to look for the newest file again; 0: the worker is starting */
	int64_t verified_ms;  /* when that file was last read, or when the worker started */
	unsigned failed_reads; /* of that file, in a row */
	int64_t named_at_s;   /* the time in the name of the last attempt's file */
	int64_t out_since_ms; /* a backup is due, but the node is out of service; 0: not so */
	bool clock_continued; /* at the start, the previous backup was recent and its clock steady, or none existed */
	bool skipped, doubts_destination, has_ended;

	pthread_mutex_t lock;
	pthread_cond_t changed;
	struct backup_record record; /* only the worker changes it */
	uint64_t failures;
	char problem[BACKUP_TEXT_MAX], warning[BACKUP_TEXT_MAX];
	int64_t entered_ms; /* when in_destination became true */
	bool in_destination, stalled, abandoned, finished;
};

struct backups {
	size_t n;
	struct worker workers[];
};

struct backup_request {
	struct letter letter; /* first, so that letter_unref frees the request */
	struct link link;
	struct worker *worker;
	struct err err;
};

/* --- status --- */

static void set_problem(struct worker *w, const char *text, bool failed)
{
	pthread_mutex_lock(&w->lock);
	err_shorten(w->problem, sizeof w->problem, text);
	w->failures += failed && !w->stalled; /* a stall has been counted already */
	w->stalled = false;
	pthread_mutex_unlock(&w->lock);
}

static void set_warning(struct worker *w, const char *text)
{
	pthread_mutex_lock(&w->lock);
	err_shorten(w->warning, sizeof w->warning, text);
	pthread_mutex_unlock(&w->lock);
}

static void set_record(struct worker *w, const struct backup_record *record)
{
	pthread_mutex_lock(&w->lock);
	w->record = *record;
	pthread_mutex_unlock(&w->lock);
}

/* A hung worker cannot report itself, so the reader of the status does. Called with the lock held. */
static bool notice_stall(struct worker *w, struct arena *arena)
{
	int64_t since_ms = clock_mono_ms() - fault_number("backup.stall_ms", STALL_MS);

	if (!w->in_destination || w->stalled || w->entered_ms > since_ms || storage_progress_ms(w->storage) > since_ms)
		return false;
	w->stalled = true;
	w->failures++;
	err_shorten(w->problem, sizeof w->problem,
		    arena_printf(arena, "%s does not respond", storage_location(w->block, "", arena)));
	return true;
}

static void status_of(struct worker *w, struct backup_status *out)
{
	OWN_STRUCT(arena) arena = arena_new();
	const struct backup_record *record = &w->record;
	bool stalled;

	pthread_mutex_lock(&w->lock);
	stalled = notice_stall(w, arena);
	*out = (struct backup_status){ .name = w->block->name,
				       .interval_s = w->block->interval_s,
				       .taken_at_s = record->taken_at_s,
				       .usable_until_s = record->validity.usable_until_s,
				       .expires_s = record->validity.expires_s,
				       .revision = record->revision,
				       .sum = record->sum,
				       .has_keys = record->has_keys,
				       .upstream = record->validity.upstream,
				       .failures = w->failures };
	out->lacks_keys =
		out->taken_at_s != 0 && !out->has_keys && !out->upstream && w->server->config->key_manager->is_local;
	err_shorten(out->location, sizeof out->location, storage_location(w->block, record->key, arena));
	memcpy(out->problem, w->problem, sizeof out->problem);
	memcpy(out->warning, w->warning, sizeof out->warning);
	pthread_mutex_unlock(&w->lock);
	if (stalled)
		log_error("Backup is stalled", ABOUT(w), KV("error", out->problem));
}

size_t backups_status(struct backups *backups, struct arena *arena, struct backup_status **out)
{
	size_t n = backups == NULL ? 0 : backups->n;

	*out = arena_alloc(arena, n * sizeof **out);
	for (size_t i = 0; i < n; i++)
		status_of(&backups->workers[i], &(*out)[i]);
	return n;
}

/* --- the destination --- */

static void enter_destination(struct worker *w)
{
	pthread_mutex_lock(&w->lock);
	w->entered_ms = clock_mono_ms();
	w->in_destination = true;
	pthread_cond_broadcast(&w->changed);
	pthread_mutex_unlock(&w->lock);
}

static void leave_destination(struct worker *w)
{
	pthread_mutex_lock(&w->lock);
	while (w->abandoned)
		pthread_cond_wait(&w->changed, &w->lock); /* until the process exits */
	w->in_destination = false;
	pthread_mutex_unlock(&w->lock);
}

/* The digest covers the encrypted bytes, so this needs no private key. */
static enum code read_sum(struct worker *w, struct arena *arena, struct archive_sum *sum, struct err *err)
{
	OWN_STRUCT(archive_summer) summer = archive_summer_new((struct io_writer){ 0 });
	OWN_STRUCT(download) download = NULL;
	uint8_t *bytes = arena_alloc(arena, READ_BYTES);
	size_t got;

	TRY(download_begin(w->storage, w->record.key, &download, err));
	do {
		enter_destination(w); /* progress is no stall */
		TRY(download_read(download, bytes, READ_BYTES, &got, err));
		TRY(archive_summer_write(summer, (struct span){ bytes, got }, err));
	} while (got > 0 && !atomic_load(&w->cancelled));
	*sum = archive_summer_end(summer);
	return CODE_OK;
}

/* Returns what is wrong with the newest file, or NULL. The listing has the size, so only the digest needs a read. */
static const char *find_damage(struct worker *w, const struct catalog_entry *listed, struct arena *arena)
{
	struct archive_sum sum;
	struct err err = { 0 };

	if (listed->len != w->record.sum.len)
		return arena_printf(arena, "has %" PRIu64 " bytes instead of %" PRIu64, listed->len, w->record.sum.len);
	if (clock_mono_ms() - w->verified_ms < fault_number("backup.verify_ms", VERIFY_MS))
		return NULL;
	if (read_sum(w, arena, &sum, &err) != CODE_OK)
		return ++w->failed_reads < READ_ATTEMPTS ? NULL : arena_printf(arena, "cannot be read: %s", err.text);
	w->verified_ms = clock_mono_ms();
	w->failed_reads = 0;
	return memcmp(sum.digest, w->record.sum.digest, ARCHIVE_DIGEST) == 0 ? NULL : "has changed";
}

/* Forgets the remembered backup if its file is damaged, or is gone, as it is when a pod has lost its volume. If the
 * destination looks unusable, a backup is attempted at once, so that the log names the problem. */
static void confirm_record(struct worker *w)
{
	const char *trust_domain = w->server->td, *directory = w->block->directory, *damage, *location;
	OWN_STRUCT(arena) arena = arena_new();
	bool is_starting = w->confirm_ms == 0, is_missing;
	const struct catalog_entry *listed;
	struct catalog catalog;
	struct err err = { 0 };
	enum code rc;

	w->confirm_ms = clock_mono_ms() + job_time_ms(CONFIRM_MS);
	if (is_starting)
		w->verified_ms = clock_mono_ms();
	if (w->record.taken_at_s == 0)
		return;
	enter_destination(w);
	rc = catalog_list(w->storage, trust_domain, NULL, arena, &catalog, &err);
	w->doubts_destination = rc != CODE_OK || (directory != NULL && access(directory, W_OK | X_OK) != 0);
	listed = rc == CODE_OK ? catalog_find(&catalog, w->record.key) : NULL;
	is_missing = rc == CODE_OK ? listed == NULL : !is_starting && directory != NULL && access(directory, F_OK) != 0;
	damage = listed != NULL ? find_damage(w, listed, arena) : NULL;
	leave_destination(w);
	if (w->stalled)
		set_problem(w, "", false);
	if ((!is_missing && damage == NULL) || atomic_load(&w->cancelled))
		return;
	location = storage_location(w->block, w->record.key, arena);
	log_warn(is_missing ? "The newest backup of this node is no longer in its destination; taking a new one"
			    : "The newest backup of this node is damaged; taking a new one",
		 ABOUT(w), KV("location", location), KV("error", damage));
	if (!is_starting || damage != NULL) {
		job_report(PROBLEM_BACKUP_MISSING, w->block->name, CODE_NOT_FOUND,
			   is_missing ? location : arena_printf(arena, "%s %s", location, damage));
		w->confirm_ms += w->block->interval_s * 1000; /* a program may be moving each file away */
	}
	set_record(w, &(struct backup_record){ w->record.settings });
}

/* After a start, the server distrusts its clock for ten minutes (V13), because it cannot tell downtime from a jump.
 * Retention need not wait if the previous backup is so recent that there was neither. */
static bool clock_is_steady(const struct worker *w, struct err *err)
{
	struct replica *replica = w->server->replica;
	enum code rc = replica_may_prune(replica, err);

	return rc == CODE_OK || (rc == CODE_UNAVAILABLE && w->clock_continued &&
				 llabs(replica_steady_ms(replica) - clock_wall_ms()) <= CLOCK_APART_MS);
}

/* With `verified` false, this only removes what interrupted attempts have left. */
static enum code prune(struct worker *w, const struct capture *capture, const struct catalog_entry *entry,
		       bool verified, struct err *err)
{
	struct retention retention = { w->server->td, entry, w->block->keep, w->block->keep_daily, capture->members };
	enum code rc;

	retention.clock_is_steady = verified && w->record.clock_was_steady;
	enter_destination(w);
	rc = catalog_prune(w->storage, &retention, err);
	leave_destination(w);
	return rc;
}

/* --- one backup --- */

static void remember(struct worker *w, const struct backup_record *record, const char *reason, int64_t begin_ms)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct err err = { 0 };

	if (backup_record_write(w->server->config->data_dir, w->block->name, record, &err) != CODE_OK)
		log_warn("Failed to record the backup; the next start will take another one", ABOUT(w),
			 KV("error", err.text));
	set_record(w, record);
	w->verified_ms = clock_mono_ms();
	w->failed_reads = 0;
	set_problem(w, "", false);
	log_info("Backup verified", ABOUT(w), KV("reason", reason),
		 KV("location", storage_location(w->block, record->key, arena)),
		 KV_NUM("revision", (int64_t)record->revision), KV_NUM("bytes", (int64_t)record->sum.len),
		 KV("sha256", arena_hex(arena, record->sum.digest, ARCHIVE_DIGEST)),
		 KV("keys", record->has_keys ? "included" : "not included"),
		 KV_TIME("usable_until", record->validity.usable_until_s),
		 KV_NUM("elapsed_ms", clock_mono_ms() - begin_ms));
}

/* The name of a backup has its time in seconds, and a failed attempt may have left its name in use. A timer can fire
 * slightly before the wall clock has reached the next second, so the clock is read again. */
static enum code await_unused_second(const struct worker *w, struct err *err)
{
	for (;;) {
		int64_t now_ms = replica_now_ms(w->server->replica);

		if (now_ms / 1000 != w->record.taken_at_s && now_ms / 1000 != w->named_at_s)
			return CODE_OK;
		if (task_sleep(1000 - now_ms % 1000) != CODE_OK)
			return err_set(err, CODE_CANCELLED, "the server is shutting down");
	}
}

static enum code back_up(struct worker *w, const char *reason, uint64_t authorities, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_CAPTURE capture = { w->server->config, w->block, &w->cancelled, arena };
	struct backup_record record = { w->record.settings, authorities };
	const char *warning = "";
	int64_t begin_ms = clock_mono_ms();
	struct catalog_entry entry;
	enum code rc;

	TRY(await_unused_second(w, err));
	TRY(capture_take(&capture, w->server, w->keys, err));
	entry = catalog_entry_for(capture.about.head, w->block->recipients.n > 0, arena);
	entry.branch = capture.branch;
	w->named_at_s = entry.taken_at;
	if (w->block->directory != NULL && !w->timing.has_attempted)
		prune(w, &capture, &entry, false, err); /* a crash may have left a file that fills the disk */
	enter_destination(w);
	rc = capture_store(&capture, w->storage, &entry, &record.sum, &warning, err);
	leave_destination(w);
	TRY(rc);
	capture_done(&capture);
	record.taken_at_s = entry.taken_at;
	record.revision = entry.revision;
	record.validity = capture.validity;
	record.has_keys = capture.has_keys;
	err_shorten(record.key, sizeof record.key, entry.key);
	record.clock_was_steady = clock_is_steady(w, err);
	remember(w, &record, reason, begin_ms);
	if (!record.clock_was_steady)
		log_info("Keeping all old backups until the next backup", ABOUT(w), KV("reason", err->text));
	if (warning[0] != '\0')
		log_warn("The destination has backups of another history of this cluster", ABOUT(w),
			 KV("error", warning));
	if (prune(w, &capture, &entry, true, err) != CODE_OK && !task_cancelled()) {
		log_warn("Failed to delete old backups", ABOUT(w), KV("error", err->text));
		if (warning[0] == '\0')
			warning =
				arena_printf(arena,
					     "old files were not deleted: %s; allow the deletion, or set keep = 0 and "
					     "delete them yourself",
					     err->text);
	}
	set_warning(w, warning);
	set_problem(w, "", false);
	return CODE_OK;
}

static void answer(struct backup_request *request, const struct err *result)
{
	request->err = *result;
	letter_answer(&request->letter);
}

/* Answers the first `n` requests. */
static void answer_requests(struct worker *w, size_t n, const struct err *result)
{
	for (; n > 0 && !list_empty(&w->requests); n--) {
		struct backup_request *request = LIST_ITEM(w->requests.next, struct backup_request, link);

		list_remove(&request->link);
		answer(request, result);
	}
}

static void attempt(struct worker *w, const char *reason, uint64_t authorities)
{
	size_t waiting = 0; /* later requests need a later backup */
	struct err err = { 0 };

	for (const struct link *at = w->requests.next; at != &w->requests; at = at->next)
		waiting++;
	err.code = back_up(w, reason, authorities, &err);
	timing_attempted(&w->timing, authorities, err.code == CODE_OK, clock_mono_ms());
	w->out_since_ms = 0;
	w->skipped = false; /* the result replaces the report of a skip, so the next skip is reported again */
	if (err.code != CODE_OK && !atomic_load(&w->cancelled)) {
		set_problem(w, err.text, true);
		log_error("Backup failed", ABOUT(w), KV("error", err.text),
			  KV_NUM("retry_in_seconds", timing_retry_ms(&w->timing) / 1000));
	}
	if (waiting > 0 && err.code == CODE_OK) {
		job_forget(PROBLEM_BACKUP_MISSING, w->block->name);
		w->confirm_ms = clock_mono_ms() + job_time_ms(CONFIRM_MS);
	}
	answer_requests(w, waiting, &err);
}

/* --- the worker's task --- */

/* A node that is out of service may have stale state, which must not become the latest backup. */
static bool skips(struct worker *w)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct err why = { 0 };

	if (availability_now(w->server->availability) != NODE_OUT)
		return false;
	if (w->out_since_ms == 0)
		w->out_since_ms = clock_mono_ms();
	if (w->skipped || clock_mono_ms() - w->out_since_ms < fault_number("backup.skip_after_ms", SKIP_AFTER_MS))
		return true;
	w->skipped = true;
	availability_refuse(w->server, &why);
	set_problem(w, arena_printf(arena, "skipped: %s", why.text), false);
	log_warn("Skipping backups until this node is in service again", ABOUT(w), KV("reason", why.text));
	return true;
}

/* Release 0.4.0 left the keys out until an operator had approved the recipient. */
static bool can_add_keys(const struct worker *w)
{
	return !w->record.has_keys && w->block->include_keys && key_process_backs_up(w->server->config);
}

static void poll_once(struct worker *w)
{
	struct timing_facts facts = { clock_mono_ms(), replica_now_ms(w->server->replica) / 1000,
				      .taken_at_s = w->record.taken_at_s, .taken_authorities = w->record.authorities };
	const char *reason;

	/* If the state cannot be read, the attempt fails and reports that. */
	if (backup_watch(w->server, w->reader, &facts, NULL) != CODE_OK)
		facts.authorities = 0;
	reason = timing_due(&w->timing, &facts);
	if (reason == NULL && w->doubts_destination && !w->timing.has_attempted)
		reason = "start";
	if (reason == NULL && !w->timing.has_attempted && can_add_keys(w))
		reason = "keys missing";
	if (!list_empty(&w->requests))
		attempt(w, "requested", facts.authorities);
	else if (reason != NULL && !atomic_load(&w->server->stopping) && !skips(w))
		attempt(w, reason, facts.authorities);
}

static const struct err stopping = { CODE_UNAVAILABLE, .text = "this node is stopping" };

static void work(void *arg)
{
	struct worker *w = arg;

	while (!task_cancelled()) {
		if (clock_mono_ms() >= w->confirm_ms)
			confirm_record(w);
		if (task_cancelled())
			break;
		poll_once(w);
		w->wake = (struct wait){ .done = !list_empty(&w->requests) };
		task_wait(&w->wake, clock_mono_ms() + POLL_MS);
	}
	w->has_ended = true;
	answer_requests(w, SIZE_MAX, &stopping);
}

static void *thread_main(void *arg)
{
	struct worker *w = arg;
	BLOCKING_ALLOWED; /* this loop has no other task */

	pthread_setname_np(pthread_self(), loop_name(w->loop));
	loop_run(w->loop);
	pthread_mutex_lock(&w->lock);
	w->finished = true;
	pthread_cond_broadcast(&w->changed);
	pthread_mutex_unlock(&w->lock);
	return NULL;
}

/* --- requests --- */

static void receive(struct letter *letter)
{
	struct backup_request *request = LIST_ITEM(letter, struct backup_request, letter);
	struct worker *w = request->worker;

	if (w->has_ended || !w->started || letter_given_up(letter)) {
		answer(request, &stopping);
		return;
	}
	list_push(&w->requests, &request->link);
	if (!w->wake.done)
		wait_done(&w->wake);
}

struct backup_request *backups_request(struct backups *backups, const struct config_backup *block)
{
	struct worker *w = &backups->workers[block - backups->workers[0].block];
	struct backup_request *request = xcalloc(1, sizeof *request);

	letter_init(&request->letter, NULL);
	request->worker = w;
	letter_send(&request->letter, w->loop, receive);
	return request;
}

enum code backup_request_finish(struct backup_request *request, int64_t deadline_ms, struct backup_status *out,
				struct err *err)
{
	struct worker *w = request->worker;
	enum code rc = letter_wait(&request->letter, deadline_ms);

	if (rc != CODE_OK)
		err_set_text(err, rc, "the backup has not finished yet; the server's log will show its result");
	else if (request->err.code != CODE_OK)
		rc = err_set(err, request->err.code, "%s", request->err.text);
	letter_unref(&request->letter);
	status_of(w, out);
	return rc;
}

/* --- start and stop --- */

static enum code worker_open(struct worker *w, struct err *err)
{
	uint64_t settings;
	int64_t age_s;

	w->loop = loop_new_private("backup");
	if (w->loop == NULL)
		return err_errno(err, CODE_RESOURCE_EXHAUSTED, errno, "create an event loop for backup",
				 w->block->name);
	w->fetcher = fetcher_new(w->loop);
	w->storage = storage_new(w->block, w->fetcher);
	w->storage->confined = monitor_limits_writes() ? w->server->config : NULL;
	w->timing = (struct timing){ w->block->interval_s, fault_number("backup.retry_ms", RETRY_MS),
				     fault_number("backup.gap_ms", GAP_MS) };
	TRY(replica_reader(w->server->replica, &w->reader, err));
	TRY(backup_settings_sum(w->server, w->reader, w->block, &settings, err));
	w->record = backup_record_read(w->server->config->data_dir, w->block->name, settings);
	age_s = clock_wall_s() - w->record.taken_at_s;
	w->clock_continued = w->record.taken_at_s == 0 || (w->record.clock_was_steady && age_s >= 0 &&
							   age_s <= w->block->interval_s + CLOCK_STEADY_MS / 1000);
	return CODE_OK;
}

enum code backups_new(struct server *server, struct key_manager *keys, struct backups **out, struct err *err)
{
	size_t n = server->config->n_backups;
	struct backups *backups;

	*out = NULL;
	if (n == 0)
		return CODE_OK;
	backups = xcalloc(1, sizeof *backups + n * sizeof backups->workers[0]);
	while (backups->n < n) {
		struct worker *w = &backups->workers[backups->n];

		w->server = server;
		w->keys = keys;
		w->block = &server->config->backups[backups->n++];
		list_init(&w->requests);
		pthread_mutex_init(&w->lock, NULL);
		cond_init(&w->changed);
		if (worker_open(w, err) != CODE_OK) {
			backups_close(backups);
			return err->code;
		}
	}
	*out = backups;
	return CODE_OK;
}

void backups_start(struct backups *backups)
{
	for (size_t i = 0; backups != NULL && i < backups->n; i++) {
		struct worker *w = &backups->workers[i];

		w->started = true;
		task_spawn(w->loop, "backup", work, w);
		thread_start(&w->thread, thread_main, w, true);
	}
}

/* Returns false if the worker has been abandoned. */
static bool worker_await(struct worker *w, int64_t deadline_ms)
{
	pthread_mutex_lock(&w->lock);
	while (!w->finished && !w->abandoned)
		if (cond_wait_until(&w->changed, &w->lock, w->in_destination ? deadline_ms : INT64_MAX) != 0)
			w->abandoned = w->in_destination;
	pthread_mutex_unlock(&w->lock);
	if (!w->abandoned)
		return pthread_join(w->thread, NULL) == 0;
	log_warn("Shutting down without waiting for a backup whose destination does not respond", ABOUT(w));
	return false;
}

static void worker_free(struct worker *w)
{
	if (w->storage != NULL)
		storage_free(w->storage);
	loop_free(w->loop);
	fetcher_free(w->fetcher);
	reader_close(w->reader);
	pthread_cond_destroy(&w->changed);
	pthread_mutex_destroy(&w->lock);
}

bool backups_close(struct backups *backups)
{
	int64_t deadline_ms = cond_in(CLOSE_MS);
	size_t n = backups == NULL ? 0 : backups->n;
	bool clean = true;

	for (size_t i = 0; i < n; i++) {
		atomic_store(&backups->workers[i].cancelled, true);
		if (backups->workers[i].started)
			loop_stop(backups->workers[i].loop);
	}
	for (size_t i = 0; i < n; i++)
		if (backups->workers[i].started && !worker_await(&backups->workers[i], deadline_ms))
			clean = false;
	for (size_t i = 0; clean && i < n; i++)
		worker_free(&backups->workers[i]);
	if (clean)
		free(backups);
	return clean;
}
