/* SPDX-License-Identifier: Apache-2.0 */
/* A gRPC client channel with the pick-first policy: name resolution, dialing and failover.
 *
 *   idle --a stream or channel_connect--> connecting --an endpoint answers--> connected
 *     ^                                       |                                   |
 *     +-----------all endpoints fail----------+-------lost, GOAWAY, disconnect----+
 *
 * At most one transport takes new streams; earlier ones stay until their streams end. A task of the channel makes the
 * connection, so a caller that gives up does not end the attempt for the others. The channel has no retry timer:
 * its callers decide when to call again. */
#include "grpc/transport.h"

#include "base/clock.h"
#include "base/condition.h"
#include "base/gotext.h"
#include "base/offload.h"
#include "base/rand.h"
#include "base/reason.h"
#include "base/span_text.h"
#include "base/urgency.h"
#include "cluster.pb-c.h"
#include "grpc/metadata.h"
#include "net/dialing.h"
#include "net/lookup.h"
#include "net/place.h"
#include "net/proxy.h"

#include <errno.h>
#include <inttypes.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <unistd.h>

/* Without a connect timeout, each endpoint first gets one short attempt, so that a silent server costs little. Those
 * that time out then get a long one: a fleet that reconnects at once must wait for its handshakes, and giving up early
 * would make that worse. */
enum { QUICK_MS = 2000, DIAL_MS = 3000, HANDSHAKE_MS = 15 * 1000, HANDSHAKE_AMONG_MANY_MS = 5000 };
enum { FIRST_PATIENCE_MS = 10 * 1000, LONGEST_HANDSHAKE_MS = 120 * 1000 }; /* see channel_set_handshake_timeout */
enum { FENCED_REDIALS = 8 };                                               /* a cluster has at most nine members */
enum { WINDOW = 1 << 20, MAX_STREAMS = 1 << 29 };

#define DIAL_FAILED "transport: Error while dialing"

struct channel {
	struct arena *arena; /* of the strings in `options` */
	struct channel_options options;
	struct arena *address_arena; /* of options.addresses */
	size_t n_preferred;
	struct conn_pool *own_pool;
	struct tls_context *tls;
	struct identity *identity;
	struct fence *fence; /* may be NULL */

	struct link transports;
	struct transport *current; /* takes new streams */
	struct transport *pending; /* the connector waits for it */
	char address[DIALING_ADDRESS_MAX], target[DIALING_ADDRESS_MAX];
	uint64_t generation;
	struct link queue; /* streams that wait for a connection */

	struct task *connector;
	struct condition changed;
	unsigned first; /* the endpoint to try first, modulo their number */
	size_t n_endpoints;
	int64_t handshake_ms;  /* see channel_set_handshake_timeout */
	int64_t not_after_s;   /* see channel_set_expiry */
	int64_t timed_out_ms;  /* the sum of the attempts that have failed since the last connection */
	bool connects_slowly;  /* the last connection took long, so the next one skips the short attempts */
	bool identity_changed; /* during the handshake of `pending` */
	bool freed;            /* the connector releases the channel */
	struct err error;      /* why there is no connection */
};

struct endpoint {
	const char *address; /* to dial */
	const char *target;  /* as configured */
	bool has_failed;     /* for another reason than a timeout */
};

/* The preferred addresses, or the others. */
struct tier {
	const char **targets;
	size_t n_targets;
	bool is_resolved;
	struct endpoint *endpoints;
	size_t n;
};

/* Wraps `error` as grpc-go does. */
static void connection_error(struct channel *channel, const char *stage)
{
	OWN_BUF quoted = { 0 };

	err_wrap(&channel->error, CODE_UNAVAILABLE, "%s", stage);
	go_quote(&quoted, channel->error.text);
	err_because(&channel->error, CODE_UNAVAILABLE, channel->error.reason, "connection error: desc = %s",
		    buf_text(&quoted));
}

/* --- name resolution --- */

struct query {
	char host[DIALING_HOST_MAX], port[DIALING_PORT_MAX];
	int64_t timeout_ms;
	struct addresses *found;
	int status;
};

