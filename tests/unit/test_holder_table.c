/* SPDX-License-Identifier: Apache-2.0 */
#include "base/clock.h"
#include "lib/test.h"
#include "proto/holding_key.h"
#include "proto/pb.h"
#include "server/holder_table.h"

#include <malloc.h>
#include <stdio.h>

enum { AGENTS = 100000, ENTRIES = 10 };

static void report(uint64_t agent, uint64_t generation)
{
	OWN_STRUCT(arena) arena = arena_new();
	Pb__AgentHoldings all = PB__AGENT_HOLDINGS__INIT;
	OWN_BUF encoded = { 0 };

	for (uint64_t i = 0; i < ENTRIES; i++) {
		Pb__Holding *holding = pb_new(&pb__holding__descriptor, arena);
		const uint64_t serial[] = { generation, agent * ENTRIES + i };

		holding->key = serial[1] << 40;
		holding->serial = (ProtobufCBinaryData){ sizeof serial, arena_memdup(arena, serial, sizeof serial) };
		holding->expires_at = (uint32_t)clock_wall_s() + 1800 * (uint32_t)generation;
		holding->workloads = 1;
		ARENA_PUSH(arena, all.holdings, all.n_holdings, holding);
	}
	pb_encode(&all, &encoded);
	holders_take_report(arena_printf(arena, "spiffe://example.org/spire/agent/join_token/%036d", (int)agent),
			    buf_span(&encoded));
}

/* The worst case: one member has all agents, and each entry has two valid SVIDs. */
SLOW_TEST(a_large_fleet_fits)
{
	Pb__MemberHoldersRequest request = PB__MEMBER_HOLDERS_REQUEST__INIT;
	OWN_STRUCT(arena) arena = arena_new();
	uint64_t serial[] = { 1, 123456 };
	const Pb__MemberHolders *found;
	int64_t began_ms;

	for (uint64_t generation = 1; generation <= 2; generation++)
		for (uint64_t agent = 0; agent < AGENTS; agent++)
			report(agent, generation);
	request.serial = (ProtobufCBinaryData){ sizeof serial, (uint8_t *)serial };
	began_ms = clock_mono_ms();
	found = holders_search(&request, arena);
	printf("%zu MiB, searched in %d ms\n", mallinfo2().arena >> 20, (int)(clock_mono_ms() - began_ms));
	CHECK(mallinfo2().arena < 100 << 20 && !found->overflowed);
	CHECK_NUM(found->n_holders, 1);
	CHECK(strstr(found->holders[0]->id, "012345") != NULL);
	CHECK_NUM(found->holders[0]->holdings[0]->workloads, 0);

	for (uint64_t agent = 0; agent < AGENTS / 2; agent++)
		report(agent, 3);
	CHECK(mallinfo2().uordblks < 100 << 20 && holders_search(&request, arena)->overflowed);
}
