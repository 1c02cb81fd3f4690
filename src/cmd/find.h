/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_FIND_H
#define CMD_FIND_H

#include "base/arena.h"
#include "base/err.h"
#include "proto/pb.h"

#include "agent.pb-c.h"
#include "find.pb-c.h"

/* Builds the requests of Cluster.FindEntries. Read its responses with cli/listing.h. */

enum { FIND_MAX = PB__FIND_LIMIT__QUERIES_MAX };

/* The new query has an empty filter. */
static inline Pb__EntryQuery *find_add_entry_query(Pb__FindEntriesRequest *request, struct arena *arena)
{
	Pb__EntryQuery *query = pb_new(&pb__entry_query__descriptor, arena);

	query->filter = pb_new(&pb__list_entries_request__filter__descriptor, arena);
	ARENA_PUSH(arena, request->queries, request->n_queries, query);
	return query;
}

/* Whether the caller must list everything instead. SPIRE and 0.6.0 lack these calls, and a server refuses a request
 * that is too large or has an invalid query. */
static inline bool find_is_refused(enum code rc)
{
	return rc == CODE_UNIMPLEMENTED || rc == CODE_INVALID_ARGUMENT || rc == CODE_RESOURCE_EXHAUSTED;
}

#endif
