/* SPDX-License-Identifier: Apache-2.0 */
/* The reconciler: a task of the leader that makes the Raft configuration follow the table of members, one change at a
 * time. It adds a row that has no server, promotes a member that is meant to vote, demotes a signer or a spare, and
 * takes out a removed row. autopilot_policy.c describes the order of a swap. */
#include "raft/autopilot_inside.h"

#include "raft/health_monitor.h"
#include "raft/leader_transfer.h"
#include "raft/member_changes.h"
#include "raft/member_table.h"
#include "raft/peers.h"
#include "raft/raft_call.h"
#include "raft/second_voter.h"

#include <stdio.h>
#include <stdlib.h>

enum {
	CHANGE_AGAIN_MS = 200,
	REFUSED_MS = 2000, /* a refusal that lasts so long is reported */
	HAND_OVER_AGAIN_MS = 5 * 1000,
	UNREACHED_MS = 5 * 1000, /* before the first warning about the second member */
};

/* The task's own state. */
struct reconciler {
	uint64_t second_member; /* the member that it has last failed to add as the second voter */
	int64_t warning_ms;
	int64_t hand_over_ms;      /* the last attempt to give up leadership together with the vote */
	struct quorum_probe probe; /* for the next demotion */
};

/* Writes wait while the second voter is added, so an attempt begins only if the member is connected. */
static bool grow(struct replica *r, struct reconciler *state, uint64_t id)
{
	struct link_status link;
	const Pb__Member *member;
	struct err err = { 0 };

	if (r->links == NULL)
		return false;
	if (!peers_is_up(r, id, &link))
		err_set(&err, CODE_UNAVAILABLE, "%s", link.why[0] != '\0' ? link.why : "not connected yet");
	else if (second_voter_add(r, id, &err) == CODE_OK)
		return true;
	member = member_table_get(r, id); /* the table may have been read again */
	if (state->second_member != id)
		state->warning_ms = 0;
	state->second_member = id;
	if (member != NULL && replica_warning_is_due(&state->warning_ms, UNREACHED_MS))
		log_warn("Cannot add the second member yet; check that its cluster { advertise } is correct and that "
			 "its peer port is open",
			 KV("subsystem_name", "raft"), KV("member", member->name), KV("address", member->address),
			 KV("error", err.text));
	return false;
}

struct change {
	struct core_change core;
	struct raft_result result;
};

static void changed(struct core_change *core, enum code code, const char *why)
{
	raft_call_set_result(&LIST_ITEM(core, struct change, core)->result, code, why);
}

/* Makes one change of the Raft configuration, and waits until it is committed. */
static enum code change_configuration(struct replica *r, enum core_change_kind kind, const Pb__Member *member,
				      struct err *err)
{
	static const char *const verbs[] = {
		[CORE_ADD] = "added", [CORE_PROMOTE] = "promoted", [CORE_DEMOTE] = "demoted", [CORE_REMOVE] = "removed"
	};
	struct change *change = xcalloc(1, sizeof *change);
	char address[32], name[LINK_NAME_MAX + 1];
	enum code rc;

	snprintf(address, sizeof address, "%llu", (unsigned long long)member->id);
	snprintf(name, sizeof name, "%s", member->name); /* the table may be read again during the wait */
	change->core = (struct core_change){ .kind = kind, .id = member->id, .address = address, .done = changed };
	raft_loop_tick(r);
	rc = core_change(r->core, &change->core, err);
	if (rc == CODE_OK)
		rc = raft_call_await_core(r, &change->result, err);
	free(change);
	if (rc == CODE_OK)
		log_info("Cluster membership changed", KV("subsystem_name", "raft"), KV("member", name),
			 KV("change", verbs[kind]));
	else if (rc != CODE_CANCELLED)
		log_debug("Cannot change the cluster membership yet", KV("subsystem_name", "raft"), KV("member", name),
			  KV("error", err->text));
	return rc;
}

static bool change(struct replica *r, enum core_change_kind kind, const Pb__Member *member)
{
	struct err err = { 0 };

	return change_configuration(r, kind, member, &err) == CODE_OK;
}

/* --- promotion --- */

static void log_refusal(const Pb__Member *learner, const Pb__Member *blocker, const char *reason)
{
	OWN_BUF remedy = { 0 };

	if (blocker == NULL) {
		log_warn("A learner is waiting for promotion", KV("subsystem_name", "raft"),
			 KV("member", learner->name), KV("reason", reason));
		return;
	}
	buf_printf(&remedy, "start %s; if it is permanently lost, run `" NAME " cluster remove %s -revoke`",
		   blocker->name, blocker->name);
	log_warn("A learner is waiting for promotion because a voter is unreachable or cannot replicate",
		 KV("subsystem_name", "raft"), KV("member", learner->name), KV("voter", blocker->name),
		 KV("remedy", buf_text(&remedy)));
}

/* Publishes a refusal that lasts, and logs it once for each cause. */
static void note_refusal(struct replica *r, uint64_t id, const char *reason)
{
	struct autopilot_record *record = autopilot_record(r, id);
	int64_t now_ms = clock_mono_ms();
	const Pb__Member *blocker;

	if (record == NULL || r->core == NULL || r->role.role != CORE_LEADER)
		return;
	if (record->refused_since_ms == 0)
		record->refused_since_ms = now_ms;
	if (now_ms - record->refused_since_ms < REFUSED_MS)
		return;
	autopilot_set_refusal(r, id, reason);
	blocker = peers_is_up(r, id, NULL) ? autopilot_failed_voter(r) : NULL;
	if (record->refusal_logged && record->logged_blocker == (blocker == NULL ? 0 : blocker->id))
		return;
	record->refusal_logged = true;
	record->logged_blocker = blocker == NULL ? 0 : blocker->id;
	log_refusal(member_table_get(r, id), blocker, reason);
}

