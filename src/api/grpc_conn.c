/* SPDX-License-Identifier: Apache-2.0 */
/* The API's connections: who is at the other end, and what it may use up of us.
 *
 * Each is anonymous until its client has shown a certificate that the bundle knows. Anonymous ones have few places, memory and
 * time: when all places are taken, the quietest of them makes room for who comes, and of the quiet ones that whose address has
 * the most. So does, when the process can open no more files, a quiet connection with a certificate: its client dials again
 * when it has something to say. The UNIX socket is not asked for any of this. */
#include "api/grpc.h"

#include "api/grpc_inside.h"
#include "api/handlers/news.h"
#include "api/handlers/sync_answer.h"
#include "base/clock.h"
#include "base/limits.h"
#include "base/log.h"

#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

enum { MAX_AGE_MS = 3 * 60 * 1000, STOP_PING_MS = 2000 };
enum {
	LOOK_AT = 64,            /* quiet connections, for the one that gives way */
	QUIET_MS = 1000,         /* a handshake on a long way is not quiet for that long */
	IDLE_MS = 30 * 1000,     /* of connections with a certificate */
	SLACK = 64 << 10,        /* memory that the quota need not hear of at once; */
	ANONYMOUS_SLACK = 4 << 10,
	LARGE = 16 << 10,        /* an anonymous one with less never gives way for its memory */
};

static atomic_size_t agents;

/* --- connections --- */

size_t grpc_agents(void)
{
	return atomic_load_explicit(&agents, memory_order_relaxed);
}

void grpc_conn_unref(struct grpc_conn *conn)
{
	if (--conn->refs > 0)
		return;
	news_unwatch(conn->watch);
	sync_answer_unref(conn->synced);
	quota_hold(conn->quota, -conn->told);
	quota_put(conn->quota);
	free(conn->id);
	free(conn->program);
	free(conn);
}

/* The name of an anonymous caller's quota. */
static void network_of(const struct ip_port *from, char *name)
{
	struct ip_port net = *from;

	if (!ip_port_is_ipv4(from))
		memset(net.ip + 8, 0, 8); /* whoever has one IPv6 address has all of its /64 */
	ip_port_ip(&net, name);
}

static void set_tcp_caller(struct grpc_conn *conn, const struct ip_port *from)
{
	ip_port_ip(from, conn->ip);
	ip_port_text(from, conn->address);
	network_of(from, conn->neighbours);
}

static void set_local_caller(struct grpc_conn *conn, int fd)
{
	struct ucred who = { 0 };
	socklen_t len = sizeof who;
	char link[64], path[1024];
	ssize_t n;

	conn->caller.local = true;
	if (getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &who, &len) != 0)
		return;
	conn->caller.uid = who.uid;
	conn->caller.gid = who.gid;
	if (!conn->api->server->config->audit_log_enabled)
		return; /* nobody else asks for the program */
	snprintf(link, sizeof link, "/proc/%d/exe", (int)who.pid);
	n = readlink(link, path, sizeof path - 1);
	if (n > 0) {
		path[n] = '\0';
		conn->program = xstrdup(path);
	}
}

enum code grpc_verify_client(void *peer, X509 *leaf, STACK_OF(X509) * chain, struct err *err)
{
	struct grpc_conn *conn = peer;
	OWN_STRUCT(arena) arena = arena_new();

	TRY(auth_verify_client(conn->api, &conn->api->server->config->admin_ids, leaf, chain, arena, &conn->auth, err));
	conn->id = xstrdup(conn->auth.id); /* `arena` goes now */
	conn->auth.id = conn->id;
	conn->caller.id = conn->id;
	conn->caller.serial = conn->auth.serial;
	conn->caller.not_before_s = conn->auth.not_before_s;
	conn->caller.not_after_s = conn->auth.not_after_s;
	conn->caller.peer = &conn->auth;
	conn->caller.tainted = conn->auth.tainted;
	return CODE_OK;
}

/* --- what it may use up --- */

static void leave_quota(struct grpc_conn *conn)
{
	list_remove(&conn->quiet);
	if (conn->kind == QUOTA_ANONYMOUS)
		conn->api->n_anonymous--;
}

static void enter_quota(struct grpc_conn *conn, enum quota_kind kind, const char *name)
{
	conn->kind = kind;
	conn->quota = quota_get(kind, name);
	conn->moved_ms = clock_mono_ms();
	list_push(&conn->api->quiet[kind], &conn->quiet);
	if (kind == QUOTA_ANONYMOUS)
		conn->api->n_anonymous++;
}

