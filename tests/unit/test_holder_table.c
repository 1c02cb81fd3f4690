/* SPDX-License-Identifier: Apache-2.0 */
/* All tests share the process's table. Each one begins by letting everything in it expire. */
#include "base/clock.h"
#include "base/rand.h"
#include "ca/serial.h"
#include "lib/test.h"
#include "proto/holding_key.h"
#include "proto/pb.h"
#include "server/holder_table.h"

#include <malloc.h>
#include <stdio.h>
#include <stdlib.h>

#define AGENT "spiffe://example.org/spire/agent/join_token/%036d"
#define WEB "spiffe://example.org/web"

enum { HOUR = 3600, DAY = 24 * HOUR, KEPT_DAYS = 90, PRUNE_CALLS = 64, SIGNED_MAX = 25000 };

static int64_t now_s = 1800000000;

static int64_t fake_ms(void *ctx __attribute__((unused)))
{
	return now_s * 1000;
}

static void pass_time(int64_t seconds)
{
	now_s += seconds;
	for (int i = 0; i < PRUNE_CALLS; i++)
		holders_prune();
}

static void empty_table(void)
{
	static const struct clock clock = { fake_ms, fake_ms };

	clock_use(&clock);
	rand_use_seed(1); /* the hash of last uses is random, and a few of its factors overfill a bucket */
	pass_time((KEPT_DAYS + 1) * DAY);
}

static const char *agent(int number)
{
	static char id[100];

	snprintf(id, sizeof id, AGENT, number);
	return id;
}

/* The server has signed an X509-SVID whose serial number is `number`, for an hour. */
static void sign(const char *via, const char *holder, const char *entry_id, uint64_t number)
{
	uint8_t der[] = { 0x30, 17, 0x30, 15, 0xa0, 3, 2, 1, 2, 2, 8, 0, 0, 0, 0, 0, 0, 0, 0 };

	for (size_t i = 0; i < 7; i++)
		der[sizeof der - 1 - i] = (uint8_t)(number >> 8 * i);
	der[sizeof der - 8] = 1;
	holders_note_signed(&(struct issuance_note){ via, holder, WEB, entry_id, { der, sizeof der }, now_s + HOUR });
}

static ProtobufCBinaryData serial_of(uint64_t number, struct arena *arena)
{
	uint8_t *serial = arena_zalloc(arena, SERIAL_LEN);

	for (size_t i = 0; i < 7; i++)
		serial[SERIAL_LEN - 1 - i] = (uint8_t)(number >> 8 * i);
	serial[SERIAL_LEN - 8] = 1;
	return (ProtobufCBinaryData){ SERIAL_LEN, serial };
}

static void claim(Pb__AgentHoldings *report, const char *entry_id, uint64_t number, struct arena *arena)
{
	Pb__Holding *holding = pb_new(&pb__holding__descriptor, arena);

	holding->key = holding_key(WEB, entry_id);
	holding->serial = serial_of(number, arena);
	holding->expires_at = UINT32_MAX;
	holding->fetched_at = (uint32_t)(report->now = now_s);
	holding->workloads = 1;
	ARENA_PUSH(arena, report->holdings, report->n_holdings, holding);
}

/* The agent has the entries of the first `n_own` rows. */
static void send_report(const char *id, const Pb__AgentHoldings *report, size_t n_own, struct arena *arena)
{
	uint64_t *keys = arena_alloc(arena, n_own * sizeof *keys);
	OWN_BUF encoded = { 0 };

	for (size_t i = 0; i < n_own; i++)
		keys[i] = report->holdings[i]->key;
	qsort(keys, n_own, sizeof *keys, holding_key_compare);
	pb_encode(report, &encoded);
	holders_take_report(id, buf_span(&encoded), &(struct agent_rights){ keys, n_own, HOUR });
}

static const Pb__MemberHolders *search(const char *id, ProtobufCBinaryData serial, struct arena *arena)
{
	Pb__MemberHoldersRequest request = PB__MEMBER_HOLDERS_REQUEST__INIT;

	request.id = id;
	request.serial = serial;
	return holders_search(&request, INT32_MAX, arena);
}

static const Pb__MemberHolders *usage_of(const char *entry_id, struct arena *arena)
{
	Pb__MemberHoldersRequest request = PB__MEMBER_HOLDERS_REQUEST__INIT;

	request.keys = &(uint64_t){ holding_key(WEB, entry_id) };
	request.n_keys = 1;
	request.key_mask = UINT64_MAX;
	request.sums = true;
	return holders_search(&request, INT32_MAX, arena);
}

