/* SPDX-License-Identifier: Apache-2.0 */
/* The agent's retry and failover policy on top of a gRPC channel. Calls carry no grpc-timeout: their timeout restarts
 * whenever bytes of the response arrive, so a large response on a slow link does not fail. */
#include "agent/sync/uplink_inside.h"

#include "base/clock.h"
#include "base/foreign_text.h"
#include "base/id.h"
#include "cluster.pb-c.h"
#include "config/agent.h"
#include "grpc/metadata.h"

#include <stdlib.h>

enum { ATTEMPTS_MAX = 5, PROBE_MS = 1000, SERVERS_TEXT_MAX = 1024 };
enum { FAILOVER_EVERY_MS = 5000 }; /* after a burst, when servers keep answering UNAVAILABLE */

static enum code rpc_error(enum code rc, struct err *err)
{
	if (rc == CODE_OK || err == NULL)
		return rc;
	return err_because(err, rc, err->reason ?: foreign_reason(FOREIGN_SPIRE, err->text),
			   "rpc error: code = %s desc = %s", code_name((int)rc), err->text);
}

/* --- the channel --- */

enum code uplink_new(const struct config *config, struct conn_pool *pool, struct uplink **out, struct err *err)
{
	struct uplink *uplink = *out = xcalloc(1, sizeof *uplink);
	struct arena *arena = uplink->arena = arena_new();
	const struct channel_options options = { .pool = pool,
						 .addresses = config->agent->addresses.items,
						 .n_addresses = config->agent->addresses.n,
						 .round_robin = true,
						 .server = &uplink->server,
						 .only_pq = config->require_pq_kem };

	uplink->server.id = id_of_server(config->trust_domain, arena);
	uplink->server.id_hint = arena_printf(arena, "expected a server of trust_domain %s", config->trust_domain);
	uplink->server.insecure = true;
	uplink->options = options;
	condition_init(&uplink->check_now);
	list_init(&uplink->streams);
	return channel_new(&options, &uplink->channel, err);
}

void uplink_free(struct uplink *uplink)
{
	if (uplink == NULL)
		return;
	channel_free(uplink->channel);
	identity_unref(uplink->next_identity);
	buf_done(&uplink->servers);
	arena_free(uplink->arena);
	free(uplink);
}

void uplink_set_bundle(struct uplink *uplink, const Pb__Bundle *bundle)
{
	uplink->server.bundle = bundle;
	uplink->server.insecure = bundle == NULL;
}

void uplink_set_addresses(struct uplink *uplink, struct strings addresses, size_t n_preferred)
{
	channel_set_addresses(uplink->channel, addresses.items, addresses.n, n_preferred);
	uplink->servers.len = 0;
	for (size_t i = 0; i < addresses.n && uplink->servers.len < SERVERS_TEXT_MAX; i++)
		buf_printf(&uplink->servers, "%s%s", i > 0 ? "," : "", addresses.items[i]);
}

void uplink_set_fence(struct uplink *uplink, struct fence *fence)
{
	uplink->fence = fence;
	channel_set_fence(uplink->channel, fence);
}

bool uplink_probe_leader(const struct uplink *uplink, const char *address)
{
	const Pb__ClusterLedRequest request = PB__CLUSTER_LED_REQUEST__INIT;
	struct channel_call call = { .path = "/" NAME ".cluster.v1.Cluster/Led" };
	struct channel_options options = uplink->options;
	OWN_STRUCT(arena) arena = arena_new();
	OWN_STRUCT(channel) channel = NULL;
	Pb__ClusterLed *answer;
	struct err err;

	options.addresses = &address;
	options.n_addresses = 1;
	options.connect_timeout_ms = PROBE_MS;
	if (channel_new(&options, &channel, &err) != CODE_OK)
		return false;
	channel_set_fence(channel, uplink->fence);
	if (channel_connect(channel, &err) != CODE_OK)
		return false;
	call.deadline_ms = clock_mono_ms() + PROBE_MS;
	return channel_unary(channel, &call, &request, &pb__cluster_led__descriptor, arena, &answer, &err) == CODE_OK &&
	       answer->led;
}

