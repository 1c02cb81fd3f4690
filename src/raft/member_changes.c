/* SPDX-License-Identifier: Apache-2.0 */
/* An operator's membership changes, on the leader: removal, promotion, demotion, and replacement of a voter by a spare.
 * Each changes the member table, and waits until the Raft configuration has followed (reconcile.c). */
#include "raft/member_changes.h"

#include "base/cond.h"
#include "base/fault.h"
#include "raft/autopilot_inside.h"
#include "raft/health_monitor.h"
#include "raft/health_text.h"
#include "raft/member_table.h"
#include "raft/peers.h"
#include "raft/status.h"

#include <string.h>

enum {
	WAIT_MS = 60 * 1000,     /* for the configuration change */
	PATIENCE_MS = 10 * 1000, /* for the preconditions */
	REPLY_MS = 300,          /* reserved before the deadline, to send the response */
	POLL_MS = 10
};

static enum code check_leads(const struct replica *r, struct err *err)
{
	if (r->role.role != CORE_LEADER || !r->role.ready)
		return err_set(err, CODE_UNAVAILABLE, "this node is not the leader");
	return CODE_OK;
}

/* --- preconditions --- */

int64_t member_changes_patience_ms(int64_t deadline_ms)
{
	return clock_sooner(deadline_ms - REPLY_MS, fault_number("member.patience_ms", PATIENCE_MS));
}

/* Until when a command waits for the configuration change. */
static int64_t wait_until_ms(int64_t deadline_ms)
{
	return clock_sooner(deadline_ms - REPLY_MS, WAIT_MS);
}

/* The members that have not stored the probe's entry, as a bit set. An old entry proves nothing, and is replaced. */
static unsigned lacking_probe(struct replica *r, const struct health *health, struct quorum_probe *probe)
{
	unsigned stored = 0;

	if (probe->index == 0 || clock_mono_ms() - probe->appended_ms > 2 * health_stall_ms(health)) {
		raft_loop_tick(r);
		*probe = (struct quorum_probe){ core_append_noop(r->core), clock_mono_ms() };
	}
	for (unsigned i = 0; i < health->n && probe->index != 0; i++)
		stored |= (unsigned)(core_match(r->core, health->members[i].id) >= probe->index) << i;
	return ~stored;
}

/* A command does not wait for a member that has been down or stalled for long. */
static bool may_recover(const struct replica *r, const struct health *health, unsigned i)
{
	const struct member_health *verdict = &health->verdicts[i];

	if (health->members[i].connected && verdict->measured_ms > PATIENCE_MS)
		return verdict->problem != HEALTH_UNREACHABLE && verdict->problem != HEALTH_DISK_STALLED;
	return peers_may_return(r, health->members[i].id);
}

enum code member_changes_check_quorum(struct replica *r, const Pb__Member *member, const char *verb,
				      struct quorum_probe *probe, bool *may_pass, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *causes = "";
	const struct health *health;
	unsigned unusable = 0;
	bool has_quorum;

	status_invalidate(r); /* the voters may have just changed */
	status_publish(r);
	health = health_monitor_now(r, arena);
	has_quorum = health_has_quorum_without(health, member->id, &unusable);
	if (probe != NULL) {
		unusable = has_quorum ? lacking_probe(r, health, probe) : 0;
		probe->pending = has_quorum;
		has_quorum = health_has_quorum_without(health, member->id, &unusable);
	}
	if (has_quorum)
		return CODE_OK;
	*may_pass = unusable == 0;
	for (unsigned i = 0; i < health->n; i++) {
		const char *name = member_table_name(r, health->members[i].id);

		if ((unusable >> i & 1) == 0)
			continue;
		causes = arena_printf(arena, "%s%s; ", causes, health_unusable_text(health, i, name, arena));
		*may_pass |= may_recover(r, health, i);
	}
	return err_set(err, CODE_FAILED_PRECONDITION, "cannot %s '%s': the other voters would have no quorum: %s%s",
		       verb, member->name, causes,
		       unusable != 0 ? "repair or replace the failed voters first" : "see `cluster status`");
}

