/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_CONSOLE_LISTING_H
#define CMD_CONSOLE_LISTING_H

#include "cmd/console/feed.h"

#include <string.h>

/* A compact copy of all entries or all agents. The server's API cannot search for a substring, so the console does. */

/* The texts of a row begin with these. Then come the selectors, the DNS names and the federated trust domains. */
enum { ENTRY_SPIFFE_ID, ENTRY_PARENT_ID, ENTRY_ID, ENTRY_HINT, ROW_FIXED_TEXTS };
enum { AGENT_ID, AGENT_ATTESTOR, AGENT_SERIAL, AGENT_VERSION };

struct row {
	int64_t expires_at, created_at, revision;
	int32_t x509_ttl_s, jwt_ttl_s;
	uint32_t n_texts, n_selectors, n_dns_names;
	bool admin, downstream, store_svid, is_alias, has_join_token; /* of an entry */
	bool banned, can_reattest;                                    /* of an agent */
	const char *texts;                                            /* each ends with a NUL */
};

struct listing {
	const struct row **rows; /* sorted by SPIFFE ID */
	size_t n;
	const struct row **names; /* the entries that name one agent, sorted by that agent's ID */
	size_t n_names;
};

extern const struct feed_source entries_source, agents_source; /* the data is a struct listing */

static inline const char *row_next_text(const char *text)
{
	return text + strlen(text) + 1;
}

const char *row_text(const struct row *row, size_t index);

/* Both accept a NULL listing. */
bool listing_has_agent(const struct listing *agents, const char *path);
const char *listing_agent_name(const struct listing *entries, const char *agent_id); /* NULL: it has none */

#endif
