/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/console/feed.h"

#include "base/cond.h"
#include "base/json_writer.h"
#include "base/loop.h"
#include "cmd/console/queries.h"

#include <stdlib.h>
#include <sys/param.h>

enum { WANTED_MS = 10 * 1000, PAUSE_MAX_MS = 60 * 1000, REFUSED_PAUSE_MS = 5000, ACCESS_CHECK_MS = 1000 };

struct feed {
	const struct feed_source *source;
	struct session session;
	pthread_mutex_t lock; /* for the following fields */
	pthread_cond_t wanted;
	int64_t wanted_until_ms;
	bool is_resuming; /* it was idle, and has not finished a fetch since */
	struct feed_copy *copy;
	int64_t current_ms;    /* by clock_boot_ms, so that data ages while a laptop sleeps */
	int64_t busy_since_ms; /* 0: no fetch is in progress */
	struct err failure;
};

static void release(struct feed_copy *copy)
{
	if (copy == NULL || atomic_fetch_sub(&copy->references, 1) > 1)
		return;
	release(copy->base);
	arena_free(copy->arena);
	free(copy);
}

static bool is_invalid(const struct feed *feed)
{
	return feed->copy != NULL && feed->copy->access_version != servers_access_version(feed->session.servers);
}

static bool is_refusal(enum code rc)
{
	return rc == CODE_UNAUTHENTICATED || rc == CODE_PERMISSION_DENIED;
}

/* --- the feed's thread --- */

static void await_turn(struct feed *feed, int64_t due_ms)
{
	pthread_mutex_lock(&feed->lock);
	for (;;) {
		int64_t now_ms = clock_mono_ms();

		if (is_invalid(feed)) { /* an idle feed drops its copy too */
			release(TAKE(feed->copy));
			due_ms = 0;
		}
		if (now_ms >= due_ms && now_ms <= feed->wanted_until_ms)
			break;
		cond_wait_until(&feed->wanted, &feed->lock,
				MIN(now_ms < due_ms ? due_ms : INT64_MAX, now_ms + ACCESS_CHECK_MS));
	}
	feed->busy_since_ms = clock_mono_ms();
	pthread_mutex_unlock(&feed->lock);
}

static enum code refresh(struct feed *feed)
{
	struct feed_copy *next = xcalloc(1, sizeof *next), *unused = next;
	const struct feed_copy *last = NULL;
	struct err failure = { 0 };
	bool allowed;
	enum code rc;

	atomic_init(&next->references, 1);
	feed->session.cli.arena = next->arena = arena_new();
	next->access_version = servers_access_version(feed->session.servers);
	if (feed->copy != NULL && feed->copy->access_version == next->access_version)
		last = feed->copy;
	rc = servers_check_permission(feed->session.servers, feed->source->permissions, &failure);
	allowed = rc == CODE_OK;
	if (allowed)
		rc = feed->source->fetch(&feed->session, last, next, &failure);

	pthread_mutex_lock(&feed->lock);
	if (rc == CODE_OK && next->data != NULL) {
		unused = feed->copy;
		feed->copy = next;
	}
	if (is_refusal(rc) && feed->copy != NULL && !is_invalid(feed))
		servers_doubt_access(feed->session.servers);
	if (rc == CODE_OK)
		feed->current_ms = clock_boot_ms();
	feed->failure = failure;
	feed->failure.code = rc;
	feed->busy_since_ms = 0;
	feed->is_resuming = false;
	pthread_mutex_unlock(&feed->lock);
	release(unused);
	return allowed ? rc : CODE_OK; /* no server was called, so the feed needs no long pause */
}

static int64_t pause_ms(const struct feed_source *source, enum code rc, int64_t work_ms)
{
	int64_t rest_ms = work_ms * source->rest;

	if (is_refusal(rc))
		return REFUSED_PAUSE_MS;
	if (rc != CODE_OK || rest_ms < source->interval_ms)
		return source->interval_ms;
	return rest_ms < PAUSE_MAX_MS ? rest_ms : PAUSE_MAX_MS;
}

static void *run(void *arg)
{
	struct feed *feed = arg;

	for (int64_t due_ms = 0;;) {
		enum code rc;

		await_turn(feed, due_ms);
		feed->session.work_ms = 0;
		rc = refresh(feed);
		due_ms = clock_mono_ms() + pause_ms(feed->source, rc, feed->session.work_ms);
	}
	return NULL;
}

struct feed *feed_start(const struct feed_source *source, const struct console *console)
{
	struct feed *feed = xcalloc(1, sizeof *feed);

	feed->source = source;
	session_init(&feed->session, console->servers, source->timeout_ms);
	feed->session.console = console;
	pthread_mutex_init(&feed->lock, NULL);
	cond_init(&feed->wanted);
	pthread_detach(xthread(run, feed));
	return feed;
}

/* --- readers --- */

/* Keeps the feed running. Returns whether it is resuming. */
static bool want(struct feed *feed)
{
	bool is_resuming;

	pthread_mutex_lock(&feed->lock);
	feed->is_resuming |= clock_mono_ms() > feed->wanted_until_ms;
	is_resuming = feed->is_resuming;
	feed->wanted_until_ms = clock_mono_ms() + WANTED_MS;
	pthread_cond_signal(&feed->wanted);
	pthread_mutex_unlock(&feed->lock);
	return is_resuming;
}

void feed_read(struct feed *feed, struct feed_reading *out)
{
	/* An idle console misses a revocation, so it shows nothing until the status feed has tried a server again. */
	bool is_unchecked = want(feed->session.console->status);

	want(feed);
	pthread_mutex_lock(&feed->lock);
	out->access_version = servers_access_version(feed->session.servers);
	out->copy = is_unchecked || is_invalid(feed) ? NULL : feed->copy;
	if (out->copy != NULL)
		atomic_fetch_add(&out->copy->references, 1);
	out->age_ms = out->copy != NULL ? clock_boot_ms() - feed->current_ms : 0;
	out->busy_ms = feed->busy_since_ms != 0 ? clock_mono_ms() - feed->busy_since_ms : 0;
	out->failure = feed->failure;
	pthread_mutex_unlock(&feed->lock);
}

void feed_reading_done(struct feed_reading *reading)
{
	release(TAKE(reading->copy));
}

void feed_put_state(struct buf *out, const struct feed_reading *reading)
{
	json_write(out, J_NUM("age_ms", reading->age_ms), J_NUM("busy_ms", reading->busy_ms),
		   J_NUM("access_version", reading->access_version));
	if (reading->failure.code != CODE_OK)
		json_write(out, J_STR("code", code_name((int)reading->failure.code)),
			   J_STR("error", plain_error(reading->failure.text)));
}
