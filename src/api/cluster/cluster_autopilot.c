/* SPDX-License-Identifier: Apache-2.0 */
/* What `cluster status` says about self-repair. None of these problems degrades the cluster, because a failed voter
 * has a problem of its own. */
#include "api/cluster/cluster_autopilot.h"

#include "api/cluster/cluster_problems.h"
#include "base/gotext.h"
#include "base/gotime.h"
#include "raft/autopilot.h"
#include "server/server.h"

#include <string.h>

static const char *duration(struct call *call, int64_t ms)
{
	return go_format_duration(ms * (GO_SECOND / 1000), arena_alloc(call->arena, GO_DURATION_MAX));
}

static const struct autopilot_member *failed_voter(const struct autopilot_status *autopilot)
{
	for (size_t i = 0; i < autopilot->n; i++)
		if (autopilot->members[i].votes && !autopilot->members[i].replicates)
			return &autopilot->members[i];
	return NULL;
}

/* 0: failed voters are not replaced at present. */
static int64_t replace_after_ms(const struct autopilot_status *autopilot)
{
	return autopilot->active && autopilot->paused_until_ms == 0 ? autopilot->settings.replace_after_ms : 0;
}

static const char *failed_voter_remedy(struct call *call, const struct autopilot_status *autopilot, const char *voter)
{
	const char *remedy = arena_printf(
		call->arena, "Start %s. If it is permanently lost, run `" NAME " cluster remove %s -revoke`.", voter,
		voter);

	if (replace_after_ms(autopilot) == 0)
		return remedy;
	return arena_printf(call->arena, "The autopilot replaces %s after %s.\n%s", voter,
			    duration(call, autopilot->settings.replace_after_ms), remedy);
}

static void add_waiting_learner(struct call *call, Pb__ClusterStatus *status, const struct autopilot_status *autopilot,
				const struct autopilot_member *learner)
{
	const struct autopilot_member *voter = learner->replicates ? failed_voter(autopilot) : NULL;
	struct cluster_problem problem = { .code = "learner_waiting", .member = learner->name };

	if (voter != NULL) {
		problem.other_member = voter->name;
		problem.text = arena_printf(call->arena,
					    "%s is waiting to become a voter: %s is unreachable or cannot replicate",
					    learner->name, voter->name);
		problem.remedy = failed_voter_remedy(call, autopilot, voter->name);
	} else if (learner->refusal[0] != '\0') {
		problem.text = arena_printf(call->arena, "%s is waiting to become a voter: %s", learner->name,
					    learner->refusal);
		problem.remedy =
			arena_printf(call->arena,
				     "Check the log, disk and network of %s. If it is permanently lost, run `" NAME
				     " cluster remove %s`.",
				     learner->name, learner->name);
	} else {
		return; /* it has only just joined */
	}
	cluster_add_problem(call->arena, status, &problem);
}

static void add_zone_majority(struct call *call, Pb__ClusterStatus *status, const struct autopilot_status *autopilot)
{
	for (size_t i = 0; i < autopilot->n; i++) {
		const char *zone = autopilot->members[i].zone;
		unsigned voters = 0, in_zone = 0;

		for (size_t k = 0; k < autopilot->n; k++) {
			voters += autopilot->members[k].votes;
			in_zone += autopilot->members[k].votes && strcmp(autopilot->members[k].zone, zone) == 0;
		}
		if (zone[0] == '\0' || voters < 3 || in_zone <= voters / 2)
			continue;
		cluster_add_problem(call->arena, status, &(struct cluster_problem){
			.code = "zone_majority",
			.text = arena_printf(call->arena,
					     "zone %s holds %u of %u voters, "
					     "so the cluster loses its quorum if that zone fails",
					     zone, in_zone, voters),
			.remedy = "Use at least three zones: add a member with `" NAME " cluster token -spare`." });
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

static void add_settings(struct call *call, Pb__ClusterStatus *status, const struct autopilot_status *autopilot,
			 const struct autopilot_member *member)
{
	const char *what = difference(call, &member->settings, &autopilot->settings);

	if (what == NULL)
		return;
	cluster_add_problem(call->arena, status, &(struct cluster_problem){
		.code = "autopilot_settings_differ",
		.member = member->name,
		.other_member = autopilot->settings_of,
		.text = arena_printf(call->arena, "the autopilot settings of %s differ from those of %s: %s",
				     member->name, autopilot->settings_of, what),
		.remedy = "The leader's settings apply. Use the same autopilot {} block on every member." });
}

static void add_inactive(struct call *call, Pb__ClusterStatus *status, const struct autopilot_member *member)
{
	cluster_add_problem(call->arena, status, &(struct cluster_problem){
		.code = "autopilot_inactive",
		.member = member->name,
		.text = arena_printf(call->arena,
				     "the autopilot is inactive because %s (version %s) does not support it",
				     member->name, member->software),
		.remedy = arena_printf(call->arena, "Upgrade %s. Until then, failed voters are not replaced.",
				       member->name) });
}

static void add_paused(struct call *call, Pb__ClusterStatus *status, int64_t until_ms)
{
	char until[GO_TIME_MAX];

	cluster_add_problem(call->arena, status, &(struct cluster_problem){
		.code = "autopilot_paused",
		.text = arena_printf(call->arena, "the autopilot is paused until %s, so failed voters are not replaced",
				     go_time_rfc3339(until_ms / 1000, until)),
		.remedy = "When the planned work is done, run `" NAME " cluster autopilot resume`." });
}

void cluster_add_autopilot_problems(struct call *call, Pb__ClusterStatus *status)
{
	struct autopilot_status autopilot;

	autopilot_status(call->server->replica, call->arena, &autopilot);
	status->replace_after_s = replace_after_ms(&autopilot) / 1000;
	for (size_t i = 0; i < autopilot.n; i++) {
		const struct autopilot_member *member = &autopilot.members[i];

		if (member->waits && status->leader[0] != '\0')
			add_waiting_learner(call, status, &autopilot, member);
		if (member->too_old)
			add_inactive(call, status, member);
		if (member->has_settings)
			add_settings(call, status, &autopilot, member);
	}
	add_zone_majority(call, status, &autopilot);
	if (autopilot.paused_until_ms != 0)
		add_paused(call, status, autopilot.paused_until_ms);
}
