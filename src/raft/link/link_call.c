/* SPDX-License-Identifier: Apache-2.0 */
/* Requests and their answers. On the wire only one of them is under way at a time in each direction, cut into parts, so
 * the receiver puts one together at a time; between the parts go messages of consensus. Many may wait for their
 * answers.
 *
 * What became of a request is never guessed: as long as a part of it is here, nothing has happened there (NOT_SENT);
 * from then on, without an answer, nobody knows (UNKNOWN).
 *
 * link_ask crosses loops: its struct is shared by the task that waits and by the link, each with a reference. */
#include "raft/link/link_inside.h"

#include "base/clock.h"
#include "base/letter.h"
#include "base/limits.h"
#include "base/reason.h"
#include "base/span_text.h"
#include "base/task.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
	REQUESTS_MAX = 4096,          /* of one connection that wait for their answers here */
	REQUEST_BYTES_MAX = 32 << 20, /* their bodies */
	PARCEL_BYTES_MAX = 64 << 20,  /* that wait to leave: a peer that does not read is cut off */
	REQUEST_HEAD = 17,
	REPLY_HEAD = 13,
	JOINERS_MAX = 16,            /* at a time: whoever reaches the port may be one */
	JOIN_REQUEST_MAX = 64 << 10, /* room for a full chain of endorsements */
};

/* In a request's ID. Release 0.6.0 sends the reason of an error only if it is set. */
#define ID_WANTS_REASON (UINT64_C(1) << 63)

/* --- asking --- */

static struct link *bucket(struct wire *wire, uint64_t id)
{
	return &wire->calls[id % WIRE_BUCKETS];
}

void wire_outgoing_free(struct wire *wire, struct outgoing *outgoing)
{
	list_remove(&outgoing->link);
	wire->outgoing_bytes -= outgoing->body.len;
	if (outgoing->asking != NULL)
		outgoing->asking->outgoing = NULL;
	buf_done(&outgoing->body);
	free(outgoing);
}

void wire_outgoing_sent(struct wire *wire, struct outgoing *outgoing)
{
	wire_outgoing_free(wire, outgoing);
}

static void tell(struct asking *asking, const struct link_answer *answer)
{
	struct link_call *call = asking->call;

	list_remove(&asking->link);
	free(asking);
	if (call == NULL)
		return;
	call->inside = NULL;
	call->done(call, answer);
}

/* It has not left, or nobody knows. To be told by the flush. */
static void fail(struct links *links, struct asking *asking, enum code code, int reason, const char *why)
{
	size_t len;

	asking->outcome = asking->outgoing != NULL ? LINK_NOT_SENT : LINK_UNKNOWN;
	asking->outgoing = NULL;
	asking->code = code;
	asking->reason = asking->outcome == LINK_UNKNOWN ? REASON_IN_DOUBT : reason;
	strcpy(asking->why, asking->outcome == LINK_UNKNOWN ? "outcome unknown: " : "");
	len = strlen(asking->why);
	err_shorten(asking->why + len, sizeof asking->why - len, why);
	list_remove(&asking->link);
	list_push(&links->failed, &asking->link);
	links_want_flush(links);
}

void wire_call_tell_failed(struct links *links)
{
	while (!list_empty(&links->failed)) {
		struct asking *asking = LIST_ITEM(links->failed.next, struct asking, link);
		char why[sizeof asking->why];
		const struct link_answer answer = { asking->outcome, asking->code, { 0 }, why, asking->reason };

		memcpy(why, asking->why, sizeof why);
		tell(asking, &answer);
	}
}

void wire_call_fail_all(struct wire *wire, const char *why)
{
	struct err err = { 0 };

	err_set(&err, CODE_UNAVAILABLE, "the connection to '%s' was closed: %s",
		wire->peer != NULL ? wire->peer->name : "the member", why);
	for (size_t i = 0; i < WIRE_BUCKETS; i++)
		while (!list_empty(&wire->calls[i]))
			fail(wire->links, LIST_ITEM(wire->calls[i].next, struct asking, link), err.code, 0, err.text);
	while (!list_empty(&wire->outgoings)) {
		struct outgoing *outgoing = LIST_ITEM(wire->outgoings.next, struct outgoing, link);

		outgoing->asking = NULL; /* told above, as not sent */
		wire_outgoing_free(wire, outgoing);
	}
}

