/* SPDX-License-Identifier: Apache-2.0 */
#include "api/handlers/news_pace.h"

#include "base/fault.h"

#include <stdatomic.h>

enum {
	EXPECTED_MAX = 32, /* of one loop */
	EXPECTED_MS = 500, /* after which a silent agent no longer counts */
	AWAY_MAX = 64,     /* of all loops, because an agent can return to any of them */
	GAP_MS = 20,       /* the longest wait for reconnects; a core serves several agents in this time */
	DECAY_EVERY = 4,   /* prompt notifications, after which n_moved falls by one */
};

static atomic_long n_staying;

void pace_init(struct pace *pace)
{
	*pace = (struct pace){ 0 };
	list_init(&pace->expected);
}

void pace_add(struct pace_agent *agent)
{
	*agent = (struct pace_agent){ 0 };
	list_init(&agent->expected);
	n_staying++;
}

void pace_remove(struct pace *pace, struct pace_agent *agent)
{
	pace_note_call(pace, agent);
	pace_note_leaving(agent);
}

void pace_begin(struct pace *pace)
{
	pace->n_staying_before = n_staying;
	pace->n_moved = pace->n_prompt = 0;
}

/* An agent that was taken for moved may only have been slow. Without this, each delay would raise the limit for good,
 * and the queue of handshakes would keep growing. */
static void note_prompt_turn(struct pace *pace)
{
	if (pace->n_moved > 0 && ++pace->n_prompt % DECAY_EVERY == 0)
		pace->n_moved--;
}

bool pace_permits(struct pace *pace, int64_t now_ms)
{
	if (pace->n_expected >= fault_number("news.expected", EXPECTED_MAX)) {
		struct pace_agent *oldest = LIST_ITEM(pace->expected.next, struct pace_agent, expected);

		if (now_ms - oldest->told_ms < fault_number("news.expected_ms", EXPECTED_MS))
			return false;
		pace_note_call(pace, oldest);
	}
	if (pace->n_staying_before - n_staying - pace->n_moved < fault_number("news.away", AWAY_MAX)) {
		note_prompt_turn(pace);
		return true;
	}
	if (now_ms - pace->told_ms < fault_number("news.gap_ms", GAP_MS))
		return false;
	pace->n_moved++; /* an agent may have moved to another node */
	return true;
}

void pace_note_told(struct pace *pace, struct pace_agent *agent, int64_t now_ms)
{
	pace_note_call(pace, agent);
	list_push(&pace->expected, &agent->expected);
	pace->n_expected++;
	pace->told_ms = agent->told_ms = now_ms;
}

void pace_note_call(struct pace *pace, struct pace_agent *agent)
{
	pace->n_expected -= !list_empty(&agent->expected);
	list_remove(&agent->expected);
}

void pace_note_leaving(struct pace_agent *agent)
{
	n_staying -= !agent->is_leaving;
	agent->is_leaving = true;
}
