/* SPDX-License-Identifier: Apache-2.0 */
/* Calls to plugins from tasks of any loop. The plugin's gRPC channel belongs to the host's thread, so each step of a
 * call is a request to that thread (base/letter.h).
 *
 *     waiting --the plugin runs--> open --a message, or the status--> the caller (`reader`)
 *        ^                          |
 *        +--the plugin has exited---+    only a unary call, up to ATTEMPTS times
 *
 * A stream belongs to the host's thread from its first request until its caller sends `close`. Requests of one thread
 * arrive in order, so none follows `close`. A caller that gives up leaves its request behind as `reader`, and `close`
 * returns it. A stream that watch.c uses as a sample outlives `close`, until it ends or watch.c releases it. */
#include "plugin_host/inside.h"

#include "base/clock.h"
#include "base/letter.h"
#include "proto/pb.h"

#include <stdlib.h>
#include <string.h>

enum {
	ATTEMPTS = 3,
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

struct outbound {
	struct message there;
	struct external_stream *stream;
	struct buf message;
	bool end;
};

struct external_stream {
	struct link link; /* in the plugin's `waiting` */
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
	struct channel_stream *call; /* NULL: it has not begun, or waits for another attempt */
	struct ask *reader;
	struct message close;
};

/* --- on the host's thread --- */

static void ask_free(struct letter *letter)
{
	struct ask *ask = LIST_ITEM(letter, struct ask, letter);

	buf_done(&ask->message);
	free(ask);
}

/* Hands the reader its letter back, with an error if `status` is one. */
static void answer(struct external_stream *stream, const struct err *status)
{
	struct ask *ask = TAKE(stream->reader);

	if (ask == NULL)
		return;
	if (status != NULL)
		ask->err = *status;
	letter_answer(&ask->letter);
}

/* Answers the reader if there is a message or a status for it. A unary call needs both. */
static void deliver(struct external_stream *stream)
{
	const struct err *status = channel_stream_status(stream->call);
	struct ask *ask = stream->reader;

	if (ask == NULL || (stream->unary && status == NULL))
		return;
	ask->has = channel_stream_take(stream->call, &ask->message);
	if (ask->has || status != NULL)
		answer(stream, ask->has && !stream->unary ? NULL : status);
}

static void stream_free(struct external_stream *stream)
{
	channel_stream_free(stream->call);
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

/* A gRPC library fails a call at its grpc-timeout even if the plugin's handler never returns. */
static bool has_timed_out(const struct external_stream *stream, const struct err *status)
{
	return stream->unary && (status->code == CODE_DEADLINE_EXCEEDED || status->code == CODE_CANCELLED) &&
	       clock_mono_ms() >= stream->deadline_ms - SLACK_MS;
}

static void on_response(void *ctx)
{
	struct external_stream *stream = ctx;
	const struct err *status = channel_stream_status(stream->call);
	bool lost = channel_stream_lost(stream->call), abandoned = stream->abandoned;
	OWN_BUF dropped = { 0 };

	if (status != NULL)
		watch_forget(stream->method, stream);
	if (stream->method != NULL && !lost && (status == NULL || !has_timed_out(stream, status)))
		watch_answered(stream->plugin, stream->method); /* frees an abandoned stream that is the sample */
	if (abandoned) {
		if (status != NULL)
			stream_free(stream);
	} else if (lost && stream->unary && !stream->early && stream->attempts < ATTEMPTS) {
		channel_stream_free(TAKE(stream->call));
		list_push(&stream->plugin->waiting, &stream->link);
	} else {
		while (stream->deaf && channel_stream_take(stream->call, &dropped))
			buf_done(&dropped);
		deliver(stream);
	}
}

static void begin(struct external_stream *stream)
{
	const struct channel_call call = { stream->path, stream->metadata, stream->unary ? stream->deadline_ms : 0 };

	list_remove(&stream->link);
	stream->attempts++;
	if (!stream->early)
		stream->method = watch_method(stream->plugin, stream->path);
	/* A call that has waited for a restart has too little time left to be a fair sample. */
	if (!stream->early && stream->unary && clock_mono_ms() - stream->made_ms < SLACK_MS)
		watch_expect(stream->method, stream, stream->deadline_ms);
	stream->call = channel_stream_open(stream->plugin->channel, &call);
	channel_stream_notify(stream->call, on_response, stream);
	if (stream->unary) {
		channel_stream_send_bytes(stream->call, buf_span(&stream->request));
		channel_stream_close_send(stream->call);
	} else {
		answer(stream, NULL); /* the stream is open */
	}
	if (channel_stream_status(stream->call) != NULL)
		on_response(stream);
}

static void refuse(struct external_stream *stream, const struct err *why)
{
	list_remove(&stream->link);
	answer(stream, why);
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
	static const struct err lost = { .code = CODE_UNAVAILABLE, .text = "the plugin closed its connection" };
	struct ask *ask = LIST_ITEM(letter, struct ask, letter);
	struct external_stream *stream = ask->stream;
	struct external *plugin = stream->plugin;

	stream->reader = ask;
	atomic_fetch_add(&plugin->calls, !stream->early);
	list_push(&plugin->waiting, &stream->link);
	if (plugin->connected && (stream->early || plugin->phase == PHASE_RUNS))
		begin(stream);
	else if (stream->early)
		refuse(stream, &lost);
	else if (plugin->awaits_service ||
		 (plugin->phase == PHASE_PAUSES && stream->deadline_ms <= plugin->next_start_ms))
		refuse(stream, &plugin->seen.why); /* written on this thread alone */
}

static void read_stream(struct letter *letter)
{
	struct ask *ask = LIST_ITEM(letter, struct ask, letter);
	struct external_stream *stream = ask->stream;
	int64_t least_ms = clock_mono_ms() + STREAM_ANSWER_MS;

	stream->reader = ask;
	deliver(stream);
	if (stream->reader != NULL && stream->method != NULL && ask->deadline_ms != INT64_MAX)
		watch_expect(stream->method, stream, ask->deadline_ms > least_ms ? ask->deadline_ms : least_ms);
}

static void send_there(struct message *there)
{
	struct outbound *out = LIST_ITEM(there, struct outbound, there);

	if (out->end)
		channel_stream_close_send(out->stream->call);
	else
		channel_stream_send_bytes(out->stream->call, buf_span(&out->message));
	buf_done(&out->message);
	free(out);
}

static void close_there(struct message *there)
{
	struct external_stream *stream = LIST_ITEM(there, struct external_stream, close);

	answer(stream, NULL); /* a reader that has given up */
	atomic_fetch_sub(&stream->plugin->calls, !stream->early);
	stream->abandoned = true;
	if (!watch_keeps(stream->method, stream))
		stream_free(stream);
}

/* --- by who asks --- */

/* Callers take CANCELLED for the cancellation of their own task, so they would not report the failure or ask another
 * member. The code stays where SPIRE shows it: to an attesting agent, and in an error of the plugin's start. */
static enum code code_for_caller(const struct external_stream *stream, enum code code)
{
	const struct external *plugin = stream->plugin;
	bool is_for_agent = strcmp(plugin->side, "server") == 0 && strcmp(plugin->type, "NodeAttestor") == 0;

	return code == CODE_CANCELLED && !is_for_agent && !stream->early ? CODE_UNAVAILABLE : code;
}

static enum code tell(const struct external_stream *stream, const struct err *from, struct err *err)
{
	const struct external *plugin = stream->plugin;
	size_t len = strlen(plugin->name);
	const char *text = from->text;

	if (strncmp(text, plugin->name, len) == 0 && strncmp(text + len, ": ", 2) == 0)
		text += len + 2;
	return err_set(err, code_for_caller(stream, from->code), "%s%s", plugin->prefix, text);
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
		rc = tell(stream, &ask->err, err);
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
	rc = pb_encode(request, &stream->request) ? trip(stream, open_stream, stream->deadline_ms, &message, &has, err)
						  : err_set(err, CODE_INTERNAL, "%s" PB_NOT_ENCODED, plugin->prefix);
	external_stream_close(stream);
	TRY(rc);
	if (!has)
		return err_set(err, CODE_INTERNAL, "%sthe plugin returned OK without a response message",
			       plugin->prefix);
	return parse(plugin, reply, &message, arena, out, err);
}

enum code external_call(struct external *plugin, const char *method, const void *request, const ProtobufCMessageDescriptor *reply,
			struct arena *arena, void **out, int64_t deadline_ms, struct err *err)
{
	int64_t began_ms = clock_mono_ms();
	enum code rc = turns_take(&plugin->turns, deadline_ms);
	struct external_stream *stream;

	if (rc != CODE_OK)
		return gave_up(plugin, rc, err);
	stream = stream_new(plugin, method, deadline_ms);
	stream->made_ms = began_ms; /* the wait was part of its time */
	rc = call(stream, request, reply, arena, out, err);
	turns_give(&plugin->turns);
	return rc;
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