void wire_call_expire(struct wire *wire, int64_t now_ms)
{
	for (size_t i = 0; i < WIRE_BUCKETS; i++)
		LIST_FOR_SAFE (item, &wire->calls[i]) {
			struct asking *asking = LIST_ITEM(item, struct asking, link);
			struct outgoing *outgoing = asking->outgoing;

			if (asking->deadline_ms > now_ms)
				continue;
			if (outgoing != NULL)
				outgoing->asking = NULL;
			if (outgoing != NULL && outgoing->begun)
				asking->outgoing = NULL; /* the rest must follow: it will be whole there yet */
			fail(wire->links, asking, CODE_DEADLINE_EXCEEDED, 0, "timed out waiting for a response");
			if (outgoing != NULL && !outgoing->begun)
				wire_outgoing_free(wire, outgoing);
		}
}

static struct asking *asking_new(struct links *links, int64_t deadline_ms, struct link_call *call)
{
	struct asking *asking = xcalloc(1, sizeof *asking);

	list_init(&asking->link);
	asking->id = ++links->next_id | ID_WANTS_REASON;
	asking->deadline_ms = deadline_ms;
	asking->call = call;
	call->inside = asking;
	return asking;
}

void wire_ask(struct wire *wire, uint8_t method, struct span body, int64_t deadline_ms, struct link_call *call)
{
	struct asking *asking = asking_new(wire->links, deadline_ms, call);
	struct outgoing *outgoing = xcalloc(1, sizeof *outgoing);

	assert(body.len <= LINK_BODY_MAX);
	list_push(bucket(wire, asking->id), &asking->link);
	asking->outgoing = outgoing;
	outgoing->asking = asking;
	outgoing->type = LINK_FRAME_REQUEST;
	outgoing->tag = method;
	outgoing->id = asking->id;
	outgoing->deadline_ms = deadline_ms;
	buf_append(&outgoing->body, body.data, body.len);
	wire_add(wire, outgoing);
}

static void refuse_call(struct links *links, struct link_call *call, enum code code, int reason, const char *why)
{
	struct asking *asking = asking_new(links, INT64_MAX, call);
	struct outgoing none = { 0 };

	asking->outgoing = &none; /* nothing of it has left */
	fail(links, asking, code, reason, why);
}

static bool is_authorized(struct links *links, uint64_t member, uint8_t method, bool is_outgoing, struct err *err)
{
	return links->events->authorize == NULL ||
	       links->events->authorize(links->ctx, member, method, is_outgoing, err) == CODE_OK;
}

void link_call(struct links *links, uint64_t member, uint8_t method, struct span body, int64_t deadline_ms,
	       struct link_call *call)
{
	struct peer *peer = links->closed ? NULL : links_peer(links, member);
	char why[LINK_WHY_MAX + LINK_NAME_MAX + 32];
	struct err denial;

	if (links->closed)
		refuse_call(links, call, CODE_UNAVAILABLE, 0, "this node is stopping");
	else if (peer == NULL || peer->removed)
		refuse_call(links, call, CODE_UNAVAILABLE, 0, "the peer is not a member");
	else if (!is_authorized(links, member, method, true, &denial))
		refuse_call(links, call, denial.code, 0, denial.text);
	else if (peer->out == NULL || peer->out->state != WIRE_UP) {
		snprintf(why, sizeof why, "'%s' is unreachable: %s", peer->name,
			 peer->why[0] != '\0' ? peer->why : "not connected yet");
		refuse_call(links, call, CODE_UNAVAILABLE, REASON_UNREACHABLE, why);
	} else if (peer->out->outgoing_bytes > PARCEL_BYTES_MAX) {
		snprintf(why, sizeof why, "the send queue for '%s' is full", peer->name);
		refuse_call(links, call, CODE_RESOURCE_EXHAUSTED, 0, why);
	} else
		wire_ask(peer->out, method, body, deadline_ms, call);
}

void link_call_forget(struct link_call *call)
{
	if (call->inside != NULL)
		((struct asking *)call->inside)->call = NULL;
	call->inside = NULL;
}

/* --- answering --- */

static void incoming_free(struct incoming *incoming)
{
	struct links *links = incoming->links;

	buf_done(&incoming->body);
	buf_done(&incoming->answer);
	arena_free(incoming->arena);
	free(incoming);
	links_unref(links);
}

