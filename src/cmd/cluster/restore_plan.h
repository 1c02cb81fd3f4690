/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_CLUSTER_RESTORE_PLAN_H
#define CMD_CLUSTER_RESTORE_PLAN_H

#include "cli/cli.h"
#include "store/snapshot_diff.h"

#include <stdio.h>

/* What `snapshot restore` would do to the running cluster, name by name; and the part of it that takes nothing away. */

/* Of a verified file. FAILED_PRECONDITION: it is of another trust domain. */
enum code restore_plan(struct cli *cli, const char *path, const struct snapshot_about *about, struct snapshot_change **out,
		       struct err *err);
bool restore_plan_loses(const struct snapshot_change *plan); /* something would be changed or deleted */
void restore_plan_keep_missing(struct snapshot_change **plan);

void restore_plan_print(FILE *out, const struct snapshot_change *plan, bool json);

/* Creates what the plan has, by the calls that any admin makes; it can be done again. What is there by now under another id, and what
 * is refused, is named on standard error and leaves the plan. */
enum code restore_plan_create(struct cli *cli, struct snapshot_change **plan, size_t *refused, struct err *err);

#endif