static void forget_refusal(struct replica *r, uint64_t id)
{
	struct autopilot_record *record = autopilot_record(r, id);

	if (record == NULL || (record->refused_since_ms == 0 && record->refusal[0] == '\0'))
		return;
	record->refused_since_ms = 0;
	record->refusal_logged = false;
	autopilot_set_refusal(r, id, "");
}

static enum code try_promote(struct replica *r, const struct conf *conf, const Pb__Member *member, struct err *err)
{
	const struct autopilot_record *record = autopilot_record(r, member->id);
	const Pb__Member *old = member_table_get(r, member->replaces);
	struct policy_cluster cluster;

	if (!peers_is_up(r, member->id, NULL))
		return err_set(err, CODE_UNAVAILABLE, "the leader cannot reach it");
	if (old != NULL && old->spare && conf_is_voter(conf, old->id))
		return err_set(err, CODE_UNAVAILABLE, "the leader is demoting %s first", old->name);
	/* A failed attempt takes 5 s, and the next candidate would have to wait for it. */
	if (old != NULL && !replica_member_health(r, member->id).replicates)
		return err_set(err, CODE_UNAVAILABLE, "it cannot replicate");
	autopilot_describe(r, &cluster);
	if (old == NULL && record != NULL && !record->promote_now && policy_holds_promotion(&cluster))
		return err_set(err, CODE_UNAVAILABLE, "it is reserved as the replacement for a failed voter");
	return change_configuration(r, CORE_PROMOTE, member, err);
}

static bool promote(struct replica *r, const struct conf *conf, const Pb__Member *member)
{
	static struct metric_counter swaps;
	uint64_t id = member->id; /* the table may be read again during the change */
	bool ends_swap = member->replaces != 0;
	struct err err = { 0 };

	if (try_promote(r, conf, member, &err) != CODE_OK) {
		note_refusal(r, id, err.text);
		return false;
	}
	if (ends_swap)
		metric_count(&swaps, NAME "_autopilot_swaps_total", NULL);
	return true;
}

/* --- demotion --- */

/* A spare keeps its vote unless its successor is ready to take it. */
static bool may_demote(struct replica *r, const struct conf *conf, const Pb__Member *member)
{
	if (member->signer)
		return true;
	for (size_t i = 0; i < r->members->n; i++) {
		const Pb__Member *successor = r->members->rows[i];

		if (member_should_vote(successor) && successor->replaces == member->id &&
		    conf_get(conf, successor->id) != NULL && !conf_is_voter(conf, successor->id))
			return peers_is_up(r, successor->id, NULL) &&
			       replica_member_health(r, successor->id).replicates;
	}
	return false;
}

/* A voter may have failed since the table was changed. An operator's removal may also count on a spare's vote. */
static bool demote(struct replica *r, struct reconciler *state, const Pb__Member *member)
{
	if ((member->spare && r->taking_vote) ||
	    member_changes_check_quorum(r, member, "demote", &state->probe, &(bool){ false }, NULL) != CODE_OK)
		return false;
	state->probe.index = 0;
	return change(r, CORE_DEMOTE, member);
}

/* This node has become the leader after the table took its vote. Only another leader can demote it. */
static void hand_over(struct replica *r, struct reconciler *state)
{
	int64_t now_ms = clock_mono_ms();
	struct err err = { 0 };

	if (state->hand_over_ms != 0 && now_ms - state->hand_over_ms < HAND_OVER_AGAIN_MS)
		return;
	state->hand_over_ms = now_ms;
	if (leader_transfer(r, "", 0, &err) != CODE_OK)
		log_debug("Cannot transfer leadership yet", KV("subsystem_name", "raft"), KV("error", err.text));
}

/* --- the task --- */

static bool reconcile_member(struct replica *r, struct reconciler *state, const struct conf *conf,
			     const Pb__Member *member)
{
	const struct conf_server *server = conf_get(conf, member->id);
	bool votes = conf_is_voter(conf, member->id);

	if (votes || !member_should_vote(member))
		forget_refusal(r, member->id);
	if (member->id == r->id) {
		if ((member->signer || member->spare) && may_demote(r, conf, member))
			hand_over(r, state);
		return false;
	}
	if (member->removed)
		return server != NULL && change(r, CORE_REMOVE, member);
	if (!member_should_vote(member) && conf_voters(conf) == 1)
		return false;
	if (server == NULL)
		return conf_voters(conf) == 1 ? grow(r, state, member->id) : change(r, CORE_ADD, member);
	if (member_should_vote(member))
		return !votes && promote(r, conf, member);
	return votes && may_demote(r, conf, member) && demote(r, state, member);
}

/* One step towards the table. True: something was done, so look again at once. A member that cannot be changed does
 * not hold up the others. */
static bool reconcile_step(struct replica *r, struct reconciler *state)
{
	for (size_t i = 0; i < r->members->n && autopilot_leads(r); i++) { /* the table may be read again in between */
		struct core_status status;

		core_status(r->core, &status);
		if (reconcile_member(r, state, &status.conf, r->members->rows[i]))
			return true;
	}
	return false;
}

static void reconcile(void *arg)
{
	struct replica *r = arg;
	struct reconciler state = { 0 };

	do {
		while (reconcile_step(r, &state))
			;
	} while (member_table_await_change(r, clock_mono_ms() + CHANGE_AGAIN_MS) != CODE_CANCELLED);
}

void reconcile_start(struct replica *r)
{
	raft_loop_spawn(r, "reconcile members", reconcile, r);
}
