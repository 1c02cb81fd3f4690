/* SPDX-License-Identifier: Apache-2.0 */
#include "keys/supervisor.h"

#include "base/clock.h"
#include "base/fault.h"
#include "base/log.h"
#include "base/loop.h"
#include "base/metric.h"
#include "base/progress.h"
#include "monitor/monitor.h"

#include <poll.h>
#include <stdatomic.h>
#include <sys/socket.h>

#define SUBSYSTEM KV("subsystem_name", "key_manager")

/* Missed pings are counted instead of seconds, so that a pause of the whole machine is no hang. */
enum { PING_MS = 1000, MISSED_UNTIL_RESTART = 10 };
enum { RESTART_WAIT_MS = 10 * 1000, CALL_ATTEMPTS = 3, LOG_EVERY_MS = 60 * 1000 };

static struct {
	pthread_mutex_t lock; /* for `control` and `problem` */
	int control;
	struct err problem; /* its code is OK while the process answers */
	struct progress outage;
	enum code (*reload)(int *fd, struct err *err);
	pthread_t thread;
	atomic_bool stopping;
} self = { PTHREAD_MUTEX_INITIALIZER, -1 };

static void set_problem(const struct err *problem)
{
	pthread_mutex_lock(&self.lock);
	if (self.problem.code == CODE_OK && problem->code != CODE_OK)
		progress_begin(&self.outage, PROGRESS_KEY_PROCESS);
	else if (self.problem.code != CODE_OK && problem->code == CODE_OK)
		progress_end(&self.outage);
	self.problem = *problem;
	pthread_mutex_unlock(&self.lock);
}

enum code key_supervisor_check(struct err *err)
{
	enum code rc = CODE_OK;

	pthread_mutex_lock(&self.lock);
	if (self.problem.code != CODE_OK)
		rc = err_set(err, CODE_UNAVAILABLE, "%s", self.problem.text);
	pthread_mutex_unlock(&self.lock);
	return rc;
}

/* --- the thread --- */

static bool is_closed_within(int ms)
{
	return self.stopping || poll(&(struct pollfd){ self.control, POLLIN }, 1, ms) > 0;
}

/* Returns when the process must be replaced. */
static void watch(struct err *why)
{
	long limit = fault_number("keys.missed_pings", MISSED_UNTIL_RESTART), missed = 0;
	int fd = -1;

	key_connect(self.control, &fd, why); /* before other connections can fill the socket of a hung process */
	while (missed < limit && !is_closed_within(missed == 0 ? PING_MS : KEY_BLOCK_MS)) {
		OWN_KEY_CALL ping = { { KEY_OP_PING }, .deadline_ms = clock_mono_ms() + PING_MS };

		if (fd < 0 && key_connect(self.control, &fd, why) != CODE_OK && missed == 0)
			continue; /* the server lacks descriptors, and a restart would need some too */
		missed = key_exchange(&fd, &ping, why) == CODE_OK ? 0 : missed + 1;
		set_problem(missed > 0 ? why : &(struct err){ 0 });
	}
	key_disconnect(&fd);
	err_set_text(why, CODE_UNAVAILABLE, "the key process %s", missed < limit ? "has exited" : "does not respond");
}

static enum code replace(struct err *err)
{
	int control, fd;
	enum code rc;

	TRY(monitor_start_key_process(&control, err));
	pthread_mutex_lock(&self.lock);
	key_disconnect(&self.control);
	self.control = control;
	if (self.stopping)
		shutdown(control, SHUT_RDWR);
	pthread_mutex_unlock(&self.lock);
	TRY(key_connect(control, &fd, err));
	rc = self.reload(&fd, err);
	key_disconnect(&fd);
	return rc;
}

static void *supervise(void *restarts)
{
	struct err why = { 0 };

	for (watch(&why); !self.stopping; watch(&why)) {
		int64_t logged_ms = 0;

		set_problem(&why);
		log_error("Restarting the key process", SUBSYSTEM, KV("reason", why.text));
		while (replace(&why) != CODE_OK) {
			if (self.stopping)
				return NULL;
			if (log_is_due(&logged_ms, LOG_EVERY_MS))
				log_error("Failed to restart the key process; retrying", SUBSYSTEM,
					  KV("error", why.text));
			err_wrap(&why, CODE_UNAVAILABLE, "the key process cannot restart");
			set_problem(&why);
			poll(NULL, 0, PING_MS);
		}
		set_problem(&(struct err){ 0 });
		metric_add(restarts, 1);
		log_info("Key process restarted", SUBSYSTEM);
	}
	return NULL;
}

enum code key_supervisor_start(enum code (*reload)(int *fd, struct err *err), struct err *err)
{
	TRY(monitor_start_key_process(&self.control, err));
	self.reload = reload;
	thread_start(&self.thread, supervise, metric_get(METRIC_COUNTER, NAME "_key_process_restarts_total", NULL),
		     true);
	return CODE_OK;
}

void key_supervisor_stop(void)
{
	if (self.reload == NULL)
		return;
	pthread_mutex_lock(&self.lock);
	self.stopping = true;
	shutdown(self.control, SHUT_RDWR);
	pthread_mutex_unlock(&self.lock);
	pthread_join(self.thread, NULL);
	key_disconnect(&self.control);
}

/* --- calls --- */

static enum code connect_when_ready(int *fd, const struct key_call *call, struct err *err)
{
	int64_t until_ms = clock_mono_ms() + RESTART_WAIT_MS;

	for (unsigned round = 0;; round++) {
		enum code rc;

		pthread_mutex_lock(&self.lock);
		rc = self.problem.code == CODE_OK ? key_connect(self.control, fd, err)
						  : err_set(err, CODE_UNAVAILABLE, "%s", self.problem.text);
		pthread_mutex_unlock(&self.lock);
		if (rc == CODE_OK || clock_mono_ms() >= until_ms || key_call_pause(call, round, NULL) != CODE_OK)
			return rc;
	}
}

enum code key_supervisor_call(int *fd, struct key_call *call, struct err *err)
{
	__attribute__((cleanup(key_disconnect))) int own = -1;

	if (fd == NULL)
		fd = &own;
	for (unsigned attempt = 1;; attempt++) {
		enum code rc;

		if (*fd < 0)
			TRY(connect_when_ready(fd, call, err));
		rc = key_exchange(fd, call, err);
		if (call->was_answered || attempt == CALL_ATTEMPTS || key_call_pause(call, attempt, NULL) != CODE_OK)
			return rc;
	}
}
