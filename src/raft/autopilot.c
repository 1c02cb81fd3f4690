/* SPDX-License-Identifier: Apache-2.0 */
/* The autopilot's task. While this node leads, the task samples every member's health, asks the policy what to do, and
 * writes the answer into the table of members. It never changes the Raft configuration itself: reconcile.c does. */
#include "raft/autopilot_inside.h"

#include "raft/health_monitor.h"
#include "raft/member_changes.h"
#include "raft/member_table.h"
#include "raft/peers.h"
#include "raft/snapshot_send.h"
#include "store/author.h"

#include <stdio.h>
#include <string.h>

enum { OBSERVE_MS = 200, CONFIRM_MS = 2000, RETRY_MS = 1000 };

bool autopilot_leads(const struct replica *r)
{
	return r->core != NULL && r->role.role == CORE_LEADER && r->role.ready;
}

/* --- observing --- */

static bool receives_snapshot(const struct replica *r, uint64_t id)
{
	return snapshot_send_is_active(r, id) && peers_is_up(r, id, NULL);
}

/* What an earlier term has observed does not count. */
static void begin_term(struct replica *r)
{
	r->autopilot->term = r->role.term;
	r->autopilot->observed_ms = clock_mono_ms();
	for (size_t i = 0; i < CONF_MAX; i++) {
		struct autopilot_record *record = &r->autopilot->records[i];

		record->timers = (struct member_timers){ 0 };
		record->refused_since_ms = 0;
		record->refusal_logged = false;
	}
}

static void observe(struct replica *r)
{
	int64_t now_ms;

	if (r->autopilot->term != r->role.term)
		begin_term(r);
	now_ms = clock_mono_ms();
	for (size_t i = 0; i < r->members->n; i++) {
		struct autopilot_record *record = autopilot_record(r, r->members->rows[i]->id);
		struct member_health health;

		if (record == NULL)
			continue;
		health = replica_member_health(r, record->id);
		member_timers_advance(&record->timers, &health, receives_snapshot(r, record->id),
				      now_ms - r->autopilot->observed_ms);
	}
	r->autopilot->observed_ms = now_ms;
}

void autopilot_describe(struct replica *r, struct policy_cluster *out)
{
	OWN_STRUCT(arena) arena = arena_new();
	const struct health *health = health_monitor_now(r, arena);
	struct core_status status;
	char differs[512];

	core_status(r->core, &status);
	out->settings = r->cluster->autopilot;
	out->paused = !autopilot_is_active(r) || autopilot_paused_until_ms(r) != 0 || replica_differs(r, differs);
	out->n = 0;
	for (size_t i = 0; i < r->members->n && out->n < CONF_MAX; i++) {
		const Pb__Member *row = r->members->rows[i];
		const struct autopilot_record *record = autopilot_record(r, row->id);

		if (record == NULL)
			continue;
		out->members[out->n++] = (struct policy_member){
			.id = row->id,
			.replaces = row->replaces,
			.zone = row->zone,
			.signer = row->signer,
			.spare = row->spare,
			.votes = conf_is_voter(&status.conf, row->id),
			.leader = row->id == r->id,
			.replicates = row->id == r->id || replica_member_health(r, row->id).replicates,
			.quorum_without = health_has_quorum_without(health, row->id, &(unsigned){ 0 }),
			.timers = r->autopilot->term == r->role.term ? record->timers : (struct member_timers){ 0 },
		};
	}
}

const Pb__Member *autopilot_failed_voter(struct replica *r)
{
	struct policy_cluster cluster;

	autopilot_describe(r, &cluster);
	for (size_t i = 0; i < cluster.n; i++)
		if (cluster.members[i].votes && !cluster.members[i].replicates)
			return member_table_get(r, cluster.members[i].id);
	return NULL;
}

/* --- acting --- */

static enum code commit_plan(struct replica *r, Pb__MemberPlan *plan, const Pb__Author *author, struct err *err)
{
	Pb__Command command = PB__COMMAND__INIT;

	plan->term = r->role.term;
	command.kind_case = PB__COMMAND__KIND_MEMBER_PLAN;
	command.member_plan = plan;
	command.author = (Pb__Author *)author;
	TRY(member_table_propose(r, &command, 0, NULL, err));
	member_table_reload(r);
	return CODE_OK;
}

enum code autopilot_plan(struct replica *r, struct policy_decision decision, const char *reason,
			 const Pb__Author *author, struct err *err)
{
	Pb__MemberPlan plan = PB__MEMBER_PLAN__INIT;
	enum code rc;

	if (r->autopilot->planning)
		return err_set(err, CODE_UNAVAILABLE, "another membership change is in progress");
	plan.to_voter = decision.in;
	plan.to_spare = decision.out;
	plan.rollback = decision.action == POLICY_ROLL_BACK;
	r->autopilot->planning = true;
	rc = commit_plan(r, &plan, author, err);
	r->autopilot->planning = false;
	TRY(rc);
	log_info("Autopilot is reassigning a vote", KV("subsystem_name", "raft"),
		 KV("from", member_table_name(r, decision.out)), KV("to", member_table_name(r, decision.in)),
		 KV("reason", reason));
	return CODE_OK;
}