static void query_run(void *ctx)
{
	struct query *query = ctx;

	lookup_remember(query->host);
	query->status = lookup_wait(query->host, query->timeout_ms, &query->found);
}

static void query_free(void *ctx)
{
	free(((struct query *)ctx)->found);
	free(ctx);
}

static void add_endpoint(struct tier *tier, const char *address, const char *target, struct arena *arena)
{
	tier->endpoints = arena_grow(arena, tier->endpoints, tier->n, sizeof *tier->endpoints);
	tier->endpoints[tier->n++] = (struct endpoint){ address, target };
}

static void add_resolved(struct channel *channel, const char *target, int64_t timeout_ms, struct arena *arena,
			 struct tier *tier)
{
	struct query *query = xcalloc(1, sizeof *query);

	query->timeout_ms = timeout_ms;
	dialing_split(target, query->host, query->port);
	if (!resolve_at_once(query->host, "0", &query->found, &query->status) &&
	    offload(query_run, query_free, query) != CODE_OK)
		return;
	if (query->status != 0) {
		err_set(&channel->error, CODE_UNAVAILABLE, "dial tcp: lookup %s: %s", query->host,
			resolve_error(query->status));
		connection_error(channel, DIAL_FAILED);
	}
	for (size_t i = 0; query->status == 0 && i < query->found->n; i++) {
		const struct address *at = &query->found->list[i];
		char ip[64] = "";

		getnameinfo((const struct sockaddr *)&at->at, at->len, ip, sizeof ip, NULL, 0, NI_NUMERICHOST);
		add_endpoint(tier, arena_printf(arena, strchr(ip, ':') != NULL ? "[%s]:%s" : "%s:%s", ip, query->port),
			     target, arena);
	}
	query_free(query);
}

static int by_address(const void *a, const void *b)
{
	return strcmp(((const struct endpoint *)a)->address, ((const struct endpoint *)b)->address);
}

/* A name whose lookup hangs must not delay the other addresses. Its late answer is remembered for the next attempt. */
static void list_endpoints(struct channel *channel, struct tier *tier, struct arena *arena)
{
	bool resolves = channel->options.round_robin;

	tier->is_resolved = true;
	for (size_t i = 0; i < tier->n_targets; i++) {
		if (!resolves)
			add_endpoint(tier, tier->targets[i], tier->targets[i], arena);
		else if (tier->n_targets > 1)
			add_resolved(channel, tier->targets[i], LOOKUP_GRACE_MS, arena, tier);
	}
	if (tier->n == 0)
		for (size_t i = 0; i < tier->n_targets; i++)
			add_resolved(channel, tier->targets[i], DIAL_MS, arena, tier);
	if (resolves && tier->n > 1) /* DNS returns them in any order */
		qsort(tier->endpoints, tier->n, sizeof *tier->endpoints, by_address);
}

/* --- one endpoint --- */

static enum code dial(struct channel *channel, const char *address, int64_t timeout_ms, int *fd)
{
	int number;

	if (channel->options.small_packets)
		return dialing_connect_small(address, timeout_ms, fd, &channel->error);
	if (channel->options.unix_path == NULL)
		return dialing_connect(address, timeout_ms, fd, &channel->error);
	if (channel->options.is_default_path && place_check_owner(address, &channel->error) != CODE_OK) {
		if (channel->error.reason == REASON_SOCKET_OWNER)
			err_because(&channel->error, CODE_UNAVAILABLE, REASON_SOCKET_OWNER,
				    "%s; only if you trust that user, name the socket with -socketPath",
				    channel->error.text);
		return err_wrap(&channel->error, CODE_UNAVAILABLE, "dial unix %s", channel->options.unix_name);
	}
	number = dialing_connect_unix(address, timeout_ms, fd);
	if (number == 0)
		return CODE_OK;
	if (number == ENAMETOOLONG)
		number = EINVAL; /* as Go */
	err_errno(&channel->error, CODE_UNAVAILABLE, number, "connect", NULL);
	return err_wrap(&channel->error, CODE_UNAVAILABLE, "dial unix %s", channel->options.unix_name);
}

/* A single address is often a load balancer, which keeps choosing a lost server until its health checks fail. TCP would
 * repeat the SYN to that server, but a new connection can reach another one. */
