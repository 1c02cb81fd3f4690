/* SPDX-License-Identifier: Apache-2.0 */
#include "agent/sync/holdings.h"

#include "base/clock.h"
#include "ca/serial.h"
#include "holders.pb-c.h"
#include "proto/holding_key.h"
#include "proto/pb.h"

#include <sys/param.h>

enum {
	INTERVAL_MIN_MS = 1000,
	SPREADS = 5,       /* a fleet reports at a fifth of the rate at which it may reconnect */
	FETCH_STEP_S = 60, /* the precision of the time of a fetch */
	IDLE_S = 3600,
};

int64_t holdings_interval_ms(const struct agent *agent)
{
	return MAX(SPREADS * agent->reconnect_spread_ms, INTERVAL_MIN_MS);
}

/* A process that waits for another hint concerns only the entries that no other process uses. */
static const char *problem_of(const struct agent *agent, const struct record *record, uint64_t key)
{
	bool is_idle = record->workloads == 0 && record->fetched_s + IDLE_S < clock_wall_s();

	for (const struct delivery_problem *at = agent->delivery_problems; at != NULL; at = at->next)
		for (size_t i = 0; i < at->n_keys; i++)
			if (at->keys[i] == key && (is_idle || at->kind != PROBLEM_FILES_WAITING))
				return at->text;
	return "";
}

uint64_t holdings_sum(const struct agent *agent)
{
	uint64_t sum = 1 + 2 * agent->cache->order_cutoff;

	RECORDS_FOR (record, &agent->cache->active) {
		uint32_t use = record->workloads ?: record->fetched_s / FETCH_STEP_S;

		if (use != 0)
			sum += 2 * sum_add(use + holding_hash(record->spiffe_id), record->id, strlen(record->id));
	}
	for (const struct delivery_problem *at = agent->delivery_problems; at != NULL; at = at->next)
		sum += 2 * sum_add(at->source + at->kind, at->keys, sizeof at->keys);
	return sum;
}

static void put_holding(const struct agent *agent, const struct record *record, struct buf *out)
{
	Pb__Holding holding = PB__HOLDING__INIT, *list = &holding;
	Pb__AgentHoldings part = PB__AGENT_HOLDINGS__INIT;
	uint8_t serial[SERIAL_LEN];

	holding.key = holding_key(record->spiffe_id, record->id);
	holding.workloads = record->workloads;
	holding.fetched_at = record->fetched_s;
	holding.problem = problem_of(agent, record, holding.key);
	if (record->svid != NULL) {
		holding.expires_at = (uint32_t)record->svid->not_after_s;
		if (serial_of_certificate(record->svid->chain, serial))
			holding.serial = (ProtobufCBinaryData){ SERIAL_LEN, serial };
		if (record->workloads > 0)
			holding.fetched_at = (uint32_t)MAX(record->fetched_s, record->svid->valid_from_s);
	}
	part.holdings = &list;
	part.n_holdings = 1;
	pb_encode(&part, out); /* concatenated messages merge */
}

static bool is_used(const struct record *record)
{
	return record->fetched_s != 0 || record->workloads > 0;
}

struct span holdings_encode(const struct agent *agent, struct arena *arena)
{
	Pb__AgentHoldings head = PB__AGENT_HOLDINGS__INIT;
	OWN_BUF out = { 0 };
	size_t bucket, n = 0;

	head.now = clock_wall_s();
	head.order_cutoff = agent->cache->order_cutoff;
	pb_encode(&head, &out);
	RECORDS_FOR (record, &agent->cache->active)
		if (is_used(record) && n++ < HOLDINGS_REPORTED_MAX)
			put_holding(agent, record, &out);
	CACHE_FOR (record, bucket, agent->cache)
		if (!is_used(record) && n++ < HOLDINGS_REPORTED_MAX)
			put_holding(agent, record, &out);
	return (struct span){ arena_memdup(arena, out.data, out.len), out.len };
}
