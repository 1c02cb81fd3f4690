/* SPDX-License-Identifier: Apache-2.0 */
/* The call that finds no attestation in flight starts one. The attestation continues while any call can use its
 * result. If it stopped with the call that started it, a busy process would never be served again after a stall: the
 * oldest waiting call would always take over just before its deadline. */
#include "agent/serve/attestation.h"

#include "agent/attest/workload.h"
#include "agent/sync/report.h"
#include "base/loop_task.h"

#include <stdlib.h>

enum {
	STACK_BYTES = 16 << 10, /* what attestors use of a task's stack */
	RETRY_FIRST_MS = 500,
	RETRY_MAX_MS = 30 * 1000,
};

/* --- one run of the attestors --- */

struct attempt {
	struct workload workload;
	struct rpc_socket *socket;
	struct account *process;
	size_t charged;
	struct buf selectors;
	uint64_t failed;
};

static void attempt_done(struct attempt *attempt)
{
	account_charge(attempt->process, RESOURCE_BYTES, -(ptrdiff_t)attempt->charged);
	buf_done(&attempt->selectors);
}
#define OWN_ATTEMPT __attribute__((cleanup(attempt_done))) struct attempt

static enum code reserve(const struct workload *workload, size_t bytes, struct err *err)
{
	struct attempt *attempt = LIST_ITEM(workload, struct attempt, workload);
	size_t before = attempt->charged;

	attempt->charged = STACK_BYTES + bytes;
	account_charge(attempt->process, RESOURCE_BYTES, (ptrdiff_t)attempt->charged - (ptrdiff_t)before);
	if (bytes > RPC_SMALL_BYTES && attempt->charged > before)
		TRY(rpc_check_memory(attempt->socket, attempt->process, err));
	if (schedule_yield(&attempt->socket->schedule, attempt->process) != CODE_OK)
		return err_set(err, CODE_CANCELLED, "context canceled");
	return CODE_OK;
}

static enum code run_attestors(struct attempt *attempt, pid_t pid, struct err *err)
{
	const struct agent *agent = attempt->socket->agent;

	attempt->workload.pid = pid;
	attempt->workload.wants_names = agent->cache->n_by_name > 0;
	attempt->workload.pool = agent->pool;
	attempt->workload.reserve = reserve;
	return workload_attest(agent->config, &attempt->workload, &attempt->selectors, &attempt->failed, err);
}

/* Waits until the process's lock is released. The last call that can use the attestation in flight cancels it. */
static enum code await_unlock(struct caller_state *state, uint64_t arrived)
{
	bool can_share = state->attesting.n_started > arrived;
	enum code rc;

	state->attesting.n_sharing += can_share;
	rc = condition_wait(&state->attesting.ended, INT64_MAX);
	state->attesting.n_sharing -= can_share;
	if (state->attesting.n_sharing == 0 && state->attesting.task != NULL)
		task_cancel(state->attesting.task);
	return rc;
}

static enum code lock_process(struct caller_state *state, uint64_t arrived, bool *is_shared, struct err *err)
{
	while (!(*is_shared = state->attesting.last_number > arrived) && state->attesting.is_running)
		if (await_unlock(state, arrived) != CODE_OK)
			return err_set(err, CODE_CANCELLED, "context canceled");
	state->attesting.is_running |= !*is_shared;
	return CODE_OK;
}

static void unlock_process(struct caller_state *state)
{
	state->attesting.is_running = false;
	condition_wake(&state->attesting.ended);
}

/* --- results --- */

static void set_selectors(struct workload_attestation *attestation, struct buf *selectors)
{
	size_t len = selectors != NULL ? selectors->len : 0;

	account_charge(attestation->process, RESOURCE_BYTES, (ptrdiff_t)len - (ptrdiff_t)attestation->len);
	free(attestation->selectors);
	attestation->selectors = selectors != NULL ? texts_copy(selectors) : NULL;
	attestation->len = len;
}

static bool has_selectors(const struct workload_attestation *attestation, struct buf *selectors)
{
	return selectors->len == attestation->len &&
	       memcmp(buf_text(selectors), attestation->selectors, selectors->len) == 0;
}

static struct workload_attestation *attestation_new(struct attempt *attempt)
{
	struct workload_attestation *attestation = xmalloc(sizeof *attestation);

	*attestation = (struct workload_attestation){ .failed = attempt->failed,
						      .refs = 1,
						      .pid = attempt->workload.pid,
						      .socket = attempt->socket,
						      .process = attempt->process };
	set_selectors(attestation, &attempt->selectors);
	return attestation;
}

static void attestation_free(struct workload_attestation *attestation)
{
	set_selectors(attestation, NULL);
	free(attestation);
}

void attestation_release(struct workload_attestation *attestation)
{
	if (attestation == NULL || --attestation->refs > 0)
		return;
	if (attestation->retry != NULL)
		task_cancel(attestation->retry); /* which frees the attestation */
	else
		attestation_free(attestation);
}

enum code attestation_check_complete(const struct workload_attestation *attestation, struct err *err)
{
	if (attestation->failed == 0)
		return CODE_OK;
	return err_set(err, CODE_UNAVAILABLE,
		       "workload attestation failed: workload attestor \"%s\" failed; retry, or see the agent's log",
		       workload_failed_attestor(attestation->socket->agent->config, attestation->failed));
}

enum code attestation_refuse(const struct workload_attestation *attestation, struct err *err)
{
	report_refusal(attestation->socket->agent, attestation->selectors, attestation->failed);
	return attestation_check_complete(attestation, err);
}

/* --- for calls --- */

