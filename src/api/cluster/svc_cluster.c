/* SPDX-License-Identifier: Apache-2.0 */
/* Cluster: join tokens, removal, leadership (peers.md "Commands", "Metadata"). Any
 * member answers for the whole cluster. */
#include "api/auth/auth.h"
#include "api/call/author.h"
#include "api/handlers/svc.h"
#include "api/status/cluster_status.h"
#include "api/status/strays.h"
#include "authority/rotation/rotate.h"
#include "availability/availability.h"
#include "base/clock.h"
#include "base/cond.h"
#include "base/fault.h"
#include "base/rand.h"
#include "base/reason.h"
#include "base/task.h"
#include "cluster.pb-c.h"
#include "grpc/metadata.h"
#include "raft/autopilot.h"
#include "raft/departure.h"
#include "raft/leader_requests.h"
#include "server/server.h"

#include <inttypes.h>
#include <string.h>

enum {
	TOKEN_TTL_S = 600,
	TOKEN_TTL_MAX_S = 7 * 24 * 3600,
	TOKEN_USES_MAX = 100,
	PAUSE_MAX_S = 30 * 24 * 3600,
	POLL_MS = 50,
	STOP_RESERVE_MS = 5000, /* for the caller to signal this node */
	STOP_ASK_MS = 500,      /* the least time for the leader's answer */
	BARRIER_MS = 10 * 1000
};

/* --- changes --- */

/* Who orders something while nobody leads hears why that is, and what is left to him. */
static enum code explained(struct call *call, enum code rc)
{
	struct err why = { 0 };

	if (rc == CODE_OK || call->err->reason != REASON_NO_LEADER)
		return rc;
	availability_no_leader(call->server, &why);
	return err_because(call->err, rc, REASON_NO_LEADER,
			   "%s: nothing was changed; `" NAME " status` shows the remedy", why.text);
}

enum code cluster_token(struct call *call, const void *request, void *reply)
{
	const Pb__ClusterTokenRequest *in = request;
	int64_t ttl_s = in->ttl_s == 0 ? TOKEN_TTL_S : in->ttl_s;
	uint32_t uses = in->uses == 0 ? 1 : in->uses;
	enum join_role role = in->signer ? JOIN_AS_SIGNER : in->spare ? JOIN_AS_SPARE : JOIN_AS_VOTER;
	Pb__ClusterTokenAnswer *out = reply;

	if (ttl_s < 0 || ttl_s > TOKEN_TTL_MAX_S)
		return err_set(call->err, CODE_INVALID_ARGUMENT,
			       "the TTL of a cluster token must be between 1 s and %d s, not %" PRId64 " s",
			       TOKEN_TTL_MAX_S, ttl_s);
	if (uses > TOKEN_USES_MAX)
		return err_set(call->err, CODE_INVALID_ARGUMENT,
			       "a cluster token must allow between 1 and %d uses, not %" PRIu32, TOKEN_USES_MAX, uses);
	if (in->signer && in->spare)
		return err_set(call->err, CODE_INVALID_ARGUMENT,
			       "a cluster token can admit a signer or a spare, but not both");
	out->spare = in->spare;
	out->expires_at = call_now_s(call) + ttl_s;
	TRY(explained(call, replica_token(call->server->replica, ttl_s, uses, role, call_right(call),
					  cluster_deadline_ms(call), call->arena, &out->token, call->err)));
	CALL_AUDIT_ADD(call, KV_NUM("ttl", ttl_s), KV_NUM("uses", (int64_t)uses));
	return CODE_OK;
}

/* Has the leader run the request, and returns this node's view afterwards. The history has no values for members, so
 * `command` serves as the note if the caller gave none. */
static enum code change_members(struct call *call, struct cluster_request *request, const char *command,
				struct replica_cluster *after)
{
	Pb__Author *author;
	enum code rc;

	if (request->name[0] == '\0')
		return err_set(call->err, CODE_INVALID_ARGUMENT, "a member name is required");
	TRY(call_author(call, 1, &author));
	if (author != NULL && author->note[0] == '\0')
		author->note = command;
	request->author = author;
	request->right = call_right(call);
	rc = explained(call, replica_request(call->server->replica, request, cluster_deadline_ms(call), call->err));
	if (rc == CODE_OK && request->kind != REQUEST_REMOVE && !request->is_current)
		call_trailer(call, TRAILER_WARNING,
			     "the change was made, but this node lags, and may show the state before the change");
	TRY(replica_cluster(call->server->replica, call->arena, after, call->err));
	return rc;
}