static enum code dial_balancer(struct channel *channel, const char *address, int *fd)
{
	enum { REDIALS = 6, REDIAL_MS = 250 };
	enum code rc = dial(channel, address, QUICK_MS, fd);

	for (int i = 0; i < REDIALS && rc != CODE_OK && !task_cancelled(); i++)
		rc = dial(channel, address, REDIAL_MS, fd);
	return rc;
}

static void on_ready(void *ctx)
{
	condition_wake(&((struct channel *)ctx)->changed);
}

/* The advice depends on how far the handshake got. */
static void explain_handshake(struct err *err)
{
	const char *advice = NULL;

	if (err->reason == REASON_WRONG_PROTOCOL)
		advice = "this looks like the peer port, so use the API port (8081 by default); if a proxy terminates "
			 "TLS there, make it pass TLS through";
	else if (err->reason == REASON_OTHER_SERVER)
		advice = "another server answers at this address; if a proxy terminates TLS there, make it pass TLS "
			 "through";
	else if (err->reason == 0 && err->code == CODE_UNAVAILABLE)
		advice = "the port is open; if a load balancer sends the PROXY header, the servers need its address in "
			 "proxy_protocol_trusted_cidrs";
	err->reason = err->reason ?: REASON_HANDSHAKE;
	if (advice != NULL)
		err_because(err, err->code, err->reason, "%s; %s", err->text, advice);
}

/* SPIRE's agent would use the proxy. */
static void explain_dial(struct channel *channel, const char *target)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct err *err = &channel->error;

	if (channel->options.unix_path == NULL && proxy_for(&(struct url){ "https", .host = target }, arena) != NULL)
		err_because(err, err->code, err->reason, "%s; HTTPS_PROXY is set, but this connection must be direct",
			    err->text);
	connection_error(channel, DIAL_FAILED);
}

static void on_closed(void *ctx, struct transport *transport, const struct err *why)
{
	struct channel *channel = ctx;
	bool connecting = transport == channel->pending;

	list_remove(&transport->link);
	if (connecting || transport == channel->current) {
		channel->error = *why;
		if (transport->state == TRANSPORT_HANDSHAKE && channel->tls != NULL && !transport->closing)
			explain_handshake(&channel->error);
		connection_error(channel, transport->state == TRANSPORT_HANDSHAKE
						  ? "transport: authentication handshake failed"
					  : connecting ? "error reading server preface"
						       : "error reading from server");
	}
	if (connecting) {
		channel->pending = NULL;
		condition_wake(&channel->changed);
	} else if (transport == channel->current) {
		channel->current = NULL;
		channel->generation++;
		channel->first++;
	}
	if (!connecting && why != NULL && !channel->freed && channel->options.on_failure != NULL)
		channel->options.on_failure(channel->options.ctx);
}

/* SPIRE and a single server have no epoch. Other errors can come from a member, before it has looked at the call. */
static bool is_no_member(const struct channel_stream *stream, enum code rc)
{
	return channel_stream_trailer(stream, "grpc-status") != NULL &&
	       channel_stream_trailer(stream, TRAILER_NODE) == NULL &&
	       (rc == CODE_UNIMPLEMENTED || rc == CODE_FAILED_PRECONDITION || rc == CODE_PERMISSION_DENIED ||
		rc == CODE_UNAUTHENTICATED);
}

/* Asks the server of `pending`. Release 0.6.0 sends no TRAILER_EPOCH, but has its epoch in this response. */
static enum code ask_epoch(struct channel *channel, int64_t deadline_ms, struct epoch *out, struct err *err)
{
	const struct channel_call call = { .path = "/" NAME ".cluster.v1.Cluster/Led", .deadline_ms = deadline_ms };
	OWN_STRUCT(channel_stream) stream = channel_stream_new(channel, &call);
	OWN_STRUCT(arena) arena = arena_new();
	Pb__ClusterLed *led, *end;
	enum code rc;

