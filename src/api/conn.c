/* SPDX-License-Identifier: Apache-2.0 */
/* Admission control for the API's connections: identifies the caller, applies its quota, and evicts connections.
 *
 * A TCP connection is anonymous until its client has presented a trusted certificate. When there are too many anonymous
 * connections, a quiet one from the address with the most connections is evicted. When file descriptors run out, an
 * idle connection with a certificate can be evicted too; its client reconnects for its next call. The UNIX socket has
 * its own share of descriptors (net/conn_share.h). */
#include "api/conn.h"

#include "api/auth/auth.h"
#include "api/conn_age.h"
#include "api/contact.h"
#include "api/dispatch.h"
#include "api/handlers/news.h"
#include "api/handlers/sync_answer.h"
#include "api/route.h"
#include "api/svc_sync.h"
#include "base/clock.h"
#include "base/fault.h"
#include "base/job.h"
#include "base/rand.h"
#include "base/reason.h"
#include "monitor/monitor.h"
#include "server/admin_ids.h"
#include "store/read_cache.h"

#include <pthread.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

enum {
	STOP_PING_MS = 2000,
	CANDIDATES = 64,           /* connections that are considered for one eviction */
	QUIET_MS = 1000,           /* longer than a pause in the handshake of a distant client */
	IDLE_MS = 30 * 1000,       /* of a connection with a certificate */
	MANY = 16,                 /* connections of one identity: with more, even an active one can be evicted */
	SILENT_MS = 3 * 60 * 1000, /* an agent that is alive sends a call or a PING more often */
	SLACK = 64 << 10,
	ANONYMOUS_SLACK = 4 << 10,
	LARGE = 16 << 10, /* a connection that holds less is never evicted for its memory */
};

struct api_conn {
	struct call_conn shared;
	struct api_socket socket;
	struct auth_peer auth;
	char address[IP_PORT_TEXT], ip[IP_PORT_TEXT];
	bool is_agent;
	struct conn_contact contact;
	ptrdiff_t bytes;   /* charged to its account */
	struct link quiet; /* in api->quiet[kind] */
	int64_t moved_ms;  /* to the end of that list */
};

static atomic_size_t agents;

size_t api_conn_agents(void)
{
	return atomic_load_explicit(&agents, memory_order_relaxed);
}

void api_conn_note_call(struct call *call, enum code rc)
{
	struct api_conn *conn = (struct api_conn *)call->conn;

	if (conn != NULL && conn->is_agent)
		conn_contact_note_call(&conn->contact, call, rc);
}

/* --- the caller --- */

/* Returns the process ID, or 0 if it is unknown. */
static pid_t identify_local(struct caller *caller, int fd, bool needs_program)
{
	struct ucred who = { 0 };
	socklen_t len = sizeof who;

	caller->local = true;
	if (getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &who, &len) != 0)
		return 0;
	caller->uid = who.uid;
	caller->gid = who.gid;
	if (needs_program)
		caller->program = monitor_caller_program(fd);
	return who.pid;
}

enum code api_conn_verify_client(void *peer, X509 *leaf, STACK_OF(X509) * chain, struct err *err)
{
	struct api_conn *conn = peer;
	struct api_loop *api = conn->shared.api;
	struct caller *caller = &conn->shared.caller;
	struct admin_ids admins = admin_ids_get(api->server);
	OWN_STRUCT(arena) arena = arena_new();

	TRY(auth_verify_client(api, &admins.server, leaf, chain, &conn->shared.agent_cache, arena, &conn->auth, err));
	caller->id = conn->auth.id = xstrdup(conn->auth.id);
	caller->serial = conn->auth.serial;
	caller->not_before_s = conn->auth.not_before_s;
	caller->not_after_s = conn->auth.not_after_s;
	caller->peer = &conn->auth;
	caller->tainted = conn->auth.tainted;
	return CODE_OK;
}

static enum quota_kind kind_of(const struct api_conn *conn)
{
	return quota_kind(conn->shared.grpc.account);
}

static void enter_quota(struct api_conn *conn, enum quota_kind kind, const char *name)
{
	struct grpc_conn *grpc = &conn->shared.grpc;
	bool is_anonymous = kind == QUOTA_ANONYMOUS;

	grpc->account = quota_open(kind, name);
	grpc->message_max = is_anonymous ? LIMIT_ANON_MESSAGE : LIMIT_MESSAGE;
	grpc->backlog_max = is_anonymous ? LIMIT_ANON_BACKLOG : LIMIT_BACKLOG;
	grpc->slack = is_anonymous ? ANONYMOUS_SLACK : SLACK;
	conn->moved_ms = clock_mono_ms();
	list_push(&conn->shared.api->quiet[kind], &conn->quiet);
	conn->shared.api->n_anonymous += is_anonymous;
}