/* Keeps the previous copy if nothing has changed, so the streams of a process also share their selectors if they were
 * opened one after the other. */
static enum code attest_locked(struct rpc_call *call, struct caller_state *state, struct err *err)
{
	OWN_ATTEMPT attempt = { .socket = call->socket, .process = call->grpc.conn->account };
	struct workload_attestation *last;

	attempt.workload.entries = call->agent->cache;
	TRY(run_attestors(&attempt, call->pid, err));
	last = state->attesting.last;
	state->attesting.last_number = state->attesting.n_started;
	if (last == NULL || last->failed != attempt.failed || !has_selectors(last, &attempt.selectors)) {
		attestation_release(last);
		state->attesting.last = attestation_new(&attempt);
		state->attesting.last->is_of_caller = true;
	}
	return CODE_OK;
}

struct job {
	struct rpc_call *call;
	struct err *err;
	enum code rc;
	struct wait done;
};

static void attest_and_unlock(void *arg)
{
	struct job *job = arg;
	struct account *process = job->call->grpc.conn->account;
	struct caller_state *state = caller_state(process);

	task_set_owner(account_owner(process));
	job->rc = attest_locked(job->call, state, job->err);
	state->attesting.task = NULL;
	unlock_process(state);
	wait_done(&job->done);
}

/* The only call of a process needs no second task, because later calls cannot use the result. Otherwise the call
 * outlives that task even if it is cancelled, and so keeps the process's account open. */
static enum code start_attestation(struct rpc_call *call, struct caller_state *state, struct err *err)
{
	struct job job = { .call = call, .err = err };

	state->attesting.n_started++;
	if (state->n_calls > 1)
		state->attesting.task = task_spawn(loop_self(), "attest", attest_and_unlock, &job);
	if (state->attesting.task != NULL)
		await_unlock(state, call->arrived);
	else
		attest_and_unlock(&job);
	task_wait_uncancelled(&job.done);
	return task_cancelled() ? err_set(err, CODE_CANCELLED, "context canceled") : job.rc;
}

enum code attestation_of_caller(struct rpc_call *call, struct err *err)
{
	struct caller_state *state = caller_state(call->grpc.conn->account);
	bool is_shared;

	TRY(lock_process(state, call->arrived, &is_shared, err));
	if (!is_shared)
		TRY(start_attestation(call, state, err));
	call->attestation = state->attesting.last;
	call->attestation->refs++;
	call->version = call->attestation->version;
	return CODE_OK;
}

enum code attestation_of_subject(struct rpc_call *call, pid_t pid, struct err *err)
{
	OWN_ATTEMPT attempt = { .socket = call->socket, .process = call->grpc.conn->account };

	TRY(run_attestors(&attempt, pid, err));
	call->subject = attestation_new(&attempt);
	return CODE_OK;
}

enum code attestation_of_selectors(struct rpc_call *call, struct buf *selectors, struct err *err)
{
	OWN_ATTEMPT attempt = { .socket = call->socket, .process = call->grpc.conn->account, .selectors = *selectors };

	*selectors = (struct buf){ 0 };
	TRY(reserve(&attempt.workload, attempt.selectors.len, err));
	call->subject = attestation_new(&attempt);
	return CODE_OK;
}

/* --- retries --- */

/* Takes the new result only if an attestor has recovered and none has begun to fail, so that no retry takes away an
 * identity. */
static void retry_once(struct workload_attestation *attestation)
{
	OWN_ATTEMPT attempt = { .workload.is_retry = true,
				.workload.entries = attestation->socket->agent->cache,
				.socket = attestation->socket,
				.process = attestation->process };
	struct err err;

	if (run_attestors(&attempt, attestation->pid, &err) != CODE_OK || attempt.failed == attestation->failed ||
	    (attempt.failed & ~attestation->failed) != 0)
		return;
	attestation->failed = attempt.failed;
	if (has_selectors(attestation, &attempt.selectors))
		return;
	set_selectors(attestation, &attempt.selectors);
	attestation->version++;
	rpc_notify_users(attestation->socket, attestation);
}

static void keep_retrying(void *arg)
{
	struct workload_attestation *attestation = arg;
	struct account *process = attestation->process;
	int64_t pause_ms = RETRY_FIRST_MS;
	bool is_shared;

	task_set_owner(account_owner(process));
	while (attestation->failed != 0 && task_sleep(pause_ms) == CODE_OK) {
		/* With the lock, no call can begin to share these selectors while the attestors run. */
		if (!attestation->is_of_caller) {
			retry_once(attestation);
		} else if (lock_process(caller_state(process), UINT64_MAX, &is_shared, NULL) == CODE_OK) {
			retry_once(attestation);
			unlock_process(caller_state(process));
		}
		pause_ms = 2 * pause_ms < RETRY_MAX_MS ? 2 * pause_ms : RETRY_MAX_MS;
	}
	attestation->retry = NULL;
	if (attestation->refs == 0)
		attestation_free(attestation);
	account_charge(process, RESOURCE_BYTES, -STACK_BYTES);
	account_close(process);
}

void attestation_retry(struct workload_attestation *attestation)
{
	if (attestation == NULL || attestation->failed == 0 || attestation->retry != NULL)
		return;
	attestation->retry = task_spawn(loop_self(), "retry attestation", keep_retrying, attestation);
	if (attestation->retry == NULL)
		return;
	/* The task can outlive the process's last connection, so it keeps the account open like a connection. */
	account_charge(attestation->process, RESOURCE_CONNECTIONS, 1);
	account_charge(attestation->process, RESOURCE_BYTES, STACK_BYTES);
}
