/* SPDX-License-Identifier: Apache-2.0 */
/* The Raft transport: carries the core's messages over the peer links, reports link events to the other modules, and
 * holds this node's identity on the links (peer key and incarnation). Everything here runs on the Raft loop. */
#include "raft/peers.h"

#include "base/fault.h"
#include "base/file.h"
#include "base/file_later.h"
#include "base/pod_remedy.h"
#include "base/rand.h"
#include "raft/admission.h"
#include "raft/batches.h"
#include "raft/departure.h"
#include "raft/isolation.h"
#include "raft/log/member_starts.h"
#include "raft/member_reports.h"
#include "raft/member_table.h"
#include "raft/node.h"
#include "raft/peer_dispatch.h"
#include "raft/peer_policy.h"
#include "raft/snapshot_install.h"
#include "raft/status.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { RETURN_MS = 15 * 1000, UNREACHED_MS = 5 * 1000 };

struct peers {
	const char *node_dir;
	bool attended; /* replica_options.attended */
	struct peer_key *key;
	uint64_t starts; /* with `boot`, this incarnation */
	uint8_t boot[LINK_BOOT_LEN];
	struct seen *seen; /* the other members' last incarnations */
	int64_t unreached_warning_ms, denied_warning_ms;
};

void peers_init(struct replica *r, const struct replica_options *options)
{
	r->peers = arena_zalloc(r->arena, sizeof *r->peers);
	r->peers->attended = options->attended;
	if (options->data_dir != NULL)
		r->peers->node_dir = arena_printf(r->arena, "%s/node", options->data_dir);
}

/* --- the state of the links --- */

bool peers_is_up(const struct replica *r, uint64_t member, struct link_status *out)
{
	struct link_status link;

	if (r->links == NULL || !link_status(r->links, member, &link))
		link = (struct link_status){ 0 };
	if (out != NULL)
		*out = link;
	return link.up;
}

bool peers_may_return(const struct link_status *link)
{
	return link->up || (link->member != 0 &&
			    clock_mono_ms() - link->down_since_ms < fault_number("member.return_ms", RETURN_MS));
}

bool peers_reach_this_node(const struct replica *r)
{
	struct link_status link;

	for (size_t i = 0; r->links != NULL && i < r->members->n; i++)
		if (link_status(r->links, r->members->rows[i]->id, &link) && link.heard)
			return true;
	return false;
}

void peers_warn_if_unreached(struct replica *r)
{
	if (!replica_warning_is_due(&r->peers->unreached_warning_ms, UNREACHED_MS) || peers_reach_this_node(r))
		return;
	log_warn(
		"This node has joined, but no member has connected to it yet", KV("subsystem_name", "raft"),
		KV("address", r->cluster->advertise),
		KV("remedy", pod_remedy(REMEDY_NETWORK,
					"check that cluster { advertise } is correct and that the peer port is open")));
}

/* --- the core's callbacks --- */

bool peers_send(void *replica, uint64_t to, const struct peer_message *message)
{
	struct replica *r = replica;
	OWN_BUF bytes = { 0 };

	if (r->links == NULL)
		return false;
	peer_encode(message, &bytes);
	return link_send(r->links, to, bytes.data, bytes.len, message->kind == PEER_APPEND && message->append.n > 0);
}

size_t peers_queued(void *replica, uint64_t to)
{
	struct replica *r = replica;

	return r->links == NULL ? 0 : link_queued(r->links, to);
}

enum core_link peers_link_state(void *replica, uint64_t peer)
{
	struct replica *r = replica;
	struct link_status link;

	if (peers_is_up(r, peer, &link))
		return CORE_LINK_UP;
	return link.opening ? CORE_LINK_OPENING : CORE_LINK_DOWN;
}

/* --- link events --- */

static void notify_core(struct replica *r, void (*event)(struct core *core, uint64_t peer), uint64_t member)
{
	if (r->core == NULL)
		return;
	raft_loop_tick(r);
	event(r->core, member);
}

