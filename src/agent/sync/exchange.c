/* SPDX-License-Identifier: Apache-2.0 */
/* A call to a server, as straight-line code of a task. */
#include "agent/sync/uplink_inside.h"

#include "base/clock.h"
#include "base/reason.h"
#include "base/task.h"
#include "proto/pb.h"

#include <stdlib.h>

enum { TRIES_MAX = 5 };

struct answer {
	struct link link;
	struct buf bytes;
};

static void answer_free(struct answer *answer)
{
	list_remove(&answer->link);
	buf_done(&answer->bytes);
	free(answer);
}

static void exchange_free(struct exchange *exchange)
{
	silence_learn(exchange);
	if (exchange->call != NULL)
		h2_call_cancel(exchange->call);
	LIST_FOR_SAFE (item, &exchange->answers)
		answer_free(LIST_ITEM(item, struct answer, link));
	list_remove(&exchange->link);
	free(exchange);
}

static void end_wait(struct exchange *exchange)
{
	exchange->waiting_since_ms = 0;
	if (exchange->abandoned)
		exchange_free(exchange);
	else if (!exchange->wait.done)
		wait_done(&exchange->wait);
}

static void on_message(void *user, struct buf *message)
{
	struct exchange *exchange = user;
	struct answer *answer = xmalloc(sizeof *answer);

	answer->bytes = *message;
	*message = (struct buf){ 0 };
	list_push(&exchange->answers, &answer->link);
	exchange->was_answered = true;
	end_wait(exchange);
}

static void on_ended(void *user, const struct err *status, bool lost)
{
	struct exchange *exchange = user;

	exchange->call = NULL;
	exchange->status = *status;
	exchange->was_answered = !lost && status->code != CODE_UNAVAILABLE;
	end_wait(exchange);
}

void exchange_abort(struct exchange *exchange)
{
	struct err status = { 0 };

	h2_call_cancel(exchange->call);
	err_set(&status, CODE_UNAVAILABLE, "the server is not responding");
	on_ended(exchange, &status, true);
}

enum code exchange_open(struct uplink *uplink, const struct method *method, struct exchange **out, struct err *err)
{
	static const struct h2_call_events events = { on_message, on_ended };
	struct exchange *exchange;

	TRY(uplink_connect(uplink, err));
	exchange = *out = xcalloc(1, sizeof *exchange);
	exchange->uplink = uplink;
	exchange->client = uplink->n_clients;
	exchange->method = method;
	list_init(&exchange->answers);
	list_push(&uplink->exchanges, &exchange->link);
	exchange->call = h2_call_begin(uplink->client, method->path, NULL, -1, &events, exchange);
	return CODE_OK;
}

void exchange_close(struct exchange *exchange)
{
	if (silence_keeps(exchange))
		exchange->abandoned = true;
	else
		exchange_free(exchange);
}

void exchange_send(struct exchange *exchange, const void *message, bool last)
{
	OWN_BUF bytes = { 0 };

	if (exchange->call == NULL)
		return; /* exchange_recv tells why */
	if (message != NULL) {
		pb_encode(message, &bytes);
		h2_call_send(exchange->call, buf_span(&bytes));
	}
	if (last)
		h2_call_send_end(exchange->call);
}

static enum code await(struct exchange *exchange, struct err *err)
{
	enum code rc = CODE_OK;

	while (rc == CODE_OK && exchange->call != NULL && list_empty(&exchange->answers)) {
		int64_t deadline_ms;

		silence_expect(exchange);
		deadline_ms = silence_deadline_ms(exchange);
		exchange->wait.done = false;
		rc = task_wait(&exchange->wait, deadline_ms);
		if (rc != CODE_DEADLINE_EXCEEDED || clock_mono_ms() < deadline_ms)
			continue; /* includes the task's own limit */
		if (exchange->waiting_since_ms == 0 || clock_mono_ms() < silence_deadline_ms(exchange)) {
			rc = CODE_OK; /* a large answer is still arriving */
			continue;
		}
		exchange->waiting_since_ms = 0;
		uplink_move_on(exchange->uplink, exchange->client, true);
	}
	if (rc != CODE_OK)
		return err_set(err, rc, "rpc error: code = %s desc = context %s", code_name((int)rc), rc == CODE_CANCELLED ? "canceled" : "deadline exceeded");
	rc = list_empty(&exchange->answers) ? exchange->status.code : CODE_OK;
	if (rc == CODE_UNAVAILABLE)
		uplink_avoid(exchange->uplink, exchange->client);
	if (rc != CODE_OK)
		return err_because(err, rc, exchange->status.reason, "rpc error: code = %s desc = %s", code_name((int)rc), exchange->status.text);
	return CODE_OK;
}

enum code exchange_recv(struct exchange *exchange, const ProtobufCMessageDescriptor *type, struct arena *arena, void *reply, struct err *err)
{
	struct answer *answer;
	enum code rc;

	*(void **)reply = NULL;
	TRY(await(exchange, err));
	if (list_empty(&exchange->answers))
		return CODE_OK;
	answer = LIST_ITEM(exchange->answers.next, struct answer, link);
	rc = pb_parse(type, buf_span(&answer->bytes), arena, reply, err);
	answer_free(answer);
	return rc;
}

enum code exchange_expect(struct exchange *exchange, const ProtobufCMessageDescriptor *type, struct arena *arena, void *reply, struct err *err)
{
	TRY(exchange_recv(exchange, type, arena, reply, err));
	return *(void **)reply != NULL ? CODE_OK
				       : err_set(err, CODE_INTERNAL, "the server closed the stream without a response");
}

/* A call that is reset instead is an error in the server's log, and counts against the connection. */
void exchange_finish(struct exchange *exchange)
{
	exchange_send(exchange, NULL, true);
	await(exchange, NULL);
}

enum code uplink_call(struct uplink *uplink, const struct method *method, const void *request, struct arena *arena, void *reply, struct err *err)
{
	enum code rc = CODE_UNAVAILABLE;

	for (size_t tries = 0; rc == CODE_UNAVAILABLE && tries < TRIES_MAX; tries++) {
		OWN_STRUCT(exchange) exchange = NULL;

		if (tries >= 2 && tries >= uplink->n_places)
			break;
		TRY(exchange_open(uplink, method, &exchange, err));
		exchange_send(exchange, request, true);
		rc = exchange_expect(exchange, method->reply, arena, reply, err);
		if (rc == CODE_OK)
			exchange_finish(exchange);
	}
	return rc;
}
