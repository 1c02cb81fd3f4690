/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_CONSOLE_QUERIES_H
#define CMD_CONSOLE_QUERIES_H

#include "cmd/console/feed.h"

struct console {
	const char *token;
	struct servers *servers;
	struct feed *status, *better_server, *connected, *authorities, *federation, *entries, *agents, *contacts;
};

/* The requests that take time, and therefore run on worker threads. Each appends a JSON object. `query` is the query of
 * the URL. */
typedef void query_fn(const struct console *console, const char *query, struct buf *out);

/* Parameters: q (words that must all occur), filter, offset, and id (only the record with this ID). */
query_fn query_entries, query_agents;
/* Parameters: id, agent, and selector (repeatable). */
query_fn query_explain;

#endif