/* A removed node gets no further updates, so its view may still count its own vote. */
static void describe_own_removal(const struct replica_cluster *before, Pb__ClusterRemoved *out)
{
	out->voters = before->voters - before->self->voter;
	if (before->self->health_index >= 0)
		before->membership->members[before->self->health_index].seat = SEAT_NONE;
	out->survives = membership_survives(before->membership);
}

static enum code remove_member(struct call *call, const char *name, uint64_t id, Pb__ClusterRemoved *out)
{
	struct cluster_request request = { REQUEST_REMOVE, name, .member_id = id };
	struct replica_cluster before, after = { 0 };
	enum code rc;

	TRY(replica_cluster(call->server->replica, call->arena, &before, call->err));
	out->name = name;
	out->is_self = strcmp(name, before.name) == 0;
	rc = change_members(call, &request, "", &after);
	/* Until this node has applied the removal, it would list no authorities, and none would be revoked. */
	if ((rc == CODE_OK || rc == CODE_NOT_FOUND) && !out->is_self && !request.is_current)
		return err_because(call->err, CODE_UNAVAILABLE, REASON_IN_DOUBT,
				   "'%s' is %s a member, but this node has not caught up with the leader, so no "
				   "authorities were listed or revoked; run the command again, here or on another "
				   "member",
				   name, rc == CODE_OK ? "no longer" : "not");
	for (size_t i = 0; rc == CODE_NOT_FOUND && i < after.n; i++)
		if (after.members[i].removed && strcmp(after.members[i].name, name) == 0)
			rc = CODE_OK; /* the answer to an earlier attempt may have been lost */
	TRY(rc);
	CALL_AUDIT_ADD(call, KV("member", name));
	if (out->is_self) {
		describe_own_removal(&before, out);
		out->keys_deleted = rotation_delete_keys(call->server->rotation);
		return CODE_OK;
	}
	out->voters = after.voters;
	out->survives = after.survives;
	return strays_list(call, name, &out->authorities, &out->n_authorities);
}

enum code cluster_remove(struct call *call, const void *request, void *reply)
{
	const Pb__ClusterRemoveRequest *in = request;

	return remove_member(call, in->name, in->id, reply);
}

/* A load balancer can send each call of one command to another member. */
enum code cluster_leave(struct call *call, const void *request, void *reply)
{
	const char *own = call->server->config->cluster.name, *name = ((const Pb__ClusterLeaveRequest *)request)->name;

	if (name[0] != '\0' && call->server->config->cluster.enabled && strcmp(name, own) != 0)
		return err_set(call->err, CODE_FAILED_PRECONDITION,
			       "the call has reached '%s' instead of the named member; nothing was changed. "
			       "Run the command on that member",
			       own);
	return remove_member(call, own, 0, reply);
}

static enum code change_role(struct call *call, struct cluster_request *request, const char *command,
			     Pb__ClusterMember *out)
{
	const struct replica_member *member;
	struct replica_cluster cluster;

	TRY(change_members(call, request, command, &cluster));
	CALL_AUDIT_ADD(call, KV("member", request->name));
	TRY(replica_survey(call->server->replica, cluster_deadline_ms(call), call->arena, &cluster, call->err));
	member = replica_member_named(&cluster, request->name);
	if (member == NULL && !request->is_current)
		return err_because(call->err, CODE_UNAVAILABLE, REASON_IN_DOUBT,
				   "this node has not caught up with the leader, and does not know '%s' yet",
				   request->name);
	if (member == NULL)
		return err_set(call->err, CODE_NOT_FOUND, "no member is named '%s'", request->name);
	*out = *cluster_describe_member(call, &cluster, member);
	return CODE_OK;
}

enum code cluster_promote(struct call *call, const void *request, void *reply)
{
	const Pb__ClusterPromoteRequest *in = request;

	return change_role(call, &(struct cluster_request){ REQUEST_PROMOTE, in->name }, "cluster promote", reply);
}

enum code cluster_demote(struct call *call, const void *request, void *reply)
{
	const Pb__ClusterDemoteRequest *in = request;

