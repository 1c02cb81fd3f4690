/* SPDX-License-Identifier: Apache-2.0 */
/* Members report their zone and their autopilot settings to each other, and the leader adds why learners have no vote.
 * So every member can show the same status. The decisions are in membership/autopilot.c. */
#include "raft/autopilot.h"

#include "proto/pb.h"
#include "raft/member_reports.h"
#include "raft/member_table.h"
#include "store/expect.h"

#include <stdio.h>
#include <string.h>

void autopilot_set_zone(struct replica *r, const char *zone)
{
	if (r->cluster == NULL || r->cluster->zone != NULL || !config_is_zone(zone))
		return;
	pthread_mutex_lock(&r->lock);
	snprintf(member_reports_own(r)->zone, CONFIG_ZONE_MAX + 1, "%s", zone);
	pthread_mutex_unlock(&r->lock);
}

void autopilot_set_kubernetes_node(struct replica *r, const char *name)
{
	pthread_mutex_lock(&r->lock);
	snprintf(member_reports_own(r)->kubernetes_node, KUBERNETES_NODE_MAX, "%s", name);
	pthread_mutex_unlock(&r->lock);
}

void autopilot_set_refusal(struct replica *r, uint64_t id, const char *reason)
{
	struct member_report *member = member_reports_slot(r, id);

	pthread_mutex_lock(&r->lock);
	snprintf(member->refusal, sizeof member->refusal, "%.*s", REFUSAL_MAX - 1, reason);
	pthread_mutex_unlock(&r->lock);
}

/* --- reports --- */

Pb__AutopilotReport *autopilot_report(struct replica *r, struct arena *arena)
{
	const struct config_autopilot *settings = &r->cluster->autopilot;
	Pb__AutopilotReport *out = pb_new(&pb__autopilot_report__descriptor, arena);

	pthread_mutex_lock(&r->lock);
	out->zone = arena_strdup(arena, member_reports_own(r)->zone);
	out->kubernetes_node = arena_strdup(arena, member_reports_own(r)->kubernetes_node);
	pthread_mutex_unlock(&r->lock);
	out->voters = settings->voters;
	out->replace_after_ms = settings->replace_after_ms;
	out->stable_for_ms = settings->stable_for_ms;
	out->remove_after_ms = settings->remove_after_ms;
	out->refusals = arena_alloc(arena, CONF_MAX * sizeof *out->refusals);
	for (size_t i = 0; i < r->members->n && out->n_refusals < CONF_MAX && r->role.role == CORE_LEADER; i++) {
		const struct member_report *member = member_reports_get(r, r->members->rows[i]->id);

		if (member == NULL || member->refusal[0] == '\0' || r->members->rows[i]->removed)
			continue;
		out->refusals[out->n_refusals] = pb_new(&pb__autopilot_report__refusal__descriptor, arena);
		out->refusals[out->n_refusals]->member = member->id;
		out->refusals[out->n_refusals++]->reason = arena_strdup(arena, member->refusal);
	}
	return out;
}

void autopilot_take_refusals(struct replica *r, const Pb__AutopilotReport *report)
{
	for (size_t i = 0; i < r->members->n; i++) {
		const char *reason = "";

		for (size_t k = 0; k < report->n_refusals; k++)
			if (report->refusals[k]->member == r->members->rows[i]->id)
				reason = report->refusals[k]->reason;
		if (!r->members->rows[i]->removed)
			autopilot_set_refusal(r, r->members->rows[i]->id, reason);
	}
}

void autopilot_take_report(struct member_report *member, const Pb__AutopilotReport *report)
{
	member->has_autopilot = report != NULL;
	if (report == NULL)
		return;
	snprintf(member->zone, sizeof member->zone, "%s", config_is_zone(report->zone) ? report->zone : "");
	snprintf(member->kubernetes_node, KUBERNETES_NODE_MAX, "%s",
		 strlen(report->kubernetes_node) < KUBERNETES_NODE_MAX ? report->kubernetes_node : "");
	member->autopilot = (struct config_autopilot){ .voters = report->voters,
						       .replace_after_ms = report->replace_after_ms,
						       .stable_for_ms = report->stable_for_ms,
						       .remove_after_ms = report->remove_after_ms };
}

/* --- status --- */

unsigned autopilot_max_voters(const struct replica *r)
{
	const struct member_report *leader = member_reports_get(r, r->role.leader);

	return leader != NULL && leader->has_autopilot ? leader->autopilot.voters : r->cluster->autopilot.voters;
}

/* A clock that jumps forward does not end a pause (V13). */
int64_t autopilot_paused_until_ms(struct replica *r)
{
	int64_t until_ms;

	pthread_mutex_lock(&r->lock);
	until_ms = r->members->n == 0 ? 0 : r->members->rows[0]->paused_until_ms;
	pthread_mutex_unlock(&r->lock);
	return until_ms != 0 && (replica_now_ms(r) < until_ms || replica_steady_ms(r) < until_ms) ? until_ms : 0;
}

/* --- commands --- */

bool autopilot_plan_zones(struct replica *r, struct arena *arena, Pb__MemberPlan *plan)
{
	plan->zones = arena_alloc(arena, CONF_MAX * sizeof *plan->zones);
	pthread_mutex_lock(&r->lock);
	for (size_t i = 0; i < r->members->n && plan->n_zones < CONF_MAX; i++) {
		const Pb__Member *row = r->members->rows[i];
		const struct member_report *report = member_reports_get(r, row->id);
		const char *zone = report != NULL && report->has_autopilot ? report->zone : row->zone;

		if (row->id == r->id)
			zone = member_reports_own(r)->zone;
		if (row->removed || strcmp(row->zone, zone) == 0)
			continue;
		plan->zones[plan->n_zones] = pb_new(&pb__member_plan__zone__descriptor, arena);
		plan->zones[plan->n_zones]->id = row->id;
		plan->zones[plan->n_zones++]->zone = arena_strdup(arena, zone);
	}
	pthread_mutex_unlock(&r->lock);
	return plan->n_zones > 0;
}

enum code autopilot_pause(struct replica *r, int64_t until_ms, const Pb__CallerRight *right, int64_t deadline_ms,
			  struct err *err)
{
	Pb__MemberPlan plan = PB__MEMBER_PLAN__INIT;
	Pb__Command command = PB__COMMAND__INIT;

	TRY(replica_check_cluster(r, err));
	plan.sets_pause = true;
	plan.paused_until_ms = until_ms;
	command.kind_case = PB__COMMAND__KIND_MEMBER_PLAN;
	command.member_plan = &plan;
	command_set_right(&command, right);
	return member_table_propose(r, &command, deadline_ms, NULL, err);
}