static void unlist(struct api_conn *conn)
{
	list_remove(&conn->quiet);
	conn->shared.api->n_anonymous -= kind_of(conn) == QUOTA_ANONYMOUS;
}

static void report_refusal(const struct api_conn *conn, enum quota_limit limit)
{
	quota_refused(kind_of(conn), limit,
		      kind_of(conn) == QUOTA_ANONYMOUS ? conn->ip : conn->shared.grpc.account->name);
}

/* --- eviction --- */

/* The number of connections that the same caller has; 0 for NULL. */
static ptrdiff_t siblings(const struct api_conn *conn)
{
	return conn != NULL ? account_used(conn->shared.grpc.account, RESOURCE_CONNECTIONS) : 0;
}

static bool is_quiet(const struct api_conn *conn, int64_t quiet_ms)
{
	const struct grpc_conn *grpc = &conn->shared.grpc;

	return h2_heard_ms(grpc->h2) <= clock_mono_ms() - quiet_ms && !h2_has_input(grpc->h2) &&
	       (kind_of(conn) == QUOTA_ANONYMOUS || list_empty(&grpc->calls));
}

/* Among the least recently active connections that have been quiet for `quiet_ms` (-1: busy ones too), returns the one
 * whose caller has the most connections, or NULL. */
static struct api_conn *find_victim(struct api_loop *api, enum quota_kind kind, int64_t quiet_ms)
{
	struct api_conn *found = NULL;
	int n = 0;

	LIST_FOR (item, &api->quiet[kind]) {
		struct api_conn *conn = LIST_ITEM(item, struct api_conn, quiet);

		if (n++ == CANDIDATES)
			break;
		if (siblings(conn) > siblings(found) && (quiet_ms < 0 || is_quiet(conn, quiet_ms)))
			found = conn;
	}
	return found;
}

/* The number of anonymous connections that the address would have with a new one. */
static ptrdiff_t connections_from(const struct ip_port *from)
{
	char name[IP_PORT_TEXT];
	struct account *account = quota_open(QUOTA_ANONYMOUS, ip_port_network(from, name));
	ptrdiff_t n = account_used(account, RESOURCE_CONNECTIONS);

	quota_close(account);
	return n;
}

/* Closes `conn`, if there is one. */
static bool evict(struct api_conn *conn)
{
	if (conn == NULL)
		return false;
	report_refusal(conn, QUOTA_CONNECTIONS);
	h2_end(conn->shared.grpc.h2, "idle connection closed to make room for new connections");
	return true;
}

/* Unread input protects a connection, because a handshake is probably in progress. In a burst, though, all connections
 * of a flood have unread input. So an address loses that protection if it has more than twice as many connections as
 * the address that would otherwise suffer: that of the quiet connection, or else `from`, which would be refused. */
static bool evict_anonymous(struct api_loop *api, const struct ip_port *from)
{
	struct api_conn *quiet = find_victim(api, QUOTA_ANONYMOUS, 0), *greedy = find_victim(api, QUOTA_ANONYMOUS, -1);
	ptrdiff_t other = quiet == NULL && from != NULL ? connections_from(from) : siblings(quiet);

	return evict(other > 0 && siblings(greedy) > 2 * other ? greedy : quiet);
}

bool api_conn_evict_one(struct api_loop *api, const struct ip_port *from)
{
	struct api_conn *greedy;

	if (evict_anonymous(api, from) || evict(find_victim(api, QUOTA_KNOWN, IDLE_MS)))
		return true;
	greedy = find_victim(api, QUOTA_KNOWN, -1);
	return siblings(greedy) > MANY && evict(greedy);
}

/* Closes the least recently active other connection that the same caller has on this loop. */
static void evict_sibling(const struct api_conn *conn)
{
	LIST_FOR (item, &conn->shared.api->quiet[QUOTA_KNOWN]) {
		struct api_conn *other = LIST_ITEM(item, struct api_conn, quiet);

		if (other != conn && other->shared.grpc.account == conn->shared.grpc.account && evict(other))
			return;
	}
}

/* Tolerates twice the limit, because no connection is quiet when all agents connect at once. */
static bool admit_anonymous(struct api_loop *api, const struct ip_port *from)
{
	if (api->n_anonymous >= 2 * api->anonymous_max)
		return evict_anonymous(api, from);
	if (api->n_anonymous >= api->anonymous_max)
		evict(find_victim(api, QUOTA_ANONYMOUS, QUIET_MS));
	return true;
}

static struct api_conn *find_largest(struct api_loop *api, enum quota_kind kind)
{
	struct api_conn *largest = NULL;

