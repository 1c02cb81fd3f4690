/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AUTHORITY_INVENTORY_H
#define AUTHORITY_INVENTORY_H

#include "authorities.pb-c.h"
#include "base/string_list.h"
#include "server/server.h"
#include "store/view.h"

/* Lists all authorities, from the CA journals, the trust bundle and the record of the last rotation. It sets every
 * field of `out` except `nodes`, `has_downstream` and `revoked_keys`. */
enum code inventory_read(const struct server *server, struct view *view, struct arena *arena, Pb__Authorities *out,
			 struct err *err);

/* Identifies the SVIDs that no longer lead to the trust bundle. */
struct revoked_svids {
	struct strings ca_ids;
	int64_t first_jwt_key_s; /* when the oldest trusted JWT key was created; 0: there is none */
};
enum code inventory_read_revoked(const struct server *server, struct view *view, struct arena *arena,
				 struct revoked_svids *out, struct err *err);
/* `serial` is empty for a JWT-SVID. `signed_s` may be 0. False if in doubt. */
bool revoked_svids_have(const struct revoked_svids *revoked, struct span serial, int64_t signed_s);

/* Only an upstream server adds its JWT keys to the trust bundle. */
bool inventory_has_upstream_keys(const Pb__Authorities *all);

#endif
