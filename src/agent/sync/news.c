/* SPDX-License-Identifier: Apache-2.0 */
/* The long poll, with which a Trefoil server says when to sync. agent->mark stands for the state that the agent has, or
 * is about to fetch. It comes from News.Sync, or with an older server from the long poll itself. */
#include "agent/sync/inside.h"

#include "base/clock.h"
#include "base/rand.h"
#include "base/task.h"
#include "ca/der.h"
#include "proto/pb.h"

enum { NEWS_PAUSE_MS = 100, NEWS_AGAIN_MS = 2000, NEWS_UNKNOWN_MS = 5 * 60 * 1000 };
enum { ANSWER_MS = 15 * 1000, PINGS_IN_A_WAIT = 4 };
enum { SPREAD_MAX_MS = 30 * 1000 };
enum { HANDOVERS_MAX = 20 }; /* connections in about an hour */

/* --- what the server has said --- */

/* The whole fleet may be ahead in a server's handshake queue, and a new attempt would only add to the load. So the
 * handshake timeout grows with the fleet. The spread is stored with the agent's SVID, and applies after a restart. */
void set_reconnect_spread(struct agent *agent, uint32_t spread_ms)
{
	agent->reconnect_spread_ms = spread_ms;
	uplink_set_patience(agent->uplink, spread_ms);
	channel_set_handshake_timeout(uplink_channel(agent->uplink), SPREADS_IN_A_HANDSHAKE * (int64_t)spread_ms);
	channel_set_handshake_timeout(uplink_channel(agent->stranger), SPREADS_IN_A_HANDSHAKE * (int64_t)spread_ms);
}

static void take_news(struct agent *agent, const Pb__News *news)
{
	const struct channel *channel = uplink_channel(agent->uplink);

	uplink_set_ping_interval(agent->uplink, news->ping_interval_ms);
	set_reconnect_spread(agent, news->reconnect_spread_ms);
	agent->mark.len = 0;
	buf_append(&agent->mark, news->mark.data, news->mark.len);
	members_learn(agent, news, channel_target(channel), channel_address(channel));
	members_apply(agent, NULL);
	if (!news->leaderless) /* the next connection may lead back to a leaderless server */
		agent->leader_search_ms = 0;
}

void take_mark(struct agent *agent, const Pb__News *news)
{
	agent->is_told = news != NULL;
	agent->mark.len = 0;
	if (news != NULL)
		take_news(agent, news);
}

int64_t reconnect_spread_ms(const struct agent *agent)
{
	int64_t max_ms = (agent->own.not_after_s - clock_wall_s()) * 1000 / 10;

	max_ms = max_ms < 0 ? 0 : max_ms < SPREAD_MAX_MS ? max_ms : SPREAD_MAX_MS;
	return agent->reconnect_spread_ms < max_ms ? agent->reconnect_spread_ms : max_ms;
}

int64_t agent_synced_at_s(const struct agent *agent)
{
	int64_t heard_ms = uplink_long_poll_heard_ms(agent->uplink);
	int64_t heard_s = clock_wall_s() - (clock_mono_ms() - heard_ms) / 1000;
	bool is_waiting = heard_ms != 0 && agent->is_told && !agent->is_failing && agent->synced_at_s != 0;

	return is_waiting && heard_s > agent->synced_at_s ? heard_s : agent->synced_at_s;
}

/* What the last response of the long poll has shown. */
struct heard {
	uint64_t connection, history_id; /* 0: unknown */
	unsigned n_handovers;
};

/* Servers without News.Sync replace a connection every 3 minutes. If the new connection leads to the same history, the
 * versions of the cached entries are still meaningful, so the next sync need not request all entries (entries.c). */
static void hand_over(struct agent *agent, struct heard *last, uint64_t connection, uint64_t history_id)
{
	if (connection != last->connection) {
		bool continues = history_id != 0 && history_id == last->history_id &&
				 agent->synced_connection == last->connection && last->n_handovers < HANDOVERS_MAX;

		last->n_handovers = continues ? last->n_handovers + 1 : 0;
		if (continues)
			agent->synced_connection = connection;
	}
	last->connection = connection;
	last->history_id = history_id;
}

/* --- one call --- */

static enum code await_running_sync(struct agent *agent)
{
	while (agent->syncs_ended < agent->syncs_begun)
		TRY(condition_wait(&agent->progress, INT64_MAX));
	return CODE_OK;
}

/* PINGs reveal a dead server, but only the call's timeout reveals one that answers PINGs and no calls. So the agent
 * accepts a long wait only in a large fleet, which the interval of the PINGs indicates. */
static const struct method *choose_poll(int64_t ping_interval_ms)
{
#define POLL(wait_s)                                                                                                   \
	{ "/" NAME ".agent.v1.News/Await", &pb__news__descriptor, (wait_s) * 1000 + ANSWER_MS, CALL_LONG_POLL }
	static const struct method polls[] = { POLL(30), POLL(60), POLL(120), POLL(300) };
	size_t i = 0;

	while (i + 1 < sizeof polls / sizeof polls[0] &&
	       polls[i].timeout_ms - ANSWER_MS < PINGS_IN_A_WAIT * ping_interval_ms)
		i++;
	return &polls[i];
}

