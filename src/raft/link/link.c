/* SPDX-License-Identifier: Apache-2.0 */
/* The links of a node: the member table, who is dialled when, the interface of link.h.
 *
 * Each member that is not this node and not removed is dialled for as long as there is no connection: at once when one
 * has ended, then with growing pauses. One timer does all that depends on time. */
#include "raft/link/link_inside.h"

#include "base/arena.h"
#include "base/clock.h"
#include "base/job.h"
#include "base/pod_remedy.h"
#include "base/rand.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define PROTOCOL "cluster-peer/1"

enum { HANDSHAKE_MS = 5000, REDIAL_MAX_MS = 1000, UNKNOWN_PEER_MS = 10 * 1000, EXCLUDED_MS = 10 * 1000 };

struct links *links_ref(struct links *links)
{
	atomic_fetch_add_explicit(&links->refs, 1, memory_order_relaxed);
	return links;
}

void links_unref(struct links *links)
{
	if (atomic_fetch_sub_explicit(&links->refs, 1, memory_order_acq_rel) != 1)
		return;
	buf_done(&links->scratch);
	tls_context_free(links->client);
	tls_context_free(links->server);
	peer_key_unref(links->key);
	free(links);
}

/* --- the table --- */

struct peer *links_peer(const struct links *links, uint64_t id)
{
	LIST_FOR (item, (struct link *)&links->peers) {
		struct peer *peer = LIST_ITEM(item, struct peer, link);

		if (peer->id == id)
			return peer;
	}
	return NULL;
}

bool links_peer_has_pin(const struct peer *peer, const struct pin *pins, size_t n, bool *rotated)
{
	for (size_t i = 0; i < n; i++)
		for (size_t k = 0; k < peer->n_pins; k++)
			if (pin_equal(&pins[i], &peer->pins[k])) {
				*rotated = i > 0;
				return true;
			}
	return false;
}

/* Who shows the key itself goes before whoever has only vouched for it. */
struct peer *links_peer_by_pins(const struct links *links, const struct pin *pins, size_t n, bool *rotated)
{
	bool ignored;

	for (size_t i = 0; i < n; i++)
		LIST_FOR (item, (struct link *)&links->peers) {
			struct peer *peer = LIST_ITEM(item, struct peer, link);

			if (links_peer_has_pin(peer, &pins[i], 1, &ignored)) {
				*rotated = i > 0;
				return peer;
			}
		}
	return NULL;
}

void links_heard(struct peer *peer)
{
	peer->last_heard_ms = clock_mono_ms();
}

/* Several rejected nodes take turns, and each of them tries again every second. */
static bool was_reported(const struct links *links, const char *text)
{
	for (size_t i = 0; i < REPORTED_MAX; i++)
		if (strncmp(links->reported[i], text, LINK_WHY_MAX - 1) == 0)
			return true;
	return false;
}

void links_refused(struct links *links, struct peer *peer, bool by_us, enum link_refusal reason, const char *text)
{
	uint32_t bit = (unsigned)reason < 32 ? UINT32_C(1) << reason : 1;

	if (!by_us && reason == LINK_REFUSED_DUPLICATE)
		links->is_duplicate = true;
	if (!by_us && peer != NULL)
		peer->rejects_key = reason == LINK_REFUSED_UNKNOWN_KEY;
	if (links->closed || (peer != NULL ? (peer->told & bit) != 0 : was_reported(links, text)))
		return;
	if (peer != NULL) /* a duplicate exits, so the next one is news */
		peer->told |= by_us && reason == LINK_REFUSED_DUPLICATE ? 0 : bit;
	else
		snprintf(links->reported[links->n_reported++ % REPORTED_MAX], LINK_WHY_MAX, "%s", text);
	links->events->refused(links->ctx, peer != NULL ? peer->id : 0, by_us, reason, text);
}