static void on_up(void *ctx, uint64_t member, uint64_t epoch __attribute__((unused)), const struct link_peer *peer)
{
	struct replica *r = ctx;

	log_info("Peer is connected", KV("subsystem_name", "raft"), KV("peer", peer->name),
		 KV("address", peer->address));
	status_invalidate(r);
	if (r->core != NULL)
		member_reports_request(r, member, false);
	notify_core(r, core_link_changed, member);
}

static void on_down(void *ctx, uint64_t member, enum link_down how __attribute__((unused)), const char *why)
{
	struct replica *r = ctx;

	log_info("Peer is disconnected", KV("subsystem_name", "raft"), KV("peer", member_table_name(r, member)),
		 KV("reason", why));
	status_invalidate(r);
	member_reports_mark_disconnected(r, member);
	member_table_notify(r);
	notify_core(r, core_link_changed, member);
}

static void on_dead(void *ctx, uint64_t member)
{
	member_reports_mark_dead(ctx, member);
	notify_core(ctx, core_leader_died, member);
}

static void on_writable(void *ctx, uint64_t member)
{
	notify_core(ctx, core_writable, member);
}

/* The node is already out of service (V1). The delay lets the calls in progress get their responses. */
static void exit_removed(void *text)
{
	if (task_sleep(REMOVED_MS) == CODE_OK) { /* otherwise the node is already stopping */
		file_await_later();
		log_fatal("This node is no longer a member; exiting", KV("error", text));
	}
	free(text);
}

/* The name has this node's epoch, so `cluster recover` on this directory overrides the mark. */
static const char *excluded_mark(const struct replica *r, struct arena *arena)
{
	return arena_printf(arena, "%s/excluded-%" PRIu64, r->peers->node_dir, r->record.epoch);
}

static const char *explain_exclusion(const char *survivor, struct arena *arena)
{
	return arena_printf(arena,
			    "the cluster was recovered on '%s' without this node, so its data is outdated: run `" NAME
			    " reset -force` here, and join again. If the recovery was a mistake, keep the data and see "
			    "docs/incidents/disaster-recovery.md#return-to-the-old-cluster",
			    survivor);
}

enum code peers_check_excluded(const struct replica *r, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *survivor;

	if (r->peers->node_dir == NULL || access(excluded_mark(r, arena), F_OK) != 0)
		return CODE_OK;
	TRY(file_read_line(excluded_mark(r, arena), arena, &survivor, err));
	return err_set(err, CODE_FAILED_PRECONDITION, "%s", explain_exclusion(survivor, arena));
}

/* Agents of SPIRE know no epoch, so only this node can keep them from the outdated state (V20). It exits, which also
 * stops its backups and its publishing of bundles. */
static void leave_excluded(struct replica *r, uint64_t survivor)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *name = member_table_name(r, survivor);

	if (!status_mark_removed(r))
		return;
	file_replace_later(excluded_mark(r, arena), (struct span){ (const uint8_t *)name, strlen(name) }, NULL,
			   LOG_ERROR, "Failed to mark the data directory as outdated");
	raft_loop_spawn(r, "removed", exit_removed, xstrdup(explain_exclusion(name, arena)));
	member_table_notify(r);
}

