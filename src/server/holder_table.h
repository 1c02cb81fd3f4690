/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SERVER_HOLDER_TABLE_H
#define SERVER_HOLDER_TABLE_H

#include "base/arena.h"
#include "base/buf.h"
#include "holders.pb-c.h"

#include <stdbool.h>
#include <string.h>

/* The SVIDs that this process has signed, and those that its agents report (docs/design/holders.md). Thread-safe. */

struct issuance_note {
	const char *via;    /* see Holder.via; NULL: an agent */
	const char *holder; /* see Holder.id */
	const char *spiffe_id;
	const char *entry_id;    /* NULL: none */
	struct span certificate; /* empty: a JWT-SVID */
	int64_t expires_s;
};
void holders_note_signed(const struct issuance_note *note);

/* What an agent can truthfully report. */
struct agent_rights {
	const uint64_t *keys; /* of its entries, sorted */
	size_t n_keys;
	int64_t lifetime_s; /* none of its SVIDs lasts longer */
};
/* `holdings` is an encoded AgentHoldings, which is untrusted. */
void holders_take_report(const char *agent_id, struct span holdings, const struct agent_rights *rights);
void holders_note_disconnect(const char *agent_id);

/* A MemberHolder's ID is an agent's SPIFFE ID, or else "VIA SPIFFE_ID HOLDER". */
static inline bool holder_is_agent(const char *id)
{
	return strncmp(id, "spiffe:", strlen("spiffe:")) == 0;
}

/* In a task, which yields. No view may be open. The answer's uptime is shorter if the table has forgotten a use. */
Pb__MemberHolders *holders_search(const Pb__MemberHoldersRequest *request, int64_t uptime_s, struct arena *arena);

void holders_prune(void); /* removes old rows from the next part of the table */

#endif