static void reply(struct wire *wire, uint64_t id, enum code code, struct buf *body)
{
	struct outgoing *outgoing = xcalloc(1, sizeof *outgoing);

	outgoing->type = LINK_FRAME_REPLY;
	outgoing->tag = (uint8_t)code;
	outgoing->id = id;
	outgoing->body = *body;
	*body = (struct buf){ 0 };
	wire_add(wire, outgoing);
	if (wire->outgoing_bytes > PARCEL_BYTES_MAX)
		wire_end_at_limit(wire, CONN_LIMIT_UNREAD, LINK_DOWN_CLOSED, "the peer is not reading responses");
}

static void answered(struct message *message)
{
	struct incoming *incoming = (struct incoming *)((char *)message - offsetof(struct incoming, back));
	struct wire *wire = incoming->wire;

	if (wire != NULL) {
		list_remove(&incoming->link);
		wire->n_requests--;
		wire->request_bytes -= incoming->body.len;
		reply(wire, incoming->id, incoming->code, &incoming->answer);
	}
	incoming_free(incoming);
}

bool link_request_is_orphaned(const struct link_request *request)
{
	return ((const struct incoming *)((const char *)request - offsetof(struct incoming, pub)))->wire == NULL;
}

void link_answer(struct link_request *request, enum code code, struct span body, const struct err *err)
{
	struct incoming *incoming = (struct incoming *)((char *)request - offsetof(struct incoming, pub));

	incoming->code = code;
	if (code != CODE_OK && err != NULL) {
		const uint8_t tail[] = { 0, (uint8_t)-reason_shared(err->reason) };

		buf_puts(&incoming->answer, err->text);
		buf_append(&incoming->answer, tail, sizeof tail);
	} else if (code == CODE_OK && body.len > LINK_BODY_MAX) {
		incoming->code = CODE_RESOURCE_EXHAUSTED;
		buf_puts(&incoming->answer, "the response is too large");
	} else if (code == CODE_OK)
		buf_append(&incoming->answer, body.data, body.len);
	incoming->back.deliver = answered;
	loop_post(incoming->links->loop, &incoming->back);
}

struct link_peer wire_words(const struct link_peer *words, struct arena *arena)
{
	struct link_peer copy = *words;

	copy.cluster_id = text_copy(arena, words->cluster_id);
	copy.trust_domain = text_copy(arena, words->trust_domain);
	copy.node_id = text_copy(arena, words->node_id);
	copy.name = text_copy(arena, words->name);
	copy.address = text_copy(arena, words->address);
	copy.api_address = text_copy(arena, words->api_address);
	copy.software = text_copy(arena, words->software);
	return copy;
}

void wire_call_joiner(struct wire *wire, const struct link_peer *words)
{
	size_t n = 0;

	LIST_FOR (item, &wire->links->wires) {
		const struct wire *other = LIST_ITEM(item, struct wire, link);

		n += other->kind == LINK_KIND_JOIN && !other->dialled;
	}
	if (n > JOINERS_MAX) {
		wire_refuse(wire, LINK_REFUSED_OTHER, "too many nodes are joining at the same time: try again");
		return;
	}
	wire->arena = arena_new();
	wire->joiner = wire_words(words, wire->arena);
}

static void deliver_request(struct wire *wire)
{
	struct links *links = wire->links;
	uint32_t left_ms = wire->whole.time_left_ms;
	struct incoming *incoming = xcalloc(1, sizeof *incoming);
	struct err denial;

	incoming->links = links_ref(links);
	incoming->wire = wire;
	incoming->id = wire->whole.id;
	incoming->body = wire->whole.body;
	wire->whole.body = (struct buf){ 0 };
	list_push(&wire->requests, &incoming->link);
	wire->n_requests++;
	wire->request_bytes += incoming->body.len;
	incoming->pub.from = wire->kind == LINK_KIND_MEMBER ? wire->peer->id : 0;
	incoming->pub.pin = wire->pins[0];
	incoming->pub.method = wire->whole.tag;
	incoming->pub.body = (struct span){ incoming->body.data, incoming->body.len };
	incoming->pub.deadline_ms = left_ms == UINT32_MAX ? INT64_MAX : clock_mono_ms() + left_ms;
	if (wire->kind == LINK_KIND_JOIN) {
		incoming->arena = arena_new();
		incoming->joining = wire_words(&wire->joiner, incoming->arena);
		incoming->pub.joining = &incoming->joining;
	}
	if (!is_authorized(links, incoming->pub.from, incoming->pub.method, false, &denial))
		link_answer(&incoming->pub, denial.code, (struct span){ 0 }, &denial);
	else if (wire->kind == LINK_KIND_MEMBER && incoming->pub.method == LINK_METHOD_PING)
		link_answer(&incoming->pub, CODE_OK, (struct span){ 0 }, NULL);
	else if (wire->kind == LINK_KIND_MEMBER && incoming->pub.method == LINK_METHOD_WITNESS)
		clones_witness(links, &incoming->pub);
	else
		links->events->request(links->ctx, &incoming->pub);
}

