/* SPDX-License-Identifier: Apache-2.0 */
/* Waits until the other members have applied an index. A ban, a taint or an activation is acknowledged only then (V6,
 * V9). One task of the Raft loop polls each member, and the member responds as soon as it has applied the index. */
#include "raft/await_members.h"

#include "base/cond.h"
#include "proto/pb.h"
#include "raft/member_reports.h"
#include "raft/member_table.h"
#include "raft/peers.h"
#include "raft/raft_call.h"

#include <stdio.h>

enum {
	SILENT_MS = 2500,   /* several reports in a row are missing */
	HOLD_MS = 1000,     /* how long a member delays its response at most */
	LAG_MS = 10 * 1000, /* a member that lags for longer is out of service */
	AGAIN_MS = 50,
	OUT_MS = 10 * 1000, /* a node closes its ports at most this long after max_staleness (V1, V3) */
	RESPONSE_MS = 200,  /* reserved before the caller's deadline, to send its response */
	RETURN_MS = 500,    /* for the tasks to end after their deadline */
};

enum code await_members_handle(struct replica *r, struct peer_rpc *rpc, struct err *err __attribute__((unused)))
{
	const Pb__HoldsRequest *in = rpc->in;
	Pb__HoldsAnswer answer = PB__HOLDS_ANSWER__INIT;

	replica_await(r, in->index, clock_sooner(rpc->request->deadline_ms - AGAIN_MS, HOLD_MS), NULL);
	pthread_mutex_lock(&r->lock);
	answer.applied = r->status.applied;
	answer.holds_ports = member_reports_own(r)->holds_ports;
	pthread_mutex_unlock(&r->lock);
	pb_encode(&answer, &rpc->response);
	return CODE_OK;
}

/* --- polling --- */

struct polled_member {
	struct poll *poll;
	uint64_t id;
	char name[LINK_NAME_MAX + 1];
	bool applied, excused; /* neither: it is still waited for */
	char why[LINK_WHY_MAX];
};

struct poll {
	struct replica *replica;
	uint64_t index;
	bool strict; /* it also waits for members that do not respond */
	int64_t began_ms, deadline_ms;
	struct polled_member members[CONF_MAX];
	unsigned n;
};

/* Whether a member that does not respond may still be serving agents. */
static bool may_hold_ports(struct replica *r, const struct link_status *link, uint64_t member)
{
	int64_t gone_ms = clock_mono_ms() - (link->last_heard_ms > 0 ? link->last_heard_ms : r->began_ms);
	const struct member_report *report = member_reports_get(r, member);

	if (!link->up && ((report != NULL && report->dead) || link->refused))
		return false;
	return gone_ms < r->cluster->max_staleness_s * 1000 + OUT_MS;
}

/* Sends one request. True: the member has applied the index, or is excused. */
static bool poll_once(struct polled_member *member)
{
	const struct poll *poll = member->poll;
	struct replica *r = poll->replica;
	const Pb__Member *row = member_table_get(r, member->id);
	const struct member_report *report = member_reports_get(r, member->id);
	OWN_STRUCT(arena) arena = arena_new();
	int64_t began_ms = clock_mono_ms();
	Pb__HoldsRequest request = PB__HOLDS_REQUEST__INIT;
	const Pb__HoldsAnswer *answer = NULL;
	struct link_status link;
	struct span response;

	if (r->links == NULL || row == NULL || row->removed)
		return member->applied = true;
	if (!poll->strict && report != NULL && report->heard_ms > 0 && began_ms - report->heard_ms > SILENT_MS)
		return member->excused = true;
	request.index = poll->index;
	if (peers_is_up(r, member->id, &link) &&
	    peer_rpc_ask(r, member->id, METHOD_HOLDS, &request, began_ms + HOLD_MS + AGAIN_MS, arena, &response,
			 NULL) == CODE_OK)
		answer = message_unpack(&pb__holds_answer__descriptor, response, arena);
	if (answer != NULL) {
		snprintf(member->why, sizeof member->why, "it is at revision %llu",
			 (unsigned long long)answer->applied);
		member->applied = answer->applied >= poll->index;
		member->excused =
			!member->applied && (!answer->holds_ports || clock_mono_ms() - poll->began_ms >= LAG_MS);
		return member->applied || member->excused;
	}
	err_shorten(member->why, sizeof member->why,
		    link.up               ? "it is not responding"
		    : link.why[0] != '\0' ? link.why
					  : "it is not connected");
	if (poll->strict)
		return member->excused = r->links != NULL && !may_hold_ports(r, &link, member->id);
	return member->excused =
		       clock_mono_ms() - (link.last_heard_ms > began_ms ? began_ms : link.last_heard_ms) >= HOLD_MS;
}

