/* SPDX-License-Identifier: Apache-2.0 */
/* Cluster: join tokens, removal, leadership (peers.md "Commands", "Metadata"). Any
 * member answers for the whole cluster. */
#include "api/auth/auth.h"
#include "api/call/author.h"
#include "api/cluster/cluster_status.h"
#include "api/cluster/strays.h"
#include "api/handlers/svc.h"
#include "availability/availability.h"
#include "base/clock.h"
#include "base/cond.h"
#include "base/limits.h"
#include "base/reason.h"
#include "base/task.h"
#include "cluster.pb-c.h"
#include "raft/autopilot.h"
#include "server/server.h"

#include <inttypes.h>
#include <string.h>

enum {
	TOKEN_TTL_S = 600,
	TOKEN_TTL_MAX_S = 7 * 24 * 3600,
	TOKEN_USES_MAX = 100,
	PAUSE_MAX_S = 30 * 24 * 3600,
	POLL_MS = 50,
	LAST_TRY_MS = 500, /* a later attempt would replace the leader's reason with "deadline passed" */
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
	return err_set(call->err, rc,
		       "%s: nothing was changed; if the other voters are permanently lost, see `cluster recover`",
		       why.text);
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
	TRY(explained(call, replica_token(call->server->replica, ttl_s, uses, role, cluster_deadline_ms(call),
					  call->arena, &out->token, call->err)));
	CALL_AUDIT_ADD(call, KV_NUM("ttl", ttl_s), KV_NUM("uses", (int64_t)uses));
	return CODE_OK;
}

/* Asked again for what is done already is fine: the first answer may have been lost. */
static enum code was_removed(struct call *call, const char *name, bool *gone)
{
	struct replica_cluster cluster;

	TRY(replica_cluster(call->server->replica, call->arena, &cluster, call->err));
	*gone = false;
	for (size_t i = 0; i < cluster.n; i++) {
		if (strcmp(cluster.members[i].name, name) != 0)
			continue;
		*gone = cluster.members[i].removed;
		if (!*gone)
			break;
	}
	return CODE_OK;
}

/* Leadership moves about while this is asked for, and a voter may be too slow to take over at the first try. */
static bool try_again(struct call *call, enum code rc, int64_t end_ms)
{
	return rc == CODE_UNAVAILABLE && clock_mono_ms() + POLL_MS < end_ms && task_sleep(POLL_MS) == CODE_OK &&
	       !atomic_load(&call->server->stopping);
}

/* This node may hear of the change that it asked for a little after the leader has made it. */
static bool still_votes(struct call *call, const char *name)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct replica_cluster cluster;

	if (replica_cluster(call->server->replica, arena, &cluster, NULL) != CODE_OK)
		return false;
	for (size_t i = 0; i < cluster.n; i++)
		if (strcmp(cluster.members[i].name, name) == 0 && cluster.members[i].voter)
			return true;
	return false;
}

/* Until this node has applied the removal, it would list no authorities of the member, and none would be revoked. */
static enum code await_removal(struct call *call, const char *name)
{
	int64_t deadline_ms = clock_sooner(cluster_deadline_ms(call) - LAST_TRY_MS, BARRIER_MS);

	if (replica_barrier(call->server->replica, deadline_ms, call->err) == CODE_OK)
		return CODE_OK;
	return err_set(call->err, CODE_UNAVAILABLE,
		       "'%s' is no longer a member, but this node has not caught up with the leader; run the command "
		       "again, here or on another member",
		       name);
}

static enum code transfer(struct call *call, const char *name, Pb__ClusterTransferred *out);

/* The history has no values for members, so the name of the command serves as the note if the caller gave none. */
static enum code author_of(struct call *call, const char *command, Pb__Author **out)
{
	TRY(call_author(call, 1, out));
	if (*out != NULL && (*out)->note[0] == '\0')
		(*out)->note = command;
	return CODE_OK;
}

/* The leader refuses its own removal only after all other checks, so a removal that must fail causes no election. */
static enum code remove_once(struct call *call, const char *name)
{
	Pb__ClusterTransferred transferred = PB__CLUSTER_TRANSFERRED__INIT;
	Pb__Author *author;
	enum code rc;

