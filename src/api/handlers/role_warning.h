/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_HANDLERS_ROLE_WARNING_H
#define API_HANDLERS_ROLE_WARNING_H

#include "api/handlers/batch.h"

/* A role cannot create an identity that has rights, or children outside the role's paths. But the role may have created
 * the identity before an administrator gave it either. These functions report such a change after it has been made, in
 * the log and in the trailer TRAILER_WARNING. They never fail the call. No view may be open. */

void role_warn_batch(struct call *call, const struct batch_item *items, size_t n); /* of created or updated entries */
void role_warn_writes(struct call *call, Pb__ObjectWrite *const *writes, size_t n);
void role_warn_members(struct call *call, const Pb__Role *role);

#endif
