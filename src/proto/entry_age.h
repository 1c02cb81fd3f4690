/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PROTO_ENTRY_AGE_H
#define PROTO_ENTRY_AGE_H

#include <stdint.h>
#include <string.h>

/* The order of a workload's identities at trefoil-agent (docs/design/spire-api.md 4.8). An agent has a cut-off. The
 * entries up to it come first, by ID, as at SPIRE's agent. Later entries follow by age, so they displace nothing. */

/* Greater for a newer entry. `number` orders the entries of one second, and is 0 if unknown. An entry that a leaderless
 * registrar serves provisionally has no time yet. */
static inline uint64_t entry_age(int64_t created_at, uint32_t number)
{
	return created_at <= 0 ? UINT64_MAX : (uint64_t)created_at << 32 | number;
}

struct entry_place {
	const char *id;
	uint64_t age;
};

/* Like strcmp. With the cut-off 0, all entries are ordered by ID. */
static inline int entry_place_compare(struct entry_place a, struct entry_place b, uint64_t cutoff)
{
	if (cutoff == 0 || a.age == b.age || (a.age <= cutoff && b.age <= cutoff))
		return strcmp(a.id, b.id);
	return a.age < b.age ? -1 : 1;
}

/* Of the entries with one hint, a workload gets only the first in this order: the oldest by whole seconds, as at
 * SPIRE's agent. */
static inline int entry_hint_compare(struct entry_place a, struct entry_place b, uint64_t cutoff)
{
	if (a.age >> 32 != b.age >> 32)
		return a.age < b.age ? -1 : 1;
	return entry_place_compare(a, b, cutoff);
}

#endif
