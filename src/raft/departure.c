/* SPDX-License-Identifier: Apache-2.0 */
/* The state travels as the report's reason for being out of service, so `status` shows it too. */
#include "raft/departure.h"

#include "raft/status.h"

#include <string.h>

/* Other members compare these texts, so they are part of the peer protocol. */
static const char *const reasons[] = {
	[DEPARTURE_HOLDING] = "it will stop when the quorum is safe",
	[DEPARTURE_EXITING] = "it is stopping",
};

void departure_announce(struct replica *r, enum departure state)
{
	atomic_store(&r->departure, (int)state);
}

enum departure departure_of(const struct replica_cluster *cluster, const struct replica_member *member)
{
	const char *reason;

	if (member->health_index < 0)
		return DEPARTURE_NONE;
	reason = cluster->health->members[member->health_index].report.out_of_service;
	if (strcmp(reason, reasons[DEPARTURE_HOLDING]) == 0)
		return DEPARTURE_HOLDING;
	return strcmp(reason, reasons[DEPARTURE_EXITING]) == 0 ? DEPARTURE_EXITING : DEPARTURE_NONE;
}

const char *departure_reason(const struct replica *r)
{
	return reasons[atomic_load(&r->departure)];
}

bool departure_voters_are_final(struct replica *r)
{
	bool committed;

	pthread_mutex_lock(&r->lock);
	committed = status_core(r)->conf_committed;
	pthread_mutex_unlock(&r->lock);
	return committed;
}
