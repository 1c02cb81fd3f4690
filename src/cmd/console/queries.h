/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_CONSOLE_QUERIES_H
#define CMD_CONSOLE_QUERIES_H

#include "base/url.h"
#include "cmd/console/feed.h"

struct console {
	const char *token;
	const char *connection; /* a JSON object: see describe_connection */
	struct servers *servers;
	struct feed *status, *better_server, *connected, *authorities, *federation, *entries, *agents, *contacts;
	struct feed *history, *entry_checks, *refusals, *doctor;
};

/* The requests that take time, and therefore run on worker threads. Each appends a JSON object. `query` is the query of
 * the URL. */
typedef void query_fn(const struct console *console, const char *query, struct buf *out);

/* Parameters: q (words that must all occur), filter, offset, and id (only that record). For entries also path and
 * folder_offset. */
query_fn query_entries, query_agents;

/* The requests that call a server. Each appends the members of a JSON object. */
typedef enum code server_query_fn(const struct console *console, struct cli *cli, const char *query, struct buf *out,
				  struct err *err);

/* Parameters: id, agent, and selector (repeatable). */
server_query_fn query_explain;
/* Parameters: q (a SPIFFE ID, a path or an object's name), by, period (seconds), filter, and cursor. */
server_query_fn query_changes;
/* A change with a page of its records. Parameters: number, q, and cursor. */
server_query_fn query_change;
/* The newest records of an entry. Parameter: id. */
server_query_fn query_entry_history;
/* Parameters: ids (of entries, separated by spaces), and id (of one entry). */
server_query_fn query_usage, query_holders;
server_query_fn query_roles, query_logins;
/* Parameter: id, of the agent. */
server_query_fn query_agent_refusals;

/* Hides the unused join tokens in a text, which may be JSON. Until the agents are listed, it hides all tokens. */
void console_hide_tokens(const struct console *console, struct buf *text);

/* Empty if the query lacks the parameter. */
static inline const char *query_parameter(const char *query, const char *name, struct arena *arena)
{
	const char *value = url_query_value(query, name, 0, arena);

	return value != NULL ? value : "";
}

#endif