TEST(a_report_counts_once_for_each_own_entry)
{
	Pb__AgentHoldings report = PB__AGENT_HOLDINGS__INIT;
	OWN_STRUCT(arena) arena = arena_new();
	const Pb__MemberHolder *found;

	empty_table();
	for (uint64_t i = 0; i < 100; i++)
		claim(&report, i % 2 == 0 ? "own" : "foreign", i, arena);
	send_report(agent(1), &report, 1, arena);
	found = search(agent(1), (ProtobufCBinaryData){ 0 }, arena)->holders[0];
	CHECK_NUM(found->n_holdings, 1);
	CHECK_NUM(found->holdings[0]->expires_at, now_s + HOUR);
	CHECK_NUM(usage_of("own", arena)->sums[0]->workloads, 1);
	CHECK(!usage_of("foreign", arena)->sums[0]->is_watched);
	CHECK_NUM(usage_of("foreign", arena)->sums[0]->fetched_at, 0);

	pass_time(2 * HOUR);
	CHECK_NUM(usage_of("own", arena)->sums[0]->workloads, 1);
	holders_note_disconnect(agent(1));
	pass_time(HOUR);
	CHECK_NUM(search("", (ProtobufCBinaryData){ 0 }, arena)->n_holders, 0);
	CHECK_NUM(usage_of("own", arena)->sums[0]->fetched_at, now_s - HOUR);
}

static size_t count_holders(uint64_t key, uint64_t mask, struct arena *arena)
{
	Pb__MemberHoldersRequest request = PB__MEMBER_HOLDERS_REQUEST__INIT;

	request.keys = &(uint64_t){ key & mask };
	request.n_keys = 1;
	request.key_mask = mask;
	return holders_search(&request, INT32_MAX, arena)->n_holders;
}

/* Each identity is signed for one agent, and reported by another. Pruning rebuilds the holders' summaries. */
TEST(a_search_by_key_finds_each_holder)
{
	enum { IDENTITIES = 60, AGENTS = 20 };
	Pb__AgentHoldings reports[AGENTS];
	OWN_STRUCT(arena) arena = arena_new();
	uint64_t keys[IDENTITIES];

	empty_table();
	for (int i = 0; i < AGENTS; i++)
		pb__agent_holdings__init(&reports[i]);
	for (int i = 0; i < IDENTITIES; i++) {
		const char *id = arena_printf(arena, WEB "%d", i);
		Pb__AgentHoldings *report = &reports[i % AGENTS];

		holders_note_signed(&(struct issuance_note){ NULL, agent(i % AGENTS), id, "e", { 0 }, now_s + HOUR });
		claim(report, "e", (uint64_t)i, arena);
		report->holdings[report->n_holdings - 1]->key = keys[i] = holding_key(id, "e");
	}
	for (int i = 0; i < AGENTS; i++) {
		send_report(agent(AGENTS + i), &reports[i], reports[i].n_holdings, arena);
		holders_note_disconnect(agent(AGENTS + i));
	}
	for (int round = 0; round < 2; round++) {
		for (int i = 0; i < IDENTITIES; i++)
			CHECK_NUM(count_holders(keys[i], i % 2 == 0 ? UINT64_MAX : HOLDING_ID_BITS, arena), 2);
		pass_time(1);
	}
}

SLOW_TEST(a_holders_limit_affects_only_that_holder)
{
	OWN_STRUCT(arena) arena = arena_new();

	empty_table();
	sign("exchange", "job", "ci", 0);
	sign(NULL, agent(2), "other", 1);
	for (uint64_t i = 0; i < SIGNED_MAX + 100; i++)
		sign(NULL, agent(1), "flood", 2 + i);
	CHECK_NUM(search("", serial_of(2, arena), arena)->n_holders, 1);
	CHECK(search(agent(1), (ProtobufCBinaryData){ 0 }, arena)->overflowed);
	CHECK(search("", serial_of(SIGNED_MAX + 50, arena), arena)->overflowed);
	CHECK(!search(agent(2), (ProtobufCBinaryData){ 0 }, arena)->overflowed);
	CHECK(!usage_of("other", arena)->overflowed);
	pass_time(DAY);
	CHECK_NUM(usage_of("ci", arena)->sums[0]->fetched_at, now_s - DAY);
	CHECK(!search("", serial_of(2, arena), arena)->overflowed);
}

