/* SPDX-License-Identifier: Apache-2.0 */
/* A job holds its slot of the fair queue until the module returns, even if the caller has given up. So a caller cannot
 * exceed its share by canceling requests. Only a job that has run for longer than its timeout loses the slot. Another
 * thread then takes over, so signing resumes although the hung call never returns. */
#include "authority/pkcs11_workers.h"

#include "base/arena.h"
#include "base/cond.h"
#include "base/fair_queue.h"
#include "base/fault.h"
#include "base/letter.h"
#include "base/log.h"
#include "base/log_queue.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { CONNECT_MS = 30 * 1000, CLOSE_MS = 2000, HUNG_MAX = 64 };

struct pkcs11_workers {
	struct arena *arena; /* the settings' strings */
	struct pkcs11_token *token;

	pthread_mutex_t lock;
	pthread_cond_t wake, quiet;
	struct fair_queue queue;
	struct link ready, running; /* the jobs that hold a slot */
	size_t n_jobs, n_hung;      /* n_jobs counts the ready, running and hung jobs; each has a thread */
	pthread_t *threads;
	size_t n_threads;
	bool stopping;
};

struct job {
	struct letter letter;
	struct fair_ticket ticket;
	struct link link;
	struct owner owner;
	enum code (*run)(struct pkcs11_token *token, struct job *job);
	struct pkcs11_call call; /* with its own copy of the arguments */
	int64_t hung_at_ms;
	bool is_hung, is_delivered;
	enum code code;
	struct err err;
};

static void job_free(struct letter *letter)
{
	struct job *job = LIST_ITEM(letter, struct job, letter);

	if (!job->is_delivered && job->call.discard != NULL)
		job->call.discard(job->call.args);
	free(job->call.args);
	free(job);
}

/* --- scheduling; the lock is held --- */

static void *worker_main(void *arg);

/* If the system refuses another thread, the job waits for a running one. */
static void make_ready(struct pkcs11_workers *workers, struct job *job)
{
	list_push(&workers->ready, &job->link);
	if (++workers->n_jobs > workers->n_threads &&
	    thread_start(&workers->threads[workers->n_threads], worker_main, workers, workers->n_threads == 0))
		workers->n_threads++;
	pthread_cond_signal(&workers->wake);
}

static void release_slot(struct pkcs11_workers *workers, struct job *job)
{
	struct fair_ticket *next;

	list_remove(&job->link);
	fair_release(&workers->queue, &job->owner);
	while ((next = fair_pop(&workers->queue)) != NULL)
		make_ready(workers, LIST_ITEM(next, struct job, ticket));
}

static void replace_hung_workers(struct pkcs11_workers *workers)
{
	int64_t now_ms = clock_mono_ms();

	LIST_FOR_SAFE (link, &workers->running) {
		struct job *job = LIST_ITEM(link, struct job, link);

		if (now_ms < job->hung_at_ms || workers->n_hung == HUNG_MAX)
			continue;
		job->is_hung = true;
		if (++workers->n_hung == HUNG_MAX)
			log_error("Too many calls to the PKCS #11 module are hung; restart the server if the HSM works",
				  PKCS11_SUBSYSTEM, KV_NUM("count", HUNG_MAX));
		release_slot(workers, job);
	}
}

static void run_next(struct pkcs11_workers *workers)
{
	struct job *job = LIST_ITEM(workers->ready.next, struct job, link);

	list_remove(&job->link);
	list_push(&workers->running, &job->link);
	job->hung_at_ms = clock_mono_ms() + job->call.timeout_ms;

	pthread_mutex_unlock(&workers->lock);
	job->code = job->run(workers->token, job);
	pthread_mutex_lock(&workers->lock);

	workers->n_jobs--;
	if (job->is_hung)
		workers->n_hung--;
	else
		release_slot(workers, job);
	if (workers->n_jobs == 0)
		pthread_cond_signal(&workers->quiet);
	letter_answer(&job->letter);
}

static void *worker_main(void *arg)
{
	struct pkcs11_workers *workers = arg;

	pthread_setname_np(pthread_self(), "pkcs11");
	pthread_mutex_lock(&workers->lock);
	while (!workers->stopping) {
		if (list_empty(&workers->ready))
			pthread_cond_wait(&workers->wake, &workers->lock);
		else
			run_next(workers);
	}
	pthread_mutex_unlock(&workers->lock);
	return NULL;
}

/* --- waiting for a job --- */

struct request {
	struct pkcs11_workers *workers;
	enum code (*run)(struct pkcs11_token *token, struct job *job);
	const struct pkcs11_call *call;
	enum code code;
	struct err *err;
};

static struct job *submit(const struct request *request)
{
	struct pkcs11_workers *workers = request->workers;
	struct job *job = xcalloc(1, sizeof *job);

	letter_init(&job->letter, job_free);
	job->owner = task_owner();
	job->run = request->run;
	job->call = *request->call;
	if (job->call.size > 0)
		job->call.args = xmemdup(job->call.args, job->call.size);
	pthread_mutex_lock(&workers->lock);
	replace_hung_workers(workers);
	if (fair_try(&workers->queue, &job->owner))
		make_ready(workers, job);
	else
		fair_push(&workers->queue, &job->ticket, &job->owner);
	pthread_mutex_unlock(&workers->lock);
	return job;
}

