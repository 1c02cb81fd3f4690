/* SPDX-License-Identifier: Apache-2.0 */
/* Leadership transfer: chooses the successor and has the core hand over (consensus.md "Leadership transfer"). */
#include "raft/leader_transfer.h"

#include "raft/member_changes.h"
#include "raft/member_table.h"
#include "raft/peers.h"
#include "raft/raft_call.h"

#include <stdlib.h>

enum { POLL_MS = 10 };

struct transfer {
	struct core_transfer core;
	struct raft_result result;
};

static void transferred(struct core_transfer *core, enum code code, const char *why)
{
	raft_call_set_result(&LIST_ITEM(core, struct transfer, core)->result, code, why);
}

/* 0: no other voter is connected. */
static uint64_t best_successor(struct replica *r, const struct core_status *status)
{
	const struct core_peer_status *best = NULL;

	for (const struct core_peer_status *peer = status->peers; peer < status->peers + status->n_peers; peer++) {
		const Pb__Member *member = member_table_get(r, peer->id);

		if (member != NULL && !member_should_vote(member))
			continue; /* it is about to lose its vote */
		if (conf_is_voter(&status->conf, peer->id) && peers_is_up(r, peer->id, NULL) &&
		    (best == NULL || peer->match > best->match))
			best = peer;
	}
	return best == NULL ? 0 : best->id;
}

static bool may_become_successor(struct replica *r, const Pb__Member *member)
{
	return member_should_vote(member) && peers_may_return(r, member->id);
}

/* *temporary: the error may go away soon. */
static enum code choose_successor(struct replica *r, const char *name, uint64_t *to, bool *temporary, struct err *err)
{
	const Pb__Member *member = name[0] == '\0' ? NULL : member_table_find(r, name);
	struct core_status status;

	*temporary = false;
	if (r->role.role != CORE_LEADER)
		return err_set(err, CODE_UNAVAILABLE, "this node is not the leader");
	if (name[0] != '\0' && member == NULL)
		return err_set(err, CODE_NOT_FOUND, "no member is named '%s'", name);
	core_status(r->core, &status);
	*to = member == NULL ? best_successor(r, &status) : member->id;
	if (*to == 0) {
		for (size_t i = 0; i < r->members->n; i++)
			*temporary |= r->members->rows[i]->id != r->id && may_become_successor(r, r->members->rows[i]);
		return err_set(err, CODE_FAILED_PRECONDITION, "no other voter is reachable");
	}
	if (!conf_is_voter(&status.conf, *to)) {
		*temporary = member != NULL && may_become_successor(r, member); /* it may have just joined */
		return err_set(err, CODE_FAILED_PRECONDITION, "'%s' is not a voter", name);
	}
	return CODE_OK;
}

enum code leader_transfer(struct replica *r, const char *name, int64_t deadline_ms, struct err *err)
{
	int64_t until_ms = member_changes_patience_ms(deadline_ms);
	struct transfer *transfer;
	bool temporary;
	uint64_t to = 0;
	enum code rc;

	while ((rc = choose_successor(r, name, &to, &temporary, err)) != CODE_OK && temporary &&
	       clock_mono_ms() < until_ms)
		TRY(raft_loop_sleep(POLL_MS, err));
	if (rc != CODE_OK || to == r->id)
		return rc;
	transfer = xcalloc(1, sizeof *transfer);
	transfer->core = (struct core_transfer){ .id = to, .done = transferred };
	raft_loop_tick(r);
	rc = core_transfer(r->core, &transfer->core, err);
	if (rc == CODE_OK)
		rc = raft_call_await_core(r, &transfer->result, err);
	free(transfer);
	return rc;
}

void leader_transfer_before_stop(void *replica)
{
	struct replica *r = replica;
	struct core_status status;
	struct err err = { 0 };

	if (r->core == NULL || r->role.role != CORE_LEADER)
		return;
	core_status(r->core, &status);
	if (conf_voters(&status.conf) > 1 && leader_transfer(r, "", 0, &err) != CODE_OK)
		log_info("Failed to transfer leadership before exiting", KV("subsystem_name", "raft"),
			 KV("error", err.text));
}
