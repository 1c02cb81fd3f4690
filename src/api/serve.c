/* SPDX-License-Identifier: Apache-2.0 */
/* The API on its sockets. The accept loop (`main`) hands each descriptor to the next api loop in a message; from there
 * on the connection is that loop's alone. The UNIX socket has loops of its own: what strangers ask for by TCP would keep an
 * admin's command waiting for as long as a turn takes, while a thread that mostly sleeps gets its core at once. A stop goes
 * the same way: drain, wait, abort, end, as messages.
 *
 * A loop lets in a few connections by TCP each time it goes round, and the others queue. When a whole fleet comes at once, those
 * that are in are so served between the handshakes, and handshakes end one by one instead of all too late.
 * api/handshake_queue.c decides the order, and api/call/first_writes.h when to pause. */
#include "api/serve.h"

#include "api/agents/contact_table.h"
#include "api/auth/auth.h"
#include "api/call/first_writes.h"
#include "api/call/member_calls.h"
#include "api/checks/stored_entries.h"
#include "api/conn.h"
#include "api/handlers/news.h"
#include "api/handshake_queue.h"
#include "api/status/agent_census.h"
#include "base/cgroup.h"
#include "base/clock.h"
#include "base/fault.h"
#include "base/limits.h"
#include "base/log.h"
#include "base/task.h"
#include "grpc/h2.h"
#include "net/conn.h"
#include "net/fetch.h"
#include "net/listener.h"
#include "net/proxy_protocol.h"
#include "server/server_identity.h"

#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/resource.h>
#include <unistd.h>

enum { LOOPS_MAX = 64, LOCAL_LOOPS_MAX = 8, STOP_POLL_MS = 10, PROXY_MS = 5000, PROXIED_MAX = 256 /* of a loop */, ANONYMOUS_MIN = 64 /* of a loop */, CLOSED_AT_ONCE = 4 };
enum {
	LET_IN_A_ROUND = 4,
	BACKLOGGED_ROUNDS = 8, /* while calls wait, one round of this many starts handshakes */
	LET_IN_AT_DRAIN = 128,
	QUEUED_WHEN_FULL = 16,
	INTERACTIVE_CONNS = 8,
	SWEEP_MS = 50,
	PAUSE_MS = 5,
	RESERVE_PART = 16
};

/* One api loop and what its handshakes show. */
struct serving {
	struct api_loop api;
	const struct serve *serve;
	struct tls_context *tls; /* NULL: of the UNIX socket */
	struct shown shown;
	struct message drain, abort, leave, shrink;
	atomic_bool leaving;   /* `leave` is on its way */
	atomic_bool shrinking; /* and `shrink` */
	atomic_bool told;    /* to drain: the connections that came before are counted */
	unsigned n_proxied;  /* connections of balancers that have not said whom they are from */
	struct handshake_queue queue; /* of handovers */
	int64_t swept_ms;
	unsigned backlogged_rounds;
	uv_idle_t door;      /* active while there are any */
	uv_timer_t pause;    /* active instead of `door` while writes are behind */
};

enum network { TCP, LOCAL };

struct serve {
	struct server *server;
	struct loop *main;
	struct listener *tcp, *local;
	bool started;
	atomic_bool tcp_closed;            /* set before `drain` or `leave` is posted */
	char *tcp_address, *local_address; /* as the log shows them */
	struct serving *loops;
	struct serving *interactive; /* the last TCP loop; see divert */
	size_t n_loops;
	struct hands { /* those of them that a network's connections are dealt to, in turn */
		struct serving *first;
		size_t n, next;
	} hands[2];
	int port;
};

/* A descriptor on its way. */
struct handover {
	struct message message;
	struct serving *to;
	struct waiting_socket waiting;
	bool is_past_proxy_header; /* what follows is the client's, and must not be taken for another header */
};

/* --- accepting: on main, then on the api loop --- */

static size_t count(atomic_size_t *connections)
{
	return atomic_load_explicit(connections, memory_order_relaxed);
}

static size_t count_queued(const struct serve *serve)
{
	size_t n = 0;

	for (size_t i = 0; i < serve->n_loops; i++)
		n += count(&serve->loops[i].api.n_queued);
	return n;
}

static size_t count_established(const struct serve *serve)
{
	size_t n = 0;

	for (size_t i = 0; i < serve->hands[TCP].n; i++)
		n += count(&serve->loops[i].api.n_conns);
	return n;
}

