/* SPDX-License-Identifier: Apache-2.0 */
/* Decides when the agent leaves a server that does not answer.
 *
 * A call is quiet while it waits and its connection delivers no byte of any answer. Each method has an allowance for
 * that, normally 2 s. After half of it the agent sends a PING. After all of it the agent
 *  - closes the connection if the PING is unanswered, too: the server or the path is dead;
 *  - otherwise moves to the next address, if there is one: the server is alive but its calls hang. With a single
 *    address the call keeps waiting, because a busy server gains nothing from more handshakes.
 *
 * The allowance adapts like a retransmission timeout. It doubles each time the agent leaves, and then follows the
 * delays of the answers. So the agent stops moving when all servers, or its own link, are slow.
 *
 * In a large fleet, the allowance is longer unless a workload waits. Otherwise a short stall of the servers would make
 * thousands of agents reconnect, and their handshakes would keep the cluster overloaded.
 *
 * One call stays open after its caller has given up, so callers with short deadlines count, too.
 *
 * While only the long poll is open, the agent sends PINGs as often as the server permits. The server chooses the
 * interval by the number of its agents. Stock SPIRE has no long poll and gets no such PINGs. */
#include "agent/sync/uplink_inside.h"

#include "base/clock.h"
#include "base/log.h"
#include "base/task.h"

enum { ALLOWANCE_MS = 2000, CHECK_MS = 100 };
enum { IDLE_PING_PERCENT = 70 }; /* of the allowance, for the answer to a long poll's PING */
enum { PING_ANSWERS_IN_AN_INTERVAL = 8 }; /* a rare PING may take that part of the interval */

/* How long the servers may take for a method, learned from their answers. */
struct allowance {
	struct allowance *next;
	const struct method *method;
	int64_t ms;
};

static int64_t later(int64_t a_ms, int64_t b_ms)
{
	return a_ms > b_ms ? a_ms : b_ms;
}

/* --- allowances --- */

static struct allowance *allowance_of(const struct uplink_stream *stream)
{
	struct allowance **at = &stream->uplink->allowances;

	while (*at != NULL && (*at)->method != stream->method)
		at = &(*at)->next;
	if (*at == NULL) {
		*at = arena_zalloc(stream->uplink->arena, sizeof **at);
		(*at)->method = stream->method;
		(*at)->ms = ALLOWANCE_MS;
	}
	return *at;
}

static void allow(struct allowance *allowance, int64_t ms)
{
	ms = later(ms, ALLOWANCE_MS);
	allowance->ms = ms < allowance->method->timeout_ms ? ms : allowance->method->timeout_ms;
}

void silence_learn(const struct uplink_stream *stream)
{
	struct allowance *allowance = allowance_of(stream);

	if (stream->was_answered)
		allow(allowance, later(2 * stream->longest_wait_ms, allowance->ms / 2));
}

/* --- the verdict --- */

static bool is_repeatable(const struct uplink_stream *stream)
{
	return stream->method->kind == CALL_REPEATABLE || stream->method->kind == CALL_URGENT;
}

static bool is_watched(const struct uplink_stream *stream)
{
	enum call_kind kind = stream->method->kind;

	if (stream->waiting_since_ms == 0 || kind == CALL_ONCE)
		return false;
	return kind != CALL_LONG_POLL || stream->uplink->ping_interval_ms > 0;
}

bool silence_keeps(const struct uplink_stream *stream)
{
	if (!is_watched(stream) || !is_repeatable(stream))
		return false;
	LIST_FOR (item, &stream->uplink->streams) {
		const struct uplink_stream *other = LIST_ITEM(item, struct uplink_stream, link);

		if (other->abandoned && other->generation == stream->generation)
			return false;
	}
	return true;
}

int64_t silence_deadline_ms(const struct uplink_stream *stream)
{
	int64_t since_ms = later(stream->waiting_since_ms, channel_stream_activity(stream->call).stream_ms);

	return since_ms + stream->method->timeout_ms;
}

/* Frees abandoned streams, possibly `cause` itself. The callers of the others repeat them on the next connection. */
static void leave(struct uplink_stream *cause, bool dead)
{
	struct allowance *allowance = allowance_of(cause);
	struct uplink *uplink = cause->uplink;
	const char *address = on_current_connection(cause) ? channel_address(uplink->channel) : NULL;
	uint64_t generation = cause->generation;

	allow(allowance, 2 * allowance->ms);
	if (address != NULL) {
		log_warn(dead ? "Server connection is unresponsive; reconnecting"
			      : "Server is connected but not responding to calls; reconnecting",
			 KV("subsystem_name", "manager"), KV("address", address), KV("method", cause->method->path));
		channel_disconnect(uplink->channel, dead ? CHANNEL_ABORT : CHANNEL_FAILOVER);
	}
	LIST_FOR_SAFE (item, &uplink->streams) {
		struct uplink_stream *stream = LIST_ITEM(item, struct uplink_stream, link);
		enum call_kind kind = stream->method->kind;

		if (stream->generation == generation && kind != CALL_ONCE && (dead || kind != CALL_RENEWAL))
			channel_stream_cancel(stream->call, CODE_UNAVAILABLE, "the server is not responding");
	}
}

enum verdict { KEEP_WAITING, SERVER_IS_DEAD, CALLS_HANG };

static int64_t current_allowance_ms(const struct uplink_stream *stream, int64_t now_ms)
{
	const struct uplink *uplink = stream->uplink;
	bool workload_waits = stream->method->kind == CALL_URGENT || now_ms < uplink->hurry_until_ms;

	return later(allowance_of(stream)->ms, workload_waits ? 0 : uplink->patience_ms);
}

