/* SPDX-License-Identifier: Apache-2.0 */
/* Calls of plugins, between the task that makes one and the host's thread, by letters.
 *
 *   external_call, external_stream_open: a stream is made, and asked to begin
 *
 *     waiting --the plugin runs--> running --message, ended--> answers who asks (`reader`)
 *        ^                            |
 *        +--the plugin has died of it-+    a unary call alone, ATTEMPTS times
 *
 * A stream belongs to the host's thread from its first letter on, until its asker sends `close`: letters of one thread arrive in their
 * order, so nothing about it comes later. An asker who gives up leaves its letter behind as `reader`; `close` hands that back. */
/* A stream that watch.c uses as a sample outlives `close`, until its call completes or watch.c releases it. */
#include "plugin_host/inside.h"

#include "base/clock.h"
#include "base/fault.h"
#include "base/letter.h"
#include "base/limits.h"
#include "proto/pb.h"

#include <stdlib.h>
#include <string.h>

enum { CALLS_MAX = 1 << 29 /* of a connection */, ATTEMPTS = 3, UNREAD_MAX = 16 * LIMIT_MESSAGE };
enum {
	STREAM_ANSWER_MS = 60 * 1000, /* the least that a stream may take: remote callers choose some deadlines */
	SLACK_MS = 1000,
};

struct ask { /* a question of the task, and its answer */
	struct letter letter;
	struct external_stream *stream;
	int64_t deadline_ms;
	struct buf message; /* what has come, if `has` */
	bool has;
	struct err err;
};

struct inbound {
	struct link link;
	struct buf message;
};

struct outbound {
	struct message there;
	struct external_stream *stream;
	struct buf message;
	bool end;
};

struct external_stream {
	struct link link; /* in the plugin's `waiting` or `running` */
	struct external *plugin;
	struct arena *arena; /* of path and metadata */
	const char *path;
	const struct header *metadata;
	int64_t made_ms, deadline_ms;
	bool early, deaf, unary;
	bool abandoned;                /* closed, but still a sample */
	struct watched_method *method; /* NULL: it is early, or has not begun */
	struct buf request; /* of a unary one, for another attempt */
	int attempts;
	struct h2_call *call; /* NULL: it has not begun, or has ended */
	struct ask *reader;
	struct link inbox; /* struct inbound */
	size_t unread;
	bool ended;
	struct err status;
	struct message close;
};

/* --- on the host's thread --- */

static void ask_free(struct letter *letter)
{
	struct ask *ask = LIST_ITEM(letter, struct ask, letter);

	buf_done(&ask->message);
	free(ask);
}

static void answer(struct external_stream *stream, struct buf *message)
{
	struct ask *ask = TAKE(stream->reader);

	if (message != NULL) {
		ask->has = true;
		ask->message = *message;
		*message = (struct buf){ 0 };
	} else {
		ask->err = stream->status;
	}
	letter_answer(&ask->letter);
}

static void list_in(struct link *list, struct external_stream *stream)
{
	list_remove(&stream->link);
	list_push(list, &stream->link);
}

static void stream_free(struct external_stream *stream)
{
	if (stream->call != NULL)
		h2_call_cancel(stream->call);
	watch_forget(stream->method, stream);
	list_remove(&stream->link);
	buf_done(&stream->request);
	arena_free(stream->arena);
	free(stream);
}

void stream_release(struct external_stream *stream)
{
	if (stream->abandoned)
		stream_free(stream);
}

static void on_message(void *user, struct buf *message)
{
	struct external_stream *stream = user;
	bool unwanted = stream->deaf || stream->abandoned;
	struct inbound *in;

	if (stream->method != NULL)
		watch_answered(stream->plugin, stream->method); /* frees an abandoned stream */
	if (unwanted)
		return;
	if (!stream->unary && stream->reader != NULL) {
		answer(stream, message);
		return;
	}
	in = xcalloc(1, sizeof *in);
	in->message = *message;
	*message = (struct buf){ 0 };
	stream->unread += in->message.len;
	list_push(&stream->inbox, &in->link);
	if (stream->unread <= UNREAD_MAX)
		return;
	h2_call_cancel(TAKE(stream->call));
	stream->ended = true;
	err_set(&stream->status, CODE_RESOURCE_EXHAUSTED, "the plugin sent too many unread messages");
}

