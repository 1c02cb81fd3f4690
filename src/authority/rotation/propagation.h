/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AUTHORITY_ROTATION_PROPAGATION_H
#define AUTHORITY_ROTATION_PROPAGATION_H

#include "ca/keyring.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* When agents can know an authority (availability.md V8), as the leader judges it: every member that may still serve
 * has applied its publication, and authority_spread has gone by since. Pure: no clock, no state.
 *
 *   published --all have it--> KNOWN (a command) --authority_spread later--> RIPE (a command) */

struct propagation_member {
	int64_t silent_ms; /* since its last word */
	uint64_t applied;  /* by that word */
};

/* Those cut off for `max_staleness_ms` serve no more; all others must have applied `index`. */
bool propagation_has_reached_members(const struct propagation_member *members, size_t n, uint64_t index,
				     int64_t max_staleness_ms);

enum { PROPAGATION_WATCHES = 64 };

struct propagation_watch { /* what this leader has seen of an authority itself */
	char authority_id[AUTHORITY_ID_MAX];
	uint64_t index;   /* by which it was published */
	int64_t known_ms; /* clock_mono_ms since which all know it; -1: not yet, or it was said before this node led */
	bool there;       /* still, at the present look */
};

struct propagation_facts {
	int64_t mono_ms, wall_ms, spread_ms;
	bool known;       /* propagation_has_reached_members, now */
	int64_t stamp_ms; /* at which a leader has said that all know it, wall clock; 0: nobody has */
};

enum propagation_stage { PROPAGATION_UNCHANGED, PROPAGATION_KNOWN, PROPAGATION_DONE };

/* What is to be said of it now. */
enum propagation_stage propagation_decide(struct propagation_watch *watch, const struct propagation_facts *facts);

#endif