static size_t count_sockets(const struct serve *serve)
{
	return count_established(serve) + count_queued(serve);
}

static bool is_full(const struct serve *serve)
{
	return count_sockets(serve) >= conn_share_max(SHARE_API);
}

/* Waiting sockets are no reason for an eviction, because keep_reserve closes those at less cost. */
static void let_in(const struct handover *handover)
{
	struct serving *serving = handover->to;

	if (serving->tls != NULL && serving != serving->serve->interactive &&
	    count_established(serving->serve) >= conn_share_max(SHARE_API) &&
	    !api_conn_evict_one(&serving->api, &handover->waiting.socket.from)) {
		quota_refused(QUOTA_KNOWN, QUOTA_CONNECTIONS, "");
		close(handover->waiting.socket.fd);
	} else {
		api_conn_accept(&serving->api, &handover->waiting.socket);
	}
}

static bool is_proxy(const struct config *config, const struct ip_port *from)
{
	for (size_t i = 0; i < config->n_proxies; i++)
		if (subnet_has(&config->proxies[i], from))
			return true;
	return false;
}

/* A balancer first says whom the connection is from. */
static void let_in_proxied(void *arg)
{
	struct handover *handover = arg;
	struct err err = { 0 };

	if (proxy_protocol_read(handover->waiting.socket.fd, clock_mono_ms() + PROXY_MS, &handover->waiting.socket.from,
				&err) != CODE_OK) {
		log_debug("Connection closed", KV("subsystem_name", "endpoints"), KV("error", err.text));
		close(handover->waiting.socket.fd);
	} else if (handover->to->serve->tcp_closed) { /* during the wait; nothing would close a new connection */
		close(handover->waiting.socket.fd);
	} else {
		let_in(handover);
	}
	handover->to->n_proxied--;
	free(handover);
}

static void take_over(struct handover *handover)
{
	struct api_loop *api = &handover->to->api;

	if (handover->to->tls == NULL || handover->is_past_proxy_header ||
	    !is_proxy(api->server->config, &handover->waiting.socket.from)) {
		let_in(handover);
	} else if (handover->to->n_proxied < PROXIED_MAX &&
		   task_spawn(api->loop, "proxy-header", let_in_proxied, handover) != NULL) {
		handover->to->n_proxied++; /* balancers say it at once: others of their network may not take all tasks */
		return;
	} else {
		quota_refused(QUOTA_ANONYMOUS, QUOTA_CONNECTIONS, "a load balancer");
		close(handover->waiting.socket.fd);
	}
	free(handover);
}

static void extend(int64_t *until_ms, int64_t to_ms)
{
	if (*until_ms < to_ms)
		*until_ms = to_ms;
}

static struct handover *dequeued(struct waiting_socket *waiting)
{
	struct handover *handover = LIST_ITEM(waiting, struct handover, waiting);

	atomic_fetch_sub_explicit(&handover->to->api.n_queued, 1, memory_order_relaxed);
	return handover;
}

static void drop(struct waiting_socket *waiting)
{
	close(waiting->socket.fd);
	free(dequeued(waiting));
}

static void deliver_diverted(struct message *message)
{
	struct handover *handover = (struct handover *)message;

	if (handover->to->serve->tcp_closed)
		drop(&handover->waiting);
	else
		take_over(dequeued(&handover->waiting));
}

/* Passes a connection of the CLI to a loop that serves no fleet, because a busy thread waits long for a core. Anybody
 * can claim to be the CLI, so that loop takes only a few connections. Callable on any thread. */
static bool divert(const struct serve *serve, const struct api_socket *socket, bool is_past_proxy_header)
{
	struct api_loop *api = &serve->interactive->api;
	struct handover *handover;

	if (serve->tcp_closed || count(&api->n_conns) + count(&api->n_queued) >= INTERACTIVE_CONNS ||
	    !handshake_claims_interactive(socket->fd))
		return false;
	atomic_fetch_add_explicit(&api->n_queued, 1, memory_order_relaxed);
	handover = xcalloc(1, sizeof *handover);
	handover->message.deliver = deliver_diverted;
	handover->to = serve->interactive;
	handover->is_past_proxy_header = is_past_proxy_header;
	handover->waiting.socket = *socket;
	handover->waiting.socket.tls = handover->to->tls;
	handover->waiting.socket.divert = NULL;
	loop_post(api->loop, &handover->message);
	return true;
}