static void poll_member(void *arg)
{
	struct polled_member *member = arg;

	while (!poll_once(member))
		if (clock_mono_ms() >= member->poll->deadline_ms || task_sleep(AGAIN_MS) != CODE_OK)
			break;
	raft_call_release(member->poll);
}

static void spawn_polls(struct replica *r, void *args)
{
	struct poll *poll = args;

	for (size_t i = 0; i < r->members->n && poll->n < CONF_MAX; i++) {
		const Pb__Member *row = r->members->rows[i];
		struct polled_member *member = &poll->members[poll->n];

		if (row->removed || row->id == r->id)
			continue;
		poll->n++;
		member->poll = poll;
		member->id = row->id;
		snprintf(member->name, sizeof member->name, "%s", row->name);
		raft_call_hold(poll);
		raft_loop_spawn(r, "poll a member's revision", poll_member, member);
	}
}

/* Returns as raft_call does. *out is in the arena. */
static enum code poll_all(struct replica *r, uint64_t index, bool strict, int64_t deadline_ms, struct arena *arena,
			  struct poll **out)
{
	struct poll *poll = *out = arena_alloc(arena, sizeof *poll);

	*poll = (struct poll){ .replica = r, .index = index, .strict = strict, .began_ms = clock_mono_ms() };
	/* A request that was sent just before this deadline takes up to HOLD_MS more. */
	poll->deadline_ms = clock_sooner(deadline_ms - HOLD_MS - RESPONSE_MS, LAG_MS + HOLD_MS);
	return raft_call(r, spawn_polls, poll, sizeof *poll, poll->deadline_ms + HOLD_MS + RETURN_MS);
}

enum code replica_await_all(struct replica *r, uint64_t index, int64_t deadline_ms, struct arena *arena,
			    const char **pending, struct err *err)
{
	OWN_STRUCT(arena) scratch = arena_new();
	OWN_BUF names = { 0 };
	struct replica_member *facts;
	struct poll *poll;
	enum code rc;

	*pending = NULL;
	if (r->cluster == NULL)
		return CODE_OK; /* a single server has applied everything that it has acknowledged */
	TRY(replica_await(r, index, deadline_ms, err));
	rc = poll_all(r, index, false, deadline_ms, scratch, &poll);
	if (rc == CODE_CANCELLED)
		return err_set(err, rc, "the call was canceled");
	if (rc != CODE_OK) /* the Raft loop is too busy, so all other members count as pending */
		for (size_t i = 0, n = replica_members(r, scratch, &facts); i < n; i++)
			if (!facts[i].self)
				buf_printf(&names, "%s%s", names.len > 0 ? "," : "", facts[i].name);
	for (unsigned i = 0; i < poll->n; i++)
		if (!poll->members[i].applied)
			buf_printf(&names, "%s%s", names.len > 0 ? "," : "", poll->members[i].name);
	if (names.len > 0)
		*pending = arena_strdup(arena, buf_text(&names));
	return CODE_OK;
}

enum code replica_await_ports(struct replica *r, uint64_t index, int64_t deadline_ms, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct poll *poll;
	enum code rc;

	if (r->cluster == NULL)
		return CODE_OK;
	TRY(replica_await(r, index, deadline_ms, err));
	rc = poll_all(r, index, true, deadline_ms, arena, &poll);
	if (rc == CODE_CANCELLED)
		return err_set(err, rc, "the call was canceled");
	if (rc != CODE_OK)
		return err_set(err, CODE_UNAVAILABLE, "this node is too busy to query the other members");
	for (const struct polled_member *member = poll->members; member < poll->members + poll->n; member++)
		if (!member->applied && !member->excused)
			return err_set(err, CODE_UNAVAILABLE, "member '%s' has not applied revision %llu: %s",
				       member->name, (unsigned long long)index, member->why);
	return CODE_OK;
}
