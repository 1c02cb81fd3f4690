/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_COMMANDS_COMMANDS_H
#define AGENT_COMMANDS_COMMANDS_H

#include "cli/cli.h"

extern const struct cli_command cmd_fetch_x509, cmd_watch;       /* x509.c */
extern const struct cli_command cmd_fetch_jwt, cmd_validate_jwt; /* jwt.c */
extern const struct cli_command cmd_agent_healthcheck;           /* health.c */
extern const struct cli_command cmd_fetch_wit;                   /* wit.c */
extern const struct cli_command cmd_agent_enroll, cmd_agent_status;
/* admin.c */
extern const struct cli_command cmd_agent_logger_get, cmd_agent_logger_set, cmd_agent_logger_reset, cmd_agent_getinfo;

#endif
