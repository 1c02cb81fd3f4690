/* SPDX-License-Identifier: Apache-2.0 */
/* The members know an agent's addresses only from its calls, and only in memory (api/agents/contact_table.h). An
 * address that no member has ever had is taken for a DNS name or a load balancer, which outlasts the removal. */
#include "cmd/cluster/cluster_stranded.h"

#include "api/status/cluster_decode.h"
#include "base/clock.h"
#include "base/host_name.h"
#include "cli/terminal.h"
#include "cmd/ca/rotation_agents.h"

#include <string.h>

enum { NAMED_MAX = 5 };

struct agent_group {
	size_t n;
	const struct rotation_agent *named[NAMED_MAX];
};

static bool works_afterward(const char *address, const Pb__ClusterMember *leaving, const Pb__ClusterStatus *status)
{
	bool is_of_member = false;

	for (size_t i = 0; i < status->n_members; i++) {
		const Pb__ClusterMember *member = status->members[i];

		if (!host_same_address(address, member->api_address))
			continue;
		if (member != leaving && member_state_of(member) != STATE_REMOVED)
			return true;
		is_of_member = true;
	}
	return !is_of_member;
}

bool agent_depends_on(const Pb__AgentContact *agent, const Pb__ClusterMember *leaving, const Pb__ClusterStatus *status)
{
	bool knows_leaving = false;

	for (size_t i = 0; i < agent->n_servers; i++) {
		if (works_afterward(agent->servers[i], leaving, status))
			return false;
		knows_leaving |= host_same_address(agent->servers[i], leaving->api_address);
	}
	return knows_leaving;
}

static void add(struct agent_group *group, const struct rotation_agent *agent)
{
	if (group->n < NAMED_MAX)
		group->named[group->n] = agent;
	group->n++;
}

static void print_group(const struct agent_group *group, const char *text)
{
	if (group->n == 0)
		return;
	terminal_say("Warning: %zu %s %s:", group->n, cli_plural(group->n, "agent", "agents"), printable(text));
	for (size_t i = 0; i < group->n && i < NAMED_MAX; i++) {
		const Pb__AgentContact *contact = group->named[i]->contact;

		terminal_say("  %s%s%s", printable(group->named[i]->name ?: group->named[i]->id),
			     contact != NULL ? " at " : "", contact != NULL ? printable(contact->address) : "");
	}
	if (group->n > NAMED_MAX)
		terminal_say("  and %zu more", group->n - NAMED_MAX);
}

/* Trefoil's agent survives the revocation, because it keeps its key in such a renewal (availability.md V4). */
static bool warn_of_revocation(struct cli *cli, const struct rotation_agents *agents, const Pb__ClusterMember *leaving,
			       bool is_lost)
{
	int64_t lost_s = leaving->last_contact_ms < 0 ? 0 : clock_wall_s() - leaving->last_contact_ms / 1000;
	bool has_handovers = rotation_has_handovers(cli, agents, clock_wall_s());
	struct agent_group absent = { 0 };

	for (const struct rotation_agent *agent = agents->items; agent < agents->items + agents->n; agent++)
		if (!agent->connected && !agent->can_reattest && agent->expires_at_s > lost_s &&
		    !(agent->can_return && has_handovers))
			add(&absent, agent);
	print_group(&absent, arena_printf(cli->arena,
					  is_lost ? "may have renewed at %s while it was cut off"
						  : "may have an SVID of %s from before the restore or import",
					  leaving->name));
	if (absent.n > 0)
		terminal_say("If the member's CA is revoked before such an agent connects, the agent needs a new "
			     "token%s.",
			     is_lost ? " if it is SPIRE's agent" : "");
	return absent.n > 0;
}

/* After a taint, the cluster no longer adopts the SVIDs that a lost member has renewed. */
static bool is_lost_with_ca(const Pb__ClusterStatus *status, const Pb__ClusterMember *member)
{
	for (size_t i = 0; i < status->n_stray_authorities && member_state_of(member) == STATE_REMOVED; i++) {
		const Pb__StrayAuthority *stray = status->stray_authorities[i];

		if (strcmp(stray->node, member->name) == 0 && strcmp(stray->kind, "x509") == 0 && !stray->tainted)
			return true;
	}
	return member_state_of(member) == STATE_UNREACHABLE;
}