static void take_request(struct wire *wire)
{
	OWN_BUF why = { 0 };

	if (wire->kind == LINK_KIND_JOIN && wire->had_request) {
		wire_refuse(wire, LINK_REFUSED_PROTOCOL, "a joining node may send only one request");
		return;
	}
	wire->had_request = true;
	if (wire->n_requests < REQUESTS_MAX && wire->request_bytes < REQUEST_BYTES_MAX) {
		deliver_request(wire);
		return;
	}
	buf_puts(&why, "too many requests from this node are in progress");
	reply(wire, wire->whole.id, CODE_RESOURCE_EXHAUSTED, &why);
}

/* REASON_UNREACHABLE is dropped: passed on to a client, it would be about the peer that has just answered. */
static int reason_of(const char *text, size_t len)
{
	size_t end = strlen(text);
	int reason = len > end + 1 ? reason_shared(-(uint8_t)text[end + 1]) : 0;

	return reason == REASON_UNREACHABLE ? 0 : reason;
}

static void take_reply(struct wire *wire)
{
	struct link *list = bucket(wire, wire->whole.id);
	OWN_BUF body = wire->whole.body;
	const char *text = wire->whole.tag != CODE_OK ? buf_text(&body) : NULL; /* this can move body.data */

	wire->whole.body = (struct buf){ 0 };
	LIST_FOR (item, list) {
		struct asking *asking = LIST_ITEM(item, struct asking, link);
		struct link_answer answer = { LINK_ANSWERED, wire->whole.tag, { body.data, body.len }, text };

		if (asking->id != wire->whole.id)
			continue;
		if (asking->outgoing != NULL) {
			wire_refuse(wire, LINK_REFUSED_PROTOCOL, "received a response before the request was sent");
			return;
		}
		/* A stopping peer cancels its tasks. Callers would take CANCELLED for their own cancellation and give
		 * up, so they get the same result as if the peer had already closed the connection. */
		if (answer.code == CODE_CANCELLED) {
			fail(wire->links, asking, CODE_UNAVAILABLE, 0, "the member canceled the request");
			return;
		}
		answer.reason = text != NULL ? reason_of(text, body.len) : 0;
		tell(asking, &answer);
		return;
	}
	/* nobody waits any more: its time was over */
}

/* --- parts --- */

static bool begin_whole(struct wire *wire, const struct link_frame *frame)
{
	bool request = frame->type == LINK_FRAME_REQUEST;
	size_t head = request ? REQUEST_HEAD : REPLY_HEAD;
	const uint8_t *at = frame->body.data;

	if (wire->whole.open || frame->body.len < head)
		return false;
	wire->whole.open = true;
	wire->whole.type = frame->type;
	wire->whole.id = link_frame_get_u64(at);
	wire->whole.tag = at[8];
	wire->whole.time_left_ms = request ? link_frame_get_u32(at + 9) : 0;
	wire->whole.len = link_frame_get_u32(at + head - 4);
	wire->whole.body.len = 0;
	if (request && wire->kind == LINK_KIND_JOIN && wire->whole.len > JOIN_REQUEST_MAX)
		return false;
	return wire->whole.len <= LINK_BODY_MAX && (request || wire->whole.tag <= CODE_UNAUTHENTICATED);
}