/* Sleeps before the next check, or returns false if the command has waited long enough. */
static bool keep_waiting(int64_t until_ms, enum code *rc, struct err *err)
{
	if (clock_mono_ms() >= until_ms)
		return false;
	if (task_sleep(POLL_MS) == CODE_OK)
		return true;
	*rc = err_set(err, CODE_CANCELLED, "this node is stopping: nothing was changed");
	return false;
}

enum code member_changes_check_for_leader(struct replica *r, const char *name, const char *verb, int64_t deadline_ms,
					  struct err *err)
{
	int64_t until_ms = member_changes_patience_ms(deadline_ms);
	bool may_pass = false;
	enum code rc;

	do {
		const Pb__Member *leader = member_table_get(r, r->role.leader), *member = member_table_find(r, name);
		const struct conf *conf = &status_core(r)->conf;

		if (leader == NULL || strcmp(leader->software, VERSION) == 0 || member == NULL ||
		    !conf_is_voter(conf, member->id) || conf_voters(conf) <= 2)
			return CODE_OK;
		rc = member_changes_check_quorum(r, member, verb, NULL, &may_pass, err);
	} while (rc != CODE_OK && may_pass && keep_waiting(until_ms, &rc, err));
	return rc;
}

/* *may_pass: the error may go away soon, so the command waits. */
typedef enum code precondition(struct replica *r, const Pb__Member *member, const char *verb,
			       struct quorum_probe *probe, bool *may_pass, struct err *err);

static unsigned meant_to_vote(const struct replica *r)
{
	unsigned n = 0;

	for (size_t i = 0; i < r->members->n; i++)
		n += member_should_vote(r->members->rows[i]);
	return n;
}

/* Voters other than `member` whose removal or demotion is committed, but is not in the Raft configuration yet. */
static unsigned losing_votes(const struct replica *r, const struct conf *conf, const Pb__Member *member)
{
	unsigned n = 0;

	for (size_t i = 0; i < r->members->n; i++) {
		const Pb__Member *row = r->members->rows[i];

		n += row != member && (row->removed || row->signer) && conf_is_voter(conf, row->id);
	}
	return n;
}

/* `verb`: "remove" or "demote". A removed member is disconnected before it loses its vote, so two changes that each
 * pass this check could together take the quorum. They run one after the other. */
static enum code check_may_lose_vote(struct replica *r, const Pb__Member *member, const char *verb,
				     struct quorum_probe *probe, bool *may_pass, struct err *err)
{
	struct core_status status;
	unsigned voters;

	core_status(r->core, &status);
	voters = conf_voters(&status.conf);
	if (!conf_is_voter(&status.conf, member->id))
		return CODE_OK;
	*may_pass = true;
	if (r->taking_vote)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "cannot %s '%s': another voter is being removed or demoted; try again when "
			       "`cluster status` shows that change",
			       verb, member->name);
	*may_pass = member->id != r->id && meant_to_vote(r) > 2; /* a learner is about to be promoted */
	if (voters - losing_votes(r, &status.conf, member) <= 2)
		return err_set(
			err, CODE_FAILED_PRECONDITION,
			voters == 1 ? "cannot %s '%s': it is the only voter; to shut down the cluster, stop the server"
				    : "cannot %s '%s': a cluster with two voters cannot shrink to one; add a third "
				      "voter first",
			verb, member->name);
	return member_changes_check_quorum(r, member, verb, probe, may_pass, err);
}

/* A member must catch up with the log before it can vote. */
static enum code check_reached(struct replica *r, const Pb__Member *member, const char *verb,
			       struct quorum_probe *probe __attribute__((unused)), bool *may_pass, struct err *err)
{
	*may_pass = peers_may_return(r, member->id);
	if (member->id != r->id && !peers_is_up(r, member->id, NULL))
		return err_set(err, CODE_FAILED_PRECONDITION, "cannot %s '%s': it is unreachable; start it first",
			       verb, member->name);
	return CODE_OK;
}

