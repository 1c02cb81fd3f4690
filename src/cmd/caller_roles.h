/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_CALLER_ROLES_H
#define CMD_CALLER_ROLES_H

#include "cli/cli.h"
#include "store/role.h"

/* The roles of the command's own credentials. The server filters its answers by them, so a command needs the roles to
 * tell a hidden object from a missing one. NULL stands for a caller without restrictions. */

/* *out is in cli->arena. It is NULL also at SPIRE, which has no roles. */
enum code caller_roles_fetch(struct cli *cli, const struct roles **out, struct err *err);

#endif