static enum code remove_silent(struct replica *r, uint64_t id, struct err *err)
{
	char name[LINK_NAME_MAX + 1];

	snprintf(name, sizeof name, "%s", member_table_name(r, id));
	TRY(member_changes_remove(r, name, AUTHOR_CLUSTER("autopilot: the member does not respond"),
				  clock_mono_ms() + CONFIRM_MS, err));
	log_warn("Autopilot removed an unresponsive member; its authorities stay valid until you revoke them",
		 KV("subsystem_name", "raft"), KV("member", name));
	return CODE_OK;
}

static struct policy_decision decide(struct replica *r)
{
	struct policy_cluster cluster;
	struct core_status status;
	char differs[512];

	if (!autopilot_leads(r) || !autopilot_is_active(r) || r->autopilot->planning || replica_differs(r, differs))
		return (struct policy_decision){ POLICY_NOTHING, 0, 0 };
	core_status(r->core, &status);
	if (!status.conf_committed)
		return (struct policy_decision){ POLICY_NOTHING, 0, 0 };
	autopilot_describe(r, &cluster);
	return policy_decide(&cluster);
}

static enum code act(struct replica *r, struct err *err)
{
	static const char *const reasons[] = {
		[POLICY_REPLACE] = "the member cannot replicate",
		[POLICY_REBALANCE] = "one zone holds a majority of the voters",
		[POLICY_ROLL_BACK] = "a swap cannot be completed",
		[POLICY_FILL] = "the cluster has too few voters",
	};
	struct policy_decision decision;
	char note[96];

	if (decide(r).action == POLICY_NOTHING)
		return CODE_OK;
	/* A new leader's table can be behind its log, so decide again on a table that is known to be current. */
	TRY(replica_barrier(r, clock_mono_ms() + CONFIRM_MS, err));
	member_table_reload(r);
	decision = decide(r);
	if (decision.action == POLICY_NOTHING)
		return CODE_OK;
	if (decision.action == POLICY_REMOVE)
		return remove_silent(r, decision.out, err);
	snprintf(note, sizeof note, "autopilot: %s", reasons[decision.action]);
	return autopilot_plan(r, decision, reasons[decision.action], AUTHOR_CLUSTER(note), err);
}

/* The table keeps the zones, so that the zone of a member that is down is known to every leader. */
static enum code record_zones(struct replica *r, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	Pb__MemberPlan plan = PB__MEMBER_PLAN__INIT;
	Pb__MemberPlan__Zone *zones[CONF_MAX];

	plan.zones = zones;
	pthread_mutex_lock(&r->lock);
	for (size_t i = 0; i < CONF_MAX; i++) {
		const struct autopilot_record *record = &r->autopilot->records[i];
		const Pb__Member *row = member_table_get(r, record->id);
		const char *zone = record->id == r->id ? r->autopilot->zone : record->zone;

		if (row == NULL || row->removed || (!record->reported && record->id != r->id) ||
		    strcmp(row->zone, zone) == 0)
			continue;
		zones[plan.n_zones] = arena_alloc(arena, sizeof **zones);
		pb__member_plan__zone__init(zones[plan.n_zones]);
		zones[plan.n_zones]->id = row->id;
		zones[plan.n_zones++]->zone = arena_strdup(arena, zone);
	}
	pthread_mutex_unlock(&r->lock);
	return plan.n_zones == 0 || !autopilot_is_active(r) ? CODE_OK : commit_plan(r, &plan, NULL, err);
}

static void run(void *arg)
{
	struct replica *r = arg;
	int64_t retry_ms = 0;

	while (task_sleep(OBSERVE_MS) == CODE_OK) {
		struct err err = { 0 };

		if (!autopilot_leads(r))
			continue;
		observe(r);
		if (clock_mono_ms() < retry_ms || (record_zones(r, &err) == CODE_OK && act(r, &err) == CODE_OK))
			continue;
		if (err.code == CODE_CANCELLED)
			break;
		log_debug("Autopilot action failed; retrying", KV("subsystem_name", "raft"), KV("error", err.text));
		retry_ms = clock_mono_ms() + RETRY_MS;
	}
}

void autopilot_start(struct replica *r)
{
	raft_loop_spawn(r, "autopilot", run, r);
}

enum code autopilot_pause(struct replica *r, int64_t until_ms, int64_t deadline_ms, struct err *err)
{
	Pb__MemberPlan plan = PB__MEMBER_PLAN__INIT;
	Pb__Command command = PB__COMMAND__INIT;

	TRY(autopilot_require(r, err));
	plan.sets_pause = true;
	plan.paused_until_ms = until_ms;
	command.kind_case = PB__COMMAND__KIND_MEMBER_PLAN;
	command.member_plan = &plan;
	return member_table_propose(r, &command, deadline_ms, NULL, err);
}
