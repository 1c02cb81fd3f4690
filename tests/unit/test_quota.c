/* SPDX-License-Identifier: Apache-2.0 */
/* What one caller takes in full, another one still has. */
#include "server/quota.h"

#include "base/buf.h"
#include "base/clock.h"
#include "base/limits.h"
#include "base/memory.h"
#include "base/metric.h"
#include "lib/test.h"

static bool begin_call(struct account *quota)
{
	account_charge(quota, RESOURCE_CALLS, 1);
	if (quota_allows_call(quota, false))
		return true;
	account_charge(quota, RESOURCE_CALLS, -1);
	return false;
}

static int begin_all(struct account *quota) /* as many calls as it gets */
{
	int n = 0;

	while (n <= LIMIT_TASKS && begin_call(quota))
		n++;
	return n;
}

static void end_calls(struct account *quota, int n)
{
	account_charge(quota, RESOURCE_CALLS, -n);
}

TEST(calls_of_one_leave_room_for_others)
{
	struct account *local = quota_open(QUOTA_LOCAL, ""), *nobody = quota_open(QUOTA_ANONYMOUS, "192.0.2.1");
	struct account *agent = quota_open(QUOTA_KNOWN, "spiffe://example.org/a"), *others[16];
	struct account *admin = quota_open(QUOTA_KNOWN, "spiffe://example.org/admin");
	int n = 0, own;

	CHECK_NUM(begin_all(nobody), LIMIT_ANON_CALLS);
	own = begin_all(agent);
	CHECK(own >= LIMIT_STREAMS && own <= LIMIT_CALLS_CALLER);
	CHECK(own == LIMIT_CALLS_CALLER || memory_allowed() < 4ULL << 30);
	CHECK(!quota_is_short()); /* it is one that has too many: another node would not help */
	for (int i = 0; i < 16; i++) {
		char id[64];

		snprintf(id, sizeof id, "spiffe://example.org/spire/agent/other/%d", i);
		others[i] = quota_open(QUOTA_KNOWN, id);
		n += begin_all(others[i]);
	}
	CHECK_NUM(n, LIMIT_CALLS_TCP - own - LIMIT_ANON_CALLS);
	CHECK(quota_is_short());
	CHECK(begin_call(admin)); /* a fleet cannot keep a ban out */
	end_calls(admin, 1);
	quota_close(admin);
	CHECK_NUM(begin_all(local), LIMIT_CALLS_LOCAL);
	CHECK(LIMIT_CALLS_TCP + LIMIT_CALLS_LOCAL + 2 * LIMIT_CALLS_RESERVE + 1000 <=
	      LIMIT_TASKS); /* the server's own */
	end_calls(local, LIMIT_CALLS_LOCAL);
	end_calls(nobody, LIMIT_ANON_CALLS);
	end_calls(agent, own);
	CHECK(begin_call(agent));
	end_calls(agent, 1);
	for (int i = 0; i < 16; i++)
		quota_close(others[i]);
	quota_close(local);
	quota_close(nobody);
	quota_close(agent);
}

TEST(who_takes_the_most_memory_is_refused)
{
	struct account *large = quota_open(QUOTA_KNOWN, "spiffe://example.org/large"),
		       *small = quota_open(QUOTA_KNOWN, "spiffe://example.org/small");
	ptrdiff_t all = (ptrdiff_t)(memory_allowed() / 4);

	account_charge(small, RESOURCE_BYTES, 1 << 20);
	account_charge(large, RESOURCE_BYTES, all);
	CHECK(quota_is_over(large));
	CHECK(!quota_is_over(small));
	account_charge(large, RESOURCE_BYTES, all / 2 + 1 - all); /* one caller may have half */
	CHECK(quota_is_over(large));
	account_charge(large, RESOURCE_BYTES, -1);
	CHECK(!quota_is_over(large));
	account_charge(large, RESOURCE_BYTES, -all / 2);
	account_charge(small, RESOURCE_BYTES, -(1 << 20));
	quota_close(large);
	quota_close(small);
}

TEST(a_caller_with_few_calls_is_served_when_another_has_taken_all)
{
	for (enum quota_kind kind = QUOTA_LOCAL; kind <= QUOTA_ANONYMOUS; kind++) {
		struct account *greedy = quota_open(kind, "greedy"), *other = quota_open(kind, "other");
		int n = begin_all(greedy);

		CHECK(begin_call(other));
		CHECK(!begin_call(greedy));
		CHECK(quota_allows_call(greedy, true)); /* a neighbor behind the same address */
		end_calls(other, 1);
		end_calls(greedy, n);
		quota_close(greedy);
		quota_close(other);
	}
}