	transport_start_stream(channel->pending, stream);
	channel_stream_send_bytes(stream, (struct span){ (const uint8_t *)"", 0 });
	channel_stream_close_send(stream);
	rc = channel_stream_recv(stream, &pb__cluster_led__descriptor, arena, &led, err)
		     ?: channel_stream_recv(stream, &pb__cluster_led__descriptor, arena, &end, err);
	*out = epoch_parse(channel_stream_trailer(stream, TRAILER_EPOCH));
	if (out->number != 0 || is_no_member(stream, rc))
		return CODE_OK;
	if (rc == CODE_OK && led != NULL) {
		snprintf(out->cluster_id, sizeof out->cluster_id, "%s", led->cluster_id);
		out->number = led->epoch;
	}
	return rc;
}

/* Closes `pending` unless the fence accepts its server. */
static void check_epoch(struct channel *channel, const char *address, int64_t deadline_ms)
{
	struct epoch epoch;
	struct err why = { 0 };
	enum code rc = ask_epoch(channel, deadline_ms, &epoch, &why);

	if (channel->pending == NULL) /* the connection is lost, or the channel and its fence have been freed */
		return;
	if (rc != CODE_OK)
		err_set(&why, CODE_UNAVAILABLE, "cannot check the server's epoch: %s", why.text);
	else if (fence_refuses(channel->fence, &epoch))
		rc = err_because(&why, CODE_UNAVAILABLE, REASON_RETIRED,
				 "the cluster was recovered without the server at %s, which has epoch %" PRIu64
				 " instead of %" PRIu64 "; stop that server (docs/incidents/disaster-recovery.md)",
				 address, epoch.number, channel->fence->seen.number);
	if (rc == CODE_OK) {
		channel->pending->fence_version = channel->fence->version;
		return;
	}
	transport_close(channel->pending, true, why.text);
	channel->error = why;
}

/* Takes over the socket. Sets `current` or `error`. */
static void handshake(struct channel *channel, const struct endpoint *endpoint, int fd, int64_t deadline_ms)
{
	static const struct transport_events events = { on_ready, on_closed };
	const struct channel_options *options = &channel->options;
	struct conn_options conn = { .fd = fd, .tcp = options->unix_path == NULL, .ctx = channel };
	char host[DIALING_HOST_MAX], port[DIALING_PORT_MAX];
	enum code rc = CODE_OK;

	if (channel->tls != NULL) {
		dialing_split(endpoint->target, host, port);
		tls_offer_protocols(channel->tls, urgency_of_expiry(channel->not_after_s));
		conn.tls = channel->tls;
		conn.server_name = host;
		conn.peer = (void *)options->server;
		conn.handshake_ms = INT32_MAX; /* the wait below has the deadline */
	}
	channel->identity_changed = false;
	if (transport_open(options->pool, &conn, options->authority != NULL ? options->authority : endpoint->target,
			   options->window, &events, &channel->pending, &channel->error) != CODE_OK) {
		connection_error(channel, "transport: authentication handshake failed");
		return;
	}
	list_push(&channel->transports, &channel->pending->link);
	channel->pending->fence = channel->fence;
	while (rc == CODE_OK && channel->pending != NULL && channel->pending->state != TRANSPORT_READY)
		rc = context_error(condition_wait(&channel->changed, deadline_ms), &channel->error);
	if (channel->pending != NULL && rc != CODE_OK) {
		transport_close(channel->pending, false, channel->error.text);
		channel->error.reason = rc == CODE_DEADLINE_EXCEEDED ? REASON_NO_HANDSHAKE : 0;
	}
	if (channel->pending != NULL && channel->fence != NULL && channel->fence->seen.number != 0)
		check_epoch(channel, endpoint->address, deadline_ms);
	channel->current = TAKE(channel->pending);
}