static bool take_unread(struct external_stream *stream, struct buf *out)
{
	struct inbound *in;

	if (list_empty(&stream->inbox))
		return false;
	in = LIST_ITEM(stream->inbox.next, struct inbound, link);
	list_remove(&in->link);
	stream->unread -= in->message.len;
	*out = in->message;
	free(in);
	return true;
}

/* The one message of a unary call has been followed by its status. */
static void answer_unary(struct external_stream *stream)
{
	OWN_BUF message = { 0 };

	if (stream->status.code == CODE_OK && !take_unread(stream, &message))
		err_set(&stream->status, CODE_INTERNAL, "the plugin returned OK without a response message");
	answer(stream, stream->status.code == CODE_OK ? &message : NULL);
}

/* A gRPC library fails a call at its grpc-timeout even if the plugin's handler never returns. */
static bool has_timed_out(const struct external_stream *stream, const struct err *status)
{
	return stream->unary && (status->code == CODE_DEADLINE_EXCEEDED || status->code == CODE_CANCELLED) &&
	       clock_mono_ms() >= stream->deadline_ms - SLACK_MS;
}

static void on_ended(void *user, const struct err *status, bool lost)
{
	struct external_stream *stream = user;

	stream->call = NULL;
	watch_forget(stream->method, stream);
	if (stream->method != NULL && !lost && !has_timed_out(stream, status))
		watch_answered(stream->plugin, stream->method);
	if (stream->abandoned) {
		stream_free(stream);
		return;
	}
	if (lost && stream->unary && !stream->early && stream->attempts < ATTEMPTS) {
		list_in(&stream->plugin->waiting, stream);
		return;
	}
	list_remove(&stream->link);
	stream->ended = true;
	stream->status = *status;
	if (stream->reader == NULL)
		return;
	if (stream->unary)
		answer_unary(stream);
	else
		answer(stream, NULL);
}

static void begin(struct external_stream *stream)
{
	static const struct h2_call_events events = { .message = on_message, .ended = on_ended };
	int64_t left_ms = stream->deadline_ms - clock_mono_ms();

	if (h2_client_begun(stream->plugin->client) >= fault_number("plugin.calls", CALLS_MAX))
		session_renew(stream->plugin);
	list_in(&stream->plugin->running, stream);
	stream->attempts++;
	if (!stream->early)
		stream->method = watch_method(stream->plugin, stream->path);
	/* A call that has waited for a restart has too little time left to be a fair sample. */
	if (!stream->early && stream->unary && clock_mono_ms() - stream->made_ms < SLACK_MS)
		watch_expect(stream->method, stream, stream->deadline_ms);
	stream->call = h2_call_begin(stream->plugin->client, stream->path, stream->metadata,
				     !stream->unary || stream->deadline_ms == INT64_MAX ? -1 : left_ms > 0 ? left_ms : 0, &events, stream);
	if (stream->unary) {
		h2_call_send(stream->call, (struct span){ stream->request.data, stream->request.len });
		h2_call_send_end(stream->call);
	} else if (stream->reader != NULL) { /* who opens it hears that it has begun */
		letter_answer(&TAKE(stream->reader)->letter);
	}
}

static void refuse(struct external_stream *stream, const struct err *why)
{
	list_remove(&stream->link);
	stream->ended = true;
	stream->status = *why;
	if (stream->reader != NULL)
		answer(stream, NULL);
}

void calls_begin_waiting(struct external *plugin)
{
	while (!list_empty(&plugin->waiting))
		begin(LIST_ITEM(plugin->waiting.next, struct external_stream, link));
}

void calls_give_up(struct external *plugin, int64_t before_ms, const struct err *why)
{
	LIST_FOR_SAFE (item, &plugin->waiting) {
		struct external_stream *stream = LIST_ITEM(item, struct external_stream, link);

		if (stream->deadline_ms <= before_ms)
			refuse(stream, why);
	}
}

