/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_CA_ROTATION_STEPS_H
#define CMD_CA_ROTATION_STEPS_H

#include "authorities.pb-c.h"
#include "base/arena.h"
#include "config/config.h"

#include <stdbool.h>

/* Derives the next step of a rotation from the list of authorities alone. No clock, no calls and no memory are
 * involved, so every client that continues a rotation comes to the same step. */

enum rotation_action {
	ACTION_ACTIVATE_FIRST, /* a node cannot prepare an authority until its first one is active */
	ACTION_PREPARE,
	ACTION_ACTIVATE,
	ACTION_TAINT,
	ACTION_REVOKE,
	ACTION_AWAIT_MEMBERS, /* only members that do not answer have work left */
	ACTION_NONE,
};

struct rotation_step {
	enum rotation_action action;
	/* What to activate, taint or revoke. To prepare or to wait: one authority of each node concerned. */
	const Pb__Authority **targets;
	size_t n;
};

/* The answering members take each step together. A member that does not answer holds up only its own authorities.
 * The `postponed` members count as not answering. */
struct rotation_step rotation_next_step(const Pb__Authorities *all, bool jwt, const struct strings *postponed,
					struct arena *arena);

bool authority_is_in_use(const Pb__Authority *authority); /* active or prepared */
/* The present member that holds the authority. NULL: there is none. */
const Pb__AuthorityNode *authority_node(const Pb__Authorities *all, const Pb__Authority *authority);

#endif