static void connect_endpoint(struct channel *channel, struct endpoint *endpoint, bool quickly)
{
	const struct channel_options *options = &channel->options;
	int64_t total_ms = options->connect_timeout_ms, began_ms = clock_mono_ms();
	int64_t dial_ms = total_ms > 0 ? total_ms : quickly ? QUICK_MS : DIAL_MS;
	int64_t handshake_ms = quickly ? QUICK_MS : channel->n_endpoints > 1 ? HANDSHAKE_AMONG_MANY_MS : HANDSHAKE_MS;
	int64_t patience_ms = MIN(channel->handshake_ms, FIRST_PATIENCE_MS + channel->timed_out_ms);
	enum code rc;
	int fd;

	/* An overloaded server also drops SYNs, and TCP repeats them more gently than new attempts would. */
	if (!quickly && total_ms == 0 && handshake_ms < patience_ms)
		dial_ms = handshake_ms = patience_ms;
	if (quickly && options->round_robin && channel->n_endpoints == 1 && options->n_addresses == 1) {
		rc = dial_balancer(channel, endpoint->address, &fd);
		if (rc == CODE_OK)
			began_ms = clock_mono_ms(); /* a lost server does not make this one slow */
	} else {
		rc = dial(channel, endpoint->address, dial_ms, &fd);
	}
	if (rc != CODE_OK)
		explain_dial(channel, endpoint->target);
	else if (task_cancelled())
		close(fd);
	else
		handshake(channel, endpoint, fd, total_ms > 0 ? began_ms + total_ms : clock_mono_ms() + handshake_ms);
	channel->timed_out_ms = channel->current != NULL ? 0 : channel->timed_out_ms + clock_mono_ms() - began_ms;
	if (channel->current != NULL) {
		channel->connects_slowly = clock_mono_ms() - began_ms >= QUICK_MS;
		snprintf(channel->address, sizeof channel->address, "%s", endpoint->address);
		snprintf(channel->target, sizeof channel->target, "%s", endpoint->target);
		return;
	}
	endpoint->has_failed = clock_mono_ms() - began_ms < QUICK_MS * 3 / 4;
	/* Only the errors of dialing and of the fence name the address. */
	if (rc == CODE_OK && options->round_robin && channel->error.reason != REASON_RETIRED)
		err_because(&channel->error, CODE_UNAVAILABLE, channel->error.reason, "%s (server %s)",
			    channel->error.text, endpoint->address);
}

/* --- all endpoints --- */

/* A single address is often a load balancer, which may still have former members beside the recovered ones. */
static bool may_balance_past_fence(const struct channel *channel)
{
	return channel->current == NULL && channel->error.reason == REASON_RETIRED && channel->n_endpoints == 1 &&
	       !task_cancelled();
}

/* Of several failures, the one that got furthest explains the most. */
static int progress_of(const struct err *err)
{
	if (err->reason == REASON_UNVERIFIED)
		return 3;
	if (err->reason == REASON_REJECTED || err->reason == REASON_RETIRED)
		return 2;
	return err->reason == REASON_HANDSHAKE || err->reason == REASON_OTHER_SERVER;
}

static void connect_any(struct channel *channel, struct tier *tier, bool quickly, struct err *furthest)
{
	for (size_t i = 0; i < tier->n && channel->current == NULL && !task_cancelled(); i++) {
		struct endpoint *endpoint = &tier->endpoints[(channel->first + i) % tier->n];

		if (endpoint->has_failed)
			continue;
		connect_endpoint(channel, endpoint, quickly);
		for (int k = 0; k < FENCED_REDIALS && may_balance_past_fence(channel); k++)
			connect_endpoint(channel, endpoint, quickly);
		while (channel->current != NULL && channel->identity_changed) {
			transport_drain(TAKE(channel->current));
			connect_endpoint(channel, endpoint, quickly);
		}
		if (channel->current != NULL)
			channel->first += (unsigned)i;
		else if (channel->error.reason == REASON_UNVERIFIED ||
			 progress_of(&channel->error) > progress_of(furthest))
			*furthest = channel->error;
	}
}

/* Starts the queued streams, or fails them. */
static void empty_queue(struct channel *channel)
{
	while (!list_empty(&channel->queue)) {
		struct channel_stream *stream = LIST_ITEM(channel->queue.next, struct channel_stream, link);

		list_remove(&stream->link);
		if (channel->current != NULL) {
			transport_start_stream(channel->current, stream);
		} else {
			stream->status = channel->error;
			transport_end_stream(stream, true);
		}
	}
}

static void finish_connecting(struct channel *channel)
{
	if (channel->current == NULL && channel->options.on_failure != NULL)
		channel->options.on_failure(channel->options.ctx);
	empty_queue(channel);
	condition_wake(&channel->changed);
}

