/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_STATUS_STRAYS_H
#define API_STATUS_STRAYS_H

#include "api/call/call.h"
#include "cluster.pb-c.h"

/* The authorities of removed members that are still trusted. `name` selects one member, and NULL selects all. */
enum code strays_list(struct call *call, const char *name, Pb__StrayAuthority ***out, size_t *n);

/* Whether this cluster can revoke the authority, without a change to its upstream CA or server. */
static inline bool stray_is_revocable(const Pb__StrayAuthority *stray)
{
	return stray->upstream_authority_id[0] == '\0' && !stray->published_upstream;
}

/* One note for all of these authorities; `n` is at least 1. */
Pb__ClusterProblem *strays_note(struct arena *arena, Pb__StrayAuthority *const *strays, size_t n);

#endif