/* *out: the member, as the table has it when the condition is met. */
static enum code await(struct replica *r, const char *name, precondition *check, const char *verb, int64_t deadline_ms,
		       const Pb__Member **out, struct err *err)
{
	int64_t until_ms = member_changes_patience_ms(deadline_ms), last_ms = wait_until_ms(deadline_ms);
	struct quorum_probe probe = { 0 };
	bool may_pass;
	enum code rc;

	do {
		may_pass = probe.pending = false;
		TRY(check_leads(r, err));
		*out = member_table_find(r, name);
		if (*out == NULL)
			return err_set(err, CODE_NOT_FOUND, "no member is named '%s'", name);
		rc = check(r, *out, verb, &probe, &may_pass, err);
	} while (rc != CODE_OK && may_pass && keep_waiting(probe.pending ? last_ms : until_ms, &rc, err));
	return rc;
}

/* --- removal, promotion and demotion --- */

static enum code commit_removal(struct replica *r, uint64_t id, const char *name, const Pb__Author *author,
				int64_t deadline_ms, struct err *err)
{
	Pb__MemberRemove remove = PB__MEMBER_REMOVE__INIT;
	Pb__Command command = PB__COMMAND__INIT;
	struct core_status status;

	remove.id = id;
	command.kind_case = PB__COMMAND__KIND_MEMBER_REMOVE;
	command.member_remove = &remove;
	command.author = (Pb__Author *)author;
	TRY(member_table_propose(r, &command, 0, NULL, err));
	for (int64_t end_ms = wait_until_ms(deadline_ms); clock_mono_ms() < end_ms;) {
		core_status(r->core, &status);
		if (conf_get(&status.conf, id) == NULL && status.conf_committed)
			return CODE_OK;
		TRY(task_sleep(POLL_MS));
	}
	return err_set(err, CODE_UNAVAILABLE,
		       "'%s' is marked as removed, but the Raft configuration change has not been committed yet", name);
}

/* Makes other removals and demotions of voters wait. False if the member has no vote to take. */
static bool begin_taking_vote(struct replica *r, uint64_t id)
{
	struct core_status status;

	core_status(r->core, &status);
	if (!conf_is_voter(&status.conf, id))
		return false;
	r->taking_vote = true;
	return true;
}

enum code member_changes_remove(struct replica *r, const char *name, const Pb__Author *author, int64_t deadline_ms,
				struct err *err)
{
	const Pb__Member *member;
	bool takes_vote;
	enum code rc;

	TRY(await(r, name, check_may_lose_vote, "remove", deadline_ms, &member, err));
	if (member->id == r->id)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "'%s' is the leader: transfer leadership first (`cluster transfer`)", name);
	takes_vote = begin_taking_vote(r, member->id);
	rc = commit_removal(r, member->id, name, author, deadline_ms, err);
	if (takes_vote)
		r->taking_vote = false;
	return rc;
}

static bool has_role(struct replica *r, uint64_t id, bool signer)
{
	struct core_status status;

	core_status(r->core, &status);
	return status.conf_committed && conf_get(&status.conf, id) != NULL &&
	       conf_is_voter(&status.conf, id) == !signer;
}

static void set_promote_now(struct replica *r, uint64_t id, bool value)
{
	struct autopilot_record *record = autopilot_record(r, id);

	if (record != NULL)
		record->promote_now = value;
}

static enum code await_role(struct replica *r, uint64_t id, const char *name, bool signer, int64_t deadline_ms,
			    struct err *err)
{
	const Pb__Member *failed;