	LIST_FOR (item, &api->quiet[kind]) {
		struct api_conn *conn = LIST_ITEM(item, struct api_conn, quiet);

		if (conn->bytes > (largest != NULL ? largest->bytes : LARGE) &&
		    quota_must_evict(conn->shared.grpc.account, conn->bytes))
			largest = conn;
	}
	return largest;
}

/* Closes this loop's largest connections while their callers hold too much memory. */
static void evict_largest(struct message *message)
{
	struct api_loop *api = LIST_ITEM(message, struct api_loop, relief);
	struct api_conn *largest;

	api->relief_posted = false;
	for (enum quota_kind kind = 0; kind < QUOTA_KINDS; kind++)
		while ((largest = find_largest(api, kind)) != NULL) {
			report_refusal(largest, QUOTA_MEMORY);
			h2_end(largest->shared.grpc.h2,
			       "the client's unread responses and queued requests use too much memory");
		}
}

void api_conn_drain_all(struct api_loop *api, int64_t finish_ms)
{
	for (enum quota_kind kind = 0; kind < QUOTA_KINDS; kind++)
		LIST_FOR (item, &api->quiet[kind])
			h2_drain(LIST_ITEM(item, struct api_conn, quiet)->shared.grpc.h2, STOP_PING_MS, finish_ms);
}

/* --- hooks of the gRPC server --- */

static enum code check_quota(struct grpc_conn *grpc, enum resource resource, struct err *err)
{
	struct api_conn *conn = (struct api_conn *)grpc;
	int64_t now = clock_mono_ms();

	if (now - conn->moved_ms >= QUIET_MS) { /* the connection is active */
		conn->moved_ms = now;
		list_remove(&conn->quiet);
		list_push(&conn->shared.api->quiet[kind_of(conn)], &conn->quiet);
	}
	if (resource == RESOURCE_CALLS)
		return quota_allows_call(grpc->account, grpc->calls.next == grpc->calls.prev)
			       ? CODE_OK
			       : err_set(err, CODE_RESOURCE_EXHAUSTED, GRPC_TOO_MANY_CALLS);
	/* Anonymous callers are evicted instead, and small requests pass while a large response is on its way. */
	if (grpc->inbox <= SLACK ||
	    (grpc->inbox <= LIMIT_INBOX && (kind_of(conn) == QUOTA_ANONYMOUS || !quota_is_over(grpc->account))))
		return CODE_OK;
	report_refusal(conn, QUOTA_MEMORY);
	return err_set(err, CODE_RESOURCE_EXHAUSTED, "too much request data is queued on this connection");
}

/* Administrators, roles and downstream servers pass the fleet. Authorization comes later, so the same holds for every
 * other certificate that is not an agent's. Such a caller still gets only its own time slice. */
static void await_admission(struct grpc_conn *grpc)
{
	const struct api_conn *conn = (struct api_conn *)grpc;

	if (conn->is_agent || kind_of(conn) == QUOTA_ANONYMOUS)
		task_await_admission(call_conn_urgency(&conn->shared));
}

static void on_charged(struct grpc_conn *grpc, ptrdiff_t bytes)
{
	struct api_conn *conn = (struct api_conn *)grpc;
	struct api_loop *api = conn->shared.api;

	conn->bytes += bytes;
	quota_note_memory(kind_of(conn), bytes);
	if (bytes > 0 && !api->relief_posted && quota_must_evict(grpc->account, conn->bytes)) {
		api->relief_posted = true; /* deferred, because this connection may be the one to close */
		api->relief.deliver = evict_largest;
		loop_post(api->loop, &api->relief);
	}
}

static bool is_memory_tight(const struct grpc_conn *grpc)
{
	return quota_is_tight(grpc->account);
}

static bool may_stay(struct grpc_conn *grpc)
{
	const struct api_conn *conn = (struct api_conn *)grpc;
	struct replica *replica = conn->shared.api->server->replica;

	if (conn->contact.contact == NULL || conn->shared.caller.not_after_s <= clock_wall_s() ||
	    h2_heard_ms(grpc->h2) <= clock_mono_ms() - fault_number("conn.silent_ms", SILENT_MS))
		return false;
	return rand_unit() >= conn_age_share_to_replace((int64_t)api_conn_agents(), replica_mean_agents(replica));
}

static void on_heard(struct grpc_conn *grpc)
{
	conn_contact_note_data(&((struct api_conn *)grpc)->contact, grpc->h2);
}

static void count_agent(const struct api_conn *conn, int change)
{
	if (!conn->is_agent)
		return;
	atomic_fetch_add_explicit(&agents, (size_t)change, memory_order_relaxed);
	replica_add_agents(conn->shared.api->server->replica, change);
}

