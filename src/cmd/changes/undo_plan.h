/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_CHANGES_UNDO_PLAN_H
#define CMD_CHANGES_UNDO_PLAN_H

#include "cmd/changes/plan.h"
#include "history.pb-c.h"

/* Fills an empty plan with the steps that take back the net effect of the records, and checks it at the server. Ignores
 * the kinds that cannot be undone. Afterward a step is
 *
 *   STEP_PENDING    if the object is as the records left it,
 *   STEP_UNCHANGED  if the object already is as it was before them,
 *   STEP_SKIPPED    if restoring the object would be useless, such as an entry that has expired,
 *   STEP_PROBLEM    if it is a conflict. Its text names the other change, if the history has it. */
enum code undo_plan(struct cli *cli, const Pb__HistoryRecords *records, struct plan *plan, struct err *err);

#endif
