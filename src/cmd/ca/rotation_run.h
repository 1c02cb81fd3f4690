/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_CA_ROTATION_RUN_H
#define CMD_CA_ROTATION_RUN_H

#include "cmd/ca/rotation_plan.h"

/* The current list, which needs a leader. It lives in cli->replies. */
enum code rotation_list(struct cli *cli, bool find_downstream, Pb__Authorities **out, struct err *err);

/* Takes the steps of the plan's rotation until it is finished, and prints the result. It first sends `begin`, unless
 * that names no kind. Progress goes to standard error. */
enum code rotation_carry_out(struct cli *cli, const struct rotation_plan *plan, const Pb__BeginRotationRequest *begin,
			     struct err *err);

#endif
