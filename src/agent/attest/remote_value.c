/* SPDX-License-Identifier: Apache-2.0 */
/* One task owns the value and makes all requests, so a caller that gives up does not cancel the request of the others.
 * The task also refreshes the value without callers, so that the value is recent when an outage begins. */
#include "agent/attest/remote_value.h"

#include "base/clock.h"
#include "base/fault.h"
#include "base/log.h"
#include "base/task.h"

enum { MAX_AGE_MS = 60 * 60 * 1000, SLOW_MS = 1000, WARN_MS = 60 * 1000, EARLY_DIVISOR = 20 };

const void *remote_value_last(const struct remote_value *remote)
{
	int64_t age_ms = clock_mono_ms() - remote->fetched_ms;

	if (remote->state == REMOTE_HOLDING && remote->error.code == CODE_OK)
		return remote->value;
	return age_ms < fault_number("attestor.max_age_ms", MAX_AGE_MS) ? remote->value : NULL;
}

static void set_value(struct remote_value *remote, struct arena *arena, const void *value)
{
	arena_free(remote->arena);
	remote->arena = arena;
	remote->value = value;
}

static void begin_request(struct remote_value *remote)
{
	remote->state = REMOTE_FETCHING;
	remote->requested_ms = clock_mono_ms();
	remote->is_changing = false;
	condition_wake(&remote->changed);
}

static void fetch_once(struct remote_value *remote)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct err err = { 0 };
	const void *value = NULL;

	err.code = remote->fetch(remote, arena, &value, &err);
	remote->error = err;
	if (err.code == CODE_OK) {
		set_value(remote, TAKE(arena), value);
		remote->fetched_ms = remote->requested_ms;
		if (remote->warned_ms != 0)
			log_info("Attesting workloads with current data again", KV("data", remote->name));
		remote->warned_ms = 0;
	} else if (err.code == CODE_NOT_FOUND || remote_value_last(remote) == NULL) {
		set_value(remote, NULL, NULL);
	} else if (!task_cancelled() && log_is_due(&remote->warned_ms, WARN_MS)) {
		log_warn("Attesting known workloads with cached data for up to an hour", KV("data", remote->name),
			 KV_NUM("age_seconds", (clock_mono_ms() - remote->fetched_ms) / 1000), KV("error", err.text));
	}
}

static bool is_unused(const struct remote_value *remote)
{
	return remote->release != NULL &&
	       (remote->value == NULL || clock_mono_ms() >= remote->used_ms + remote->idle_ms);
}

/* False: there is no next request. */
static bool await_next_request(struct remote_value *remote)
{
	bool has_failed = remote->error.code != CODE_OK;
	int64_t pause_ms = remote->refresh_ms;

	if (task_sleep(has_failed ? remote->failure_hold_ms : remote->hold_ms) != CODE_OK || is_unused(remote))
		return false;
	if (remote->is_changing || (has_failed && remote->value != NULL))
		pause_ms /= EARLY_DIVISOR;
	remote->state = REMOTE_IDLE;
	if (condition_wait(&remote->changed, clock_mono_ms() + pause_ms) == CODE_CANCELLED)
		return false;
	if (remote->state == REMOTE_IDLE)
		begin_request(remote);
	return true;
}

static void keep_current(void *arg)
{
	struct remote_value *remote = arg;

	do {
		fetch_once(remote);
		remote->state = REMOTE_HOLDING;
		condition_wake(&remote->changed);
	} while (await_next_request(remote));
	set_value(remote, NULL, NULL);
	remote->state = REMOTE_STOPPED;
	if (remote->release != NULL)
		remote->release(remote);
}

enum code remote_value_update(struct remote_value *remote, bool needs_current, struct err *err)
{
	remote->used_ms = clock_mono_ms();
	if (remote->state == REMOTE_STOPPED) {
		condition_init(&remote->changed);
		if (task_spawn(loop_self(), "fetch for an attestor", keep_current, remote) == NULL)
			return err_set(err, CODE_RESOURCE_EXHAUSTED, "too many concurrent calls");
	}
	if (remote->state == REMOTE_STOPPED || remote->state == REMOTE_IDLE)
		begin_request(remote);
	if (remote->state == REMOTE_FETCHING && (needs_current || remote->error.code == CODE_OK)) {
		enum code rc =
			condition_wait(&remote->changed, needs_current ? INT64_MAX : remote->requested_ms + SLOW_MS);

		if (task_cancelled())
			return err_set(err, CODE_CANCELLED, "context canceled");
		if (rc != CODE_OK)
			return err_set(err, rc, "gave up waiting for %s", remote->name);
	}
	return remote->error.code == CODE_OK ? CODE_OK : err_set(err, CODE_INTERNAL, "%s", remote->error.text);
}