TEST(an_agent_passes_the_stages_of_a_shortage_alone)
{
	struct account *greedy = quota_open(QUOTA_KNOWN, "spiffe://example.org/spire/agent/a"),
		       *other = quota_open(QUOTA_KNOWN, "spiffe://example.org/spire/agent/b");
	const ptrdiff_t quarter = (ptrdiff_t)quota_memory_max(greedy) / 4;

	CHECK(4 * quarter <= LIMIT_AGENT_MEMORY);
	for (int n = 1; n <= 6; n++) {
		account_charge(greedy, RESOURCE_BYTES, quarter);
		CHECK_NUM(quota_is_tight(greedy), n > 2);
		CHECK_NUM(quota_is_over(greedy), n > 4);
		CHECK_NUM(quota_must_evict(greedy, 1), n > 5);
		CHECK(!quota_must_evict(greedy, n * quarter)); /* all of it is one response */
		CHECK(!quota_is_tight(other) && !quota_is_over(other) && !quota_must_evict(other, 0));
	}
	account_charge(greedy, RESOURCE_BYTES, -6 * quarter);
	quota_close(greedy);
	quota_close(other);
}

TEST(many_callers_within_their_shares_are_limited_in_total)
{
	enum { CALLERS = 64 };
	const ptrdiff_t each = (ptrdiff_t)(memory_allowed() / 4 / 40);
	struct account *callers[CALLERS];

	for (int i = 0; i < CALLERS; i++) {
		char id[64];

		snprintf(id, sizeof id, "spiffe://example.org/%d", i);
		callers[i] = quota_open(QUOTA_KNOWN, id);
		account_charge(callers[i], RESOURCE_BYTES, each);
		CHECK_NUM(quota_must_evict(callers[0], each), i > 50);
	}
	CHECK(!quota_must_evict(callers[0], each / 2)); /* larger connections go first */
	for (int i = 0; i < CALLERS; i++) {
		account_charge(callers[i], RESOURCE_BYTES, -each);
		quota_close(callers[i]);
	}
}

static int64_t stopped_clock(void *ctx __attribute__((unused)))
{
	return 1000;
}

TEST(each_caller_has_its_own_budget_of_log_lines)
{
	static const struct clock clock = { stopped_clock, stopped_clock };
	static const struct {
		enum quota_kind kind;
		const char *name;
		bool is_admin;
		int lines;
	} cases[] = {
		{ QUOTA_KNOWN, "spiffe://example.org/a", false, 101 },
		{ QUOTA_KNOWN, "spiffe://example.org/b", false, 101 },
		{ QUOTA_KNOWN, "spiffe://example.org/admin", true, 1001 },
		{ QUOTA_ANONYMOUS, "192.0.2.1", false, 101 },
		{ QUOTA_ANONYMOUS, "192.0.2.2", false, 100 },
		{ QUOTA_ANONYMOUS, "192.0.2.3", false, 0 }, /* the limit for all anonymous callers */
	};

	clock_use(&clock);
	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
		int n = 0;

		while (n < 5000 && quota_may_log(cases[i].kind, cases[i].name, cases[i].is_admin))
			n++;
		CHECK_NUM(n, cases[i].lines);
	}
	clock_use(NULL);
}

TEST(connections_of_a_caller_are_counted_together)
{
	struct account *first = quota_open(QUOTA_ANONYMOUS, "192.0.2.7"),
		       *second = quota_open(QUOTA_ANONYMOUS, "192.0.2.7");

	CHECK(first == second);
	CHECK_NUM(account_used(first, RESOURCE_CONNECTIONS), 2);
	quota_close(first);
	CHECK_NUM(account_used(second, RESOURCE_CONNECTIONS), 1);
	quota_close(second);
	CHECK(quota_anonymous_max() > 0 && quota_anonymous_max() <= LIMIT_ANON_CONNECTIONS);
}

TEST(refusals_are_counted)
{
	OWN_BUF page = { 0 };

	quota_refused(QUOTA_ANONYMOUS, QUOTA_SILENCE, "192.0.2.9");
	quota_refused(QUOTA_ANONYMOUS, QUOTA_SILENCE, "192.0.2.9");
	metric_page(&(struct metric_page_options){ .prefix = "spire_server" }, &page);
	CHECK(strstr(buf_text(&page), "refused_total{caller=\"anonymous\",limit=\"silence\"} 2") != NULL);
}