static void open_stream(struct letter *letter)
{
	struct ask *ask = LIST_ITEM(letter, struct ask, letter);
	struct external_stream *stream = ask->stream;
	struct external *plugin = stream->plugin;

	stream->reader = ask;
	atomic_fetch_add(&plugin->calls, !stream->early);
	list_in(&plugin->waiting, stream);
	if (plugin->client != NULL && (stream->early || plugin->phase == PHASE_RUNS))
		begin(stream);
	else if (stream->early || (plugin->phase == PHASE_PAUSES && stream->deadline_ms <= plugin->next_start_ms))
		refuse(stream, &plugin->seen.why); /* written on this thread alone */
}

static void read_stream(struct letter *letter)
{
	struct ask *ask = LIST_ITEM(letter, struct ask, letter);
	struct external_stream *stream = ask->stream;
	int64_t least_ms = clock_mono_ms() + STREAM_ANSWER_MS;
	OWN_BUF message = { 0 };

	stream->reader = ask;
	if (take_unread(stream, &message))
		answer(stream, &message);
	else if (stream->ended)
		answer(stream, NULL);
	else if (stream->method != NULL && ask->deadline_ms != INT64_MAX)
		watch_expect(stream->method, stream, ask->deadline_ms > least_ms ? ask->deadline_ms : least_ms);
}

static void send_there(struct message *there)
{
	struct outbound *out = LIST_ITEM(there, struct outbound, there);
	struct h2_call *call = out->stream->call;

	if (call != NULL && out->end)
		h2_call_send_end(call);
	else if (call != NULL)
		h2_call_send(call, (struct span){ out->message.data, out->message.len });
	buf_done(&out->message);
	free(out);
}

static void close_there(struct message *there)
{
	struct external_stream *stream = LIST_ITEM(there, struct external_stream, close);
	OWN_BUF unread = { 0 };

	if (stream->reader != NULL) /* its asker has given up */
		answer(stream, NULL);
	while (take_unread(stream, &unread))
		buf_done(&unread);
	atomic_fetch_sub(&stream->plugin->calls, !stream->early);
	stream->abandoned = true;
	if (stream->call == NULL || !watch_keeps(stream->method, stream))
		stream_free(stream);
}

/* --- by who asks --- */

static enum code tell(const struct external *plugin, const struct err *from, struct err *err)
{
	size_t len = strlen(plugin->name);
	const char *text = from->text;

	if (strncmp(text, plugin->name, len) == 0 && strncmp(text + len, ": ", 2) == 0)
		text += len + 2;
	return err_set(err, from->code, "%s%s", plugin->prefix, text);
}

static enum code gave_up(const struct external *plugin, enum code rc, struct err *err)
{
	struct err why = { 0 };

	if (rc == CODE_DEADLINE_EXCEEDED && host_is_down(plugin, &why))
		return err_set(err, CODE_UNAVAILABLE, "%s%s", plugin->prefix, why.text);
	return err_set(err, rc, "%s%s", plugin->prefix, rc == CODE_CANCELLED ? "context canceled" : "context deadline exceeded");
}

static struct external_stream *stream_new(struct external *plugin, const char *path, int64_t deadline_ms)
{
	struct external_stream *stream = xcalloc(1, sizeof *stream);

	stream->plugin = plugin;
	stream->arena = arena_new();
	stream->path = path[0] == '/' ? arena_strdup(stream->arena, path) : arena_printf(stream->arena, "/%s/%s", plugin->service, path);
	stream->made_ms = clock_mono_ms();
	stream->deadline_ms = deadline_ms;
	list_init(&stream->link);
	list_init(&stream->inbox);
	return stream;
}

/* One trip, and what comes back. OK: `out` has a message, or is empty where none is due. */
static enum code trip(struct external_stream *stream, void (*open)(struct letter *letter), int64_t deadline_ms, struct buf *out, bool *has,
		      struct err *err)
{
	const struct external *plugin = stream->plugin;
	struct ask *ask = xcalloc(1, sizeof *ask);
	enum code rc;

	letter_init(&ask->letter, ask_free);
	ask->stream = stream;
	ask->deadline_ms = deadline_ms;
	letter_send(&ask->letter, plugin->host->loop, open);
	rc = letter_wait(&ask->letter, deadline_ms);
	if (rc != CODE_OK) {
		rc = gave_up(plugin, rc, err);
	} else if (ask->err.code != CODE_OK) {
		rc = tell(plugin, &ask->err, err);
	} else {
		*has = ask->has;
		*out = ask->message;
		ask->message = (struct buf){ 0 };
	}
	letter_unref(&ask->letter);
	return rc;
}