	TRY(call_author(call, 1, &author));
	rc = replica_remove(call->server->replica, name, author, cluster_deadline_ms(call), call->err);
	if (rc != CODE_FAILED_PRECONDITION || strstr(call->err->text, "' is the leader") == NULL)
		return rc;
	TRY(transfer(call, "", &transferred));
	CALL_LOG(call, LOG_INFO, "Transferred leadership before removing the leader", KV("member", name),
		 KV("leader", transferred.leader));
	return replica_remove(call->server->replica, name, author, cluster_deadline_ms(call), call->err);
}

/* The other members can reject this node before their response arrives, so that rejection also means success.
 * `before`: the cluster as this node knew it, because a removed node gets no further updates. */
static enum code remove_self(struct call *call, const struct replica_cluster *before, int64_t end_ms,
			     Pb__ClusterRemoved *out)
{
	struct replica_view view;
	enum code rc;

	do {
		rc = remove_once(call, before->name);
		replica_view(call->server->replica, &view);
	} while (!view.removed && try_again(call, rc, end_ms));
	if (!view.removed)
		TRY(explained(call, rc));
	CALL_AUDIT_ADD(call, KV("member", before->name));
	out->name = before->name;
	out->voters = before->voters;
	for (size_t i = 0; i < before->n; i++)
		out->voters -= before->members[i].self && before->members[i].voter;
	out->survives = cluster_survives_without_self(call, before);
	return CODE_OK;
}

static enum code remove_member(struct call *call, const char *name, Pb__ClusterRemoved *out)
{
	int64_t end_ms = clock_mono_ms() + BARRIER_MS;
	struct replica_cluster cluster;
	bool gone = false;
	enum code rc;

	TRY(replica_cluster(call->server->replica, call->arena, &cluster, call->err));
	out->is_self = strcmp(name, cluster.name) == 0;
	if (out->is_self)
		return remove_self(call, &cluster, end_ms, out);
	do {
		rc = remove_once(call, name);
	} while (try_again(call, rc, end_ms));
	if (rc == CODE_OK || rc == CODE_NOT_FOUND)
		TRY(await_removal(call, name));
	if (rc == CODE_NOT_FOUND && was_removed(call, name, &gone) == CODE_OK && gone)
		rc = CODE_OK;
	if (rc == CODE_NOT_FOUND)
		return err_set(call->err, rc, "no member is named '%s'", name);
	TRY(explained(call, rc));
	CALL_AUDIT_ADD(call, KV("member", name));
	while (still_votes(call, name) && clock_mono_ms() < end_ms)
		TRY(task_sleep(POLL_MS));
	TRY(replica_cluster(call->server->replica, call->arena, &cluster, call->err));
	out->name = name;
	out->voters = cluster.voters;
	out->survives = cluster.survives;
	return strays_list(call, name, &out->authorities, &out->n_authorities);
}

enum code cluster_remove(struct call *call, const void *request, void *reply)
{
	const Pb__ClusterRemoveRequest *in = request;

	if (in->name[0] == '\0')
		return err_set(call->err, CODE_INVALID_ARGUMENT, "a member name is required");
	return remove_member(call, in->name, reply);
}

/* The member's new line, once this node sees it so, too. */
static enum code describe_role(struct call *call, const char *name, bool voter, int64_t end_ms, Pb__ClusterMember *out)
{
	struct replica_cluster cluster;
	bool last;

	do {
		last = clock_mono_ms() >= end_ms;
		TRY(cluster_survey(call, &cluster));
		for (size_t i = 0; i < cluster.n; i++) {
			const struct replica_member *member = &cluster.members[i];

			if (member->removed || strcmp(member->name, name) != 0 ||
			    ((member->voter != voter || member->signer == voter || member->spare) && !last))
				continue;
			*out = *cluster_describe_member(call, &cluster, member);
			return CODE_OK;
		}
		TRY(task_sleep(POLL_MS));
	} while (!last);
	return err_set(call->err, CODE_NOT_FOUND, "no member is named '%s'", name);
}

static enum code change_role(struct call *call, const char *name, bool voter, Pb__ClusterMember *out)
{
	int64_t end_ms = clock_mono_ms() + BARRIER_MS;
	int64_t retry_ms = clock_sooner(cluster_deadline_ms(call) - LAST_TRY_MS, BARRIER_MS);
	Pb__Author *author;
	enum code rc;

