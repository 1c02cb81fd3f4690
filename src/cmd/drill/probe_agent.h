/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_DRILL_PROBE_AGENT_H
#define CMD_DRILL_PROBE_AGENT_H

#include "cli/client.h"

#include "types.pb-c.h"

/* A simulated agent for drills and benchmarks. It attests with a join token, and renews its X509-SVID as SPIRE's agent
 * does: at the API address of one node, over TLS, with its current SVID. Only one thread may use it at a time. */
struct probe_agent;

/* `admin` creates the token and reads the bundle. `address` (HOST:PORT) and `td` must outlive the agent. */
enum code probe_agent_join(struct client *admin, const char *address, const char *td, struct probe_agent **out,
			   struct err *err);
/* One renewal. *answered: not OK is the node's word; else there was no connection, or it was lost. */
enum code probe_agent_renew(struct probe_agent *agent, bool *answered, struct err *err);
/* The server's clock when the agent joined. */
int64_t probe_agent_joined_s(const struct probe_agent *agent);

/* The test entries of one drill. */
struct probe_entries {
	const char *td, *run;
	int64_t expires_at_s;
};
/* The entry /drill/RUN/NAME, for which entry_is_for_drill holds. */
Pb__Entry *probe_entry(const struct probe_entries *entries, const char *parent_path, const char *name,
		       struct arena *arena);
/* Creates the entry `name` for the agent. Its creator deletes it by probe_agent_entry, which is "" without one. */
enum code probe_agent_add_entry(struct probe_agent *agent, struct client *admin, const struct probe_entries *entries,
				const char *name, struct err *err);
const char *probe_agent_entry(const struct probe_agent *agent);
/* Gets an X509-SVID for that entry, as for a workload. *answered: as above. */
enum code probe_agent_sign(struct probe_agent *agent, bool *answered, struct err *err);
bool probe_agent_is_due(const struct probe_agent *agent);      /* a real agent would renew its SVID now */
const char *probe_agent_path(const struct probe_agent *agent); /* of its SPIFFE ID: who has made it deletes it */
void probe_agent_free(struct probe_agent *agent); /* NULL is fine */
OWNABLE_STRUCT(probe_agent, probe_agent_free)

#endif
