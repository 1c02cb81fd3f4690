/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_CA_ROTATION_AGENTS_H
#define CMD_CA_ROTATION_AGENTS_H

#include "cli/cli.h"
#include "contacts.pb-c.h"

/* What a rotation needs to know about agents and entries. Results live in cli->replies. */

struct rotation_agent {
	const char *id, *serial;
	int64_t expires_at_s;     /* it can have a valid SVID until then */
	uint64_t bundle_sequence; /* of the trust bundle that it has; 0: unknown */
	bool connected;
	const Pb__AgentContact *contact; /* NULL: it has not called any member that answers */
	const char *name;                /* NULL: none is known */
	bool can_reattest;
	bool can_return;  /* with its keys, if its SVID expires or is rejected */
	bool is_given_up; /* an earlier step has already waited for it in vain */
};

struct rotation_agents {
	struct rotation_agent *items;
	size_t n;
	/* Those that are not connected and may follow CA handovers, whether they count or not. */
	struct rotation_agent *away;
	size_t n_away;
	int64_t max_absence_s;
};

/* Whether the agent can still call a server with its SVID. */
bool rotation_agent_counts(const struct rotation_agent *agent, int64_t now_s);

/* The agents that count, and are not banned, sorted by ID. Names are expensive, so they are copied from `earlier`
 * unless that is NULL. */
enum code rotation_agents_fetch(struct cli *cli, int64_t now_s, const struct rotation_agents *earlier,
				struct rotation_agents *out, struct err *err);

const struct rotation_agent *rotation_agents_find(const struct rotation_agents *agents, const char *id); /* or NULL */

/* Whether the trust bundle has a CA that may sign CA handovers. False if that is unknown. */
bool rotation_has_handovers(struct cli *cli, const struct rotation_agents *agents, int64_t now_s);

/* Raises *jwt_s to the longest JWT TTL of any entry, and *exchange_s, unless it is 0, to the longest X.509 TTL of an
 * entry for the token exchange. */
enum code rotation_longest_ttls(struct cli *cli, int64_t *jwt_s, int64_t *exchange_s, struct err *err);

/* The IDs of the agents whose records have adopted an SVID for a new key, as far as the history knows. A thief of a CA
 * key may have these identities, and a rotation does not take them back. Leaves out the agents that no longer count. */
struct adopted_agents {
	const char **ids;
	size_t n;
	const char *unknown; /* why the list may lack agents; NULL: no cause is known */
};
struct adopted_agents rotation_adopted_agents(struct cli *cli, int64_t now_s);

#endif
