/* SPDX-License-Identifier: Apache-2.0 */
#ifndef FEDERATION_FEDERATION_H
#define FEDERATION_FEDERATION_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/err.h"
#include "cluster.pb-c.h"
#include "server/server.h"

/* What the members of a cluster have seen of another trust domain's bundle. Who leads looks by the clock, others when
 * they are asked to (federation/refresh.h); each knows its own looks alone, and forgets them when it ends. */

/* What this node says to a member: an encoded ClusterFederation for an encoded ClusterFederationRequest. */
enum code federation_tell(const struct server *server, struct span request, struct arena *arena, struct buf *answer,
			  struct err *err);

/* Adds what one node says to what others have said (at the beginning: nothing), and settles what all of it means. */
void federation_add(Pb__ClusterFederation *all, const Pb__ClusterFederation *one);
void federation_settle(Pb__ClusterFederation *all);

#endif