/* Each pod lives for one SVID. */
SLOW_TEST(the_size_follows_the_valid_svids)
{
	enum { PODS_A_DAY = 5000, STEPS = 8 };
	OWN_STRUCT(arena) arena = arena_new();
	size_t before, first_day = 0;
	uint64_t number = 0;

	empty_table();
	before = mallinfo2().uordblks;
	for (int day = 0; day < KEPT_DAYS; day++) {
		for (int i = 0; i < PODS_A_DAY; i++, number++) {
			if (i % (PODS_A_DAY / STEPS) == 0)
				pass_time(DAY / STEPS);
			sign("pod", agent((int)number), "pods", number);
		}
		first_day = first_day ?: mallinfo2().uordblks;
		CHECK(mallinfo2().uordblks <= first_day + (64 << 10));
	}
	printf("%zu KiB after one day, %zu KiB after the last\n", (first_day - before) >> 10,
	       (mallinfo2().uordblks - before) >> 10);
	CHECK_NUM(search("", (ProtobufCBinaryData){ 0 }, arena)->n_holders, PODS_A_DAY / STEPS);
	pass_time(DAY);
	CHECK_NUM(search("", (ProtobufCBinaryData){ 0 }, arena)->n_holders, 0);
	CHECK_NUM(usage_of("pods", arena)->sums[0]->fetched_at, now_s - DAY);
	CHECK_NUM(usage_of("pods", arena)->uptime_s, KEPT_DAYS * DAY);
}

/* The registrar creates an entry for each pod. */
SLOW_TEST(too_many_entries_shorten_the_history)
{
	enum { DAYS = 20, ENTRIES_A_DAY = 100000 };
	OWN_STRUCT(arena) arena = arena_new();
	char spiffe_id[64];

	empty_table();
	for (int i = 0; i < DAYS * ENTRIES_A_DAY; i++) {
		now_s += i % ENTRIES_A_DAY == 0 ? DAY : 0;
		snprintf(spiffe_id, sizeof spiffe_id, WEB "%d", i);
		holders_note_signed(&(struct issuance_note){ NULL, agent(1), spiffe_id, "pod", { 0 }, now_s });
	}
	sign("pod", "last", "last", 1);
	CHECK_NUM(usage_of("last", arena)->sums[0]->fetched_at, now_s);
	CHECK(!usage_of("last", arena)->overflowed);
	assert_in_range(usage_of("last", arena)->uptime_s, 7 * DAY, DAYS * DAY);
}

static void add_fleet(int first, int end, uint64_t generation, bool reports)
{
	enum { ENTRIES = 10 };

	for (int number = first; number < end; number++) {
		Pb__AgentHoldings report = PB__AGENT_HOLDINGS__INIT;
		OWN_STRUCT(arena) arena = arena_new();

		for (int i = number * ENTRIES; i < (number + 1) * ENTRIES; i++) {
			const char *entry_id = arena_printf(arena, "%d", i);

			sign(NULL, agent(number), entry_id, generation << 32 | (uint64_t)i);
			claim(&report, entry_id, generation << 32 | (uint64_t)i, arena);
		}
		if (reports)
			send_report(agent(number), &report, ENTRIES, arena);
	}
}

/* The worst case: one member has all agents, and each entry has two valid SVIDs and a workload. */
SLOW_TEST(a_large_fleet_fits)
{
	enum { AGENTS = 100000 };
	OWN_STRUCT(arena) arena = arena_new();
	const Pb__MemberHolders *found;

	empty_table();
	add_fleet(0, AGENTS, 1, false);
	add_fleet(0, AGENTS, 2, true);
	found = search("", serial_of(UINT64_C(1) << 32 | 123456, arena), arena);
	printf("%zu MiB\n", mallinfo2().arena >> 20);
	CHECK(mallinfo2().arena < 200 << 20 && !found->overflowed);
	CHECK_NUM(found->n_holders, 1);
	CHECK(strstr(found->holders[0]->id, "012345") != NULL);

	add_fleet(0, AGENTS / 2, 3, false);
	found = search("", serial_of(UINT64_C(1) << 32 | 123456, arena), arena);
	CHECK(found->n_holders == 1 && found->overflowed && found->uptime_s == 0);
}
