/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_CONSOLE_LISTING_H
#define CMD_CONSOLE_LISTING_H

#include "base/id.h"
#include "cmd/console/feed.h"

#include <string.h>

/* A compact copy of all entries or all agents. The server's API cannot search for a substring, so the console does. */

/* The texts of a row begin with these. Then come the selectors, the DNS names and the federated trust domains. */
enum { ENTRY_SPIFFE_ID, ENTRY_PARENT_ID, ENTRY_ID, ENTRY_HINT, ENTRY_AGENT_NAME, ROW_FIXED_TEXTS };
enum { AGENT_ID, AGENT_ATTESTOR, AGENT_SERIAL, AGENT_VERSION, AGENT_OWN_NAME };

struct row {
	int64_t expires_at, created_at, revision;
	int32_t x509_ttl_s, jwt_ttl_s;
	uint32_t n_texts, n_selectors, n_dns_names;
	uint16_t folder_len; /* of an entry's SPIFFE ID, up to and including its last slash */
	bool admin, downstream, store_svid, is_alias, is_token_alias, has_join_token; /* of an entry */
	bool banned, can_reattest;                                    /* of an agent */
	const char *texts;                                            /* each ends with a NUL */
};

struct listing {
	const struct row **rows; /* sorted by folder, and then by SPIFFE ID */
	size_t n;
	const struct row **names; /* the entries that name one agent, sorted by that agent's ID and by age */
	size_t n_names;
};

extern const struct feed_source entries_source, agents_source; /* the data is a struct listing */

static inline const char *row_next_text(const char *text)
{
	return text + strlen(text) + 1;
}

const char *row_text(const struct row *row, size_t index);

/* Both accept a NULL listing, and return NULL if there is no such row. */
const struct row *listing_find_agent(const struct listing *agents, const char *path);
const struct row *listing_agent_alias(const struct listing *entries, const char *agent_id);

#endif
