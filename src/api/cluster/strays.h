/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_CLUSTER_STRAYS_H
#define API_CLUSTER_STRAYS_H

#include "api/call/call.h"
#include "api/cluster/cluster_problems.h"

/* Authorities of members that were removed, as long as what they sign is believed: by the bundle, or by an authority above that is in
 * it. `name`: of that member alone; NULL: of all. */
enum code strays_list(struct call *call, const char *name, Pb__StrayAuthority ***out, size_t *n);

#define ORPHANED_AUTHORITY "orphaned_authority" /* the code of this problem */
struct cluster_problem cluster_stray_problem(struct arena *arena, const Pb__StrayAuthority *stray);
void strays_add_problems(struct arena *arena, Pb__ClusterStatus *status);

#endif
