/* SPDX-License-Identifier: Apache-2.0 */
#include "raft/health_text.h"

#include "kube/pod_remedy.h"
#include "raft/membership/membership.h"

#include <inttypes.h>

static const struct {
	const char *code;
	const char *text;   /* follows the member's name */
	bool has_duration;  /* the measured duration follows the text */
	const char *remedy; /* for a member */
} problems[HEALTH_PROBLEMS] = {
	[HEALTH_OK] = { "ok", "is healthy", false, "" },
	[HEALTH_UNREACHABLE] = { "unreachable", "has not answered for", true,
				 "Check that its process runs and that its peer port can be reached." },
	[HEALTH_DISK_STALLED] = { "disk_stalled", "has a stalled disk: a write has been waiting for", true,
				  "Check the volume of its data_dir and its kernel log." },
	[HEALTH_APPLY_STALLED] = { "apply_stalled", "has not been able to write its state database for", true,
				   "Check the volume of its data_dir. A large restore also causes this for a while." },
	[HEALTH_SIGNING_STALLED] = { "signing_stalled", "has had no signature from a signing plugin for", true,
				     "Check its log, its KeyManager and CredentialComposer plugins, and their "
				     "services." },
	[HEALTH_RECOVERING] = { "rolled_back", "has lost log entries, and does not vote until it has caught up", false,
				"It catches up automatically. Do not restore a data_dir from a volume snapshot." },
	[HEALTH_SLOW_DISK] = { "slow_disk", "has a much slower disk than the other members: a sync takes", true,
			       "Check the load and the I/O limits of the volume of its data_dir." },
	[HEALTH_SLOW_CPU] = { "slow_cpu", "gets too little CPU time: its timers are late by", true,
			      "Raise its CPU limit, or check its machine for overload and swapping." },
	[HEALTH_SLOW_NETWORK] = { "slow_network", "has a slow or lossy network: a round trip may take", true,
				  "Check its network for loss and delay. "
				  "If the distance is intended, raise election_timeout on all members." },
	[HEALTH_NOT_FOLLOWING] = { "not_following", "has not followed the leader for", true,
				   "Check the network between it and the leader, including the MTU." },
	[HEALTH_LAGGING] = { "lagging", "lags behind the leader by", true,
			     "Wait for it to catch up. If the lag grows, check its disk and its network." },
	[HEALTH_OUT_OF_SERVICE] = { "out_of_service", "does not serve agents", false,
				    "If it has just started, wait. Otherwise see docs/incidents/troubleshooting.md." },
	[HEALTH_LOG_STALLED] = { "log_stalled", "cannot write its log output, and may drop log lines", false,
				 "Check the program that reads its output, or the volume of its log_file." },
	[HEALTH_LOG_FAILING] = { "log_failing", "cannot write its log", false,
				 "Check the free space and permissions of its log_file, or its output pipe." },
	[HEALTH_PACKET_LOSS] = { "packet_loss", "has a lossy network", false,
				 "Check its network interface, its switch port and its traffic limits." },
	[HEALTH_LINK_DOWN] = { "link_down", "", false,
			       "Check the routes, the firewalls and the MTU between their peer ports." },
	[HEALTH_LINK_SLOW] = { "link_slow", "", false,
			       "Check the network between them for loss and delay. "
			       "If the distance is intended, raise election_timeout on all members." },
	[HEALTH_LINK_LOSSY] = { "link_lossy", "", false, "Check the network between them for errors and congestion." },
};

const char *health_code(enum health_problem problem)
{
	return problems[problem].code;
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

const char *health_remedy(enum health_problem problem)
{
	const char *usual = problems[problem].remedy;

	if (problem == HEALTH_UNREACHABLE)
		return pod_remedy(REMEDY_UNREACHABLE, usual);
	if (problem == HEALTH_NOT_FOLLOWING || problem == HEALTH_LINK_DOWN)
		return pod_remedy(REMEDY_NETWORK, usual);
	return problem == HEALTH_LAGGING ? pod_remedy(REMEDY_LAGGING, usual) : usual;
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

	if (problem != HEALTH_UNREACHABLE && problem != HEALTH_DISK_STALLED)
		return health_remedy(problem);
	return health_advise_removal(cluster->membership, member->id, cluster->self->id, health_remedy(problem), arena);
}
