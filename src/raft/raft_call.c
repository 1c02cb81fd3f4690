/* SPDX-License-Identifier: Apache-2.0 */
/* Lets a task wait for work on the Raft loop. The caller and the Raft loop each hold a reference to the call. Only the
 * Raft loop touches the call between its arrival and its completion. */
#include "raft/raft_call.h"

#include "base/letter.h"
#include "base/reason.h"
#include "raft/raft_loop.h"

#include <string.h>

struct raft_call {
	struct letter letter;
	struct replica *replica;
	void (*begin)(struct replica *r, void *args);
	unsigned holds;

	/* for raft_call_task */
	const char *name;
	raft_call_fn *run;
	enum code code;
	struct err err;

	max_align_t args[];
};

static struct raft_call *call_of(void *args)
{
	return LIST_ITEM(args, struct raft_call, args);
}

void raft_call_hold(void *args)
{
	call_of(args)->holds++;
}

void raft_call_release(void *args)
{
	if (--call_of(args)->holds == 0)
		letter_answer(&call_of(args)->letter);
}

bool raft_call_is_abandoned(void *args)
{
	return letter_given_up(&call_of(args)->letter);
}

static void arrive(struct letter *letter)
{
	struct raft_call *call = LIST_ITEM(letter, struct raft_call, letter);

	call->holds = 1;
	call->begin(call->replica, call->args);
	raft_call_release(call->args);
}

/* Takes over `call`, which has room for the arguments. */
static enum code send_and_wait(struct raft_call *call, void *args, size_t size, int64_t deadline_ms, struct err *err)
{
	enum code rc;

	memcpy(call->args, args, size);
	letter_init(&call->letter, NULL);
	letter_send(&call->letter, call->replica->loop, arrive);
	rc = letter_wait(&call->letter, deadline_ms);
	if (rc == CODE_OK) {
		memcpy(args, call->args, size);
		rc = call->code;
		if (rc != CODE_OK && err != NULL)
			*err = call->err;
	} else {
		err_because(err, rc, REASON_IN_DOUBT, "outcome unknown: the deadline passed");
	}
	letter_unref(&call->letter);
	return rc;
}

enum code raft_call(struct replica *r, void (*begin)(struct replica *r, void *args), void *args, size_t size,
		    int64_t deadline_ms)
{
	struct raft_call *call = xmalloc(sizeof *call + size);

	*call = (struct raft_call){ .replica = r, .begin = begin };
	return send_and_wait(call, args, size, deadline_ms, NULL);
}

static void run_task(void *args)
{
	struct raft_call *call = call_of(args);

	if (!raft_call_is_abandoned(args)) /* the task may have been delayed */
		call->code = call->run(call->replica, args, &call->err);
	raft_call_release(args);
}

static void spawn_task(struct replica *r, void *args)
{
	raft_call_hold(args);
	raft_loop_spawn(r, call_of(args)->name, run_task, args);
}

enum code raft_call_task(struct replica *r, const char *name, raft_call_fn *run, void *args, size_t size,
			 int64_t deadline_ms, struct err *err)
{
	struct raft_call *call = xmalloc(sizeof *call + size);

	*call = (struct raft_call){ .replica = r, .begin = spawn_task, .name = name, .run = run };
	return send_and_wait(call, args, size, deadline_ms, err);
}

void raft_call_set_result(struct raft_result *result, enum code code, const char *why)
{
	result->code = code;
	err_shorten(result->why, sizeof result->why, why == NULL ? "" : why);
	wait_done(&result->wait);
}

enum code raft_call_await_result(struct raft_result *result, struct err *err)
{
	task_wait(&result->wait, INT64_MAX);
	if (!result->wait.done)
		return err_set(err, CODE_CANCELLED, "this node is stopping");
	return result->code == CODE_OK ? CODE_OK : err_set(err, result->code, "%s", result->why);
}

enum code raft_call_await_core(struct replica *r, struct raft_result *result, struct err *err)
{
	enum code rc = raft_call_await_result(result, err);

	if (!result->wait.done && r->core != NULL)
		core_forget(r->core);
	return rc;
}
