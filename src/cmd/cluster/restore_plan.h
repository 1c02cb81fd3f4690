/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_CLUSTER_RESTORE_PLAN_H
#define CMD_CLUSTER_RESTORE_PLAN_H

#include "cmd/cluster/snapshot.h"
#include "store/snapshot_diff.h"

#include <stdio.h>

/* The preview of `snapshot restore` into a running cluster, and the restore of only the missing records. */

/* Compares a verified file with the cluster. *other_cluster: the file is neither from this cluster, nor from one that
 * this cluster was rebuilt from. FAILED_PRECONDITION: the file belongs to another trust domain. */
enum code restore_plan(struct cli *cli, const struct snapshot_file *file, struct snapshot_diff **out,
		       bool *other_cluster, struct err *err);

/* Reduces the plan to the records that restore_plan_create can create. A missing entry is reported on standard error
 * instead if a similar entry exists. */
enum code restore_plan_keep_missing(struct snapshot_diff *plan, struct err *err);

/* Only JSON shows `other_cluster`. */
enum code restore_plan_print(FILE *out, const struct snapshot_diff *plan, bool json, bool other_cluster,
			     struct err *err);

/* Names the federated bundles that the restore keeps, and warns of those that may be outdated afterward. For an offline
 * restore, `partners` has only the side of the file. Returns whether it warned. */
bool restore_warn_bundles(const struct partners *partners, bool missing_only);
void restore_warn_other_cluster(const struct snapshot_file *file);

/* Creates the records of a reduced plan with ordinary API calls, and may be repeated. A record that the server rejects
 * is reported on standard error and removed from the plan. *refused counts those that do not exist afterwards. */
enum code restore_plan_create(struct cli *cli, struct snapshot_diff *plan, size_t *refused, struct err *err);

/* Warns about each agent that stays, but whose alias the plan deletes. */
void restore_warn_agent_names(struct cli *cli, const struct snapshot_diff *plan);

#endif
