/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_CLUSTER_STRAYS_H
#define API_CLUSTER_STRAYS_H

#include "api/call/call.h"
#include "cluster.pb-c.h"

/* Authorities of members that were removed, as long as what they sign is believed: by the bundle, or by an authority above that is in
 * it. `name`: of that member alone; NULL: of all. */
enum code strays_list(struct call *call, const char *name, Pb__StrayAuthority ***out, size_t *n);

#endif