	if (name[0] == '\0')
		return err_set(call->err, CODE_INVALID_ARGUMENT, "a member name is required");
	TRY(author_of(call, voter ? "cluster promote" : "cluster demote", &author));
	do {
		rc = (voter ? replica_promote : replica_demote)(call->server->replica, name, author,
								cluster_deadline_ms(call), call->err);
	} while (try_again(call, rc, retry_ms));
	TRY(explained(call, rc));
	CALL_AUDIT_ADD(call, KV("member", name));
	return describe_role(call, name, voter, end_ms, out);
}

enum code cluster_promote(struct call *call, const void *request, void *reply)
{
	return change_role(call, ((const Pb__ClusterPromoteRequest *)request)->name, true, reply);
}

enum code cluster_demote(struct call *call, const void *request, void *reply)
{
	return change_role(call, ((const Pb__ClusterDemoteRequest *)request)->name, false, reply);
}

/* Waits until some node leads, and can say so: a round of its own has been confirmed. */
static enum code confirmed(struct call *call, struct replica_cluster *cluster)
{
	TRY(replica_barrier(call->server->replica, clock_sooner(cluster_deadline_ms(call), BARRIER_MS), call->err));
	return replica_cluster(call->server->replica, call->arena, cluster, call->err);
}

static enum code transfer(struct call *call, const char *name, Pb__ClusterTransferred *out)
{
	int64_t begin_ms, end_ms = clock_sooner(cluster_deadline_ms(call), BARRIER_MS);
	struct replica_cluster cluster;
	enum code rc;

	do {
		begin_ms = clock_mono_ms();
		rc = replica_transfer(call->server->replica, name[0] == '\0' ? NULL : name, end_ms, call->err);
		if (rc != CODE_OK && rc != CODE_UNKNOWN)
			continue;
		TRY(confirmed(call, &cluster));
		if (name[0] != '\0' && strcmp(cluster_leader_name(&cluster), name) != 0)
			rc = err_set(call->err, CODE_UNAVAILABLE, "the leader is now '%s', not '%s'",
				     cluster_leader_name(&cluster), name);
		else
			rc = CODE_OK;
	} while (try_again(call, rc, end_ms));
	TRY(explained(call, rc));
	out->leader = cluster_leader_name(&cluster);
	out->term = cluster.term;
	out->stalled_ms = clock_mono_ms() - begin_ms;
	return CODE_OK;
}

static enum code step_down(struct call *call, Pb__ClusterTransferred *out)
{
	int64_t begin_ms = clock_mono_ms(), end_ms = begin_ms + BARRIER_MS;
	struct replica_cluster cluster;
	enum code rc;

	TRY(confirmed(call, &cluster));
	out->term = cluster.term;
	do {
		begin_ms = clock_mono_ms();
		rc = replica_step_down(call->server->replica, end_ms, call->err);
	} while (try_again(call, rc, end_ms));
	TRY(rc);
	do /* the one before may be heard of for a moment */
		TRY(confirmed(call, &cluster));
	while (cluster.term <= out->term && clock_mono_ms() < end_ms);
	out->leader = cluster_leader_name(&cluster);
	out->term = cluster.term;
	out->stalled_ms = clock_mono_ms() - begin_ms;
	return CODE_OK;
}

enum code cluster_transfer(struct call *call, const void *request, void *reply)
{
	const Pb__ClusterTransferRequest *in = request;

	TRY(in->step_down ? step_down(call, reply) : transfer(call, in->name, reply));
	CALL_AUDIT_ADD(call, KV("member", ((Pb__ClusterTransferred *)reply)->leader));
	return CODE_OK;
}

/* --- the autopilot --- */

static const struct replica_member *find_member(const struct replica_cluster *cluster, const char *name)
{
	for (size_t i = 0; i < cluster->n; i++)
		if (!cluster->members[i].removed && strcmp(cluster->members[i].name, name) == 0)
			return &cluster->members[i];
	return NULL;
}

/* The leader refuses its own replacement only after all other checks, and then transfers leadership. */
static enum code replace_once(struct call *call, const Pb__ClusterReplaceRequest *in, const char **successor)
{
	Pb__ClusterTransferred ignored = PB__CLUSTER_TRANSFERRED__INIT;
	struct replica_cluster cluster;
	Pb__Author *author;
	enum code rc;