/* Behind a proxy, the ClientHello can arrive at any time after the connection. Until then, the client is an anonymous
 * connection of a fleet's loop, with all the limits of one. */
static bool divert_late(struct api_loop *api, const struct api_socket *socket)
{
	return divert(LIST_ITEM(api, struct serving, api)->serve, socket, true);
}

/* Waiting sockets must not take the last descriptors. New clients would then wait in the kernel's backlog, which is
 * served in order of arrival, and an administrator would wait behind the whole fleet. If established connections hold
 * the descriptors instead, the queue stays short (is_behind), and let_in evicts one of them.
 * Returns false if it must continue in the next round. */
static bool keep_reserve(struct serving *serving, int64_t now)
{
	const struct serve *serve = serving->serve;
	size_t max = conn_share_max(SHARE_API), reserve = max / RESERVE_PART;
	bool was_full = is_full(serve);
	char name[IP_PORT_TEXT];

	for (int n = 0; count_sockets(serve) > max - reserve; n++) {
		bool even_if_new = was_full && count_queued(serve) > reserve + QUEUED_WHEN_FULL;
		struct waiting_socket *waiting;

		if (n == HANDSHAKE_DROPS_MAX)
			return false;
		waiting = handshake_queue_shed(&serving->queue, even_if_new, now);
		if (waiting == NULL)
			break;
		quota_refused(QUOTA_ANONYMOUS, QUOTA_CONNECTIONS, ip_port_network(&waiting->socket.from, name));
		drop(waiting);
	}
	return true;
}

static void take_queued(struct serving *serving, size_t n, bool only_interactive)
{
	struct handshake_queue *queue = &serving->queue;
	int64_t now = clock_mono_ms();
	struct waiting_socket *waiting;

	if (now - serving->swept_ms >= SWEEP_MS && handshake_queue_sweep(queue, now, drop) &&
	    keep_reserve(serving, now))
		serving->swept_ms = now;
	extend(&serving->api.crowded_until_ms, now + handshake_queue_delay_ms(queue, false, now));
	extend(&serving->api.first_crowded_until_ms, now + handshake_queue_delay_ms(queue, true, now));
	while (n-- > 0 && (waiting = handshake_queue_next(queue, only_interactive, now)) != NULL) {
		struct handover *handover = dequeued(waiting);

		if (divert(serving->serve, &waiting->socket, false))
			free(handover);
		else
			take_over(handover);
	}
}

/* Before a drain. A few clients still get their handshake and a GOAWAY, as if they had come a moment earlier. The rest
 * of a long queue is served sooner by another node, and its handshakes would overload a node that is already sick. */
static void empty_queue(struct serving *serving)
{
	struct waiting_socket *waiting;

	take_queued(serving, LET_IN_AT_DRAIN, false);
	while ((waiting = handshake_queue_next(&serving->queue, false, clock_mono_ms())) != NULL)
		drop(waiting);
}

static void on_pause_over(uv_timer_t *pause);

static void on_round(uv_idle_t *door)
{
	struct serving *serving = door->data;
	bool must_pause = first_writes_are_behind(serving->api.first_writes, clock_mono_ms());
	bool must_skip = tasks_are_backlogged() && ++serving->backlogged_rounds % BACKLOGGED_ROUNDS != 0;
	bool is_empty;

	take_queued(serving, (size_t)fault_number("serve.handshakes_in_a_round", LET_IN_A_ROUND),
		    must_pause || must_skip);
	is_empty = handshake_queue_is_empty(&serving->queue);
	if (is_empty || must_pause)
		uv_idle_stop(door);
	if (!is_empty && must_pause)
		uv_timer_start(&serving->pause, on_pause_over, PAUSE_MS, 0);
}

static void on_pause_over(uv_timer_t *pause)
{
	struct serving *serving = pause->data;

	uv_idle_start(&serving->door, on_round);
}

static void deliver_handover(struct message *message)
{
	struct handover *handover = (struct handover *)message;
	struct serving *serving = handover->to;

	if (serving->tls == NULL) {
		take_over(handover);
		return;
	}
	handshake_queue_add(&serving->queue, &handover->waiting, clock_mono_ms());
	uv_idle_start(&serving->door, on_round);
}

