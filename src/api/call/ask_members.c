/* SPDX-License-Identifier: Apache-2.0 */
/* Each request has a task on the caller's loop. A canceled caller returns before those tasks do, so they use only the
 * memory of the round, which the last of them frees. */
#include "api/call/ask_members.h"

#include "base/clock.h"
#include "base/task.h"
#include "server/server.h"

#include <stdlib.h>

struct round {
	struct arena *arena;
	struct replica *replica;
	enum replica_rpc rpc;
	struct buf body;
	int64_t deadline_ms;
	struct wait done;
	unsigned refs, n_asking;
	struct attempt {
		struct round *round;
		uint64_t member;
		enum code code;
		struct err err;
		struct span reply;
		int64_t at_ms;
	} attempts[];
};

static void round_unref(struct round *round)
{
	if (round == NULL || --round->refs > 0)
		return;
	arena_free(round->arena);
	buf_done(&round->body);
	free(round);
}

OWNABLE_STRUCT(round, round_unref)

static void ask(void *arg)
{
	struct attempt *attempt = arg;
	OWN_STRUCT(round) round = attempt->round;

	attempt->code = replica_ask(round->replica, attempt->member, round->rpc, buf_span(&round->body),
				    round->deadline_ms, round->arena, &attempt->reply, &attempt->err);
	attempt->at_ms = clock_wall_ms();
	if (--round->n_asking == 0)
		wait_done(&round->done);
}

static void start(struct call *call, struct attempt *attempt)
{
	if (task_spawn(call->api->loop, "ask a member", ask, attempt) == NULL) {
		attempt->code = err_set(&attempt->err, CODE_RESOURCE_EXHAUSTED, "this node has too many tasks");
		return;
	}
	attempt->round->refs++;
	attempt->round->n_asking++;
}

static enum code decode(const struct member_request *request, struct attempt *attempt, struct arena *arena, void **out)
{
	TRY(attempt->code);
	if (request->reply_max != 0 && attempt->reply.len > request->reply_max)
		return err_set(&attempt->err, CODE_RESOURCE_EXHAUSTED, "the reply is larger than %zu bytes",
			       request->reply_max);
	return pb_parse(request->reply, attempt->reply, arena, out, &attempt->err);
}

enum code ask_members(struct call *call, const struct member_request *request, struct member_answer *answers, size_t n,
		      struct arena *arena)
{
	OWN_STRUCT(round) round = xcalloc(1, sizeof *round + n * sizeof *round->attempts);

	round->arena = arena_new();
	round->replica = call->server->replica;
	round->rpc = request->rpc;
	round->deadline_ms = request->deadline_ms;
	round->refs = 1;
	pb_encode(request->message, &round->body);
	for (size_t i = 0; i < n; i++) {
		round->attempts[i].round = round;
		round->attempts[i].member = answers[i].member;
		if (answers[i].member != 0)
			start(call, &round->attempts[i]);
	}
	if ((round->n_asking > 0 ? task_wait(&round->done, INT64_MAX) : task_sleep(0)) != CODE_OK)
		return err_set(call->err, CODE_CANCELLED, "context canceled");
	for (size_t i = 0; i < n; i++) {
		struct attempt *attempt = &round->attempts[i];

		if (answers[i].member == 0)
			continue;
		answers[i].reply = NULL;
		answers[i].code = decode(request, attempt, arena, &answers[i].reply);
		answers[i].error = answers[i].code == CODE_OK ? "" : arena_strdup(arena, attempt->err.text);
		answers[i].at_ms = attempt->at_ms;
	}
	return CODE_OK;
}
