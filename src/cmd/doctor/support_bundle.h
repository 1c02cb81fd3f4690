/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_DOCTOR_SUPPORT_BUNDLE_H
#define CMD_DOCTOR_SUPPORT_BUNDLE_H

#include "cli/cli.h"
#include "cmd/doctor/checklist.h"

/* Fails if `path` is unsuitable, so that the command can refuse it before any work. "-" is standard output. */
enum code support_bundle_check_path(const char *path, struct err *err);

/* Fetches the files of each member that has reported, and writes them with the findings as a tar.gz file. A member that
 * fails is left out, with a warning on standard error. The file has mode 0600, and appears complete or not at all. */
enum code support_bundle_write(struct cli *cli, const char *path, const struct assessment *all, struct err *err);

#endif
