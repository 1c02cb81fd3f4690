/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_ADMIN_ROLE_PRINT_H
#define CMD_ADMIN_ROLE_PRINT_H

#include "cli/cli.h"

#include "caller.pb-c.h"
#include "roles.pb-c.h"

/* The output of the `role` commands, in the format that -output names. */

void role_print_list(const struct cli *cli, Pb__ListedRole *const *roles, size_t n);
void role_print_caller(const struct cli *cli, const Pb__CallerRoles *caller); /* for `whoami` */
/* What `role set` has changed. `before` is NULL if the role is new. */
void role_print_change(const struct cli *cli, const Pb__Role *before, const Pb__Role *after);
void role_print_deleted(const struct cli *cli, const Pb__ListedRole *deleted);
void role_print_check(const struct cli *cli, const Pb__RoleCheckRequest *request, const Pb__RoleCheckResult *result);

#endif