static void release(struct channel *channel)
{
	tls_context_free(channel->tls);
	identity_unref(channel->identity);
	arena_free(channel->address_arena);
	arena_free(channel->arena);
	free(channel);
}

static const char **copy_addresses(const char *const *addresses, size_t n, struct arena *arena)
{
	const char **copy = arena_alloc(arena, (n + 1) * sizeof *copy);

	for (size_t i = 0; i < n; i++)
		copy[i] = arena_strdup(arena, addresses[i]);
	return copy;
}

static void run_connector(void *arg)
{
	struct channel *channel = arg;
	OWN_STRUCT(arena) arena = arena_new();
	const char **targets = copy_addresses(channel->options.addresses, channel->options.n_addresses, arena);
	struct tier tiers[] = { { targets, channel->n_preferred },
				{ targets + channel->n_preferred,
				  channel->options.n_addresses - channel->n_preferred } };
	bool tries_quickly = channel->options.connect_timeout_ms == 0 && !channel->connects_slowly &&
			     channel->handshake_ms <= HANDSHAKE_AMONG_MANY_MS;
	struct err furthest = { 0 };

	err_set(&channel->error, CODE_UNAVAILABLE, "grpc: the client connection is closing"); /* if cancelled */
	if (channel->options.unix_path != NULL)
		add_endpoint(&tiers[0], channel->options.unix_path, "localhost", arena);
	for (int quickly = tries_quickly; quickly >= 0; quickly--) {
		for (size_t i = 0; i < 2 && channel->current == NULL && !task_cancelled(); i++) {
			if (!tiers[i].is_resolved)
				list_endpoints(channel, &tiers[i], arena);
			channel->n_endpoints = tiers[0].n + tiers[1].n;
			if (i == 1 && tries_quickly && !quickly && tiers[i].n > 1) {
				/* Only one long attempt, because a preferred address may be back by now. */
				tiers[i].endpoints += rand_u64() % tiers[i].n;
				tiers[i].n = 1;
			}
			connect_any(channel, &tiers[i], quickly, &furthest);
		}
	}
	if (furthest.code != CODE_OK)
		channel->error = furthest;
	channel->connector = NULL;
	if (channel->freed)
		release(channel);
	else
		finish_connecting(channel);
}

/* Afterwards the channel has a usable connection or a connector, unless no task can be started. */
static void start_connecting(struct channel *channel)
{
	if (channel->current != NULL && channel->current->n_started >= channel->options.max_streams)
		channel_disconnect(channel, CHANNEL_RECONNECT);
	if (channel->current != NULL && channel->fence != NULL &&
	    channel->current->fence_version != channel->fence->version) /* another connection has seen a recovery */
		channel_disconnect(channel, CHANNEL_RECONNECT);
	if (channel->current != NULL && !transport_takes_streams(channel->current))
		channel_disconnect(channel, CHANNEL_FAILOVER);
	if (channel->current != NULL || channel->connector != NULL)
		return;
	if (channel->options.pool == NULL)
		channel->options.pool = channel->own_pool = conn_pool_new(loop_self());
	channel->connector = task_spawn(loop_self(), "connect", run_connector, channel);
	if (channel->connector == NULL)
		err_set(&channel->error, CODE_UNAVAILABLE, "cannot connect: too many tasks");
}

/* --- the interface --- */

enum code channel_connect(struct channel *channel, struct err *err)
{
	start_connecting(channel);
	while (channel->connector != NULL)
		TRY(context_error(condition_wait(&channel->changed, INT64_MAX), err));
	if (channel->current != NULL)
		return CODE_OK;
	return err_because(err, CODE_UNAVAILABLE, channel->error.reason, "%s", channel->error.text);
}

void channel_start_stream(struct channel *channel, struct channel_stream *stream)
{
	start_connecting(channel);
	list_push(&channel->queue, &stream->link);
	if (channel->connector == NULL)
		empty_queue(channel);
}