struct channel *uplink_channel(const struct uplink *uplink)
{
	return uplink->channel;
}

uint64_t uplink_connection(const struct uplink *uplink)
{
	return channel_generation(uplink->channel) + 1;
}

/* A long poll would keep an abandoned connection open for minutes, and leave the next connection without one. */
static void end_long_polls(struct uplink *uplink)
{
	LIST_FOR_SAFE (item, &uplink->streams) {
		struct uplink_stream *stream = LIST_ITEM(item, struct uplink_stream, link);

		if (stream->method->kind == CALL_LONG_POLL && !on_current_connection(stream))
			channel_stream_cancel(stream->call, CODE_UNAVAILABLE, "the connection has been replaced");
	}
}

void uplink_leave(struct uplink *uplink)
{
	channel_disconnect(uplink->channel, CHANNEL_FAILOVER);
	end_long_polls(uplink);
}

void uplink_set_next_identity(struct uplink *uplink, struct identity *identity)
{
	identity_unref(uplink->next_identity);
	uplink->next_identity = identity_ref(identity);
}

bool uplink_switch_identity(struct uplink *uplink)
{
	OWN_STRUCT(identity) identity = TAKE(uplink->next_identity);

	if (identity == NULL)
		return false;
	channel_set_identity(uplink->channel, identity);
	end_long_polls(uplink);
	return true;
}

enum code uplink_connect(struct uplink *uplink, struct err *err)
{
	enum code rc;

	if (channel_address(uplink->channel) == NULL)
		uplink_switch_identity(uplink);
	rc = channel_connect(uplink->channel, err);
	if (rc == CODE_CANCELLED || rc == CODE_DEADLINE_EXCEEDED)
		return err_set(err, CODE_UNAVAILABLE, "no server has responded yet");
	return rpc_error(rc, err);
}

/* The stream has ended with UNAVAILABLE. Moves to the next server, unless the agent has done that too often lately. */
static void avoid_server(const struct uplink_stream *stream)
{
	struct uplink *uplink = stream->uplink;
	int64_t now_ms = clock_mono_ms(), burst = 2 * (int64_t)channel_n_endpoints(uplink->channel);
	int64_t paid_ms = uplink->failovers_paid_ms > now_ms ? uplink->failovers_paid_ms : now_ms;

	if (!on_current_connection(stream) || paid_ms - now_ms > (burst - 1) * FAILOVER_EVERY_MS)
		return;
	uplink->failovers_paid_ms = paid_ms + FAILOVER_EVERY_MS;
	uplink_leave(uplink);
}

/* --- streams --- */

static void stream_free(struct uplink_stream *stream)
{
	silence_learn(stream);
	channel_stream_free(stream->call);
	list_remove(&stream->link);
	free(stream);
}

static void on_response(void *ctx)
{
	struct uplink_stream *stream = ctx;
	const struct err *status = channel_stream_status(stream->call);

	stream->was_answered = status == NULL || status->code != CODE_UNAVAILABLE;
	stream->waiting_since_ms = 0;
	if (stream->abandoned)
		stream_free(stream);
}

enum code uplink_open(struct uplink *uplink, const struct method *method, struct uplink_stream **out, struct err *err)
{
	struct channel_call call = { .path = method->path };
	struct header servers = { .name = METADATA_SERVERS }, version = { NULL, METADATA_AGENT_VERSION, VERSION };
	struct header repeat = { &version, METADATA_REPEAT, "1" };
	struct uplink_stream *stream;