/* Only the API loops can free descriptors. Until they have, the listener must not take those of other listeners. */
static bool is_behind(void *ctx)
{
	return count_queued(ctx) >= QUEUED_WHEN_FULL && is_full(ctx);
}

static void hand_over(struct serve *serve, int fd, enum network network)
{
	struct hands *hands = &serve->hands[network];
	struct handover *handover = xcalloc(1, sizeof *handover);

	handover->message.deliver = deliver_handover;
	handover->to = &hands->first[hands->next++ % (network == TCP ? hands->n - 1 : hands->n)];
	handover->waiting.socket = (struct api_socket){ .fd = fd, .tls = handover->to->tls };
	if (network == TCP) {
		ip_port_there(fd, &handover->waiting.socket.from);
		handover->waiting.socket.divert = divert_late;
		if (divert(serve, &handover->waiting.socket, false)) {
			free(handover);
			return;
		}
		atomic_fetch_add_explicit(&handover->to->api.n_queued, 1, memory_order_relaxed);
	} else {
		handover->waiting.socket.slot = conn_share_add(SHARE_ADMIN, fd);
	}
	loop_post(handover->to->api.loop, &handover->message);
}

static void accepted_tcp(void *ctx, int fd)
{
	hand_over(ctx, fd, TCP);
}

static void accepted_local(void *ctx, int fd)
{
	hand_over(ctx, fd, LOCAL);
}

static void deliver_shrink(struct message *message)
{
	struct serving *serving = LIST_ITEM(message, struct serving, shrink);

	atomic_store(&serving->shrinking, false);
	for (int n = 0; n < CLOSED_AT_ONCE && api_conn_evict_one(&serving->api, NULL); n++)
		;
}

/* Others in the process, or on the machine, have taken the descriptors that were left: quiet connections give theirs back. */
static bool make_room(void *ctx)
{
	struct serve *serve = ctx;

	for (size_t i = 0; i < serve->n_loops; i++)
		if (!atomic_exchange(&serve->loops[i].shrinking, true))
			loop_post(serve->loops[i].api.loop, &serve->loops[i].shrink);
	return true;
}

static void accept_tcp(struct serve *serve)
{
	listener_when_short(serve->tcp, make_room, serve);
	listener_hold_while(serve->tcp, is_behind);
	listener_accept(serve->tcp, accepted_tcp, serve);
}

/* --- starting --- */

static void deliver_drain(struct message *message)
{
	struct serving *serving = LIST_ITEM(message, struct serving, drain);

	empty_queue(serving);
	api_conn_drain_all(&serving->api, INT64_MAX);
	atomic_store(&serving->told, true);
}

static void deliver_leave(struct message *message)
{
	struct serving *serving = LIST_ITEM(message, struct serving, leave);

	atomic_store(&serving->leaving, false); /* before it is done: what comes later is told by the next one */
	empty_queue(serving);
	api_conn_drain_all(&serving->api, LIMIT_STOP_MS);
}

static void deliver_abort(struct message *message)
{
	struct serving *serving = LIST_ITEM(message, struct serving, abort);

	conn_pool_abort(serving->api.pool);
}

static enum code open_loop(struct serving *serving, struct server *server, enum network network, size_t number, struct err *err)
{
	const struct tls_options tls = {
		.alpn = TLS_ALPN_H2,
		.identity = shown_identity,
		.ctx = &serving->shown,
		.verify = api_conn_verify_client,
		.only_pq = server->config->require_pq_kem,
		.policy = &server->config->tls,
	};
	char name[16];

	snprintf(name, sizeof name, network == TCP ? "api/%zu" : "local/%zu", number);
	serving->drain.deliver = deliver_drain;
	serving->abort.deliver = deliver_abort;
	serving->leave.deliver = deliver_leave;
	serving->shrink.deliver = deliver_shrink;
	serving->api.server = server;
	serving->shown.slot = server->keyring;
	for (enum quota_kind kind = 0; kind < QUOTA_KINDS; kind++)
		list_init(&serving->api.quiet[kind]);
	serving->api.loop = loop_new(name);
	uv_idle_init(loop_uv(serving->api.loop), &serving->door);
	uv_timer_init(loop_uv(serving->api.loop), &serving->pause);
	serving->door.data = serving->pause.data = serving;
	serving->api.first_writes = first_writes_new();
	serving->api.pool = conn_pool_new(serving->api.loop);
	serving->api.slab = slab_new(H2_SLAB);
	serving->api.trust = trust_cache_new();
	TRY(handshake_queue_init(&serving->queue, err));
	TRY(replica_reader(server->replica, &serving->api.reader, err));
	return network == TCP ? tls_context_new(&tls, &serving->tls, err) : CODE_OK;
}

