/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_AUTH_AUTH_ROLE_H
#define API_AUTH_AUTH_ROLE_H

#include "api/call/call.h"
#include "store/role.h"

/* Callers with a role (docs/design/roles.md). authorize() checks only that a role has the route's permission, and sets
 * caller->roles. The scope is enforced as follows:
 *
 * - Each command is checked when it is applied, so a handler that proposes needs no check of its own.
 * - A handler that reads passes caller->roles to the view's filter, or to roles_see.
 * - A handler that acts without a command calls auth_role_require. */

/* No roles yet, but this server's trust domain and admin_ids. In the call's arena. */
struct roles *auth_roles_new(struct call *call);
/* The roles of the caller's ID, whether or not its certificate qualifies. *out is NULL if there are none. */
enum code auth_roles_read(struct call *call, struct view *view, const struct roles **out);

/* Authorizes a caller with a role again, after a wait in which this node may have applied a change of its roles.
 * Otherwise the call would read a newer state with older rights. No view may be open. */
enum code auth_role_again(struct call *call);
/* PERMISSION_DENIED unless the caller is unrestricted or one of its roles allows the request. The decision rests on a
 * linearizable read. No view may be open. */
enum code auth_role_require(struct call *call, const struct role_request *request);
/* Whether the caller's roles have refused the command. SPIRE's handlers would turn that code into INTERNAL. */
bool auth_role_refused(const struct call *call, enum code code);

#endif
