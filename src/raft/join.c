/* SPDX-License-Identifier: Apache-2.0 */
/* Joining a cluster (availability.md V17): a member creates a cluster token, a new node presents the token, and a
 * member admits the node. Everything except replica_token runs on the Raft loop. */
#include "raft/join.h"

#include "base/host_name.h"
#include "base/reason.h"
#include "base/string_list.h"
#include "proto/pb.h"
#include "raft/autopilot.h"
#include "raft/clocks.h"
#include "raft/learned_members.h"
#include "raft/link/join_token.h"
#include "raft/member_table.h"
#include "raft/peers.h"
#include "raft/settings_reports.h"
#include "store/author.h"
#include "store/expect.h"
#include "store/shared_settings.h"

#include <stdio.h>
#include <string.h>

enum {
	CONFIRM_MS = 5 * 1000,
	KNOCK_MS = 30 * 1000,
	PATIENCE_MS = 15 * 1000,
	ATTENDED_MS = 2000, /* replaces PATIENCE_MS if the caller can get a new token at once */
	AGAIN_MS = 500,
	SILENT_MS = 2000,
	FOUNDER_MS = 10 /* between polls for the first member's row */
};

/* --- tokens --- */

enum code replica_token(struct replica *r, int64_t ttl_s, uint32_t uses, enum join_role role,
			const Pb__CallerRight *right, int64_t deadline_ms, struct arena *arena, const char **text,
			struct err *err)
{
	struct join_token token = { .cluster_id = r->record.cluster_id, .trust_domain = r->trust_domain };
	struct replica_cluster cluster;
	Pb__JoinCreate create = PB__JOIN_CREATE__INIT;
	Pb__Command command = PB__COMMAND__INIT;
	OWN_BUF out = { 0 };
	uint8_t hash[32];

	TRY(replica_check_cluster(r, err));
	for (;;) { /* the first member writes its row shortly after its start */
		TRY(replica_cluster(r, arena, &cluster, err));
		if (cluster.n > 0)
			break;
		if (clock_mono_ms() > deadline_ms)
			return err_because(err, CODE_UNAVAILABLE, REASON_NO_LEADER,
					   "no leader has initialized the member list yet");
		TRY(task_sleep(FOUNDER_MS));
	}
	for (int self = 1; self >= 0; self--) /* this node's own address first; a signer cannot admit nodes */
		for (size_t i = 0; i < cluster.n && token.n_addresses < JOIN_ADDRESSES_MAX; i++)
			if (!cluster.members[i].removed && !cluster.members[i].signer &&
			    cluster.members[i].self == (self == 1)) {
				token.addresses[token.n_addresses++] = cluster.members[i].address;
				for (size_t p = 0; p < cluster.members[i].n_pins && token.n_pins < JOIN_PINS_MAX; p++)
					token.pins[token.n_pins++] = cluster.members[i].pins[p];
			}
	token.expires_at = replica_now_ms(r) / 1000 + ttl_s;
	join_token_secret(&token);
	join_token_hash(token.secret, hash);
	create.hash = (ProtobufCBinaryData){ sizeof hash, hash };
	create.expires_at = token.expires_at;
	create.uses = uses;
	create.signer = role == JOIN_AS_SIGNER;
	create.spare = role == JOIN_AS_SPARE;
	command.kind_case = PB__COMMAND__KIND_JOIN_CREATE;
	command.join_create = &create;
	command_set_right(&command, right);
	TRY(member_table_propose(r, &command, deadline_ms, NULL, err));
	join_token_encode(&token, &out);
	*text = arena_strdup(arena, buf_text(&out));
	return CODE_OK;
}

/* --- the member that admits the node --- */

static bool has_pin(const Pb__Member *member, const struct pin *pin)
{
	for (size_t i = 0; i < member->n_pins; i++)
		if (member->pins[i].len == PIN_LEN && memcmp(member->pins[i].data, pin->bytes, PIN_LEN) == 0)
			return true;
	return false;
}

/* The node with this key has already joined with this token. */
static bool was_let_in(const struct replica *r, const Pb__Join *join, const struct pin *pin)
{
	for (size_t i = 0; i < join->n_members; i++) {
		const Pb__Member *member = member_table_get(r, join->members[i]);

		if (member != NULL && !member->removed && has_pin(member, pin))
			return true;
	}
	return false;
}

static enum code look_up(struct replica *r, const uint8_t hash[32], const struct pin *pin, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_STRUCT(view) view = NULL;
	Pb__Join *join;

	TRY(view_open(r->reader, &view, err));
	TRY(view_join(view, (struct span){ hash, 32 }, arena, &join, err));
	return join_check(join, replica_now_ms(r), join != NULL && was_let_in(r, join, pin), err);
}

/* A guessed secret costs one read and at most one ReadIndex round, and writes nothing. The applier checks again. */
static enum code check_secret(struct replica *r, const uint8_t hash[32], const struct pin *pin, struct err *err)
{
	struct err why = { 0 };