static void free_loop(struct serving *serving)
{
	loop_free(serving->api.loop); /* the last calls end here */
	handshake_queue_done(&serving->queue);
	fetcher_free(serving->api.fetcher);
	tls_context_free(serving->tls);
	conn_pool_free(serving->api.pool);
	slab_free(serving->api.slab);
	news_free(serving->api.news);
	first_writes_free(serving->api.first_writes);
	reader_close(serving->api.reader);
	trust_cache_free(serving->api.trust);
	shown_done(&serving->shown);
}

/* Each connection is a descriptor, so take the hard limit, as Go's runtime does. */
static void raise_file_limit(void)
{
	struct rlimit limit;

	if (getrlimit(RLIMIT_NOFILE, &limit) == 0)
		setrlimit(RLIMIT_NOFILE, &(struct rlimit){ limit.rlim_max, limit.rlim_max });
}

static void say_of(const struct serve *serve, enum network network, const char *msg)
{
	log_info(msg, KV("subsystem_name", "endpoints"), KV("network", network == TCP ? "tcp" : "unix"),
		 KV("address", network == TCP ? serve->tcp_address : serve->local_address));
}

static void say(const struct serve *serve, const char *msg)
{
	say_of(serve, TCP, msg);
	say_of(serve, LOCAL, msg);
}

static void *free_loops(void *arg)
{
	struct serve *serve = arg;

	for (size_t i = 0; i < serve->n_loops; i++) {
		loop_join(serve->loops[i].api.loop);
		free_loop(&serve->loops[i]);
	}
	return NULL;
}

/* We are in a task, and a loop that is freed may run a last task of its own, which is not done from within one: a
 * thread does it. */
static void serve_free(struct serve *serve)
{
	pthread_t thread;

	listener_close(serve->tcp);
	listener_close(serve->local);
	thread = xthread(free_loops, serve);
	pthread_join(thread, NULL);
	free(serve->loops);
	free(serve->tcp_address);
	free(serve->local_address);
	free(serve);
}

OWNABLE_STRUCT(serve, serve_free)

enum code serve_bind(struct server *server, struct loop *main, struct serve **out, struct err *err)
{
	OWN_STRUCT(serve) serve = xcalloc(1, sizeof *serve);

	serve->server = server;
	serve->main = main;
	TRY(listener_unix_check(server->config->socket_path, err));
	TRY(listener_tcp(main, server->config->bind_address, server->config->bind_port, &serve->tcp, err));
	serve->tcp_address = xstrdup(listener_address(serve->tcp));
	serve->port = listener_port(serve->tcp);
	if (server->config->cluster.enabled) /* the port was free: that is enough for now */
		listener_close(TAKE(serve->tcp));
	*out = TAKE(serve);
	return CODE_OK;
}

static enum code open_loops(struct serve *serve, struct err *err)
{
	size_t cores = cores_allowed(), n = MIN(cores, LOOPS_MAX), n_local = MIN(cores, LOCAL_LOOPS_MAX);
	size_t anonymous = quota_anonymous_max() / n;

	serve->loops = xcalloc(n + 1 + n_local, sizeof *serve->loops);
	serve->interactive = serve->loops + n;
	serve->hands[TCP] = (struct hands){ .first = serve->loops, .n = n + 1 };
	serve->hands[LOCAL] = (struct hands){ .first = serve->loops + n + 1, .n = n_local };
	for (enum network network = TCP; network <= LOCAL; network++) {
		struct hands *hands = &serve->hands[network];

		for (size_t i = 0; i < hands->n; i++) {
			serve->n_loops++;
			hands->first[i].serve = serve;
			hands->first[i].api.anonymous_max = anonymous > ANONYMOUS_MIN ? anonymous : ANONYMOUS_MIN;
			TRY(open_loop(&hands->first[i], serve->server, network, i, err));
		}
	}
	return CODE_OK;
}