	TRY(author_of(call, "cluster replace", &author));
	rc = autopilot_replace(call->server->replica, in->name, in->successor, author, cluster_deadline_ms(call),
			       call->arena, successor, call->err);
	if (rc != CODE_UNAVAILABLE)
		return rc;
	TRY(replica_cluster(call->server->replica, call->arena, &cluster, call->err));
	if (strcmp(cluster_leader_name(&cluster), in->name) != 0)
		return rc;
	TRY(transfer(call, "", &ignored));
	return autopilot_replace(call->server->replica, in->name, in->successor, author, cluster_deadline_ms(call),
				 call->arena, successor, call->err);
}

enum code cluster_replace(struct call *call, const void *request, void *reply)
{
	const Pb__ClusterReplaceRequest *in = request;
	int64_t end_ms = clock_mono_ms() + BARRIER_MS;
	Pb__ClusterReplaced *out = reply;
	struct replica_cluster cluster;
	enum code rc;

	if (in->name[0] == '\0')
		return err_set(call->err, CODE_INVALID_ARGUMENT, "a member name is required");
	do {
		rc = replace_once(call, in, &out->successor);
	} while (try_again(call, rc, end_ms));
	TRY(explained(call, rc));
	CALL_AUDIT_ADD(call, KV("member", in->name), KV("successor", out->successor));
	for (;;) { /* this node learns of the promotion a little after the leader */
		const struct replica_member *successor;

		TRY(replica_cluster(call->server->replica, call->arena, &cluster, call->err));
		successor = find_member(&cluster, out->successor);
		if (successor == NULL || successor->voter || clock_mono_ms() >= end_ms)
			break;
		TRY(task_sleep(POLL_MS));
	}
	out->name = in->name;
	out->voters = cluster.voters;
	out->survives = cluster.survives;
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
	TRY(explained(call, autopilot_pause(call->server->replica, out->until * 1000, cluster_deadline_ms(call),
					    call->err)));
	CALL_AUDIT_ADD(call, KV_NUM("seconds", in->for_s));
	return CODE_OK;
}

/* --- leaving --- */

/* One that is meant to vote has joined, and does not vote yet. */
static bool grows(const struct replica_cluster *cluster)
{
	for (size_t i = 0; i < cluster->n; i++)
		if (!cluster->members[i].removed && !cluster->members[i].signer && !cluster->members[i].spare &&
		    !cluster->members[i].voter)
			return true;
	return false;
}

enum code cluster_leave(struct call *call, const void *request __attribute__((unused)), void *reply)
{
	int64_t end_ms = clock_mono_ms() + BARRIER_MS;
	struct replica_view view;
	struct replica_cluster cluster;

	TRY(replica_cluster(call->server->replica, call->arena, &cluster, call->err));
	while (cluster.voters <= 2 && grows(&cluster) && clock_mono_ms() < end_ms) {
		TRY(task_sleep(POLL_MS));
		TRY(replica_cluster(call->server->replica, call->arena, &cluster, call->err));
	}
	replica_view(call->server->replica, &view);
	if (view.is_leader && cluster.voters <= 2)
		return err_set(call->err, CODE_FAILED_PRECONDITION,
			       cluster.voters == 1 ? "'%s' cannot leave: it is the only voter; to shut down "
						     "the cluster, stop this node"
						   : "'%s' cannot leave: a cluster with two voters cannot shrink "
						     "to one; add a third member first",
			       cluster.name);
	return remove_self(call, &cluster, end_ms, reply);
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
		else if (!member->voter && !member->signer && !member->spare)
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

enum code cluster_wait(struct call *call, const void *request, void *reply)
{
	Pb__ClusterWaitRequest in = *(const Pb__ClusterWaitRequest *)request;
	int64_t give_up_ms = cluster_deadline_ms(call);
	Pb__ClusterWaited *out = reply;

	if (in.all && in.revision == 0) { /* as far as this node is now */
		struct replica_view view;

		replica_view(call->server->replica, &view);
		in.revision = view.applied;
	}
	for (;;) {
		OWN_STRUCT(arena) arena = arena_new();
		struct replica_cluster cluster;
		const char *what;

		TRY(replica_survey(call->server->replica, give_up_ms, arena, &cluster, call->err));
		what = missing(call, &in, &cluster);
		out->revision = cluster.applied;
		if (what == NULL)
			return CODE_OK;
		if (clock_mono_ms() + POLL_MS >= give_up_ms)
			return err_set(call->err, CODE_UNAVAILABLE, "%s", what);
		if (task_sleep(POLL_MS) != CODE_OK)
			return err_set(call->err, CODE_CANCELLED, "context canceled");
		TRY(auth_ongoing(call));
	}
}