static enum verdict check_call(struct uplink_stream *stream, int64_t now_ms, int64_t *next_ms)
{
	struct channel_activity activity = channel_stream_activity(stream->call);
	int64_t quiet_ms = now_ms - later(stream->waiting_since_ms, activity.connection_ms);
	int64_t half_ms = current_allowance_ms(stream, now_ms) / 2;

	*next_ms = now_ms + CHECK_MS;
	/* Not quiet_ms: other calls may deliver bytes during this wait, and none during the next. */
	stream->longest_wait_ms =
		later(stream->longest_wait_ms, now_ms - later(stream->waiting_since_ms, activity.stream_ms));
	if (stream->abandoned && now_ms >= silence_deadline_ms(stream))
		return SERVER_IS_DEAD;
	if (quiet_ms < half_ms) {
		stream->suspected_ms = 0;
		return KEEP_WAITING;
	}
	if (stream->suspected_ms == 0) {
		stream->suspected_ms = now_ms;
		channel_stream_ping(stream->call, stream->uplink->ping_interval_ms > 0);
	}
	/* The second half is measured separately, so that a pause of the agent is not held against the server. */
	if (now_ms - stream->suspected_ms < half_ms)
		return KEEP_WAITING;
	if (activity.ping_ms != 0 && now_ms - activity.ping_ms >= half_ms)
		return SERVER_IS_DEAD;
	if (channel_n_endpoints(stream->uplink->channel) > 1 && is_repeatable(stream))
		return CALLS_HANG;
	return KEEP_WAITING;
}

/* If PINGs are rare, a short wait for the answer hardly speeds up detection. It would only make idle agents add their
 * handshakes to the load of busy servers. */
static enum verdict check_long_poll(struct uplink_stream *stream, int64_t now_ms, int64_t *next_ms)
{
	int64_t interval_ms = stream->uplink->ping_interval_ms;
	int64_t limit_ms =
		later(allowance_of(stream)->ms * IDLE_PING_PERCENT / 100, interval_ms / PING_ANSWERS_IN_AN_INTERVAL);
	int64_t ping_ms = channel_stream_activity(stream->call).ping_ms;

	if (ping_ms == 0) {
		stream->suspected_ms = 0;
		stream->uplink->long_poll_heard_ms = later(stream->uplink->long_poll_heard_ms, stream->pinged_ms);
		*next_ms = later(stream->waiting_since_ms, stream->pinged_ms) + interval_ms;
		if (now_ms < *next_ms)
			return KEEP_WAITING;
		channel_stream_ping(stream->call, true);
		stream->pinged_ms = now_ms;
		*next_ms = now_ms + (limit_ms < interval_ms ? limit_ms : interval_ms);
		return KEEP_WAITING;
	}
	*next_ms = now_ms + CHECK_MS;
	stream->longest_wait_ms = later(stream->longest_wait_ms, now_ms - ping_ms);
	if (now_ms - ping_ms < limit_ms)
		return KEEP_WAITING;
	if (stream->suspected_ms == 0) /* after a pause of the agent, the answer may be unread */
		stream->suspected_ms = now_ms;
	return now_ms - stream->suspected_ms >= CHECK_MS ? SERVER_IS_DEAD : KEEP_WAITING;
}

/* Returns the time of the next check, or INT64_MAX if no answer is due. */
static int64_t check_streams(struct uplink *uplink)
{
	int64_t now_ms = clock_mono_ms(), soonest_ms = INT64_MAX, next_ms;

	LIST_FOR (item, &uplink->streams) {
		struct uplink_stream *stream = LIST_ITEM(item, struct uplink_stream, link);
		enum verdict verdict;

		if (!is_watched(stream))
			continue;
		verdict = stream->method->kind == CALL_LONG_POLL ? check_long_poll(stream, now_ms, &next_ms)
								 : check_call(stream, now_ms, &next_ms);
		if (verdict != KEEP_WAITING) {
			leave(stream, verdict == SERVER_IS_DEAD);
			return now_ms + CHECK_MS; /* the list has changed */
		}
		soonest_ms = next_ms < soonest_ms ? next_ms : soonest_ms;
	}
	return soonest_ms;
}

static void watch(void *arg)
{
	struct uplink *uplink = arg;

	do
		uplink->next_check_ms = check_streams(uplink);
	while (uplink->next_check_ms != INT64_MAX &&
	       condition_wait(&uplink->check_now, uplink->next_check_ms) != CODE_CANCELLED);
	uplink->is_watching = false;
}

void silence_expect(struct uplink_stream *stream)
{
	struct uplink *uplink = stream->uplink;

	if (stream->waiting_since_ms == 0) {
		stream->waiting_since_ms = clock_mono_ms();
		stream->suspected_ms = 0;
	}
	if (!is_watched(stream))
		return;
	if (!uplink->is_watching)
		uplink->is_watching = task_spawn(loop_self(), "watch the server", watch, uplink) != NULL;
	else if (uplink->next_check_ms > clock_mono_ms() + CHECK_MS)
		condition_wake(&uplink->check_now);
}

void uplink_set_patience(struct uplink *uplink, int64_t ms)
{
	uplink->patience_ms = ms;
}

void uplink_hurry(struct uplink *uplink)
{
	uplink->hurry_until_ms = clock_mono_ms() + CALL_TIMEOUT_MS;
}

void uplink_set_ping_interval(struct uplink *uplink, int64_t interval_ms)
{
	uplink->ping_interval_ms = interval_ms;
}

int64_t uplink_ping_interval_ms(const struct uplink *uplink)
{
	return uplink->ping_interval_ms;
}

int64_t uplink_long_poll_heard_ms(const struct uplink *uplink)
{
	return uplink->long_poll_heard_ms;
}