void channel_disconnect(struct channel *channel, enum channel_disconnect how)
{
	if (channel->current == NULL)
		return;
	if (how == CHANNEL_ABORT) {
		transport_close(channel->current, false, "the server is not responding");
		return;
	}
	transport_drain(TAKE(channel->current));
	channel->generation++;
	channel->first += how == CHANNEL_FAILOVER;
	err_set(&channel->error, CODE_UNAVAILABLE, "the connection is draining");
}

void channel_set_handshake_timeout(struct channel *channel, int64_t timeout_ms)
{
	channel->handshake_ms = timeout_ms < LONGEST_HANDSHAKE_MS ? timeout_ms : LONGEST_HANDSHAKE_MS;
}

void channel_set_addresses(struct channel *channel, const char *const *addresses, size_t n, size_t n_preferred)
{
	OWN_STRUCT(arena) previous = channel->address_arena;

	channel->address_arena = arena_new();
	channel->options.addresses = copy_addresses(addresses, n, channel->address_arena);
	channel->options.n_addresses = n;
	channel->n_preferred = n_preferred;
	if (channel->current != NULL) /* a failover has the new addresses to choose from */
		channel->n_endpoints = MAX(channel->n_endpoints, n_preferred);
}

static struct identity *get_identity(void *ctx)
{
	const struct channel *channel = ctx;

	return channel->identity != NULL ? identity_ref(channel->identity) : NULL;
}

void channel_set_fence(struct channel *channel, struct fence *fence)
{
	channel->fence = fence;
}

void channel_set_expiry(struct channel *channel, int64_t not_after_s)
{
	channel->not_after_s = not_after_s;
}

void channel_set_identity(struct channel *channel, struct identity *identity)
{
	identity_unref(channel->identity);
	channel->identity = identity_ref(identity);
	channel->identity_changed = true;
	channel_disconnect(channel, CHANNEL_RECONNECT);
}

enum code channel_new(const struct channel_options *options, struct channel **out, struct err *err)
{
	OWN_STRUCT(channel) channel = xcalloc(1, sizeof *channel);
	struct arena *arena = channel->arena = arena_new();
	struct channel_options *own = &channel->options;
	const struct tls_options tls = { .client = true,
					 .is_interactive = options->is_interactive,
					 .only_pq = options->only_pq,
					 .identity = get_identity,
					 .ctx = channel,
					 .verify = svid_verify_peer };

	*own = *options;
	channel_set_addresses(channel, options->addresses, options->n_addresses, options->n_addresses);
	own->unix_path = text_copy(arena, options->unix_path);
	own->unix_name = options->unix_name != NULL ? arena_strdup(arena, options->unix_name) : own->unix_path;
	own->authority = text_copy(arena, options->authority);
	own->window = options->window > 0 ? options->window : WINDOW;
	own->max_streams = options->max_streams > 0 ? options->max_streams : MAX_STREAMS;
	channel->first = options->round_robin ? (unsigned)rand_u64() : 0;
	list_init(&channel->transports);
	list_init(&channel->queue);
	condition_init(&channel->changed);
	if (options->unix_path == NULL && !options->plaintext)
		TRY(tls_context_new(&tls, &channel->tls, err));
	*out = TAKE(channel);
	return CODE_OK;
}

void channel_free(struct channel *channel)
{
	static const char closing[] = "grpc: the client connection is closing";

	if (channel == NULL)
		return;
	channel->freed = true;
	if (channel->connector != NULL)
		task_cancel(channel->connector);
	while (!list_empty(&channel->transports))
		transport_close(LIST_ITEM(channel->transports.next, struct transport, link), true, closing);
	err_set(&channel->error, CODE_UNAVAILABLE, "%s", closing);
	empty_queue(channel);
	if (channel->own_pool != NULL)
		conn_pool_end(channel->own_pool, NULL, NULL);
	if (channel->connector == NULL)
		release(channel);
}

uint64_t channel_generation(const struct channel *channel)
{
	return channel->generation;
}

const char *channel_address(const struct channel *channel)
{
	return channel->current != NULL ? channel->address : NULL;
}

const char *channel_target(const struct channel *channel)
{
	return channel->current != NULL ? channel->target : NULL;
}

size_t channel_n_endpoints(const struct channel *channel)
{
	return channel->n_endpoints;
}
