/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AUTHORITY_INVENTORY_H
#define AUTHORITY_INVENTORY_H

#include "authorities.pb-c.h"
#include "server/server.h"
#include "store/view.h"

/* Lists all authorities, from the CA journals, the trust bundle and the record of the last rotation. It sets every
 * field of `out` except `nodes`, `has_downstream` and `revoked_keys`. */
enum code inventory_read(const struct server *server, struct view *view, struct arena *arena, Pb__Authorities *out,
			 struct err *err);

/* Only an upstream server adds its JWT keys to the trust bundle. */
bool inventory_has_upstream_keys(const Pb__Authorities *all);

#endif
