/* SPDX-License-Identifier: Apache-2.0 */
/* What one caller takes in full, another one still has. */
#include "server/quota.h"

#include "base/buf.h"
#include "base/limits.h"
#include "base/memory.h"
#include "base/metric.h"
#include "lib/test.h"

static bool begin_call(struct account *quota)
{
	account_charge(quota, RESOURCE_CALLS, 1);
	if (quota_allows_call(quota))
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
	struct account *agent = quota_open(QUOTA_KNOWN, "spiffe://example.org/a"), *others[4];
	int n = 0;

	CHECK_NUM(begin_all(nobody), LIMIT_ANON_CALLS);
	CHECK_NUM(begin_all(agent), LIMIT_CALLS_CALLER);
	CHECK(!quota_is_short()); /* it is one that has too many: another node would not help */
	for (int i = 0; i < 4; i++) {
		char id[64];

		snprintf(id, sizeof id, "spiffe://example.org/other/%d", i);
		others[i] = quota_open(QUOTA_KNOWN, id);
		n += begin_all(others[i]);
	}
	CHECK_NUM(n, LIMIT_CALLS_TCP - LIMIT_CALLS_CALLER - LIMIT_ANON_CALLS);
	CHECK(quota_is_short());
	CHECK_NUM(begin_all(local), LIMIT_CALLS_LOCAL);
	CHECK(LIMIT_CALLS_TCP + LIMIT_CALLS_LOCAL + 1000 <= LIMIT_TASKS); /* the server's own */
	end_calls(local, LIMIT_CALLS_LOCAL);
	end_calls(nobody, LIMIT_ANON_CALLS);
	end_calls(agent, LIMIT_CALLS_CALLER);
	CHECK(begin_call(agent));
	end_calls(agent, 1);
	for (int i = 0; i < 4; i++)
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
	account_charge(large, RESOURCE_BYTES, -(1 << 20));
	CHECK(!quota_is_over(large));
	account_charge(large, RESOURCE_BYTES, (1 << 20) - all);
	account_charge(small, RESOURCE_BYTES, -(1 << 20));
	quota_close(large);
	quota_close(small);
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
