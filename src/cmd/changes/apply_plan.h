/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_CHANGES_APPLY_PLAN_H
#define CMD_CHANGES_APPLY_PLAN_H

#include "cmd/changes/plan.h"
#include "cmd/input/desired.h"

/* Compares the files of `diff` and `apply` with the server's state. */

struct apply_rules {
	bool prune, prune_federation, adopt;
};

/* The numbers of one kind of object, for the guard against mass deletions. */
struct prune_count {
	size_t stored;
	size_t pruned;    /* not counting an entry whose place a similar one takes */
	bool any_remains; /* the files keep a stored SPIFFE ID or trust domain, so they are probably the right files */
};

struct apply_counts {
	struct prune_count entries, relationships;
};

/* Adds the steps that make the set `plan->set` and the relationships equal to `desired`. UNAVAILABLE: the server has
 * answered without contact to the leader. */
enum code apply_plan(struct cli *cli, const struct desired *desired, const struct apply_rules *rules, struct plan *plan,
		     struct apply_counts *counts, struct err *err);

/* The relationship with this trust domain, or NULL. */
const struct desired_relationship *apply_find_relationship(const struct desired *desired, const char *td);

/* Without a dry run: marks each pending entry that federates with a trust domain that will have no bundle. */
enum code apply_check_bundles(struct cli *cli, const char *own_td, struct plan *plan, struct err *err);

#endif