	for (int64_t end_ms = wait_until_ms(deadline_ms); clock_mono_ms() < end_ms;) {
		if (has_role(r, id, signer))
			return CODE_OK;
		TRY(task_sleep(POLL_MS));
	}
	failed = signer || !autopilot_leads(r) ? NULL : autopilot_failed_voter(r);
	if (failed != NULL)
		return err_set(err, CODE_UNAVAILABLE,
			       "'%s' cannot be promoted yet because voter '%s' is unreachable or cannot replicate; "
			       "start or remove that voter, or run `cluster replace %s %s`",
			       name, failed->name, failed->name, name);
	return err_set(err, CODE_UNAVAILABLE,
		       "'%s' will become a %s, but the Raft configuration change has not been committed yet", name,
		       signer ? "signer" : "voter");
}

enum code member_changes_set_role(struct replica *r, const char *name, bool signer, const Pb__Author *author,
				  int64_t deadline_ms, struct err *err)
{
	const Pb__Member *member = member_table_find(r, name);
	Pb__MemberRole role = PB__MEMBER_ROLE__INIT;
	Pb__Command command = PB__COMMAND__INIT;
	bool takes_vote;
	enum code rc;

	TRY(check_leads(r, err));
	if (member == NULL)
		return err_set(err, CODE_NOT_FOUND, "no member is named '%s'", name);
	if (member->signer == signer && !member->spare && has_role(r, member->id, signer))
		return CODE_OK; /* asked again: the first answer may have been lost */
	TRY(await(r, name, signer ? check_may_lose_vote : check_reached, signer ? "demote" : "promote", deadline_ms,
		  &member, err));
	if (signer && member->id == r->id)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "'%s' is the leader: transfer leadership first (`cluster transfer`)", name);
	role.id = member->id;
	role.signer = signer;
	command.kind_case = PB__COMMAND__KIND_MEMBER_ROLE;
	command.member_role = &role;
	command.author = (Pb__Author *)author;
	takes_vote = signer && begin_taking_vote(r, role.id);
	rc = member_table_propose(r, &command, 0, NULL, err);
	if (rc == CODE_OK) {
		set_promote_now(r, role.id, !signer);
		rc = await_role(r, role.id, name, signer, deadline_ms, err);
		set_promote_now(r, role.id, false);
	}
	if (takes_vote)
		r->taking_vote = false;
	return rc;
}

/* --- replacing a voter --- */

static const struct policy_member *find_member(const struct policy_cluster *cluster, const Pb__Member *row)
{
	for (size_t i = 0; row != NULL && i < cluster->n; i++)
		if (cluster->members[i].id == row->id)
			return &cluster->members[i];
	return NULL;
}

/* The member that has taken, or is taking, the vote of `old`; NULL if there is none. */
static const Pb__Member *successor_of(const struct replica *r, const Pb__Member *old)
{
	for (size_t i = 0; old->spare && i < r->members->n; i++)
		if (member_should_vote(r->members->rows[i]) && r->members->rows[i]->replaces == old->id)
			return r->members->rows[i];
	return NULL;
}

static enum code check_successor(const struct policy_member *successor, const char *name, bool *may_pass,
				 struct err *err)
{
	if (successor == NULL)
		return err_set(err, CODE_NOT_FOUND, "no member is named '%s'", name);
	if (successor->signer)
		return err_set(
			err, CODE_FAILED_PRECONDITION,
			"'%s' is a signer; specify a spare, or make it a voter with `cluster promote` if you trust it",
			name);
	if (successor->votes)
		return err_set(err, CODE_FAILED_PRECONDITION, "'%s' is already a voter; specify a spare", name);
	*may_pass = true;
	if (!successor->replicates)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "'%s' is unreachable or has not caught up; start it, or specify another spare", name);
	return CODE_OK;
}

static enum code choose_swap(struct replica *r, const Pb__Member *row, const char *wanted, struct policy_decision *out,
			     struct quorum_probe *probe, bool *may_pass, struct err *err)
{
	const struct policy_member *old, *successor;
	struct policy_cluster cluster;