static enum code parse(const struct external *plugin, const ProtobufCMessageDescriptor *type, const struct buf *message, struct arena *arena,
		       void **out, struct err *err)
{
	struct err why = { 0 };

	if (pb_parse(type, (struct span){ message->data, message->len }, arena, out, &why) == CODE_OK)
		return CODE_OK;
	return err_set(err, CODE_INTERNAL, "%sgrpc: failed to unmarshal the received message: %s", plugin->prefix, why.text);
}

static enum code call(struct external_stream *stream, const void *request, const ProtobufCMessageDescriptor *reply, struct arena *arena,
		      void **out, struct err *err)
{
	const struct external *plugin = stream->plugin;
	OWN_BUF message = { 0 };
	bool has = false;
	enum code rc;

	stream->unary = true;
	pb_encode(request, &stream->request);
	rc = trip(stream, open_stream, stream->deadline_ms, &message, &has, err);
	external_stream_close(stream);
	TRY(rc);
	return parse(plugin, reply, &message, arena, out, err);
}

enum code external_call(struct external *plugin, const char *method, const void *request, const ProtobufCMessageDescriptor *reply,
			struct arena *arena, void **out, int64_t deadline_ms, struct err *err)
{
	return call(stream_new(plugin, method, deadline_ms), request, reply, arena, out, err);
}

enum code call_early(struct external *plugin, const char *path, const void *request, const ProtobufCMessageDescriptor *reply,
		     struct arena *arena, void **out, int64_t deadline_ms, struct err *err)
{
	struct external_stream *stream = stream_new(plugin, path, deadline_ms);

	stream->early = true;
	return call(stream, request, reply, arena, out, err);
}

static enum code begin_stream(struct external_stream *stream, struct external_stream **out, struct err *err)
{
	OWN_BUF none = { 0 };
	bool has;
	enum code rc = trip(stream, open_stream, stream->deadline_ms, &none, &has, err);

	if (rc != CODE_OK)
		external_stream_close(stream);
	else
		*out = stream;
	return rc;
}

enum code external_stream_open(struct external *plugin, const char *method, const struct header *metadata, int64_t deadline_ms,
			       struct external_stream **out, struct err *err)
{
	struct external_stream *stream = stream_new(plugin, method, deadline_ms);

	for (; metadata != NULL; metadata = metadata->next) {
		struct header *copy = arena_alloc(stream->arena, sizeof *copy);

		*copy = (struct header){ (struct header *)stream->metadata, arena_strdup(stream->arena, metadata->name),
					 arena_strdup(stream->arena, metadata->value) };
		stream->metadata = copy;
	}
	return begin_stream(stream, out, err);
}

enum code stream_early(struct external *plugin, const char *path, bool deaf, struct external_stream **out, struct err *err)
{
	struct external_stream *stream = stream_new(plugin, path, INT64_MAX);

	stream->early = true;
	stream->deaf = deaf;
	return begin_stream(stream, out, err);
}

static void post_outbound(struct external_stream *stream, const void *message)
{
	struct outbound *out = xcalloc(1, sizeof *out);

	out->there.deliver = send_there;
	out->stream = stream;
	if (message != NULL)
		pb_encode(message, &out->message);
	else
		out->end = true;
	loop_post(stream->plugin->host->loop, &out->there);
}

void external_send(struct external_stream *stream, const void *message)
{
	post_outbound(stream, message);
}

void external_send_end(struct external_stream *stream)
{
	post_outbound(stream, NULL);
}

enum code external_recv(struct external_stream *stream, const ProtobufCMessageDescriptor *type, struct arena *arena, void **out,
			int64_t deadline_ms, struct err *err)
{
	OWN_BUF message = { 0 };
	bool has = false;

	TRY(trip(stream, read_stream, deadline_ms, &message, &has, err));
	if (has)
		return parse(stream->plugin, type, &message, arena, out, err);
	*out = NULL;
	return CODE_OK;
}

void external_stream_close(struct external_stream *stream)
{
	if (stream == NULL)
		return;
	stream->close.deliver = close_there;
	loop_post(stream->plugin->host->loop, &stream->close);
}