static void on_refused(void *ctx, uint64_t member, bool by_us, enum link_refusal reason, const char *text)
{
	struct replica *r = ctx;
	/* During a join, the members and the new node learn each other's keys at different times. */
	bool expected = reason == LINK_REFUSED_UNKNOWN_KEY && r->record.joined != JOINED_FULLY;
	bool is_clone = reason == LINK_REFUSED_ROLLED_BACK || reason == LINK_REFUSED_DUPLICATE;

	LOG_(expected ? LOG_DEBUG : LOG_WARN, by_us ? "Rejected a peer connection" : "A peer rejected this node",
	     KV("subsystem_name", "raft"), KV_NUM("member", (int64_t)member), KV("reason", link_refusal_name(reason)),
	     KV("error", text));
	if (!by_us && reason == LINK_REFUSED_EXCLUDED && !r->peers->attended) /* a pod follows its ConfigMap */
		leave_excluded(r, member);
	if (by_us || (!is_clone && reason != LINK_REFUSED_REMOVED))
		return;
	if (is_clone || r->peers->attended)
		node_retire_later(r->peers->node_dir, text);
	if (status_mark_removed(r) && departure_reason(r) == NULL)
		raft_loop_spawn(r, "removed", exit_removed, xstrdup(text));
	member_table_notify(r);
}

/* The connection stays open, because the sender may have been promoted without this node's knowledge. Every member
 * sends watermarks. */
static void drop_message(struct replica *r, uint64_t from, enum peer_kind kind)
{
	if (kind != PEER_WATERMARKS && replica_warning_is_due(&r->peers->denied_warning_ms, 0))
		log_warn("Ignored a Raft message that a signer may not send; unless that node's role has just "
			 "changed, check who has access to it",
			 KV("subsystem_name", "raft"), KV("member", member_table_name(r, from)));
}

static enum code on_raft_message(void *ctx, uint64_t from, const uint8_t *data, size_t len, struct err *err)
{
	struct replica *r = ctx;
	struct peer_message message;
	enum code rc = CODE_OK;

	if (r->core == NULL)
		return CODE_OK; /* Raft tolerates a lost message */
	TRY(peer_decode(data, len, from, r->id, &message, err));
	for (unsigned i = 0; message.kind == PEER_APPEND && i < message.append.n; i++)
		if (message.append.entries[i]->type == ENTRY_CHANGE)
			fault_at("raft.change_received");
	raft_loop_tick(r);
	if (peer_policy_check_sender(r, from, POLICY_RAFT(message.kind), NULL) != CODE_OK)
		drop_message(r, from, message.kind);
	else if (message.term > r->role.term && peer_policy_level(r, from) != PEER_TRUSTED)
		core_overtake_term(r->core, message.term); /* a former voter can have a later term */
	else
		rc = core_receive(r->core, from, &message, err);
	peer_message_done(&message);
	return rc;
}

static void on_new_incarnation(void *ctx, uint64_t member, uint64_t starts, const uint8_t boot[LINK_BOOT_LEN])
{
	seen_put(((struct replica *)ctx)->peers->seen, member, starts, boot);
}

static const struct link_events events = {
	.up = on_up,
	.down = on_down,
	.dead = on_dead,
	.refused = on_refused,
	.writable = on_writable,
	.raft = on_raft_message,
	.authorize = peer_policy_check_rpc,
	.request = peer_dispatch_request,
	.started = on_new_incarnation,
	.copy_begin = snapshot_install_receive_begin,
	.copy_judge = snapshot_install_verify,
	.copy_end = snapshot_install_receive_end,
	.is_cut = isolation_cuts,
};

enum code peers_open(struct replica *r, uint64_t starts, struct err *err)
{
	struct peers *p = r->peers;
	OWN_STRUCT(arena) arena = arena_new();
	struct link_options options = { .loop = r->loop, .events = &events, .ctx = r };

	if (r->cluster == NULL)
		return CODE_OK;
	TRY(peer_key_open(arena_printf(arena, "%s/peer.key", p->node_dir), &p->key, NULL, err));
	TRY(seen_open(arena_printf(arena, "%s/seen", p->node_dir), &p->seen, err));
	options.key = p->key;
	p->starts = starts;
	rand_bytes(p->boot, sizeof p->boot);
	TRY(link_open(&options, &r->links, err));
	return link_listen(r->links, r->cluster->bind_address, r->cluster->bind_port, err);
}