void links_report_excluded(struct peer *peer)
{
	char cause[LINK_WHY_MAX];

	snprintf(cause, sizeof cause, "the cluster was recovered without that node (%s), but it still runs",
		 peer->row_address);
	if (peer->excluded_ms == 0)
		job_report(PROBLEM_FORMER_MEMBER_RUNNING, peer->name, CODE_FAILED_PRECONDITION, cause);
	peer->excluded_ms = clock_mono_ms();
}

/* A former member that runs dials every second. */
static void expire_excluded(struct peer *peer, int64_t now_ms)
{
	if (peer->excluded_ms == 0 || now_ms - peer->excluded_ms < EXCLUDED_MS)
		return;
	peer->excluded_ms = 0;
	job_forget(PROBLEM_FORMER_MEMBER_RUNNING, peer->name);
}

bool links_is_self(const struct peer *peer)
{
	const struct links *links = peer->links;

	return links->self.set && peer->node_id[0] != '\0' && strcmp(peer->node_id, links->self.node_id) == 0;
}

/* Closes all wires of the peer except `in` and `out`. */
static void end_others(struct peer *peer, const char *why)
{
	clones_forget(peer);
	LIST_FOR_SAFE (item, &peer->links->wires) {
		struct wire *wire = LIST_ITEM(item, struct wire, link);

		if (wire->peer == peer && wire != peer->in && wire != peer->out)
			wire_end(wire, LINK_DOWN_CLOSED, true, why);
	}
}

/* The owner's own doing: he is told that they are down, but no redial means anything. */
static void cut(struct peer *peer, bool in_too, const char *why)
{
	enum link_refusal reason = peer->removed ? LINK_REFUSED_REMOVED : LINK_REFUSED_OTHER;

	if (peer->out != NULL && in_too)
		wire_hang_up(peer->out, reason, why);
	else if (peer->out != NULL)
		wire_end(peer->out, LINK_DOWN_CLOSED, true, why);
	if (in_too && peer->in != NULL)
		wire_hang_up(peer->in, reason, why);
	if (in_too)
		end_others(peer, why);
	peer->bereft = false;
	peer->backoff_ms = 0;
	peer->next_dial_ms = 0;
}

/* A member that has come back elsewhere cannot change its row before the leader has reached it (V19). */
void links_moved(struct peer *peer, const char *address)
{
	if (address[0] == '\0' || strcmp(peer->address, address) == 0)
		return;
	snprintf(peer->address, sizeof peer->address, "%s", address);
	cut(peer, false, "its address has changed");
	links_want_flush(peer->links);
}

void link_moved(struct links *links, const char *node_id, const char *address)
{
	LIST_FOR (item, &links->peers) {
		struct peer *peer = LIST_ITEM(item, struct peer, link);

		if (!peer->removed && strcmp(peer->node_id, node_id) == 0 && (peer->out == NULL || peer->out->state != WIRE_UP))
			links_moved(peer, address);
	}
}

/* A node that catches up applies old rows. A connection proves where the member is now. */
static void take_address(struct peer *peer, const char *address)
{
	bool is_connected = peer->in != NULL || (peer->out != NULL && peer->out->state == WIRE_UP);

	if (strcmp(peer->row_address, address) == 0)
		return;
	snprintf(peer->row_address, sizeof peer->row_address, "%s", address);
	if (!is_connected)
		links_moved(peer, address);
}