static void on_opened(struct grpc_conn *grpc)
{
	struct api_conn *conn = (struct api_conn *)grpc;
	const char *id = conn->shared.caller.id;

	if (id == NULL) {
		h2_allow(grpc->h2, LIMIT_ANON_STREAMS, LIMIT_ANON_HEADERS, LIMIT_ANON_LEAVE_MS);
		return;
	}
	unlist(conn);
	quota_close(grpc->account);
	enter_quota(conn, QUOTA_KNOWN, id);
	if (quota_has_excess_connections(grpc->account))
		evict_sibling(conn);
	conn->is_agent = strstr(id, "/spire/agent/") != NULL;
	count_agent(conn, 1);
}

static void on_closed(struct grpc_conn *grpc, const struct err *why)
{
	struct api_conn *conn = (struct api_conn *)grpc;

	if (why->code != CODE_OK)
		log_debug("Connection closed", KV("subsystem_name", "endpoints"),
			  KV("caller_addr", conn->shared.caller.local ? NULL : conn->address), KV("error", why->text));
	if (why->reason == REASON_PROXY_HEADER)
		job_report(PROBLEM_PROXY_HEADER, "the API port", CODE_UNAVAILABLE, conn->ip);
	unlist(conn);
	conn_contact_close(&conn->contact);
	count_agent(conn, -1);
	atomic_fetch_sub_explicit(&conn->shared.api->n_conns, 1, memory_order_relaxed);
}

static void on_release(struct grpc_conn *grpc)
{
	struct call_conn *conn = (struct call_conn *)grpc;

	news_unwatch(conn->watch);
	sync_answer_unref(conn->synced);
	agent_cache_free(conn->agent_cache);
	last_sync_free(conn->last_sync);
	auth_peer_done(&((struct api_conn *)grpc)->auth);
	quota_close(grpc->account);
	free((char *)conn->caller.id);
	free((char *)conn->caller.program);
}

/* --- accepting --- */

static struct grpc_server tcp_server, local_server; /* shared by all loops */

static void register_routes(void)
{
	tcp_server =
		(struct grpc_server){ &dispatch_hooks,
				      { check_quota, on_charged, on_opened, on_closed, on_release, is_memory_tight,
					.may_stay = may_stay, .heard = on_heard, .await_admission = await_admission } };
	local_server = tcp_server;
	for (const struct route *route = routes; route < routes + n_routes; route++) {
		enum grpc_type type = route->stream != NULL ? GRPC_BIDI_STREAM : GRPC_UNARY;
		struct grpc_method method = { route->service, route->method, type, route };

		grpc_register(&local_server, method);
		if (route->tcp)
			grpc_register(&tcp_server, method);
	}
}

static bool on_hello(void *peer)
{
	struct api_conn *conn = peer;

	return conn->socket.divert != NULL && conn->socket.divert(conn->shared.api, &conn->socket);
}

void api_conn_accept(struct api_loop *api, const struct api_socket *socket)
{
	static pthread_once_t once = PTHREAD_ONCE_INIT;
	struct h2_options options = { .fd = socket->fd,
				      .slot = socket->slot,
				      .tcp = socket->tls != NULL,
				      .tls = socket->tls,
				      .divert = on_hello,
				      .slab = api->slab };
	const struct ip_port *from = &socket->from;
	char name[IP_PORT_TEXT];
	struct api_conn *conn;

	if (options.tcp && !admit_anonymous(api, from)) {
		quota_refused(QUOTA_ANONYMOUS, QUOTA_CONNECTIONS, ip_port_network(from, name));
		close(socket->fd);
		return;
	}
	pthread_once(&once, register_routes);
	conn = xcalloc(1, sizeof *conn);
	conn->socket = *socket;
	conn->shared.api = api;
	conn->shared.is_first = socket->is_first;
	conn->shared.is_urgent = socket->is_urgent;
	conn->shared.caller.address = conn->address;
	conn->shared.caller.ip = conn->ip;
	if (options.tcp) {
		options.max_age_ms = conn_age_period_ms();
		conn->shared.accepted_ms = clock_mono_ms();
		ip_port_ip(from, conn->ip);
		ip_port_text(from, conn->address);
		enter_quota(conn, QUOTA_ANONYMOUS, ip_port_network(from, name));
	} else {
		pid_t pid = identify_local(&conn->shared.caller, socket->fd, api->server->config->audit_log_enabled);

		snprintf(name, sizeof name, "process %d", (int)pid);
		enter_quota(conn, QUOTA_LOCAL, name);
	}
	atomic_fetch_add_explicit(&api->n_conns, 1, memory_order_relaxed);
	grpc_accept(options.tcp ? &tcp_server : &local_server, &conn->shared.grpc, api->pool, options);
}