	TRY(uplink_connect(uplink, err));
	servers.value = buf_text(&uplink->servers);
	call.metadata = method->kind == CALL_LONG_POLL ? &servers : method->kind == CALL_ONCE ? &repeat : &version;
	stream = *out = xcalloc(1, sizeof *stream);
	stream->uplink = uplink;
	stream->method = method;
	stream->call = channel_stream_open(uplink->channel, &call);
	stream->generation = channel_generation(uplink->channel);
	channel_stream_notify(stream->call, on_response, stream);
	list_push(&uplink->streams, &stream->link);
	return CODE_OK;
}

void uplink_close(struct uplink_stream *stream)
{
	if (silence_keeps(stream))
		stream->abandoned = true;
	else
		stream_free(stream);
}

void uplink_send(struct uplink_stream *stream, const void *message)
{
	channel_stream_send(stream->call, message);
}

/* Waits for a message or the status. A server that lets the method's timeout pass loses its connection. */
static enum code await_response(struct uplink_stream *stream, struct err *err)
{
	while (channel_stream_wait(stream->call, 0, NULL) != CODE_OK) {
		int64_t deadline_ms;
		enum code rc;

		silence_expect(stream);
		deadline_ms = silence_deadline_ms(stream);
		rc = channel_stream_wait(stream->call, deadline_ms, err);
		if (rc != CODE_DEADLINE_EXCEEDED || clock_mono_ms() < deadline_ms)
			return rc; /* includes the task's own limit */
		if (stream->waiting_since_ms == 0 || clock_mono_ms() < silence_deadline_ms(stream))
			continue; /* the response has just arrived, or is still arriving */
		if (on_current_connection(stream))
			channel_disconnect(stream->uplink->channel, CHANNEL_ABORT);
		channel_stream_cancel(stream->call, CODE_UNAVAILABLE, "the server is not responding");
	}
	return CODE_OK;
}

static enum code receive(struct uplink_stream *stream, const ProtobufCMessageDescriptor *type, struct arena *arena,
			 void *reply, struct err *err)
{
	enum code rc;

	TRY(await_response(stream, err));
	rc = channel_stream_recv(stream->call, type, arena, reply, err);
	if (rc == CODE_UNAVAILABLE)
		avoid_server(stream);
	return rc;
}

enum code uplink_recv(struct uplink_stream *stream, const ProtobufCMessageDescriptor *type, struct arena *arena,
		      void *reply, struct err *err)
{
	TRY(rpc_error(receive(stream, type, arena, reply, err), err));
	if (*(void **)reply == NULL)
		return err_set(err, CODE_INTERNAL, "the server closed the stream without a response");
	return CODE_OK;
}

void uplink_finish(struct uplink_stream *stream)
{
	OWN_STRUCT(arena) arena = arena_new();
	void *ignored;

	channel_stream_close_send(stream->call);
	receive(stream, &pb__empty__descriptor, arena, &ignored, NULL);
}

static enum code exchange(struct uplink_stream *stream, const void *request, struct arena *arena, void *reply,
			  struct err *err)
{
	uplink_send(stream, request);
	channel_stream_close_send(stream->call);
	TRY(uplink_recv(stream, stream->method->reply, arena, reply, err));
	uplink_finish(stream);
	return CODE_OK;
}

enum code uplink_call_once(struct uplink *uplink, const struct method *method, const void *request, struct arena *arena,
			   void *reply, struct err *err)
{
	OWN_STRUCT(uplink_stream) stream = NULL;

	TRY(uplink_open(uplink, method, &stream, err));
	return exchange(stream, request, arena, reply, err);
}

enum code uplink_call(struct uplink *uplink, const struct method *method, const void *request, struct arena *arena,
		      void *reply, struct err *err)
{
	enum code rc = CODE_UNAVAILABLE;

	for (size_t attempt = 0; rc == CODE_UNAVAILABLE && attempt < ATTEMPTS_MAX; attempt++) {
		OWN_STRUCT(uplink_stream) stream = NULL;

		if (attempt >= 2 && attempt >= channel_n_endpoints(uplink->channel))
			break;
		TRY(uplink_open(uplink, method, &stream, err));
		rc = exchange(stream, request, arena, reply, err);
	}
	return rc;
}
