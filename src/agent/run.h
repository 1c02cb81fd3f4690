/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_RUN_H
#define AGENT_RUN_H

#include "cli/flags.h"

extern const struct flag_set agent_run_flags, agent_validate_flags;
int cmd_agent_run(int argc, char **argv);
int cmd_agent_validate(int argc, char **argv);

#endif
