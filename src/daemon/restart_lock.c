/* SPDX-License-Identifier: Apache-2.0 */
/* The lock is the reservation of raft/departure.h, which protects the quorum. A node that has it then asks each other
 * member for its own, so that only one member restarts at a time even if the quorum would allow more. Of two nodes that
 * do this at once, at least one sees the other's reservation, and cancels its own. */
#include "daemon/restart_lock.h"

#include "base/clock.h"
#include "base/fault.h"
#include "raft/departure.h"
#include "raft/link/link.h"

enum { LEASE_MS = 60 * 1000, ASK_MS = 3000 };

static void answer_member(void *ctx, struct link_request *request)
{
	const struct restart_lock *lock = ctx;
	uint8_t restarting = departure_now(lock->server->replica) != DEPARTURE_NONE;

	link_answer(request, CODE_OK, (struct span){ &restarting, 1 }, &(struct err){ 0 });
}

void restart_lock_serve(struct restart_lock *lock, struct server *server)
{
	lock->server = server;
	replica_serve(server->replica, REPLICA_RESTART, answer_member, lock);
}

static enum code ask_member(struct replica *replica, const struct replica_member *member, struct arena *arena,
			    struct err *err)
{
	struct span answer;
	enum code rc = replica_ask(replica, member->id, REPLICA_RESTART, (struct span){ 0 }, clock_mono_ms() + ASK_MS,
				   arena, &answer, err);

	if (rc == CODE_UNIMPLEMENTED) /* release 0.6.0 without a control socket */
		return err_set(err, rc, "%s does not support the restart lock", member->name);
	if (rc != CODE_OK)
		return err_wrap(err, CODE_UNAVAILABLE, "%s does not answer", member->name);
	if (answer.len != 1 || answer.data[0] != 0)
		return err_set(err, CODE_UNAVAILABLE, "%s is restarting", member->name);
	return CODE_OK;
}

static enum code ask_members(struct replica *replica, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct replica_cluster cluster;

	TRY(replica_cluster(replica, arena, &cluster, err));
	for (const struct replica_member *member = cluster.members; member < cluster.members + cluster.n; member++)
		if (member->up && !member->self && !member->removed)
			TRY(ask_member(replica, member, arena, err));
	return CODE_OK;
}

enum code restart_lock_take(struct restart_lock *lock, struct err *err)
{
	struct replica *replica = lock->server->replica;
	struct err refusal = { 0 };
	enum code allowed, rc;

	if (lock->server->stopping)
		return err_set(err, CODE_UNAVAILABLE, "this node is already stopping");
	allowed = departure_request(replica, true, fault_number("restart.lease_ms", LEASE_MS), clock_mono_ms() + ASK_MS,
				    &refusal);
	rc = ask_members(replica, err); /* a member that is restarting is the better explanation for a refusal */
	if (allowed != CODE_OK && rc != CODE_UNAVAILABLE)
		rc = err_set(err, CODE_UNAVAILABLE, "%s", refusal.text);
	if (rc != CODE_OK)
		departure_cancel(replica);
	return rc;
}
