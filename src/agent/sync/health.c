/* SPDX-License-Identifier: Apache-2.0 */
/* Whether the agent has anything to serve. */
#include "agent/sync/inside.h"

#include "base/clock.h"

bool holds_valid_svid(const struct agent *agent)
{
	RECORDS_FOR (record, &agent->cache->active)
		if (record_svid(record) != NULL)
			return true;
	LIST_FOR (item, &agent->cache->jwts)
		if (jwt_is_valid_now(LIST_ITEM(item, struct jwt, link)))
			return true;
	return false;
}

enum code agent_check_ready(const struct agent *agent, struct err *err)
{
	size_t n_refused = 0;

	if (!agent->cache->is_known)
		return err_set(err, CODE_UNAVAILABLE, "the agent has not reached a server since it started");
	if (holds_valid_svid(agent))
		return CODE_OK;
	if (clock_wall_s() >= agent->own.not_after_s)
		return err_set(err, CODE_UNAVAILABLE,
			       "the agent's own SVID has expired, and the agent has no valid workload SVID");
	RECORDS_FOR (record, &agent->cache->active)
		n_refused += record->refused_ms != 0;
	if ((agent->is_failing || n_refused == agent->cache->n_records) && agent->cache->n_records > 0)
		return err_set(err, CODE_UNAVAILABLE,
			       "the agent has no valid workload SVID and cannot get one from a server");
	return CODE_OK;
}
