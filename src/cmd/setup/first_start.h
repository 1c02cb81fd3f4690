/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_SETUP_FIRST_START_H
#define CMD_SETUP_FIRST_START_H

#include "setup/setup.h"

/* Adds -bootstrap to TREFOIL_FLAGS in the unit's environment file at `path`, or removes it. Other flags and lines stay.
 * A file with nothing else in it is removed. */
enum code first_start_set_bootstrap(const struct setup *setup, const char *path, bool bootstrap, struct err *err);

#endif
