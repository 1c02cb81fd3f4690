/* SPDX-License-Identifier: Apache-2.0 */
/* How fast a change for many agents is announced. */
#include "api/handlers/news_pace.h"
#include "lib/test.h"

enum { AGENTS = 1000, NOW_MS = 1000000 };

static struct pace pace;
static struct pace_agent agents[AGENTS];
static int n_told;

static void begin(void)
{
	pace_init(&pace);
	for (int i = 0; i < AGENTS; i++)
		pace_add(&agents[i]);
	pace_begin(&pace);
	n_told = 0;
}

static void stay_silent(struct pace_agent *agent __attribute__((unused)))
{
}

static void sync_at_once(struct pace_agent *agent)
{
	pace_note_call(&pace, agent);
}

static void renew_and_leave(struct pace_agent *agent)
{
	pace_note_call(&pace, agent);
	pace_note_leaving(agent);
	pace_remove(&pace, agent);
}

static void reconnect_at_once(struct pace_agent *agent)
{
	renew_and_leave(agent);
	pace_add(agent);
}

/* Returns the number of agents that may be told at this moment. */
static int tell(int64_t now_ms, void (*react)(struct pace_agent *agent))
{
	int before = n_told;

	for (; n_told < AGENTS && pace_permits(&pace, now_ms); n_told++) {
		pace_note_told(&pace, &agents[n_told], now_ms);
		react(&agents[n_told]);
	}
	return n_told - before;
}

TEST(agents_that_keep_up_cause_no_wait)
{
	begin();
	CHECK_NUM(tell(NOW_MS, sync_at_once), AGENTS);
	begin();
	CHECK_NUM(tell(NOW_MS, reconnect_at_once), AGENTS);
}

TEST(a_silent_agent_counts_until_it_calls_or_for_half_a_second)
{
	begin();
	CHECK_NUM(tell(NOW_MS, stay_silent), 32);
	sync_at_once(&agents[7]);
	sync_at_once(&agents[7]);
	CHECK_NUM(tell(NOW_MS + 499, stay_silent), 1);
	CHECK_NUM(tell(NOW_MS + 500, stay_silent), 31);
}

TEST(each_agent_that_returns_permits_another)
{
	begin();
	CHECK_NUM(tell(NOW_MS, renew_and_leave), 64);
	pace_add(&agents[0]);
	pace_add(&agents[1]);
	CHECK_NUM(tell(NOW_MS + 1, renew_and_leave), 2);
}

TEST(agents_that_never_return_only_slow_the_announcement)
{
	begin();
	tell(NOW_MS, renew_and_leave);
	CHECK_NUM(tell(NOW_MS + 19, renew_and_leave), 0);
	CHECK_NUM(tell(NOW_MS + 20, renew_and_leave), 1);
	CHECK_NUM(tell(NOW_MS + 40, reconnect_at_once), 5);
	CHECK_NUM(tell(NOW_MS + 60, reconnect_at_once), 5);
}

TEST(a_stall_does_not_raise_the_limit_for_good)
{
	int64_t now_ms = NOW_MS;
	int n_returned = 0;

	begin();
	for (int gaps = 0; gaps <= 50; gaps++, now_ms += 20)
		tell(now_ms, renew_and_leave);
	CHECK_NUM(n_told, 64 + 50);
	while (n_returned < 500) {
		pace_add(&agents[n_returned++]);
		tell(now_ms - 20, renew_and_leave);
	}
	CHECK_NUM(n_told - n_returned, 64);
}

TEST(a_new_announcement_forgets_the_agents_that_are_away)
{
	begin();
	tell(NOW_MS, renew_and_leave);
	pace_begin(&pace);
	CHECK_NUM(tell(NOW_MS, renew_and_leave), 64);
}
