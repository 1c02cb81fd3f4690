/* SPDX-License-Identifier: Apache-2.0 */
/* Any answer restarts the clock, so a plugin that hangs on one request and answers others is not stalled. Otherwise
 * that request would be forwarded to each member in turn, and would stop all of them from signing. */
#include "authority/sign_stall.h"

#include "base/clock.h"
#include "base/log.h"
#include "base/progress.h"
#include "base/reason.h"

#include <pthread.h>

enum { PROBE_AFTER_MS = 1250 }; /* a plugin that answers within a second gets no extra calls, which may cost money */

enum { LOG_MS = 60 * 1000 };

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct stall {
	struct progress progress;
	bool open, unaided;
	unsigned waiting; /* signatures */
	struct err error;
	int64_t logged_ms;
} stalls[AUTHORITY_JWT + 1];

static void open_stall(struct stall *stall)
{
	if (!stall->open)
		progress_begin(&stall->progress, PROGRESS_SIGNATURE);
	stall->open = true;
}

static void restart_stall(struct stall *stall)
{
	if (stall->open)
		progress_end(&stall->progress);
	stall->open = stall->unaided = false;
	stall->error.code = CODE_OK;
	if (stall->waiting > 0)
		open_stall(stall);
}

/* INVALID_ARGUMENT is no proof: the request may have been rejected before any plugin was called. */
static bool proves_an_answer(enum code rc)
{
	return rc != CODE_UNAVAILABLE && rc != CODE_DEADLINE_EXCEEDED && rc != CODE_CANCELLED &&
	       rc != CODE_INVALID_ARGUMENT;
}

void sign_stall_begin(enum authority_kind kind)
{
	pthread_mutex_lock(&lock);
	stalls[kind].waiting++;
	open_stall(&stalls[kind]);
	pthread_mutex_unlock(&lock);
}

enum code sign_stall_end(enum authority_kind kind, enum code rc, const struct err *err)
{
	struct stall *stall = &stalls[kind];
	bool logs = false;

	pthread_mutex_lock(&lock);
	stall->waiting--;
	if (proves_an_answer(rc))
		restart_stall(stall);
	if (rc == CODE_UNAVAILABLE && err != NULL && err->reason == REASON_KEY_STORE) {
		stall->error = *err;
		logs = log_is_due(&stall->logged_ms, LOG_MS);
	}
	pthread_mutex_unlock(&lock);
	if (logs) /* if another member signs instead, no failed request shows the cause */
		log_error("The KeyManager failed to sign", KV("subsystem_name", "ca_manager"), KV("error", err->text));
	return rc;
}

enum code sign_stall_error(enum authority_kind kind, struct err *err)
{
	pthread_mutex_lock(&lock);
	*err = stalls[kind].error;
	pthread_mutex_unlock(&lock);
	return err->code;
}

void sign_stall_clear(enum authority_kind kind)
{
	pthread_mutex_lock(&lock);
	restart_stall(&stalls[kind]);
	pthread_mutex_unlock(&lock);
}

void sign_stall_set_unaided(enum authority_kind kind, bool unaided)
{
	pthread_mutex_lock(&lock);
	stalls[kind].unaided = unaided && stalls[kind].open;
	pthread_mutex_unlock(&lock);
}

bool sign_stall_is_unaided(enum authority_kind kind)
{
	bool unaided;

	pthread_mutex_lock(&lock);
	unaided = stalls[kind].unaided;
	pthread_mutex_unlock(&lock);
	return unaided;
}

static int64_t age_ms(const struct stall *stall)
{
	return stall->open ? clock_mono_ms() - stall->progress.began_ms : 0;
}

int64_t sign_stall_ms(enum authority_kind kind)
{
	int64_t ms;

	pthread_mutex_lock(&lock);
	ms = age_ms(&stalls[kind]);
	pthread_mutex_unlock(&lock);
	return ms;
}

bool sign_is_stalled(enum authority_kind kind)
{
	return sign_stall_ms(kind) >= SIGN_STALL_MS;
}

bool sign_stall_needs_probe(enum authority_kind kind)
{
	const struct stall *stall = &stalls[kind];
	bool needed;

	pthread_mutex_lock(&lock);
	needed = stall->open && (stall->waiting == 0 || age_ms(stall) >= PROBE_AFTER_MS);
	pthread_mutex_unlock(&lock);
	return needed;
}
