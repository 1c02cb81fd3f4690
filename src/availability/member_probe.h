/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AVAILABILITY_MEMBER_PROBE_H
#define AVAILABILITY_MEMBER_PROBE_H

#include "cluster.pb-c.h"
#include "server/server.h"

/* Calls Cluster.Led at the API port of another member, as an agent would reach it. Both functions wait in a task.
 *
 * The probe presents no client certificate, because the answer must not depend on whether the member trusts this
 * node's CA. The member's certificate is verified against this node's trust bundle. */

enum { MEMBER_PROBE_TEXT = 640 };   /* for a result: enough for the longest DNS name and a cause */
enum { MEMBER_PROBE_MEMBERS = 16 }; /* more than a cluster may have */

static inline bool member_probe_applies(const struct replica_member *member)
{
	return !member->self && !member->removed && member->api_address[0] != '\0';
}

/* Reads the local trust bundle. */
enum code member_probe_bundle(const struct server *server, struct arena *arena, Pb__Bundle **out, struct err *err);

/* Connecting and the call may each take `timeout_ms`. REASON_UNVERIFIED: the bundle lacks the member's CA. */
enum code member_probe(const struct server *server, const Pb__Bundle *bundle, const char *address, int64_t timeout_ms,
		       struct arena *arena, Pb__ClusterLed **out, struct err *err);

#endif
