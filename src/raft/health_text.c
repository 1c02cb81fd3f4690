/* SPDX-License-Identifier: Apache-2.0 */
#include "raft/health_text.h"

#include "base/pod_remedy.h"
#include "raft/membership/membership.h"

#include <inttypes.h>

static const struct {
	enum problem_kind kind;
	const char *text;   /* follows the member's name */
	bool has_duration;  /* the measured duration follows the text */
} problems[HEALTH_PROBLEMS] = {
	[HEALTH_OK] = { PROBLEM_UNKNOWN, "is healthy" },
	[HEALTH_UNREACHABLE] = { PROBLEM_UNREACHABLE, "has not answered for", true },
	[HEALTH_DISK_STALLED] = { PROBLEM_DISK_STALLED, "has a stalled disk: a write has been waiting for", true },
	[HEALTH_APPLY_STALLED] = { PROBLEM_APPLY_STALLED, "has not been able to write its state database for", true },
	[HEALTH_SIGNING_STALLED] = { PROBLEM_SIGNING_STALLED, "has had no signature from a signing plugin for", true },
	[HEALTH_RECOVERING] = { PROBLEM_ROLLED_BACK, "has lost log entries, and does not vote until it has caught up" },
	[HEALTH_SLOW_DISK] = { PROBLEM_SLOW_DISK, "has a much slower disk than the other members: a sync takes", true },
	[HEALTH_SLOW_CPU] = { PROBLEM_SLOW_CPU, "gets too little CPU time: its timers are late by", true },
	[HEALTH_SLOW_NETWORK] = { PROBLEM_SLOW_NETWORK, "has a slow or lossy network: a round trip may take", true },
	[HEALTH_NOT_FOLLOWING] = { PROBLEM_NOT_FOLLOWING, "has not followed the leader for", true },
	[HEALTH_LAGGING] = { PROBLEM_LAGGING, "lags behind the leader by", true },
	[HEALTH_OUT_OF_SERVICE] = { PROBLEM_OUT_OF_SERVICE, "does not serve agents" },
	[HEALTH_LOG_STALLED] = { PROBLEM_LOG_STALLED, "cannot write its log output, and may drop log lines" },
	[HEALTH_LOG_FAILING] = { PROBLEM_LOG_FAILING, "cannot write its log" },
	[HEALTH_PACKET_LOSS] = { PROBLEM_PACKET_LOSS, "has a lossy network" },
	[HEALTH_LINK_DOWN] = { PROBLEM_LINK_DOWN, "" },
	[HEALTH_LINK_SLOW] = { PROBLEM_LINK_SLOW, "" },
	[HEALTH_LINK_LOSSY] = { PROBLEM_LINK_LOSSY, "" },
};

enum problem_kind health_kind(enum health_problem problem)
{
	return problems[problem].kind;
}

const char *health_code(enum health_problem problem)
{
	return problem == HEALTH_OK ? "ok" : problem_kinds[health_kind(problem)].code;
}

static const char *duration_text(int64_t ms, struct arena *arena)
{
	if (ms < 1000)
		return arena_printf(arena, "%" PRId64 " ms", ms);
	if (ms >= HEALTH_NEVER_MS)
		return "longer than can be measured";
	return arena_printf(arena, "%.1f s", (double)ms / 1000);
}

static const char *loss_text(const struct health_loss *loss, struct arena *arena)
{
	return arena_printf(arena, "%" PRId64 " of %" PRId64 " packets were lost in the last %d s", loss->lost,
			    loss->sent, LOSS_WINDOW_S);
}

const char *health_member_text(const struct health *health, unsigned i, const char *name, struct arena *arena)
{
	const struct member_health *verdict = &health->verdicts[i];
	const char *reason = health->members[i].report.out_of_service;
	const char *text = arena_printf(arena, "%s %s", name, problems[verdict->problem].text);

	if (verdict->problem == HEALTH_SIGNING_STALLED && health->members[i].report.key_process_down)
		text = arena_printf(arena, "%s has been waiting for its key process for", name);
	if (problems[verdict->problem].has_duration)
		text = arena_printf(arena, "%s %s", text, duration_text(verdict->measured_ms, arena));
	if (verdict->problem == HEALTH_PACKET_LOSS)
		return arena_printf(arena, "%s: %s", text, loss_text(&verdict->loss, arena));
	if (verdict->problem == HEALTH_LOG_FAILING)
		reason = health->members[i].report.log_failure;
	/* A witness does not pass the reason on. */
	if (verdict->problem == HEALTH_OUT_OF_SERVICE || verdict->problem == HEALTH_LOG_FAILING)
		return reason[0] == '\0' ? text : arena_printf(arena, "%s: %s", text, reason);
	if (verdict->problem != HEALTH_UNREACHABLE && reason[0] != '\0')
		return arena_printf(arena, "%s, and it does not serve agents", text);
	return text;
}

const char *health_link_text(const struct link_health *link, const char *name, const char *other_name,
			     struct arena *arena)
{
	if (link->problem == HEALTH_LINK_DOWN)
		return arena_printf(arena, "%s and %s cannot reach each other", name, other_name);
	if (link->problem == HEALTH_LINK_LOSSY)
		return arena_printf(arena, "the link between %s and %s is lossy: %s", name, other_name,
				    loss_text(&link->loss, arena));
	return arena_printf(arena, "the link between %s and %s is slow or lossy: a round trip takes %s", name,
			    other_name, duration_text(link->rtt_ms, arena));
}

const char *health_advise_removal(const struct membership_state *state, uint64_t member, uint64_t reader,
				  const char *remedy, struct arena *arena)
{
	const char *usual = membership_advise_removal(state, member, reader, remedy, arena);
	const char *for_pod = pod_remedy(REMEDY_LOST_MEMBER, NULL);

	return usual == remedy || for_pod == NULL ? usual : arena_printf(arena, "%s %s", remedy, for_pod);
}

const char *health_member_remedy(const struct replica_cluster *cluster, const struct replica_member *member,
				 struct arena *arena)
{
	enum health_problem problem = cluster->health->verdicts[member->health_index].problem;
	const char *remedy = problem_remedy(health_kind(problem));

	if (problem != HEALTH_UNREACHABLE && problem != HEALTH_DISK_STALLED)
		return remedy;
	return health_advise_removal(cluster->membership, member->id, cluster->self->id, remedy, arena);
}