static void update_peer(struct peer *peer, const struct link_member *row)
{
	struct wire *out = peer->out, *in = peer->in;
	bool ignored;

	snprintf(peer->name, sizeof peer->name, "%s", row->name != NULL ? row->name : "");
	snprintf(peer->node_id, sizeof peer->node_id, "%s", row->node_id != NULL ? row->node_id : "");
	memcpy(peer->pins, row->pins, sizeof peer->pins);
	peer->n_pins = row->n_pins;
	peer->keep = true;
	clones_take_row(peer, row);
	if (row->removed && !peer->removed) {
		char why[200];

		peer->removed = true;
		snprintf(why, sizeof why, "'%s' was removed from the cluster: %s", peer->name,
			 pod_remedy(REMEDY_REJOIN, "to add it again, rejoin it with an empty data directory"));
		peer->told |= UINT32_C(1) << LINK_REFUSED_REMOVED; /* the owner knows */
		cut(peer, true, why);
	}
	peer->removed = row->removed;
	peer->signer = row->signer;
	take_address(peer, row->address != NULL ? row->address : "");
	/* a pin that is gone does not speak for it any more */
	if (out != NULL && out->state == WIRE_UP && !links_peer_has_pin(peer, out->pins, out->n_pins, &ignored))
		wire_end(out, LINK_DOWN_CLOSED, true, "its key has changed");
	if (in != NULL && in->state == WIRE_UP && !links_peer_has_pin(peer, in->pins, in->n_pins, &ignored))
		wire_end(in, LINK_DOWN_CLOSED, true, "its key has changed");
}

void link_set_members(struct links *links, const struct link_member *members, size_t n)
{
	LIST_FOR (item, &links->peers)
		LIST_ITEM(item, struct peer, link)->keep = false;
	for (size_t i = 0; i < n; i++) {
		struct peer *peer = links_peer(links, members[i].id);

		assert(members[i].id != 0 && members[i].n_pins <= 2);
		if (peer == NULL) {
			peer = xcalloc(1, sizeof *peer);
			peer->links = links;
			peer->id = members[i].id;
			peer->down_since_ms = clock_mono_ms();
			snprintf(peer->address, sizeof peer->address, "%s",
				 members[i].address != NULL ? members[i].address : "");
			list_push(&links->peers, &peer->link);
		}
		update_peer(peer, &members[i]);
	}
	LIST_FOR_SAFE (item, &links->peers) {
		struct peer *peer = LIST_ITEM(item, struct peer, link);

		if (peer->keep)
			continue;
		cut(peer, true, "it is no longer a member");
		expire_excluded(peer, INT64_MAX);
		list_remove(&peer->link);
		list_push(&links->gone, &peer->link);
	}
	links_want_flush(links); /* dials who is new */
}

void link_set_self(struct links *links, const struct link_self *self)
{
	struct own *own = &links->self;
	bool other = own->set && (strcmp(own->cluster_id, self->cluster_id) != 0 || own->epoch != self->epoch ||
				  strcmp(own->node_id, self->node_id) != 0 || strcmp(own->name, self->name) != 0);

	shake_own(own, self);
	links_want_flush(links);
	if (!other)
		return;
	LIST_FOR (item, &links->peers) {
		struct peer *peer = LIST_ITEM(item, struct peer, link);

		if (peer->in != NULL)
			wire_end(peer->in, LINK_DOWN_CLOSED, true, "this node's cluster or epoch has changed");
		end_others(peer, "this node's cluster or epoch has changed");
		cut(peer, false, "this node's cluster or epoch has changed");
	}
}

void link_set_key(struct links *links, struct peer_key *key)
{
	peer_key_ref(key);
	peer_key_unref(links->key);
	links->key = key;
}

/* --- time --- */

bool links_is_cut(const struct peer *peer, bool has_dialed)
{
	const struct links *links = peer->links;

	return !links->closed && links->events->is_cut != NULL && !links_is_self(peer) &&
	       links->events->is_cut(links->ctx, peer->id, has_dialed);
}

static void close_if_cut(struct peer *peer)
{
	if (!links_is_cut(peer, false))
		return;
	if (peer->in != NULL)
		wire_end(peer->in, LINK_DOWN_CLOSED, false, LINK_IS_CUT);
	end_others(peer, LINK_IS_CUT);
	cut(peer, false, LINK_IS_CUT);
}

static void dial(struct peer *peer)
{
	struct wire *wire = wire_new(peer->links, LINK_KIND_MEMBER, true);

	wire->peer = peer;
	peer->out = wire;
	wire_dial(wire, peer->address, peer->links->handshake_ms);
}

