/* SPDX-License-Identifier: Apache-2.0 */
/* Mutual exclusion by flags, which needs no leader: a node raises its flag, and then asks each other member for its
 * flag. Of two nodes that do this at once, at least one sees the other's flag, and lowers its own. */
#include "cmd/run/restart_lock.h"

#include "base/clock.h"
#include "base/fault.h"
#include "raft/link/link.h"

enum { LEASE_MS = 60 * 1000, ASK_MS = 3000 };

static void answer_member(void *ctx, struct link_request *request)
{
	const struct restart_lock *lock = ctx;
	uint8_t restarting = lock->server->stopping || clock_mono_ms() < lock->until_ms;
	struct err err = { 0 };

	if (!lock->available)
		err_set(&err, CODE_UNIMPLEMENTED, "this node has no control socket");
	link_answer(request, err.code, (struct span){ &restarting, 1 }, &err);
}

void restart_lock_serve(struct restart_lock *lock, struct server *server, bool available)
{
	lock->server = server;
	lock->available = available;
	replica_serve(server->replica, REPLICA_RESTART, answer_member, lock);
}

static enum code ask_member(struct replica *replica, const struct replica_member *member, struct arena *arena,
			    struct err *err)
{
	struct span answer;
	enum code rc = replica_ask(replica, member->id, REPLICA_RESTART, (struct span){ 0 }, clock_mono_ms() + ASK_MS,
				   arena, &answer, err);

	if (rc == CODE_UNIMPLEMENTED)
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
	enum code rc;

	if (lock->server->stopping)
		return err_set(err, CODE_UNAVAILABLE, "this node is already stopping");
	lock->until_ms = clock_mono_ms() + fault_number("restart.lease_ms", LEASE_MS);
	rc = ask_members(lock->server->replica, err);
	if (rc != CODE_OK)
		restart_lock_release(lock);
	return rc;
}

void restart_lock_release(struct restart_lock *lock)
{
	lock->until_ms = 0;
}
