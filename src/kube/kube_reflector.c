/* SPDX-License-Identifier: Apache-2.0 */
/* Only a working watch resets the backoff. Otherwise a client that may list but not watch would list without pause. */
#include "kube/kube_reflector.h"

#include "base/clock.h"
#include "base/fault.h"
#include "base/log.h"
#include "base/rand.h"
#include "base/task.h"

#include <sys/param.h>

enum {
	LIST_EVERY_MS = 60 * 60 * 1000, /* repairs whatever a watch has missed */
	NO_WATCH_MS = 5 * 60 * 1000,    /* while all watches fail, lists keep the copy current */
	RETRY_AFTER_MAX_MS = 5 * 60 * 1000,
	SHORT_MS = 1000, /* after a shorter watch, the next one waits */
	BACKOFF_MS = 100,
	BACKOFF_MAX_MS = 5 * 1000,
};

struct reflection {
	struct kube_follow *follow;
	const struct kube_reflector *callbacks;
	unsigned failures; /* in a row */
};

static enum code back_off(struct reflection *r, const struct err *err)
{
	int64_t pause_ms = BACKOFF_MS;

	r->failures++;
	for (unsigned i = 1; i < r->failures && pause_ms < BACKOFF_MAX_MS; i++)
		pause_ms *= 4;
	if (r->failures > 1)
		r->callbacks->failure(r->follow->ctx, err);
	pause_ms = MIN(pause_ms, BACKOFF_MAX_MS);
	pause_ms = pause_ms / 2 + (int64_t)((double)pause_ms * rand_unit() / 2);
	return task_sleep(pause_ms + MIN(r->follow->retry_after_ms, RETRY_AFTER_MAX_MS));
}

static enum code list_all(struct reflection *r, struct err *err)
{
	if (!kube_list_continues(r->follow)) {
		r->follow->wants_list = false;
		TRY(r->callbacks->list_begin(r->follow->ctx, err));
	}
	TRY(kube_list(r->follow, err));
	r->callbacks->list_end(r->follow->ctx);
	r->callbacks->success(r->follow->ctx);
	return CODE_OK;
}

/* OK, ABORTED: a list is due. */
static enum code keep_watching(struct reflection *r, struct err *err)
{
	int64_t worked_ms = clock_mono_ms(), no_watch_ms = fault_number("kube.no_watch_ms", NO_WATCH_MS);
	int64_t end_ms =
		worked_ms + (int64_t)((double)fault_number("kube.list_ms", LIST_EVERY_MS) * (1 + 0.2 * rand_unit()));

	while (clock_mono_ms() < end_ms && (r->failures == 0 || clock_mono_ms() - worked_ms < no_watch_ms)) {
		int64_t began_ms = clock_mono_ms();
		uint64_t events = r->follow->events;
		enum code rc;

		r->follow->is_failing = r->failures > 1;
		rc = kube_watch(r->follow, err);
		if (rc == CODE_OK || r->follow->events > events) {
			r->failures = 0;
			worked_ms = clock_mono_ms();
		}
		if (rc == CODE_CANCELLED || rc == CODE_ABORTED || rc == CODE_RESOURCE_EXHAUSTED)
			return rc;
		if (rc != CODE_OK)
			TRY(back_off(r, err));
		else
			r->callbacks->success(r->follow->ctx);
		if (rc == CODE_OK && clock_mono_ms() - began_ms < SHORT_MS)
			TRY(task_sleep(SHORT_MS));
		if (rc == CODE_OK && r->follow->wants_list)
			break;
	}
	return CODE_OK;
}

void kube_reflect(struct kube_follow *follow, const struct kube_reflector *reflector)
{
	struct reflection r = { .follow = follow, .callbacks = reflector };
	struct err err = { 0 };
	enum code rc;

	do {
		rc = list_all(&r, &err);
		if (rc == CODE_OK)
			rc = keep_watching(&r, &err);
		if (rc == CODE_ABORTED)
			log_debug("Listing a Kubernetes resource again", KV("path", follow->path),
				  KV("reason", err.text));
		if (rc != CODE_OK && rc != CODE_CANCELLED)
			rc = back_off(&r, &err);
	} while (rc != CODE_CANCELLED);
	kube_follow_done(follow);
}
