/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_DOCTOR_REPORT_H
#define CMD_DOCTOR_REPORT_H

#include "base/buf.h"
#include "cmd/doctor/checklist.h"

#include <stdio.h>

/* The output of `doctor`. `all` is the result of checklist_assess. */

enum result doctor_verdict(const struct assessment *all); /* the worst result; never RESULT_SKIPPED */
const char *doctor_summary(const struct assessment *all, struct arena *arena); /* "needs attention (2 warnings)" */

/* `lists_all`: also lists the checks that passed, and the items that the operator has to check. */
void doctor_print(FILE *out, const struct assessment *all, bool lists_all);
void doctor_put_json(struct buf *out, const struct assessment *all); /* appends the members of an object */

#endif