void links_dial(struct links *links)
{
	int64_t now = clock_mono_ms();

	if (!links->self.set || links->closed || links->is_duplicate)
		return;
	LIST_FOR (item, &links->peers) {
		struct peer *peer = LIST_ITEM(item, struct peer, link);

		if (links_is_self(peer))
			clones_check_self(peer);
		else if (peer->out == NULL && !peer->removed && peer->next_dial_ms <= now && peer->address[0] != '\0' &&
			 !links_is_cut(peer, false))
			dial(peer);
	}
}

static void end_the_late(struct links *links, int64_t now)
{
	LIST_FOR_SAFE (item, &links->wires) {
		struct wire *wire = LIST_ITEM(item, struct wire, link);
		bool idle_joiner = wire->kind == LINK_KIND_JOIN && !wire->dialled && !wire->had_request;

		if (links->is_duplicate)
			wire_end(wire, LINK_DOWN_CLOSED, false, "another process is running as this member");
		wire_call_expire(wire, now);
		if (wire->state == WIRE_DIALING) /* the dial has its own deadline, and knows the cause */
			continue;
		if ((wire->state < WIRE_UP || idle_joiner) && wire->deadline_ms <= now)
			wire_end_at_limit(wire, CONN_LIMIT_REQUEST_TIME, LINK_DOWN_ENDED,
					  "timed out waiting for a response");
	}
}

/* What is due now; the timer is set for the next time. */
static void work(struct links *links)
{
	int64_t now = clock_mono_ms();

	end_the_late(links, now);
	wire_copy_tick(links, now);
	LIST_FOR (item, &links->peers) {
		close_if_cut(LIST_ITEM(item, struct peer, link));
		stall_tick(LIST_ITEM(item, struct peer, link), now);
		expire_excluded(LIST_ITEM(item, struct peer, link), now);
	}
	links_dial(links);
	clones_step(links);
	links_check_invariants(links);
}

static void on_tick(uv_timer_t *tick)
{
	work(tick->data);
}

/* --- opening and closing --- */

static struct identity *identity(void *ctx)
{
	return identity_ref(peer_key_identity(((struct links *)ctx)->key));
}

static enum code make_contexts(struct links *links, struct err *err)
{
	struct tls_options options = {
		.client = true,
		.protocol = PROTOCOL,
		.only_tls13 = true,
		.mutual = true,
		.identity = identity,
		.ctx = links,
		.verify = wire_verify,
	};

	TRY(tls_context_new(&options, &links->client, err));
	options.client = false;
	return tls_context_new(&options, &links->server, err);
}

static struct links *links_new(const struct link_options *options)
{
	struct links *links = xcalloc(1, sizeof *links);
	struct link *const lists[] = { &links->peers,     &links->gone,   &links->wires,   &links->graves,
				       &links->flushing,  &links->failed, &links->notices, &links->copies,
				       &links->receivers, &links->streams };

	for (size_t i = 0; i < sizeof lists / sizeof lists[0]; i++)
		list_init(lists[i]);
	links->refs = 1;
	links->loop = options->loop;
	links->events = options->events;
	links->ctx = options->ctx;
	links->handshake_ms = options->handshake_ms != 0 ? options->handshake_ms : HANDSHAKE_MS;
	links->redial_max_ms = options->redial_max_ms != 0 ? options->redial_max_ms : REDIAL_MAX_MS;
	links->key = peer_key_ref(options->key);
	links->next_id = rand_u64() >> 16; /* an answer to a former process' request fits nowhere */
	return links;
}

enum code link_open(const struct link_options *options, struct links **out, struct err *err)
{
	struct links *links = links_new(options);
	enum code rc = make_contexts(links, err);

	if (rc != CODE_OK) {
		links_unref(links);
		return rc;
	}
	uv_timer_init(loop_uv(links->loop), &links->tick);
	links->tick.data = links;
	uv_timer_start(&links->tick, on_tick, 0, TICK_MS);
	links_ref(links); /* the timer's */
	*out = links;
	return CODE_OK;
}

