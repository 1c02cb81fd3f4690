/* SPDX-License-Identifier: Apache-2.0 */
/* Protects the real agents during an isolation. Only connected agents count, so a retired machine blocks no drill. */
#include "cmd/drill/drill_inside.h"

#include "base/clock.h"
#include "base/duration_text.h"
#include "cmd/ca/rotation_agents.h"
#include "cmd/cluster/cluster_stranded.h"
#include "cmd/drill/probe_agent.h"

#include <string.h>
#include <sys/param.h>

enum {
	RECOVERY_S = 15,       /* for the start of the drill, and for the election after it */
	REPLAY_MS = 10 * 1000, /* the records show the renewals without a leader only after their replay */
	REPLAY_POLL_MS = 500,
};

struct drill_cli {
	struct cli cli; /* the first field, for call_target */
	struct drill *drill;
};

static enum code call_target(struct cli *cli, struct rpc rpc, struct err *err)
{
	struct drill *drill = ((struct drill_cli *)cli)->drill;

	return drill_call(drill, drill->preferred, rpc, cli_replies(cli), err);
}

static enum code fetch(struct drill *drill, const struct rotation_agents *earlier, struct arena *arena,
		       struct rotation_agents *out, struct err *err)
{
	struct drill_cli via = { { .arena = arena, .replies = arena, .call = call_target }, drill };

	if (rotation_agents_fetch(&via.cli, clock_wall_s(), earlier, out, err) != CODE_OK)
		return err_wrap(err, err->code, "cannot list the agents");
	return CODE_OK;
}

static bool is_test_agent(const struct drill *drill, const char *id)
{
	const char *path = strchr(id + strlen("spiffe://"), '/');

	for (size_t i = 0; path != NULL && i < drill->n; i++)
		if (drill->targets[i].agent != NULL && strcmp(path, probe_agent_path(drill->targets[i].agent)) == 0)
			return true;
	return false;
}

/* An attestation needs a leader, and an isolated leader closes its port. */
static bool cannot_renew(const struct drill *drill, const struct rotation_agent *agent, const char *isolated)
{
	const Pb__ClusterMember *member = drill_find_member(drill->cluster, isolated);

	if (isolated[0] == '\0')
		return agent->can_reattest;
	return member != NULL && agent_depends_on(agent->contact, member, drill->cluster);
}

enum code drill_check_agents(struct drill *drill, const char *isolated, struct arena *arena,
			     struct rotation_agents *out, struct err *err)
{
	/* After failing for some time, SPIRE's agent waits half as long again before it retries. */
	int64_t needed_s = drill->report.isolation.seconds * 3 / 2 + RECOVERY_S;
	const struct rotation_agent *first = NULL;
	struct rotation_agents all;

	TRY(fetch(drill, NULL, arena, &all, err));
	*out = (struct rotation_agents){ 0 };
	for (const struct rotation_agent *agent = all.items; agent < all.items + all.n; agent++) {
		if (!agent->connected || agent->expires_at_s <= clock_wall_s() || is_test_agent(drill, agent->id))
			continue;
		ARENA_PUSH(arena, out->items, out->n, *agent);
		if (cannot_renew(drill, agent, isolated) &&
		    (first == NULL || agent->expires_at_s < first->expires_at_s))
			first = agent;
	}
	if (first == NULL || first->expires_at_s - clock_wall_s() >= needed_s)
		return CODE_OK;
	return err_set(err, CODE_FAILED_PRECONDITION,
		       "agent %s %s. Its SVID expires in %s, but must last for %s; shorten -duration, or raise "
		       "agent_ttl",
		       printable(first->name ?: first->id),
		       isolated[0] == '\0' ? "cannot re-attest without a leader" : "knows only the leader's address",
		       duration_rounded(MAX(first->expires_at_s - clock_wall_s(), 0), arena),
		       duration_rounded(needed_s, arena));
}

static bool is_valid_at(const struct rotation_agents *agents, const char *id, int64_t at_s)
{
	const struct rotation_agent *agent = rotation_agents_find(agents, id);

	return agent != NULL && agent->expires_at_s > at_s;
}

enum code drill_count_expired_agents(struct drill *drill, const char *isolated, const struct rotation_agents *before,
				     struct err *err)
{
	int64_t recovered_s = clock_wall_s(), end_ms = clock_mono_ms() + REPLAY_MS;

	drill->report.isolation.watched_agents += before->n;
	for (;; drill_sleep_ms(REPLAY_POLL_MS)) {
		OWN_STRUCT(arena) arena = arena_new();
		struct rotation_agents after;
		uint64_t expired = 0;

		TRY(fetch(drill, before, arena, &after, err));
		for (const struct rotation_agent *agent = before->items; agent < before->items + before->n; agent++)
			expired += agent->expires_at_s <= recovered_s && (cannot_renew(drill, agent, isolated) ||
									  !is_valid_at(&after, agent->id, recovered_s));
		if (expired == 0 || clock_mono_ms() > end_ms) {
			drill->report.isolation.expired_agents += expired;
			return CODE_OK;
		}
	}
}