enum code serve_start(struct serve *serve, struct err *err)
{
	raise_file_limit();
	TRY(listener_unix(serve->main, serve->server->config->socket_path, &serve->local, err));
	serve->local_address = xstrdup(listener_address(serve->local));
	TRY(open_loops(serve, err));
	agent_census_start(&serve->hands[TCP].first->api); /* it reads all agents, so not on an administrator's loop */
	broken_entries_start(&serve->hands[TCP].first->api);
	for (size_t i = 0; i < serve->n_loops; i++)
		loop_start(serve->loops[i].api.loop);
	serve->started = true;
	member_calls_serve(&serve->hands[LOCAL].first->api);
	if (serve->server->config->cluster.enabled)
		replica_serve(serve->server->replica, REPLICA_CONTACTS, contact_answer_member, NULL);
	if (serve->tcp != NULL)
		accept_tcp(serve);
	listener_when_short(serve->local, make_room, serve);
	listener_use_share(serve->local, SHARE_ADMIN);
	listener_accept(serve->local, accepted_local, serve);
	if (serve->server->config->n_proxies > 0)
		say_of(serve, TCP, "PROXY protocol enabled on TCP listener");
	if (serve->tcp != NULL)
		say_of(serve, TCP, "Starting Server APIs");
	say_of(serve, LOCAL, "Starting Server APIs");
	return CODE_OK;
}

enum code serve_tcp(struct serve *serve, bool open, struct err *err)
{
	const struct config *config = serve->server->config;

	if (open == (serve->tcp != NULL))
		return CODE_OK;
	serve->tcp_closed = !open;
	if (open) {
		TRY(listener_tcp(serve->main, config->bind_address, serve->port, &serve->tcp, err));
		accept_tcp(serve);
		say_of(serve, TCP, "Starting Server APIs");
		return CODE_OK;
	}
	say_of(serve, TCP, "Stopping Server APIs");
	listener_close(TAKE(serve->tcp));
	for (size_t i = 0; i < serve->hands[TCP].n; i++) /* the TCP loops come first */
		if (!atomic_exchange(&serve->loops[i].leaving, true))
			loop_post(serve->loops[i].api.loop, &serve->loops[i].leave);
	return CODE_OK;
}

/* --- stopping --- */

static bool is_drained(struct serve *serve, enum network network)
{
	for (size_t i = 0; i < serve->hands[network].n; i++) {
		struct serving *serving = &serve->hands[network].first[i];

		if (!atomic_load(&serving->told) || count(&serving->api.n_conns) > 0)
			return false;
	}
	return true;
}

/* Until every connection has ended, or the time is over; a line for each network. */
static void drain(struct serve *serve)
{
	int64_t give_up_ms = clock_mono_ms() + LIMIT_STOP_MS;
	bool drained[2] = { false, false };

	for (size_t i = 0; i < serve->n_loops; i++)
		loop_post(serve->loops[i].api.loop, &serve->loops[i].drain);
	for (;;) {
		for (enum network network = TCP; network <= LOCAL; network++) {
			if (drained[network] || !is_drained(serve, network))
				continue;
			drained[network] = true;
			say_of(serve, network, "Graceful stop successful");
		}
		if ((drained[TCP] && drained[LOCAL]) || clock_mono_ms() >= give_up_ms ||
		    task_sleep(STOP_POLL_MS) != CODE_OK)
			break;
	}
	for (enum network network = TCP; network <= LOCAL; network++)
		if (!drained[network])
			say_of(serve, network, "Graceful stop unsuccessful, forced stop after 10s");
}

static void end_loops(struct serve *serve)
{
	for (size_t i = 0; i < serve->n_loops; i++) {
		loop_post(serve->loops[i].api.loop, &serve->loops[i].abort);
		loop_stop(serve->loops[i].api.loop);
	}
}

void serve_stop(struct serve *serve)
{
	if (serve == NULL)
		return;
	if (!serve->started) {
		serve_free(serve);
		return;
	}
	say(serve, "Stopping Server APIs");
	say(serve, "Attempting graceful stop");
	listener_close(TAKE(serve->tcp));
	listener_close(TAKE(serve->local));
	serve->tcp_closed = true;
	drain(serve);
	member_calls_unserve();
	end_loops(serve);
	say(serve, "Server APIs have stopped");
	serve_free(serve);
}