void peers_close(struct replica *r)
{
	batches_reject_forwarded(r, "this node is stopping");
	link_close(r->links); /* the callbacks that this runs still use r->links */
	r->links = NULL;
	peer_key_unref(TAKE(r->peers->key));
	seen_close(TAKE(r->peers->seen));
}

/* --- identities --- */

struct link_self peers_hello(const struct replica *r)
{
	struct link_self self = {
		.cluster_id = "",
		.trust_domain = r->trust_domain,
		.node_id = r->node_id,
		.name = r->cluster->name,
		.starts = r->peers->starts,
		.address = r->cluster->advertise,
		.api_address = r->cluster->api_advertise,
		.software = VERSION,
		.features = store_features(),
		.required = FEATURES_PREVIOUS,
		.upgrade_advice = UPGRADE_WAYS,
	};

	memcpy(self.boot, r->peers->boot, sizeof self.boot);
	return self;
}

const struct peer_key *peers_key(const struct replica *r)
{
	return r->peers->key;
}

const struct pin *peers_pin(const struct replica *r)
{
	return peer_key_pin(r->peers->key);
}

void peers_describe_self(struct replica *r, Pb__Member *out, ProtobufCBinaryData *pin)
{
	pb__member__init(out);
	*pin = (ProtobufCBinaryData){ PIN_LEN, (uint8_t *)peers_pin(r)->bytes };
	out->id = r->id;
	out->name = r->cluster->name;
	out->node_id = r->node_id;
	out->address = r->cluster->advertise;
	out->api_address = r->cluster->api_advertise;
	out->n_pins = 1;
	out->pins = pin;
	out->starts = r->peers->starts;
	out->boot = (ProtobufCBinaryData){ LINK_BOOT_LEN, r->peers->boot };
	out->software = VERSION;
	out->features = store_features();
}

enum code peers_rotate_key(struct replica *r, struct err *err)
{
	struct peers *p = r->peers;
	OWN_STRUCT(arena) arena = arena_new();
	struct peer_key *key;

	TRY(peer_key_rotate(p->key, arena_printf(arena, "%s/peer.key", p->node_dir), &key, err));
	fault_at("rotate.file");
	peer_key_unref(p->key);
	p->key = key;
	if (r->links != NULL) /* the node may have begun to stop during the write */
		link_set_key(r->links, key);
	return CODE_OK;
}

/* The latest incarnation is the one that this node has admitted, or the one in the row if that is later (V19). */
static void describe_member(const struct peers *p, const Pb__Member *row, struct link_member *out)
{
	bool seen;

	*out = (struct link_member){
		.id = row->id, .name = row->name, .node_id = row->node_id, .address = row->address
	};
	out->removed = row->removed;
	out->signer = row->signer;
	for (size_t i = 0; i < row->n_pins && out->n_pins < 2; i++)
		if (row->pins[i].len == PIN_LEN)
			memcpy(out->pins[out->n_pins++].bytes, row->pins[i].data, PIN_LEN);
	seen = seen_get(p->seen, row->id, &out->starts, out->boot);
	if (row->boot.len != LINK_BOOT_LEN)
		return;
	out->committed_starts = row->starts;
	memcpy(out->committed_boot, row->boot.data, LINK_BOOT_LEN);
	if (!seen || row->starts > out->starts) {
		out->starts = row->starts;
		memcpy(out->boot, row->boot.data, LINK_BOOT_LEN);
	}
}

void peers_set_members(struct replica *r)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct link_member *members = arena_zalloc(arena, (r->members->n + 1) * sizeof *members);
	struct link_self self = peers_hello(r);

	self.cluster_id = r->record.cluster_id;
	self.epoch = r->record.epoch;
	self.required = admission_required_features(r);
	self.upgrade_advice = admission_upgrade_advice(r, arena);
	for (size_t i = 0; i < r->members->n; i++)
		describe_member(r->peers, r->members->rows[i], &members[i]);
	link_set_self(r->links, &self);
	link_set_members(r->links, members, r->members->n);
}
