/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_CHANGES_BATCH_WRITE_H
#define CMD_CHANGES_BATCH_WRITE_H

#include "cmd/changes/plan.h"

/* Writes a sorted plan of `apply` with SPIRE's batch calls, for servers without CompareAndSet. The writes are neither
 * atomic nor conditional. It stops after the first call that refuses a step. Errors are as those of plan_write. */
enum code batch_write(struct cli *cli, struct plan *plan, struct err *err);

#endif