static void withdraw(struct pkcs11_workers *workers, struct job *job)
{
	bool is_queued;

	pthread_mutex_lock(&workers->lock);
	is_queued = job->ticket.node != NULL;
	fair_cancel(&job->ticket);
	pthread_mutex_unlock(&workers->lock);
	if (is_queued)
		letter_unref(&job->letter); /* the worker's reference */
}

static void await_job(void *arg)
{
	struct request *request = arg;
	const struct pkcs11_call *call = request->call;
	struct job *job = submit(request);
	enum code rc = letter_wait(&job->letter, clock_mono_ms() + call->timeout_ms);

	if (rc != CODE_OK) {
		withdraw(request->workers, job);
		request->code = err_set(request->err, rc, "%s",
					rc == CODE_CANCELLED ? "the request was canceled"
							     : "the token did not respond in time");
	} else if (job->code != CODE_OK) {
		request->code = err_set(request->err, job->code, "%s", job->err.text);
	} else if (call->size > 0) {
		memcpy(call->args, job->call.args, call->size);
		job->is_delivered = true;
	}
	letter_unref(&job->letter);
}

static enum code run_request(struct request request)
{
	struct loop *loop;

	if (task_self() != NULL) {
		await_job(&request);
		return request.code;
	}
	loop = loop_new_private("pkcs11");
	if (loop == NULL)
		return err_errno(request.err, CODE_UNAVAILABLE, errno, "create", "an event loop");
	if (!loop_run_task(loop, await_job, &request))
		out_of_memory(0);
	loop_free(loop);
	return request.code;
}

/* --- the interface --- */

static enum code run_operation(struct pkcs11_token *token, struct job *job)
{
	return pkcs11_token_run(token, job->call.operation, job->call.args, &job->err);
}

enum code pkcs11_workers_call(struct pkcs11_workers *workers, const struct pkcs11_call *call, struct err *err)
{
	return run_request((struct request){ workers, run_operation, call, .err = err });
}

static enum code run_connect(struct pkcs11_token *token, struct job *job)
{
	return pkcs11_token_connect(token, &job->err);
}

static struct pkcs11_settings copy_settings(struct pkcs11_settings settings, struct arena *arena)
{
	const char **strings[] = { &settings.module_path, &settings.token_label, &settings.token_serial,
				   &settings.pin_path, &settings.data_dir };

	for (size_t i = 0; i < sizeof strings / sizeof strings[0]; i++)
		if (*strings[i] != NULL)
			*strings[i] = arena_strdup(arena, *strings[i]);
	return settings;
}

enum code pkcs11_workers_open(const struct pkcs11_settings *settings, struct pkcs11_workers **out, struct err *err)
{
	const struct pkcs11_call call = { .timeout_ms = fault_number("pkcs11.connect_ms", CONNECT_MS) };
	struct pkcs11_workers *workers = xcalloc(1, sizeof *workers);
	struct pkcs11_settings own;
	enum code rc;

	workers->arena = arena_new();
	own = copy_settings(*settings, workers->arena);
	workers->token = pkcs11_token_new(&own);
	workers->threads = xcalloc(settings->sessions + HUNG_MAX, sizeof *workers->threads);
	pthread_mutex_init(&workers->lock, NULL);
	cond_init(&workers->wake);
	cond_init(&workers->quiet);
	fair_init(&workers->queue, settings->sessions, 0);
	list_init(&workers->ready);
	list_init(&workers->running);
	rc = run_request((struct request){ workers, run_connect, &call, .err = err });
	if (settings->may_be_unreachable && (rc == CODE_UNAVAILABLE || rc == CODE_DEADLINE_EXCEEDED))
		rc = CODE_OK;
	if (rc == CODE_OK)
		*out = workers;
	else
		pkcs11_workers_close(workers);
	return rc;
}

static enum code run_free(struct pkcs11_token *token, struct job *job __attribute__((unused)))
{
	pkcs11_token_free(token);
	return CODE_OK;
}

static bool await_quiet(struct pkcs11_workers *workers)
{
	int64_t until_ms = cond_in(CLOSE_MS);
	bool is_quiet;

	pthread_mutex_lock(&workers->lock);
	while (workers->n_jobs > 0 && cond_wait_until(&workers->quiet, &workers->lock, until_ms) == 0)
		;
	is_quiet = workers->n_jobs == 0;
	pthread_mutex_unlock(&workers->lock);
	return is_quiet;
}

/* Exit handlers run in reverse order, so this one comes before those of the module. */
static void exit_at_once(int status, void *arg __attribute__((unused)))
{
	log_flush();
	fflush(stdout);
	_exit(status);
}

void pkcs11_workers_close(struct pkcs11_workers *workers)
{
	const struct pkcs11_call call = { .timeout_ms = CLOSE_MS };

	if (!await_quiet(workers) || run_request((struct request){ workers, run_free, &call }) != CODE_OK) {
		log_warn("The PKCS #11 module is not responding; leaving its sessions open", PKCS11_SUBSYSTEM);
		on_exit(exit_at_once, workers); /* the hung threads still use `workers` */
		return;
	}
	pthread_mutex_lock(&workers->lock);
	workers->stopping = true;
	pthread_cond_broadcast(&workers->wake);
	pthread_mutex_unlock(&workers->lock);
	for (size_t i = 0; i < workers->n_threads; i++)
		pthread_join(workers->threads[i], NULL);
	pthread_cond_destroy(&workers->wake);
	pthread_cond_destroy(&workers->quiet);
	pthread_mutex_destroy(&workers->lock);
	arena_free(workers->arena);
	free(workers->threads);
	free(workers);
}
