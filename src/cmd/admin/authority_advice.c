/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/admin/authority_advice.h"

#include "base/clock.h"
#include "base/gotime.h"
#include "ca/serial.h"
#include "cli/listing.h"
#include "cli/print.h"
#include "cli/terminal.h"
#include "cmd/ca/authorities.h"
#include "store/entry_set.h"

#include "agent.pb-c.h"
#include "cluster.pb-c.h"

#include <string.h>

/* --- who cannot know it yet --- */

static const Pb__ClusterStatus *ask_status(struct cli *cli)
{
	static const Pb__ClusterStatus none = PB__CLUSTER_STATUS__INIT;
	Pb__ClusterStatusRequest request = PB__CLUSTER_STATUS_REQUEST__INIT;
	Pb__ClusterStatus *status;
	struct err ignored;

	return flags_are_spires() || cli_call(cli, RPC(Status, &request, &status), &ignored) != CODE_OK ? &none
													: status;
}

void advise_of_waiting(struct cli *cli, bool x509, bool all)
{
	const Pb__ClusterStatus *status = ask_status(cli);
	char when[GO_TIME_MAX];

	for (size_t i = 0; i < status->n_waiting_authorities; i++) {
		const Pb__WaitingAuthority *waiting = status->waiting_authorities[i];

		if (waiting->x509 == x509 && (all || strcmp(waiting->node, status->node) == 0))
			terminal_say("Note: authority %s of %s can be activated at %s, when all agents will have "
				     "received it",
				     printable(waiting->authority_id), printable(waiting->node),
				     go_time_utc(waiting->ripe_at, when));
	}
}

void advise_against_activating(struct cli *cli, const char *authority_id)
{
	const Pb__ClusterStatus *status = ask_status(cli);
	char when[GO_TIME_MAX];

	for (size_t i = 0; i < status->n_waiting_authorities; i++)
		if (strcmp(status->waiting_authorities[i]->authority_id, authority_id) == 0)
			terminal_say("Warning: authority %s may not reach all agents until %s. An agent that has not "
				     "synced since the authority was prepared will need a new trust bundle, unless it "
				     "can follow a CA handover",
				     printable(authority_id),
				     go_time_utc(status->waiting_authorities[i]->ripe_at, when));
}

/* --- who still needs it --- */

/* The serial numbers of SPIRE's servers are random, and name no CA. */
static bool names_a_ca(const char *serial, const Pb__Authorities *all)
{
	for (size_t i = 0; i < all->n_authorities; i++)
		if (!all->authorities[i]->jwt && serial_is_by(serial, all->authorities[i]->id))
			return true;
	return false;
}

/* *out: "2 agents still have ..."; NULL: none has. *is_certain: all their serial numbers name the authority. */
static enum code who_hangs_on(struct cli *cli, const char *authority_id, const char **out, bool *is_certain,
			      struct err *err)
{
	Pb__ListAgentsRequest request = PB__LIST_AGENTS_REQUEST__INIT;
	Pb__AgentMask mask = PB__AGENT_MASK__INIT;
	int64_t now_s = clock_wall_s(), until_s = 0;
	Pb__ListAgentsResponse *all;
	const Pb__Authorities *authorities = NULL;
	char when[GO_TIME_MAX];
	unsigned n = 0;

	*is_certain = true;
	mask.x509svid_serial_number = mask.x509svid_expires_at = mask.banned = true;
	request.output_mask = &mask;
	TRY(listing_read(cli, RPC(ListAgents, &request, &all), err));
	for (size_t i = 0; i < all->n_agents; i++) {
		const Pb__Agent *agent = all->agents[i];

		if (agent->banned || agent->x509svid_expires_at <= now_s ||
		    (agent->id != NULL && agent_is_for_drill(agent->id->path)))
			continue;
		if (!serial_is_by(agent->x509svid_serial_number, authority_id)) {
			if (authorities == NULL)
				TRY(authorities_collect(cli, &authorities, err));
			if (names_a_ca(agent->x509svid_serial_number, authorities))
				continue;
			*is_certain = false;
		}
		n++;
		if (agent->x509svid_expires_at > until_s)
			until_s = agent->x509svid_expires_at;
	}
	*out = n == 0 ? NULL
		      : arena_printf(cli->arena, "%u %s an SVID signed by authority %s (the last one expires at %s)", n,
				     *is_certain ? cli_plural(n, "agent still has", "agents still have")
						 : cli_plural(n, "agent may still have", "agents may still have"),
				     authority_id, go_time_utc(until_s, when));
	return CODE_OK;
}

void advise_of_old(struct cli *cli, const char *authority_id, bool revocable)
{
	struct err ignored;
	const char *who;
	bool is_certain;

	if (flags_are_spires() || who_hangs_on(cli, authority_id, &who, &is_certain, &ignored) != CODE_OK)
		return;
	if (who != NULL)
		terminal_say("Note: %s%s", who,
			     revocable
				     ? ". Agents renew their SVIDs once the authority is tainted. Revoke it when `" NAME
				       " localauthority x509 show` reports no such agents"
				     : "");
	else
		terminal_say("Note: no agent has an SVID signed by authority %s%s", authority_id,
			     revocable ? ". You can safely revoke the authority one minute after tainting it, when "
					 "workloads also have new SVIDs"
				       : "");
}

enum code advise_against_revoking(struct cli *cli, const char *authority_id, struct err *err)
{
	const char *who = NULL;
	bool is_certain;
	enum code rc = who_hangs_on(cli, authority_id, &who, &is_certain, err);

	if (who != NULL)
		terminal_say(
			"Warning: %s. These agents %s workload SVIDs signed by this authority will "
			"no longer be trusted. Taint an authority first, and revoke it after the agents have renewed.",
			who, is_certain ? "can still renew, but" : "may be locked out, and");
	return rc == CODE_UNAVAILABLE ? rc : CODE_OK;
}