static enum code call_await(struct agent *agent, Pb__News *request, struct arena *arena, Pb__News **out)
{
	const struct method *poll = choose_poll(uplink_ping_interval_ms(agent->uplink));
	struct err err;

	if (agent->delta_connection == 0) /* an older server ignores max_wait_ms */
		return uplink_call(agent->uplink, choose_poll(0), request, arena, out, &err);
	request->max_wait_ms = (uint32_t)(poll->timeout_ms - ANSWER_MS);
	/* Not repeated, because a new connection begins with a sync. */
	return uplink_call_once(agent->uplink, poll, request, arena, out, &err);
}

static enum code hear_news(struct agent *agent, struct heard *last)
{
	OWN_STRUCT(arena) arena = arena_new();
	uint64_t connection = uplink_connection(agent->uplink);
	struct span sent = { arena_memdup(arena, agent->mark.data, agent->mark.len), agent->mark.len };
	Pb__News request = PB__NEWS__INIT, *news;

	request.mark = pb_bytes(sent);
	TRY(call_await(agent, &request, arena, &news));
	if (uplink_connection(agent->uplink) == connection) /* else either server may have answered */
		hand_over(agent, last, connection, news->history_id);
	TRY(await_running_sync(agent));
	if (!span_is(sent, buf_text(&agent->mark), agent->mark.len))
		return CODE_OK; /* a sync has brought another mark, and the next call checks that one */
	take_news(agent, news);
	agent->is_told = true;
	if (sent.len == 0 || !span_is(pb_span(news->mark), sent.data, sent.len)) {
		agent->has_news = agent->delta_connection == connection;
		sync_soon(agent);
	} else if (leader_search_is_due(agent, news)) {
		sync_soon(agent);
	} else if (!agent->is_failing) {
		agent->synced_at_s = clock_wall_s();
	}
	return CODE_OK;
}

/* --- the task --- */

/* The syncs find out when a server is back. After News.Sync, each new connection begins with a sync, for its mark. */
static enum code await_synced(struct agent *agent, int64_t spread_ms)
{
	int64_t due_ms = clock_mono_ms() + (int64_t)((double)spread_ms * rand_unit());

	for (;;) {
		bool lacks_mark = agent->delta_connection != 0 && !is_delta_current(agent);
		bool is_syncing = agent->syncs_ended < agent->syncs_begun;

		if (lacks_mark && !is_syncing && due_ms < agent->sync_due_ms) {
			agent->sync_due_ms = due_ms;
			condition_wake(&agent->work);
		}
		if (!lacks_mark && !is_syncing && agent->sync_due_ms != 0 && !agent->is_failing &&
		    agent->cache->is_known)
			return CODE_OK;
		TRY(condition_wait(&agent->progress, INT64_MAX));
	}
}

/* The server has no long poll for this agent. A sync that brings a mark shows that this has changed. */
static enum code await_offer(struct agent *agent)
{
	int64_t until_ms = clock_mono_ms() + NEWS_UNKNOWN_MS;
	enum code rc = task_sleep(NEWS_AGAIN_MS);

	while (rc == CODE_OK && !agent->is_told)
		rc = condition_wait(&agent->progress, until_ms);
	return rc == CODE_CANCELLED ? rc : CODE_OK;
}

static void forget_mark(struct agent *agent)
{
	agent->is_told = false;
	agent->mark.len = 0; /* so the next call is answered at once */
	uplink_set_ping_interval(agent->uplink, 0);
}

void await_news(void *arg)
{
	struct agent *agent = arg;
	struct heard last = { 0 };
	int64_t spread_ms = 0, failed_ms = INT64_MIN;

	while (await_synced(agent, spread_ms) == CODE_OK) {
		uint64_t connection = uplink_connection(agent->uplink);
		bool was_told = agent->is_told;
		enum code rc = hear_news(agent, &last);
		bool is_lost =
			rc != CODE_OK && agent->delta_connection != 0 && uplink_connection(agent->uplink) != connection;
		bool fails_again = rc != CODE_OK && (!was_told || failed_ms > clock_mono_ms() - 2 * NEWS_AGAIN_MS);

		spread_ms = is_lost ? reconnect_spread_ms(agent) : 0;
		if (rc != CODE_OK) {
			failed_ms = clock_mono_ms();
			last = (struct heard){ 0 };
		}
		if (rc != CODE_OK && !(is_lost && is_delta_current(agent)))
			forget_mark(agent);
		if (is_lost)
			continue; /* await_synced schedules the sync */
		if (rc != CODE_OK && was_told)
			sync_soon(agent);
		if (fails_again && (rc == CODE_UNIMPLEMENTED || rc == CODE_RESOURCE_EXHAUSTED))
			rc = await_offer(agent);
		else
			rc = task_sleep(fails_again ? NEWS_AGAIN_MS : NEWS_PAUSE_MS);
		if (rc != CODE_OK)
			return;
	}
}