	return change_role(call, &(struct cluster_request){ REQUEST_DEMOTE, in->name }, "cluster demote", reply);
}

enum code cluster_replace(struct call *call, const void *request, void *reply)
{
	const Pb__ClusterReplaceRequest *in = request;
	struct cluster_request replace = { REQUEST_REPLACE, in->name, in->successor };
	Pb__ClusterReplaced *out = reply;
	struct replica_cluster cluster;

	TRY(change_members(call, &replace, "cluster replace", &cluster));
	out->name = in->name;
	out->successor = arena_strdup(call->arena, replace.chosen);
	out->voters = cluster.voters;
	out->survives = cluster.survives;
	CALL_AUDIT_ADD(call, KV("member", in->name), KV("successor", out->successor));
	return CODE_OK;
}

/* Waits until some node leads, and can say so: a round of its own has been confirmed. */
static enum code confirmed(struct call *call, struct replica_cluster *cluster)
{
	TRY(replica_barrier(call->server->replica, clock_sooner(cluster_deadline_ms(call), BARRIER_MS), call->err));
	return replica_cluster(call->server->replica, call->arena, cluster, call->err);
}

/* Another voter can win the election that a transfer starts, so the transfer may need several attempts. */
enum code cluster_transfer(struct call *call, const void *request, void *reply)
{
	const Pb__ClusterTransferRequest *in = request;
	struct cluster_request transfer = { in->step_down ? REQUEST_STEP_DOWN : REQUEST_TRANSFER,
					    in->step_down ? "" : in->name };
	int64_t begin_ms, end_ms = clock_sooner(cluster_deadline_ms(call), BARRIER_MS);
	struct replica_cluster cluster = { 0 };
	Pb__ClusterTransferred *out = reply;
	bool has_moved;

	if (in->step_down)
		TRY(confirmed(call, &cluster));
	out->term = cluster.term;
	do {
		enum code rc;

		begin_ms = clock_mono_ms();
		rc = replica_request(call->server->replica, &transfer, cluster_deadline_ms(call), call->err);
		if (rc != CODE_UNKNOWN)
			TRY(explained(call, rc));
		do /* after a step-down, this node may still follow the old leader for a moment */
			TRY(confirmed(call, &cluster));
		while (cluster.term <= out->term && clock_mono_ms() < end_ms);
		has_moved = transfer.name[0] == '\0' || strcmp(cluster.leader_name, transfer.name) == 0;
	} while (!has_moved && clock_mono_ms() < end_ms);
	if (!has_moved)
		return err_set(call->err, CODE_UNAVAILABLE, "the leader is now '%s', not '%s'", cluster.leader_name,
			       in->name);
	out->leader = cluster.leader_name;
	out->term = cluster.term;
	out->stalled_ms = clock_mono_ms() - begin_ms;
	CALL_AUDIT_ADD(call, KV("member", out->leader));
	return CODE_OK;
}

enum code cluster_pause_autopilot(struct call *call, const void *request, void *reply)
{
	const Pb__ClusterPauseAutopilotRequest *in = request;
	Pb__ClusterAutopilotPaused *out = reply;

	if (in->for_s < 0 || in->for_s > PAUSE_MAX_S)
		return err_set(call->err, CODE_INVALID_ARGUMENT,
			       "a pause must last between 1 s and 30 days, not %" PRId64
			       " s; to turn replacement off, set replace_after = \"0\"",
			       in->for_s);
	out->until = in->for_s == 0 ? 0 : call_now_s(call) + in->for_s + 1; /* rounded up */
	TRY(explained(call, autopilot_pause(call->server->replica, out->until * 1000, call_right(call),
					    cluster_deadline_ms(call), call->err)));
	CALL_AUDIT_ADD(call, KV_NUM("seconds", in->for_s));
	return CODE_OK;
}

/* Of this node alone: nobody else has its private key. */
enum code cluster_rotate_key(struct call *call, const void *request, void *reply)
{
	const Pb__ClusterRotateKeyRequest *in = request;
	Pb__ClusterKeyRotated *out = reply;
	struct replica_peer_key key;