void grpc_conn_heard(struct grpc_conn *conn)
{
	int64_t now = clock_mono_ms();

	if (conn->h2 == NULL || now - conn->moved_ms < QUIET_MS)
		return;
	conn->moved_ms = now;
	list_remove(&conn->quiet);
	list_push(&conn->api->quiet[conn->kind], &conn->quiet);
}

/* Of the quietest the one whose caller has the most connections. NULL: all of them have something to say. */
static struct grpc_conn *find_quiet(struct api_loop *api, enum quota_kind kind, int64_t quiet_ms)
{
	int64_t before = clock_mono_ms() - quiet_ms;
	struct grpc_conn *found = NULL;
	size_t most = 0;
	int n = 0;

	LIST_FOR (item, &api->quiet[kind]) {
		struct grpc_conn *conn = LIST_ITEM(item, struct grpc_conn, quiet);
		size_t has = quota_connections(conn->quota);

		if (n++ == LOOK_AT)
			break;
		if (has > most && h2_heard_ms(conn->h2) <= before && !h2_has_input(conn->h2) &&
		    (kind == QUOTA_ANONYMOUS || conn->refs == 1)) {
			found = conn;
			most = has;
		}
	}
	return found;
}

/* The anonymous connection of the address with the most connections, whether it is quiet or not. */
static struct grpc_conn *find_greedy(struct api_loop *api)
{
	struct grpc_conn *found = NULL;
	int n = 0;

	LIST_FOR (item, &api->quiet[QUOTA_ANONYMOUS]) {
		struct grpc_conn *conn = LIST_ITEM(item, struct grpc_conn, quiet);

		if (n++ == LOOK_AT)
			break;
		if (found == NULL || quota_connections(conn->quota) > quota_connections(found->quota))
			found = conn;
	}
	return found;
}

/* How many anonymous connections the address has, with the new one. */
static size_t connections_from(const struct ip_port *from)
{
	char name[sizeof((struct grpc_conn *)0)->neighbours];
	struct quota *quota;
	size_t n;

	network_of(from, name);
	quota = quota_get(QUOTA_ANONYMOUS, name);
	n = quota_connections(quota);
	quota_put(quota);
	return n;
}

/* Closes `conn`, if there is one. */
static bool evict(struct grpc_conn *conn)
{
	if (conn == NULL)
		return false;
	quota_refused(conn->kind, QUOTA_CONNECTIONS, conn->kind == QUOTA_KNOWN ? conn->id : conn->ip);
	h2_end(conn->h2, "idle connection closed to make room for new connections");
	return true;
}

/* Unread input protects a connection, because a handshake is probably in progress. In a burst, though, all connections
 * of a flood have unread input. So an address loses that protection if it has more than twice as many connections as
 * the address that would otherwise suffer: that of the quiet connection, or else `from`, which would be refused. */
static bool evict_anonymous(struct api_loop *api, const struct ip_port *from)
{
	struct grpc_conn *quiet = find_quiet(api, QUOTA_ANONYMOUS, 0), *greedy = find_greedy(api);
	size_t other = quiet != NULL ? quota_connections(quiet->quota) : from != NULL ? connections_from(from) : 0;

	return evict(greedy != NULL && other > 0 && quota_connections(greedy->quota) > 2 * other ? greedy : quiet);
}

bool grpc_make_room(struct api_loop *api, const struct ip_port *from)
{
	return evict_anonymous(api, from) || evict(find_quiet(api, QUOTA_KNOWN, IDLE_MS));
}

/* Twice as many as there should be are borne for a moment: when all agents come at once, none of them is quiet. */
static bool has_place(struct api_loop *api, const struct ip_port *from)
{
	if (api->n_anonymous >= 2 * api->anonymous_max)
		return evict_anonymous(api, from);
	if (api->n_anonymous >= api->anonymous_max)
		evict(find_quiet(api, QUOTA_ANONYMOUS, QUIET_MS));
	return true;
}

/* Anonymous ones have too much: those of this loop that have the most go. */
static void deliver_relief(struct message *message)
{
	struct api_loop *api = LIST_ITEM(message, struct api_loop, relief);

	api->relief_posted = false;
	while (quota_anonymous_are_over()) {
		struct grpc_conn *largest = NULL;

		LIST_FOR (item, &api->quiet[QUOTA_ANONYMOUS]) {
			struct grpc_conn *conn = LIST_ITEM(item, struct grpc_conn, quiet);

			if (conn->held > (largest != NULL ? largest->held : LARGE))
				largest = conn;
		}
		if (largest == NULL)
			return;
		quota_refused(QUOTA_ANONYMOUS, QUOTA_MEMORY, largest->ip);
		h2_end(largest->h2, "the connection uses too much memory for a client without a certificate");
	}
}