/* After a restore or an import, the first member has the CA that signed the SVIDs of the awaited agents. */
static bool has_awaited_agents(const Pb__ClusterStatus *status, const Pb__ClusterMember *member)
{
	for (size_t i = 0; i < status->n_members; i++)
		if (member_state_of(status->members[i]) != STATE_REMOVED && status->members[i]->id < member->id)
			return false;
	return status->totals->agents_awaited > 0 && member_state_of(member) != STATE_REMOVED;
}

/* Returns whether an agent will be cut off. A doubt is no reason to ask, because any offline agent raises one. */
static bool warn(struct cli *cli, const Pb__ClusterStatus *status, const Pb__ClusterMember *leaving,
		 struct removal *removal)
{
	struct agent_group stranded = { 0 }, unknown = { 0 };
	struct rotation_agents agents;
	struct err why = { 0 };
	bool is_lost = is_lost_with_ca(status, leaving), may_lock_out = is_lost || has_awaited_agents(status, leaving);

	cli->replies = cli->replies ?: cli->arena;
	if (rotation_agents_fetch(cli, 0, NULL, &agents, &why) != CODE_OK) {
		terminal_say("Note: cannot check whether agents depend on %s: %s", printable(leaving->name),
			     printable(cli_reason(&why)));
		removal->keeps_cas = may_lock_out && !removal->force;
		return false;
	}
	may_lock_out = may_lock_out && agents.n > 0 && warn_of_revocation(cli, &agents, leaving, is_lost);
	removal->keeps_cas = may_lock_out && !removal->force;
	may_lock_out &= removal->force;
	if (member_state_of(leaving) == STATE_REMOVED)
		return may_lock_out;
	for (size_t i = 0; i < agents.n; i++) {
		if (!rotation_agent_counts(&agents.items[i], clock_wall_s()))
			continue;
		if (agents.items[i].contact == NULL)
			add(&unknown, &agents.items[i]);
		else if (agent_depends_on(agents.items[i].contact, leaving, status))
			add(&stranded, &agents.items[i]);
	}
	if (stranded.n + unknown.n == 0)
		return may_lock_out;
	print_group(&stranded,
		    arena_printf(cli->arena, "will be cut off, because %s (%s) is the last member that %s known to use",
				 leaving->name, leaving->api_address, cli_plural(stranded.n, "it is", "they are")));
	print_group(&unknown, arena_printf(cli->arena,
					   "may depend on %s, because no member that answers has seen %s "
					   "since that member started",
					   leaving->name, cli_plural(unknown.n, "it", "them")));
	terminal_say("On each of these machines, put a remaining member or a DNS name into server_address, and restart "
		     "the agent.\nAn agent with follow_members only needs to connect once before the removal.");
	return may_lock_out || stranded.n > 0;
}

/* The present member of that name, or else the last one that was removed. */
static const Pb__ClusterMember *find_member(const Pb__ClusterStatus *status, const char *name)
{
	const Pb__ClusterMember *found = NULL;

	for (size_t i = 0; i < status->n_members && (found == NULL || member_state_of(found) == STATE_REMOVED); i++)
		if (strcmp(status->members[i]->name, name) == 0)
			found = status->members[i];
	return found;
}

enum code stranded_agents_warn(struct cli *cli, struct removal *removal, struct err *err)
{
	const Pb__ClusterStatusRequest request = PB__CLUSTER_STATUS_REQUEST__INIT;
	const Pb__ClusterMember *member;
	const Pb__ClusterStatus *status;
	enum code rc = cli_call(cli, RPC(Status, &request, &status), err);

	if (rc != CODE_OK) /* the removal has the better error, but would wait for a dead server again */
		return cli->sent ? CODE_OK : rc;
	if (!status->quorum || status->totals == NULL || status->totals->agents == 0)
		return CODE_OK;
	member = find_member(status, removal->name ?: status->node);
	if (member == NULL || !warn(cli, status, member, removal) || removal->yes)
		return CODE_OK;
	removal->id = member->id;
	return cli_confirm(cli, "The removal cannot be undone.", err);
}
