/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_HANDLERS_NEWS_PACE_H
#define API_HANDLERS_NEWS_PACE_H

#include "base/list.h"

#include <stdint.h>

/* Decides how fast an API loop announces a change that concerns many agents (svc_news.c).
 *
 * Each notified agent syncs. After a taint, it also renews its SVID and reconnects. If that work queued for
 * seconds, the agents would fail over, and their handshakes would keep the cluster overloaded. So the loop waits while
 * too many agents have yet to sync, or have yet to reconnect. It never waits for long, because agents that do not
 * return must not hold back a revocation. */
struct pace {
	struct link expected; /* agents that were notified and have not called since, the oldest first */
	long n_expected;
	long n_staying_before; /* on all loops, when the announcement began */
	long n_moved;          /* of the missing agents, those that are assumed to be at other nodes */
	long n_prompt;         /* notifications that were permitted without a wait, while n_moved was above 0 */
	int64_t told_ms;
};

struct pace_agent {
	struct link expected;
	int64_t told_ms;
	bool is_leaving;
};

void pace_init(struct pace *pace);
void pace_add(struct pace_agent *agent);
void pace_remove(struct pace *pace, struct pace_agent *agent);

void pace_begin(struct pace *pace); /* an announcement begins */
bool pace_permits(struct pace *pace, int64_t now_ms);

void pace_note_told(struct pace *pace, struct pace_agent *agent, int64_t now_ms);
void pace_note_call(struct pace *pace, struct pace_agent *agent);
void pace_note_leaving(struct pace_agent *agent); /* the agent will reconnect soon */

#endif