void grpc_conn_hold(struct grpc_conn *conn, ptrdiff_t bytes)
{
	ptrdiff_t slack = conn->kind == QUOTA_ANONYMOUS ? ANONYMOUS_SLACK : SLACK, news;

	conn->held += bytes;
	news = conn->held - conn->told;
	if (news < slack && news > -slack)
		return;
	quota_hold(conn->quota, news);
	conn->told = conn->held;
	if (conn->kind == QUOTA_ANONYMOUS && news > 0 && !conn->api->relief_posted && quota_anonymous_are_over()) {
		conn->api->relief_posted = true; /* not at once: we are inside one of them */
		conn->api->relief.deliver = deliver_relief;
		loop_post(conn->api->loop, &conn->api->relief);
	}
}

/* --- events --- */

static void on_held(void *ctx, ptrdiff_t bytes)
{
	grpc_conn_hold(ctx, bytes);
}

static void on_woken(void *ctx)
{
	grpc_streams_expire(ctx);
}

static void on_drains(void *ctx)
{
	struct grpc_conn *conn = ctx;

	conn->drains = true;
	grpc_unpark(conn);
}

static void on_opened(void *ctx)
{
	struct grpc_conn *conn = ctx; /* the caller is known since grpc_verify_client */

	if (conn->id != NULL) {
		leave_quota(conn);
		quota_put(conn->quota);
		enter_quota(conn, QUOTA_KNOWN, conn->id);
	} else {
		h2_allow(conn->h2, LIMIT_ANON_STREAMS, LIMIT_ANON_HEADERS, LIMIT_ANON_LEAVE_MS);
	}

	conn->agent = conn->id != NULL && strstr(conn->id, "/spire/agent/") != NULL;
	atomic_fetch_add_explicit(&agents, conn->agent, memory_order_relaxed);
}

static atomic_size_t *count_of(struct grpc_conn *conn)
{
	return conn->caller.local ? &conn->api->n_local : &conn->api->n_tcp;
}

static void on_closed(void *ctx, const struct err *why)
{
	struct grpc_conn *conn = ctx;

	if (why->code != CODE_OK)
		log_debug("Connection closed", KV("subsystem_name", "endpoints"),
			  KV("caller_addr", conn->caller.local ? NULL : conn->address), KV("error", why->text));
	conn->h2 = NULL;
	leave_quota(conn);
	atomic_fetch_sub_explicit(&agents, conn->agent, memory_order_relaxed);
	list_remove(&conn->link);
	atomic_fetch_sub_explicit(count_of(conn), 1, memory_order_relaxed);
	grpc_conn_unref(conn);
}

void grpc_drain_all(struct api_loop *api, bool tcp_alone)
{
	LIST_FOR_SAFE (item, &api->conns) {
		struct grpc_conn *conn = LIST_ITEM(item, struct grpc_conn, link);

		if (!tcp_alone || !conn->caller.local)
			h2_drain(conn->h2, STOP_PING_MS, tcp_alone ? LIMIT_STOP_MS : INT64_MAX);
	}
}

void grpc_abort_all(struct api_loop *api)
{
	while (!list_empty(&api->conns))
		h2_abort(LIST_ITEM(api->conns.next, struct grpc_conn, link)->h2);
}

/* --- accepting --- */

void grpc_accept(struct api_loop *api, int fd, struct tls_context *tls, const struct ip_port *from)
{
	static const struct h2_events events = {
		.begin = grpc_stream_begin,
		.data = grpc_stream_data,
		.end = grpc_stream_end,
		.sent = grpc_stream_sent,
		.gone = grpc_stream_gone,
		.opened = on_opened,
		.closed = on_closed,
		.held = on_held,
		.woken = on_woken,
		.drains = on_drains,
	};
	struct grpc_conn *conn;
	struct h2_options options = {
		.fd = fd,
		.tcp = tls != NULL,
		.tls = tls,
		.slab = api->slab,
		.max_age_ms = tls != NULL ? MAX_AGE_MS : 0,
		.events = &events,
	};
	struct err err = { 0 };

	if (tls != NULL && !has_place(api, from)) {
		close(fd);
		return;
	}
	options.ctx = conn = xcalloc(1, sizeof *conn);
	conn->api = api;
	conn->refs = 1;
	list_init(&conn->held_off);
	list_init(&conn->silent);
	if (tls != NULL)
		set_tcp_caller(conn, from);
	else
		set_local_caller(conn, fd);
	enter_quota(conn, tls != NULL ? QUOTA_ANONYMOUS : QUOTA_LOCAL, conn->neighbours);
	list_push(&api->conns, &conn->link);
	atomic_fetch_add_explicit(count_of(conn), 1, memory_order_relaxed);
	if (h2_open(api->pool, &options, &conn->h2, &err) != CODE_OK)
		on_closed(conn, &err);
}