	if (look_up(r, hash, pin, &why) == CODE_OK)
		return CODE_OK;
	TRY(replica_barrier(r, clock_mono_ms() + CONFIRM_MS, err)); /* the token may be too new for this node */
	return look_up(r, hash, pin, err);
}

/* Detects a configuration file that was copied from another node. The address of a stopped member may be reused. */
static enum code check_address(struct replica *r, const Pb__Member *joining, struct arena *arena, struct err *err)
{
	struct replica_cluster cluster;

	TRY(replica_cluster(r, arena, &cluster, err));
	for (size_t i = 0; i < cluster.n; i++) {
		const struct replica_member *member = &cluster.members[i];

		if (member->up && !member->removed && strcmp(member->name, joining->name) != 0 &&
		    host_same_address(member->address, joining->address))
			return err_set(err, CODE_ALREADY_EXISTS,
				       "member '%s' is already running at %s: set `advertise` on this node to a unique "
				       "address; the cluster token has not been used",
				       member->name, member->address);
	}
	return CODE_OK;
}

/* Adds the members that could make room to the refusal of a full cluster. */
static enum code name_silent_members(struct replica *r, enum code rc, struct arena *arena, struct err *err)
{
	struct replica_member *members;
	size_t present = replica_members(r, arena, &members), n = 0;
	const char **silent = arena_alloc(arena, present * sizeof *silent);

	for (size_t i = 0; i < present; i++)
		if (clock_mono_ms() - (members[i].heard_ms != 0 ? members[i].heard_ms : r->began_ms) >= SILENT_MS)
			silent[n++] = members[i].name;
	if (rc != CODE_FAILED_PRECONDITION || present < CONF_MAX || n == 0 || err == NULL)
		return rc;
	return err_set(err, rc, "%s; these members are not responding: %s", arena_strdup(arena, err->text),
		       strings_join(arena, silent, n, ", "));
}

static enum code make_offer(struct replica *r, const uint8_t hash[32], struct peer_rpc *rpc, struct err *err)
{
	Pb__ClusterJoinAnswer answer = PB__CLUSTER_JOIN_ANSWER__INIT;
	Pb__JoinOffer offer = PB__JOIN_OFFER__INIT;
	OWN_STRUCT(view) view = NULL;
	Pb__Join *join;

	TRY(view_open(r->reader, &view, err));
	TRY(view_join(view, (struct span){ hash, 32 }, rpc->arena, &join, err));
	TRY(view_shared_settings(view, rpc->arena, &offer.settings, err));
	offer.settings = offer.settings ?: "";
	offer.member = r->cluster->name;
	offer.report = pb_bytes(settings_reports_get(r, r->id, rpc->arena));
	offer.signer = join != NULL && join->signer;
	answer.offer = &offer;
	pb_encode(&answer, &rpc->response);
	return CODE_OK;
}

enum code join_handle(struct replica *r, struct peer_rpc *rpc, struct err *err)
{
	struct arena *arena = rpc->arena;
	const Pb__ClusterJoinRequest *in =
		message_unpack(&pb__cluster_join_request__descriptor, rpc->request->body, arena);
	const struct link_peer *joining = rpc->request->joining; /* NULL: the sender is a member */
	const Pb__Member *self = member_table_get(r, r->id);
	Pb__JoinRedeem redeem = PB__JOIN_REDEEM__INIT;
	Pb__Command command = PB__COMMAND__INIT;
	Pb__ClusterJoinAnswer answer = PB__CLUSTER_JOIN_ANSWER__INIT;
	ProtobufCBinaryData pin;
	struct core_status status;
	uint8_t hash[32];
	enum code rc;

	if (r->core == NULL)
		return err_set(err, CODE_UNAVAILABLE, "this node has not started");
	if (self != NULL && self->signer) /* the new node then tries the next address in its token */
		return err_set(err, CODE_UNAVAILABLE,
			       "'%s' is a signer and cannot admit new nodes: join through a voter", r->cluster->name);
	if (joining == NULL || in == NULL || in->member == NULL || in->secret.len != JOIN_SECRET_LEN)
		return err_set(err, CODE_INVALID_ARGUMENT, "malformed join request");
	TRY(clocks_check_joiner(r, in->member->name, in->clock_ms, err));
	join_token_hash(in->secret.data, hash);
	TRY(check_secret(r, hash, &joining->pin, err));
	TRY(check_address(r, in->member, arena, err));
	if (in->wants_offer)
		return make_offer(r, hash, rpc, err);
	pin = (ProtobufCBinaryData){ PIN_LEN, (uint8_t *)joining->pin.bytes };
	in->member->n_pins = 1; /* the key from the TLS handshake replaces any key in the request */
	in->member->pins = &pin;
	redeem.hash = (ProtobufCBinaryData){ sizeof hash, hash };
	redeem.member = in->member;
	redeem.max_voters = autopilot_max_voters(r);
	command.kind_case = PB__COMMAND__KIND_JOIN_REDEEM;
	command.join_redeem = &redeem;
	command.author = (Pb__Author *)AUTHOR_CLUSTER("joined with a cluster token");
	rc = member_table_propose(r, &command, 0, &answer.id, err);
	if (rc != CODE_OK)
		return name_silent_members(r, rc, arena, err);
	member_table_reload(r);
	core_status(r->core, &status);
	answer.cluster_id = r->record.cluster_id;
	answer.epoch = r->record.epoch;
	answer.n_members = r->members->n;
	answer.members = r->members->rows;
	answer.index = r->members->index;
	answer.grows = conf_voters(&status.conf) == 1;
	pb_encode(&answer, &rpc->response);
	return CODE_OK;
}

