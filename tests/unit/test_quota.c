/* SPDX-License-Identifier: Apache-2.0 */
/* What one caller takes in full, another one still has. */
#include "grpc/quota.h"

#include "base/buf.h"
#include "base/limits.h"
#include "base/memory.h"
#include "base/metric.h"
#include "lib/test.h"

static int begin_all(struct quota *quota) /* as many calls as it gets */
{
	int n = 0;

	while (n <= LIMIT_TASKS && quota_begin_call(quota))
		n++;
	return n;
}

static void end_calls(struct quota *quota, int n)
{
	while (n-- > 0)
		quota_end_call(quota);
}

TEST(calls_of_one_leave_room_for_others)
{
	struct quota *local = quota_get(QUOTA_LOCAL, ""), *nobody = quota_get(QUOTA_ANONYMOUS, "192.0.2.1");
	struct quota *agent = quota_get(QUOTA_KNOWN, "spiffe://example.org/a"), *others[4];
	int n = 0;

	CHECK_NUM(begin_all(nobody), LIMIT_ANON_CALLS);
	CHECK_NUM(begin_all(agent), LIMIT_CALLS_CALLER);
	CHECK(!quota_is_short()); /* it is one that has too many: another node would not help */
	for (int i = 0; i < 4; i++) {
		char id[64];

		snprintf(id, sizeof id, "spiffe://example.org/other/%d", i);
		others[i] = quota_get(QUOTA_KNOWN, id);
		n += begin_all(others[i]);
	}
	CHECK_NUM(n, LIMIT_CALLS_TCP - LIMIT_CALLS_CALLER - LIMIT_ANON_CALLS);
	CHECK(quota_is_short());
	CHECK_NUM(begin_all(local), LIMIT_CALLS_LOCAL);
	CHECK(LIMIT_CALLS_TCP + LIMIT_CALLS_LOCAL + 1000 <= LIMIT_TASKS); /* the server's own */
	end_calls(local, LIMIT_CALLS_LOCAL);
	end_calls(nobody, LIMIT_ANON_CALLS);
	end_calls(agent, LIMIT_CALLS_CALLER);
	CHECK(quota_begin_call(agent));
	end_calls(agent, 1);
	for (int i = 0; i < 4; i++)
		quota_put(others[i]);
	quota_put(local);
	quota_put(nobody);
	quota_put(agent);
}

TEST(who_takes_the_most_memory_is_refused)
{
	struct quota *large = quota_get(QUOTA_KNOWN, "spiffe://example.org/large"), *small = quota_get(QUOTA_KNOWN, "spiffe://example.org/small");
	ptrdiff_t all = (ptrdiff_t)(memory_allowed() / 4);

	quota_hold(small, 1 << 20);
	quota_hold(large, all);
	CHECK(quota_is_over(large));
	CHECK(!quota_is_over(small));
	quota_hold(large, -(1 << 20));
	CHECK(!quota_is_over(large));
	quota_hold(large, (1 << 20) - all);
	quota_hold(small, -(1 << 20));
	quota_put(large);
	quota_put(small);
}

TEST(connections_of_a_caller_are_counted_together)
{
	struct quota *first = quota_get(QUOTA_ANONYMOUS, "192.0.2.7"), *second = quota_get(QUOTA_ANONYMOUS, "192.0.2.7");

	CHECK(first == second);
	CHECK_NUM(quota_connections(first), 2);
	quota_put(first);
	CHECK_NUM(quota_connections(second), 1);
	quota_put(second);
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