static void accepted(void *ctx, int fd)
{
	wire_accept(ctx, fd);
}

enum code link_listen(struct links *links, const char *address, int port, struct err *err)
{
	TRY(listener_tcp(links->loop, address, port, &links->listener, err));
	listener_accept(links->listener, accepted, links);
	return CODE_OK;
}

static void tick_closed(uv_handle_t *handle)
{
	links_unref(handle->data);
}

void link_close(struct links *links)
{
	if (links == NULL || links->closed)
		return;
	links->closed = true;
	listener_close(TAKE(links->listener));
	wire_copy_close(links);
	while (!list_empty(&links->wires))
		wire_end(LIST_ITEM(links->wires.next, struct wire, link), LINK_DOWN_CLOSED, false,
			 "this node is stopping");
	while (!list_empty(&links->peers)) {
		struct link *item = links->peers.next;

		clones_forget(LIST_ITEM(item, struct peer, link));
		list_remove(item);
		list_push(&links->gone, item);
	}
	stream_close_all(&links->streams);
	wire_call_tell_failed(links); /* those who wait may end with their loops right after */
	links_want_flush(links);      /* frees what is left */
	uv_close((uv_handle_t *)&links->tick, tick_closed);
	links_unref(links);
}

/* --- messages and status --- */

bool link_send(struct links *links, uint64_t member, const void *message, size_t len, bool bulky)
{
	struct peer *peer = links_peer(links, member);
	struct wire *wire = peer != NULL ? peer->out : NULL;
	size_t queued, size = LINK_FRAME_HEADER + len;

	if (wire == NULL || wire->state != WIRE_UP)
		return false;
	queued = wire->raft.len - wire->raft_at;
	if (queued > 0 && queued + size > (bulky ? LINK_AHEAD : LINK_QUEUE)) {
		wire->wants_room = true;
		return false;
	}
	link_frame_put(&wire->raft, LINK_FRAME_RAFT, message, len);
	wire_want_flush(wire);
	return true;
}

size_t link_queued(const struct links *links, uint64_t member)
{
	const struct peer *peer = links_peer(links, member);

	return peer == NULL || peer->out == NULL ? 0 : peer->out->raft.len - peer->out->raft_at;
}

struct tcp_packets link_packets(const struct links *links, uint64_t member)
{
	const struct peer *peer = links_peer(links, member);
	struct tcp_packets sum = { 0 };

	if (peer != NULL && peer->out != NULL)
		stream_add_packets(peer->out->stream, &sum);
	if (peer != NULL && peer->in != NULL)
		stream_add_packets(peer->in->stream, &sum);
	return sum;
}

const char *link_unknown_peer(const struct links *links)
{
	return clock_mono_ms() - links->unknown_peer_ms < UNKNOWN_PEER_MS ? links->unknown_peer : "";
}

bool link_status(const struct links *links, uint64_t member, struct link_status *out)
{
	const struct peer *peer = links_peer(links, member);

	if (peer == NULL)
		return false;
	*out = (struct link_status){
		.member = member,
		.epoch = peer->epoch,
		.up = peer->out != NULL && peer->out->state == WIRE_UP,
		.opening = peer->out != NULL && (peer->out->state == WIRE_WORDS || peer->out->state == WIRE_HELD),
		.heard = peer->in != NULL,
		.last_heard_ms = peer->last_heard_ms,
		.down_since_ms = peer->down_since_ms,
		.unanswered_ms = stall_unanswered_ms(peer, clock_mono_ms()),
		.replaced = peer->replaced,
		.queued = link_queued(links, member),
		.refused = peer->refused,
		.rejects_key = peer->rejects_key,
	};
	snprintf(out->why, sizeof out->why, "%s",
		 out->up                ? ""
		 : peer->why[0] != '\0' ? peer->why
					: "not connected yet");
	return true;
}
