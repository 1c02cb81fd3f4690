/* SPDX-License-Identifier: Apache-2.0 */
/* What `cluster status` says about self-repair. None of these problems degrades the cluster, because a failed voter
 * has a problem of its own. */
#include "api/status/cluster_autopilot.h"

#include "api/status/cluster_problems.h"
#include "base/duration_text.h"
#include "base/gotime.h"
#include "raft/autopilot.h"
#include "raft/health_text.h"
#include "raft/membership/membership.h"
#include "server/server.h"

#include <string.h>

static const char *duration(struct call *call, int64_t ms)
{
	return duration_exact(ms * (GO_SECOND / 1000), call->arena);
}

static void add_waiting_learner(struct call *call, const struct replica_cluster *cluster, Pb__ClusterStatus *status,
				const struct replica_member *learner)
{
	const struct membership_state *state = cluster->membership;
	const struct member_state *culprit = &state->members[learner->health_index];
	unsigned failed = member_replicates(culprit) ? membership_failed_voters(state) : 0;
	struct cluster_problem problem = { .kind = PROBLEM_LEARNER_WAITING, .member = learner->name };
	const char *cause = learner->refusal, *remedy;

	if (failed != 0) {
		culprit = &state->members[__builtin_ctz(failed)];
		problem.other_member = culprit->name;
		cause = arena_printf(call->arena, "%s is unreachable or cannot replicate", culprit->name);
	} else if (cause[0] == '\0') {
		return; /* it has only just joined */
	}
	remedy = arena_printf(call->arena, "Check the process, log, disk and network of %s.", culprit->name);
	if (!member_replicates(culprit))
		remedy = health_advise_removal(state, culprit->id, cluster->self->id, remedy, call->arena);
	if (failed != 0 && status->replace_after_s != 0)
		remedy = arena_printf(call->arena, "The autopilot replaces %s after %s.\n%s", culprit->name,
				      duration(call, status->replace_after_s * 1000), remedy);
	problem.text = arena_printf(call->arena, "%s is waiting to become a voter: %s", learner->name, cause);
	problem.remedy = remedy;
	cluster_add_problem(call->arena, status, &problem);
}

static void add_zone_majority(struct call *call, const struct replica_cluster *cluster, Pb__ClusterStatus *status)
{
	for (size_t i = 0; i < cluster->n; i++) {
		const char *zone = cluster->members[i].zone;
		unsigned in_zone = 0;

		for (size_t k = 0; k < cluster->n; k++)
			in_zone += cluster->members[k].voter && strcmp(cluster->members[k].zone, zone) == 0;
		if (zone[0] == '\0' || cluster->voters < 3 || in_zone <= cluster->voters / 2)
			continue;
		cluster_add_problem(call->arena, status,
				    &(struct cluster_problem){
					    .kind = PROBLEM_ZONE_MAJORITY,
					    .text = arena_printf(call->arena,
								 "zone %s holds %u of %u voters, "
								 "so the cluster loses its quorum if that zone fails",
								 zone, in_zone, cluster->voters) });
		return;
	}
}

/* The first setting that differs, with both values; NULL if none does. */
static const char *difference(struct call *call, const struct config_autopilot *a, const struct config_autopilot *b)
{
	const struct {
		const char *key;
		int64_t a_ms, b_ms;
	} durations[] = { { "replace_after", a->replace_after_ms, b->replace_after_ms },
			  { "stable_for", a->stable_for_ms, b->stable_for_ms },
			  { "remove_after", a->remove_after_ms, b->remove_after_ms } };

	if (a->voters != b->voters)
		return arena_printf(call->arena, "voters is %s instead of %s",
				    a->voters == 0 ? "unset" : arena_printf(call->arena, "%u", a->voters),
				    b->voters == 0 ? "unset" : arena_printf(call->arena, "%u", b->voters));
	for (size_t i = 0; i < sizeof durations / sizeof durations[0]; i++)
		if (durations[i].a_ms != durations[i].b_ms)
			return arena_printf(call->arena, "%s is %s instead of %s", durations[i].key,
					    duration(call, durations[i].a_ms), duration(call, durations[i].b_ms));
	return NULL;
}

static void add_settings(struct call *call, Pb__ClusterStatus *status, const struct replica_member *reference,
			 const struct replica_member *member)
{
	const char *what = difference(call, member->autopilot, reference->autopilot);

	if (what == NULL)
		return;
	cluster_add_problem(
		call->arena, status,
		&(struct cluster_problem){
			.kind = PROBLEM_AUTOPILOT_SETTINGS_DIFFER,
			.member = member->name,
			.other_member = reference->name,
			.text = arena_printf(call->arena, "the autopilot settings of %s differ from those of %s: %s",
					     member->name, reference->name, what) });
}

static void add_paused(struct call *call, Pb__ClusterStatus *status, int64_t until_ms)
{
	char until[GO_TIME_MAX];

	cluster_add_problem(
		call->arena, status,
		&(struct cluster_problem){
			.kind = PROBLEM_AUTOPILOT_PAUSED,
			.text = arena_printf(call->arena,
					     "the autopilot is paused until %s, so failed voters are not replaced",
					     go_time_rfc3339(until_ms / 1000, until)) });
}

void cluster_add_autopilot_problems(struct call *call, const struct replica_cluster *cluster, Pb__ClusterStatus *status)
{
	const struct replica_member *leader = replica_member_named(cluster, cluster->leader_name);
	const struct replica_member *reference = leader != NULL && leader->autopilot != NULL ? leader : cluster->self;
	int64_t paused_until_ms = autopilot_paused_until_ms(call->server->replica);

	status->replace_after_s = paused_until_ms == 0 ? reference->autopilot->replace_after_ms / 1000 : 0;
	for (const struct replica_member *member = cluster->members; member < cluster->members + cluster->n; member++) {
		if (member->health_index < 0)
			continue;
		if (member->role == CLUSTER_LEARNER && leader != NULL)
			add_waiting_learner(call, cluster, status, member);
		if (member->autopilot != NULL)
			add_settings(call, status, reference, member);
	}
	add_zone_majority(call, cluster, status);
	if (paused_until_ms != 0)
		add_paused(call, status, paused_until_ms);
}