	TRY(replica_rotate_key(call->server->replica, in->force, cluster_deadline_ms(call), &key, call->err));
	out->name = call->server->config->cluster.name;
	out->peer_key = cluster_pin_text(call, &key.pin);
	out->pending = arena_strdup(call->arena, key.pending);
	CALL_AUDIT_ADD(call, KV("peer_key", out->peer_key));
	return CODE_OK;
}

/* --- waiting --- */

/* What is missing, in words; NULL: nothing. */
static const char *missing(struct call *call, const Pb__ClusterWaitRequest *in, const struct replica_cluster *cluster)
{
	const char *who = "";
	uint32_t up = 0;

	if (in->leader && cluster->leader == 0)
		return arena_printf(call->arena, "'%s' has no contact with the leader", cluster->name);
	if (cluster->applied < in->revision)
		return arena_printf(call->arena, "node '%s' has not reached revision %" PRIu64 " (at %" PRIu64 ")",
				    cluster->name, in->revision, cluster->applied);
	for (size_t i = 0; i < cluster->n; i++) {
		const struct replica_member *member = &cluster->members[i];

		if (member->removed)
			continue;
		if (!member->up || !member->answered)
			who = arena_printf(call->arena, "; '%s' is not responding", member->name);
		else if (member->state != STATE_UP)
			who = arena_printf(call->arena, "; '%s' is %s", member->name,
					   cluster_state_names[member->state]);
		else if (member->role == CLUSTER_LEARNER)
			who = arena_printf(call->arena, "; '%s' is not a voter yet", member->name);
		else
			up++;
		if (in->all && member->up && (!member->answered || member->applied < in->revision))
			return arena_printf(
				call->arena, "node '%s' has not reached revision %" PRIu64 " (at %" PRIu64 ")",
				member->name, in->revision, member->answered ? member->applied : member->match);
	}
	if (up < in->members)
		return arena_printf(call->arena, "%" PRIu32 " of %" PRIu32 " members are up, according to '%s'%s", up,
				    in->members, cluster->name, who);
	return NULL;
}

/* UNAVAILABLE: something is missing. */
static enum code check_awaited(struct call *call, const Pb__ClusterWaitRequest *in, int64_t deadline_ms,
			       Pb__ClusterWaited *out)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct replica *replica = call->server->replica;
	struct replica_cluster cluster;
	int64_t reserve_ms = 0;
	const char *what;

	TRY(replica_survey(replica, deadline_ms, arena, &cluster, call->err));
	what = missing(call, in, &cluster);
	out->revision = cluster.applied;
	if (what != NULL)
		return err_set(call->err, CODE_UNAVAILABLE, "%s", what);
	/* Scripts restart a node once all members are up, and only the leader's probe reveals a hung disk in an idle
	 * cluster. Only a local caller can stop this node, so no other caller gets a reservation. */
	if (in->may_stop && call->caller->local)
		reserve_ms = fault_number("stop.reserve_ms", STOP_RESERVE_MS);
	if ((in->may_stop || (in->leader && cluster.voters > 2 && in->members >= cluster.health->n)) &&
	    departure_request(replica, false, reserve_ms, deadline_ms, call->err) != CODE_OK)
		return call->err->code = CODE_UNAVAILABLE;
	out->may_stop = in->may_stop;
	return CODE_OK;
}

enum code cluster_wait(struct call *call, const void *request, void *reply)
{
	Pb__ClusterWaitRequest in = *(const Pb__ClusterWaitRequest *)request;
	int64_t give_up_ms = cluster_deadline_ms(call);
	enum code rc;

	if (in.all && in.revision == 0) { /* as far as this node is now */
		struct replica_view view;

		replica_view(call->server->replica, &view);
		in.revision = view.applied;
	}
	while ((rc = check_awaited(call, &in, give_up_ms, reply)) == CODE_UNAVAILABLE) {
		/* The random part keeps two nodes from asking to stop in step. */
		int64_t pause_ms = POLL_MS + (in.may_stop ? (int64_t)(STOP_ASK_MS * rand_unit()) : 0);

		if (clock_mono_ms() + pause_ms + (in.may_stop ? STOP_ASK_MS : 0) >= give_up_ms)
			break;
		if (task_sleep(pause_ms) != CODE_OK)
			return err_set(call->err, CODE_CANCELLED, "context canceled");
		TRY(auth_ongoing(call));
	}
	return rc;
}
