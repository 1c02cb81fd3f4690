/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_CHANGES_WITHDRAWAL_H
#define CMD_CHANGES_WITHDRAWAL_H

#include "cmd/changes/plan.h"

#include "entry.pb-c.h"

/* Workloads trust a partner for as long as its stored bundle has keys. So a command that deletes a relationship also
 * empties the bundle. It does not delete the bundle, because entries that list the partner need one. */

/* Adds a step that empties the bundle for each pending deletion of a relationship. A step that already deletes or
 * restores that bundle stays. */
enum code withdrawal_plan(struct cli *cli, struct plan *plan, struct err *err);

/* Deletes the relationship and empties its bundle, in one change if the server can. If there is no such
 * relationship, *exists is false, and nothing happens. */
enum code withdrawal_run(struct cli *cli, const char *td, bool *exists, struct err *err);

/* Refuses a withdrawal while an entry of a set lists the partner, because the set's next `apply` would revert it.
 * *users are the entries that list the partner, as far as the caller may read them. */
enum code withdrawal_check_sets(struct cli *cli, const char *td, const Pb__ListEntriesResponse **users,
				struct err *err);

#endif
