/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_DOCTOR_DOCTOR_H
#define CMD_DOCTOR_DOCTOR_H

#include "cli/cli.h"
#include "cmd/doctor/checklist.h"

/* Fetches the input of checklist_assess into cli->arena, and selects the remedies for pods if needed. */
enum code doctor_collect(struct cli *cli, struct evidence *out, struct err *err);

#endif