/* --- a new node: in a task, before it has a core --- */

static enum code take_answer(struct replica *r, struct span body, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	const Pb__ClusterJoinAnswer *answer = message_unpack(&pb__cluster_join_answer__descriptor, body, arena);

	if (answer == NULL || answer->id == 0 || strlen(answer->cluster_id) >= sizeof r->record.cluster_id)
		return err_set(err, CODE_INTERNAL, "malformed response to the join request");
	r->record.id = answer->id;
	r->record.epoch = answer->epoch;
	snprintf(r->record.cluster_id, sizeof r->record.cluster_id, "%s", answer->cluster_id);
	r->record.joined = answer->grows ? JOINED_AS_SECOND_VOTER : JOINED_CATCHING_UP;
	r->id = answer->id;
	TRY(learned_members_save(r, answer, err));
	member_table_set(r, TAKE(arena), answer->members, answer->n_members);
	return CODE_OK;
}

/* Retries while no member responds, because a member may be restarting. */
static enum code knock(struct replica *r, bool attended, const struct join_token *token, struct link_stranger *stranger,
		       struct arena *arena, struct link_answer *answer, struct err *err)
{
	int64_t until_ms = clock_mono_ms() + (attended ? ATTENDED_MS : PATIENCE_MS);
	struct link_peer peer;

	for (bool first = true;; first = false) {
		enum code rc;

		stranger->deadline_ms = clock_mono_ms() + KNOCK_MS;
		rc = link_join(r->links, stranger, arena, &peer, answer, err);
		if (rc != CODE_UNAVAILABLE)
			return rc;
		TRY(join_token_check(token, r->trust_domain, clock_wall_s(),
				     err)); /* no member is there to check the expiry */
		if (clock_mono_ms() + AGAIN_MS >= until_ms)
			return err_set(err, rc,
				       "no cluster member is available: %s; check that a member is running and that "
				       "this node can reach its `advertise` address",
				       answer->text);
		if (first)
			log_warn("No cluster member is available; retrying", KV("subsystem_name", "raft"),
				 KV("error", answer->text));
		TRY(raft_loop_sleep(AGAIN_MS, err));
	}
}

static enum code consider_offer(const struct replica_options *options, struct span body, struct arena *arena,
				struct err *err)
{
	const Pb__ClusterJoinAnswer *answer = message_unpack(&pb__cluster_join_answer__descriptor, body, arena);
	const Pb__JoinOffer *offer = answer != NULL ? answer->offer : NULL;

	if (offer == NULL)
		return err_set(err, CODE_INTERNAL, "the member sent an invalid response");
	return options->accept_offer(
		options->ctx,
		&(struct join_offer){ offer->member, offer->settings, pb_span(offer->report), offer->signer }, err);
}

enum code join_cluster(struct replica *r, const struct replica_options *options, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct join_token token;
	const struct link_self self = peers_hello(r);
	struct link_stranger stranger = { .method = METHOD_JOIN, .self = &self };
	Pb__ClusterJoinRequest request = PB__CLUSTER_JOIN_REQUEST__INIT;
	Pb__Member member;
	ProtobufCBinaryData pin;
	struct link_answer answer;
	bool admitted = false;

	TRY(join_token_decode(options->join_token, arena, &token, err));
	TRY(join_token_check(&token, r->trust_domain, 0, err)); /* the members' clocks decide the expiry */
	peers_describe_self(r, &member, &pin);
	member.id = 0;
	request.secret = (ProtobufCBinaryData){ sizeof token.secret, token.secret };
	request.member = &member;
	stranger.addresses = token.addresses;
	stranger.n_addresses = token.n_addresses;
	stranger.pins = token.pins;
	stranger.n_pins = token.n_pins;
	for (request.wants_offer = options->accept_offer != NULL; !admitted; request.wants_offer = false) {
		request.clock_ms = clock_wall_ms();
		stranger.body = message_pack_arena(&request, arena);
		TRY(knock(r, options->attended, &token, &stranger, arena, &answer, err));
		admitted = !request.wants_offer;
		if (!admitted)
			TRY(consider_offer(options, answer.body, arena, err));
	}
	TRY(take_answer(r, answer.body, err));
	peers_set_members(r);
	log_info("Joined the cluster", KV("subsystem_name", "raft"), KV("cluster_id", r->record.cluster_id),
		 KV("name", r->cluster->name), KV_NUM("member", (int64_t)r->id));
	return CODE_OK;
}
