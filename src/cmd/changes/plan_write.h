/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_CHANGES_PLAN_WRITE_H
#define CMD_CHANGES_PLAN_WRITE_H

#include "cmd/changes/plan.h"

/* For other ways to write a plan than plan_write. */

/* Whether the write that cli_call has just failed with `rc` may still have been applied. */
bool plan_outcome_unknown(const struct cli *cli, enum code rc);
/* Adds to the error how much of the plan was written, and returns `rc`. `unknown`: the number of steps whose outcome is
 * unknown; if there are any, the exit code is 2. */
enum code plan_stopped(struct cli *cli, const struct plan *plan, size_t unknown, enum code rc, struct err *err);

#endif
