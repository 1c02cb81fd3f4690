/* SPDX-License-Identifier: Apache-2.0 */
/* A node announces its exit before it asks the leader, and the leader gets new reports before it answers. Of two nodes
 * that ask at the same time, at least one is therefore refused. This also holds across a change of the leader. */
#include "raft/departure.h"

#include "raft/leader_requests.h"
#include "raft/replica_inside.h"

void departure_announce(struct replica *r, enum departure state)
{
	atomic_store(&r->departure, (int)state);
}

enum code departure_request(struct replica *r, bool accepts_outage, int64_t reserve_ms, int64_t deadline_ms,
			    struct err *err)
{
	struct cluster_request request = { REQUEST_STOP, .accepts_outage = accepts_outage };
	enum code rc;

	TRY(replica_check_cluster(r, err));
	request.name = r->cluster->name;
	atomic_fetch_add(&r->stop_requests, reserve_ms > 0);
	rc = replica_request(r, &request, deadline_ms, err);
	if (rc == CODE_OK && clock_mono_ms() + reserve_ms > atomic_load(&r->stop_reserved_ms))
		atomic_store(&r->stop_reserved_ms, clock_mono_ms() + reserve_ms);
	atomic_fetch_sub(&r->stop_requests, reserve_ms > 0);
	return rc;
}

void departure_cancel(struct replica *r)
{
	atomic_store(&r->stop_reserved_ms, 0);
}

enum departure departure_now(const struct replica *r)
{
	if (atomic_load(&r->stop_requests) > 0 || clock_mono_ms() < atomic_load(&r->stop_reserved_ms))
		return DEPARTURE_EXITING;
	return (enum departure)atomic_load(&r->departure);
}

const char *departure_reason(const struct replica *r)
{
	if (atomic_load(&r->departure) == DEPARTURE_NONE)
		return NULL;
	return departure_now(r) == DEPARTURE_HOLDING ? "it will stop when the quorum is safe" : "it is stopping";
}