	autopilot_describe(r, &cluster);
	old = find_member(&cluster, row);
	if (old == NULL || !old->votes)
		return err_set(err, CODE_FAILED_PRECONDITION, "'%s' is not a voter", row->name);
	successor = wanted[0] == '\0' ? policy_candidate(&cluster, old, false)
				      : find_member(&cluster, member_table_find(r, wanted));
	if (wanted[0] != '\0')
		TRY(check_successor(successor, wanted, may_pass, err));
	for (size_t i = 0; i < cluster.n; i++)
		*may_pass |= !cluster.members[i].signer && !cluster.members[i].votes;
	if (successor == NULL)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "no spare is ready to replace '%s'; add one with a token from `cluster token -spare`",
			       row->name);
	if (policy_swap_in_progress(&cluster) || r->autopilot->planning)
		return err_set(err, CODE_FAILED_PRECONDITION, "another swap is in progress; see `cluster status`");
	if (meant_to_vote(r) <= 2) {
		*may_pass = false;
		return err_set(
			err, CODE_FAILED_PRECONDITION,
			"cannot replace '%s': a swap needs three voters; promote a spare with `cluster promote` first",
			row->name);
	}
	TRY(member_changes_check_quorum(r, row, "replace", probe, may_pass, err));
	*may_pass = false;
	if (old->leader)
		return err_set(err, CODE_UNAVAILABLE,
			       "'%s' is the leader: transfer leadership first (`cluster transfer`)", row->name);
	*out = (struct policy_decision){ POLICY_REPLACE, old->id, successor->id };
	return CODE_OK;
}

/* Commits the plan, unless an earlier attempt of the same request has. */
static enum code begin_swap(struct replica *r, const char *name, const char *wanted, const Pb__Author *author,
			    int64_t deadline_ms, struct policy_decision *swap, struct err *err)
{
	int64_t until_ms = member_changes_patience_ms(deadline_ms), last_ms = wait_until_ms(deadline_ms);
	struct quorum_probe probe = { 0 };
	bool may_pass;
	enum code rc;

	do {
		const Pb__Member *old = member_table_find(r, name), *successor;

		may_pass = probe.pending = false;
		TRY(check_leads(r, err));
		TRY(autopilot_check_active(r, err));
		if (old == NULL)
			return err_set(err, CODE_NOT_FOUND, "no member is named '%s'", name);
		successor = successor_of(r, old);
		if (successor != NULL && (wanted[0] == '\0' || strcmp(wanted, successor->name) == 0)) {
			*swap = (struct policy_decision){ POLICY_REPLACE, old->id, successor->id };
			return CODE_OK;
		}
		rc = choose_swap(r, old, wanted, swap, &probe, &may_pass, err);
		if (rc == CODE_OK)
			return autopilot_plan(r, *swap, "cluster replace", author, err);
	} while (may_pass && keep_waiting(probe.pending ? last_ms : until_ms, &rc, err));
	return rc;
}

enum code member_changes_replace(struct replica *r, const char *name, const char *successor, const Pb__Author *author,
				 int64_t deadline_ms, struct buf *chosen, struct err *err)
{
	struct policy_decision swap = { 0 };
	char differs[512];

	if (replica_differs(r, differs))
		return err_set(err, CODE_FAILED_PRECONDITION, "%s", differs);
	TRY(begin_swap(r, name, successor, author, deadline_ms, &swap, err));
	for (int64_t end_ms = wait_until_ms(deadline_ms); clock_mono_ms() < end_ms;) {
		const Pb__Member *row = member_table_get(r, swap.in);

		TRY(check_leads(r, err)); /* the caller asks the next leader, which continues the swap */
		if (row == NULL || !member_should_vote(row))
			return err_set(err, CODE_ABORTED,
				       "the swap was aborted because a member failed; see `cluster status`");
		if (has_role(r, swap.in, false)) {
			buf_printf(chosen, "%s", row->name);
			return CODE_OK;
		}
		TRY(raft_loop_sleep(POLL_MS, err));
	}
	return err_set(err, CODE_UNKNOWN, "the replacement of '%s' has started but is not complete yet", name);
}