void wire_call_take_part(struct wire *wire, const struct link_frame *frame)
{
	bool first = frame->type != LINK_FRAME_PART;
	size_t head = first ? (frame->type == LINK_FRAME_REQUEST ? REQUEST_HEAD : REPLY_HEAD) : 0;

	if ((first && !begin_whole(wire, frame)) || (!first && (!wire->whole.open || frame->body.len == 0)) ||
	    frame->body.len - head > wire->whole.len - wire->whole.body.len) {
		wire_refuse(wire, LINK_REFUSED_PROTOCOL, "invalid fragment of a request or response");
		return;
	}
	buf_append(&wire->whole.body, frame->body.data + head, frame->body.len - head);
	if (wire->whole.body.len < wire->whole.len)
		return;
	wire->whole.open = false;
	if (wire->whole.type == LINK_FRAME_REQUEST)
		take_request(wire);
	else
		take_reply(wire);
}

/* --- from tasks of any loop --- */

struct ask {
	struct letter letter;
	struct link_call call;
	struct links *links;
	uint64_t member;
	uint8_t method;
	int64_t deadline_ms;
	struct buf body, text;
	struct link_answer answer;
};

static void ask_free(struct letter *letter)
{
	struct ask *ask = LIST_ITEM(letter, struct ask, letter);

	buf_done(&ask->body);
	buf_done(&ask->text);
	links_unref(ask->links);
	free(ask);
}

static void ask_done(struct link_call *call, const struct link_answer *answer)
{
	struct ask *ask = LIST_ITEM(call, struct ask, call);

	ask->answer = *answer;
	ask->body.len = 0;
	buf_append(&ask->body, answer->body.data, answer->body.len);
	buf_puts(&ask->text, answer->text != NULL ? answer->text : "");
	letter_answer(&ask->letter);
}

static void ask_there(struct letter *letter)
{
	struct ask *ask = LIST_ITEM(letter, struct ask, letter);
	const struct link_answer late = { LINK_NOT_SENT, CODE_CANCELLED, { 0 }, "the call was canceled" };

	ask->call.done = ask_done;
	if (letter_given_up(letter))
		ask_done(&ask->call, &late);
	else
		link_call(ask->links, ask->member, ask->method, (struct span){ ask->body.data, ask->body.len },
			  ask->deadline_ms, &ask->call);
}

static struct ask *ask_new(struct links *links, uint64_t member, uint8_t method, struct span body, int64_t deadline_ms)
{
	struct ask *ask = xcalloc(1, sizeof *ask);

	letter_init(&ask->letter, ask_free);
	ask->links = links_ref(links);
	ask->member = member;
	ask->method = method;
	ask->deadline_ms = deadline_ms;
	buf_append(&ask->body, body.data, body.len);
	return ask;
}

/* The task gave up, or the answer is there. */
static enum code ask_outcome(struct ask *ask, enum code waited, struct arena *arena, struct link_answer *answer,
			     struct err *err)
{
	if (waited != CODE_OK) {
		*answer = (struct link_answer){ .outcome = LINK_UNKNOWN, .code = waited, .reason = REASON_IN_DOUBT };
		answer->text = waited == CODE_CANCELLED ? "outcome unknown: the call was canceled"
							: "outcome unknown: timed out waiting for a response";
		return err_because(err, waited, REASON_IN_DOUBT, "%s", answer->text);
	}
	*answer = ask->answer;
	answer->body = (struct span){ arena_memdup(arena, ask->body.data, ask->body.len), ask->body.len };
	answer->text = ask->text.len > 0 ? arena_strdup(arena, buf_text(&ask->text)) : NULL;
	if (answer->outcome == LINK_ANSWERED && answer->code == CODE_OK)
		return CODE_OK;
	return err_because(err, answer->code, answer->reason, "%s", answer->text != NULL ? answer->text : "");
}

enum code link_ask(struct links *links, uint64_t member, uint8_t method, struct span body, int64_t deadline_ms,
		   struct arena *arena, struct link_answer *answer, struct err *err)
{
	struct ask *ask;
	enum code rc;

	assert(task_self() != NULL);
	if (body.len > LINK_BODY_MAX) {
		*answer = (struct link_answer){ .outcome = LINK_NOT_SENT, .code = CODE_RESOURCE_EXHAUSTED };
		answer->text = "the request is too large to send to another node";
		return err_set(err, answer->code, "%s", answer->text);
	}
	ask = ask_new(links, member, method, body, deadline_ms);
	letter_send(&ask->letter, links->loop, ask_there);
	rc = letter_wait(&ask->letter, deadline_ms);
	rc = ask_outcome(ask, rc, arena, answer, err);
	letter_unref(&ask->letter);
	return rc;
}
