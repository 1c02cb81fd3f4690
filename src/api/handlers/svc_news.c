/* SPDX-License-Identifier: Apache-2.0 */
/* News.Await: an agent hears that a sync would show it something new (spire-api.md 4.8).
 *
 * A connection that has called has a watch: a random mark, and the topics (store/topics.h) on which the agent's sync
 * depended when the mark was made. A change with one of them makes the mark stale, whether a call waits or not. One
 * loop looks up the topics and reads the changes, so each change is either in the view or still unread.
 *
 * A mark is valid only on its connection. A checksum of what the agent has would be valid everywhere, but would miss an
 * entry that was created before the agent's sync and deleted after it, and a sync at a node that was behind.
 *
 * A call that waits has no task (call_park). One task of the loop answers them, in turns with other work.
 *
 * Each answer also lists the members, and says whether this node is leaderless. A change of either is news for all.
 *
 * News for many agents is paced (news_pace.h), and news for a few agents passes it. */
#include "api/call/cached.h"
#include "api/handlers/news.h"
#include "api/handlers/news_pace.h"
#include "api/handlers/svc.h"
#include "availability/availability.h"
#include "base/clock.h"
#include "base/fault.h"
#include "base/limits.h"
#include "base/little_endian.h"
#include "base/rand.h"
#include "base/sum.h"
#include "base/task.h"
#include "news.pb-c.h"
#include "server/server.h"
#include "store/expiry.h"
#include "store/topics.h"

#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

enum {
	MARK_LEN = 16,
	REQUEST_MAX = 256, /* it is kept while the call waits */
	WAIT_MS = 30 * 1000,
	WAITS_PER_S = 100,       /* of all agents that accept a longer wait */
	RECONNECTS_PER_S = 2000, /* of this node's agents, if they all lose their connections */
	FEW = 64,                /* agents that one topic concerns */
	BULK_IN_A_TURN = 8,
	MEMBERS_MS = 200,  /* between two reads of the members */
	LOOK_MS = 25,      /* between two looks at what has changed */
	TURN_MS = 2,       /* of answering, before others have their turn */
	CLOCK_STEP_S = 60, /* a larger step of the clock is news for all */
	SHELVES = 16381,
	PINGS_PER_S = 300,         /* of all waiting agents; also bounds the reconnects after a pause of this server */
	PING_LEAST_MS = 1400,      /* an agent then notices a silent server within 3 s */
	PING_MOST_MS = 120 * 1000, /* api/conn.c takes a longer silence for a dead agent */
};

struct interest {
	struct link link; /* of its topic's shelf */
	uint64_t topic;
	struct news_watch *watch;
};

struct news_watch {
	struct call_conn *conn;
	uint8_t mark[MARK_LEN];
	uint64_t history_id;
	bool fresh;      /* nothing has happened since the mark was made */
	struct link due; /* of news->due or news->bulk */
	bool is_in_bulk; /* which of the two, if it is in one */
	struct pace_agent pace;
	struct interest *interests;
	size_t n_interests;
};

/* What this node last knew of the cluster. */
struct cluster_facts {
	struct arena *arena;
	struct strings members;
	uint64_t revision, sum;
	bool leaderless;
	int64_t due_ms;
};

struct news {
	struct api_loop *api;
	struct task *task; /* while there are watches */
	size_t n_watches;
	uint64_t cursor;
	int64_t now_s; /* expiries up to this time have been announced */
	struct cluster_facts cluster;
	struct link due; /* watches that have become stale: a call may wait there */
	struct link bulk; /* the same, because of a topic that concerns many */
	struct pace pace;
	struct link shelves[SHELVES];
};

static atomic_size_t n_interests, n_all_watches; /* on all loops */

/* --- a watch --- */

static enum code refuse(struct call *call, const char *why)
{
	call->logged = true;
	quota_refused(QUOTA_KNOWN, QUOTA_NEWS, call->caller->id);
	return err_set(call->err, CODE_RESOURCE_EXHAUSTED, "%s; poll instead, and try again later", why);
}

static void forget(struct news_watch *watch)
{
	for (size_t i = 0; i < watch->n_interests; i++)
		list_remove(&watch->interests[i].link);
	atomic_fetch_sub(&n_interests, watch->n_interests);
	watch->n_interests = 0;
	free(TAKE(watch->interests));
	list_remove(&watch->due);
}

static enum code subscribe(struct call *call, struct news_watch *watch, const struct buf *topics)
{
	size_t n = topics_count(topics);

	if (atomic_fetch_add(&n_interests, n) + n > LIMIT_NEWS_TOPICS) {
		atomic_fetch_sub(&n_interests, n);
		return refuse(call,
			      "the agents that watch for changes have too many parent IDs and selectors in total");
	}
	watch->interests = xcalloc(n, sizeof *watch->interests);
	watch->n_interests = n;
	for (size_t i = 0; i < n; i++) {
		struct interest *interest = &watch->interests[i];

		*interest = (struct interest){ .topic = topics_at(topics, i), .watch = watch };
		list_push(&call->api->news->shelves[interest->topic % SHELVES], &interest->link);
	}
	watch->fresh = true;
	return CODE_OK;
}

/* A standalone server has no cluster ID, so each start begins a new history. */
static char process_id[37];

static void make_process_id(void)
{
	rand_uuid4(process_id);
}

static enum code read_history_id(struct view *view, uint64_t *out, struct err *err)
{
	static pthread_once_t once = PTHREAD_ONCE_INIT;
	OWN_STRUCT(arena) arena = arena_new();
	const char *cluster_id;
	uint8_t bytes[8];
	uint64_t epoch;

	TRY(view_cluster(view, arena, &cluster_id, &epoch, err));
	if (cluster_id[0] == '\0') {
		pthread_once(&once, make_process_id);
		cluster_id = process_id;
	}
	le_put64(bytes, epoch);
	*out = sum_add(sum_add(0, cluster_id, strlen(cluster_id)), bytes, sizeof bytes);
	return CODE_OK;
}

/* A stale watch gets another mark, also if this fails. */
static enum code refresh(struct call *call, struct news_watch *watch)
{
	OWN_STRUCT(view) view = NULL;
	OWN_BUF topics = { 0 };

	forget(watch);
	rand_bytes(watch->mark, sizeof watch->mark);
	TRY(call_agent_view(call, &view));
	if (watch->history_id == 0)
		TRY(read_history_id(view, &watch->history_id, call->err));
	TRY(view_authorized_topics(view, call->caller->id, call_agent_now_s(call), &topics, call->err));
	if (view_period(view).until_s != 0)
		topics_add(&topics, topic_of_second(view_period(view).until_s));
	return subscribe(call, watch, &topics);
}

/* The number of agents to which this node adapts its intervals. A benchmark can pretend that it has more. */
static int64_t fleet_size(void)
{
	int64_t n = (int64_t)atomic_load(&n_all_watches), least = fault_number("news.least_agents", 0);

	return n > least ? n : least;
}

static Pb__News describe(struct news_watch *watch)
{
	int64_t interval_ms = fleet_size() * 1000 / PINGS_PER_S;
	int64_t least_ms = fault_number("news.ping_ms", PING_LEAST_MS);
	const struct cluster_facts *cluster = &watch->conn->api->news->cluster;
	Pb__News reply = PB__NEWS__INIT;

	reply.members = cluster->members.items;
	reply.n_members = cluster->members.n;
	reply.revision = cluster->revision;
	reply.leaderless = cluster->leaderless;
	reply.ping_interval_ms = (uint32_t)MAX(MIN(interval_ms, PING_MOST_MS), least_ms);
	reply.mark = (ProtobufCBinaryData){ sizeof watch->mark, watch->mark };
	reply.history_id = watch->history_id;
	reply.reconnect_spread_ms = (uint32_t)(fleet_size() * 1000 / RECONNECTS_PER_S);
	return reply;
}

static void set_reply(struct call *call, struct news_watch *watch)
{
	struct buf *bytes = call_reply_raw(call);
	Pb__News reply = describe(watch);

	bytes->len = 0;
	pb_encode(&reply, bytes);
}

/* --- the loop's task --- */

static void make_stale(struct news *news, uint64_t topic)
{
	bool joins_bulk = topic == TOPIC_ALL && !list_empty(&news->bulk); /* such as the taints of several CAs */
	long few = joins_bulk ? 0 : fault_number("news.few", FEW);

	LIST_FOR_SAFE (item, &news->shelves[topic % SHELVES]) {
		struct interest *interest = LIST_ITEM(item, struct interest, link);
		struct news_watch *watch = interest->watch;

		if (interest->topic != topic)
			continue;
		list_remove(item); /* more changes of the kind cost nothing */
		if (few-- > 0) {
			list_remove(&watch->due);
			list_push(&news->due, &watch->due);
			watch->is_in_bulk = false;
		} else if (watch->fresh) {
			if (list_empty(&news->bulk))
				pace_begin(&news->pace);
			list_push(&news->bulk, &watch->due);
			watch->is_in_bulk = true;
		}
		watch->fresh = false;
	}
}

/* Signers belong to other sites and are trusted less, so they are not listed, and list nobody. */
static void read_cluster(const struct server *server, struct cluster_facts *out)
{
	struct replica_cluster cluster;

	*out = (struct cluster_facts){ arena_new(), .due_ms = clock_mono_ms() + MEMBERS_MS };
	out->sum = out->leaderless = availability_now(server->availability) == NODE_ALONE;
	if (replica_cluster(server->replica, out->arena, &cluster, NULL) != CODE_OK || cluster.self->signer ||
	    cluster.self->removed)
		return;
	out->revision = cluster.applied;
	out->members.items = arena_alloc(out->arena, cluster.n * sizeof *out->members.items);
	for (const struct replica_member *member = cluster.members; member < cluster.members + cluster.n; member++) {
		if (member->removed || member->signer || member->api_address[0] == '\0')
			continue;
		out->members.items[out->members.n++] = member->api_address;
		out->sum = sum_add(out->sum, member->api_address, strlen(member->api_address) + 1);
	}
}

/* An agent cannot see that its node alias, or another entry above its own, has expired. */
static void announce_expiries(struct news *news)
{
	int64_t now_s = reader_now_s(news->api->reader);

	if (llabs(now_s - news->now_s) > CLOCK_STEP_S)
		make_stale(news, TOPIC_ALL);
	else
		for (int64_t second = news->now_s + 1; second <= now_s; second++)
			make_stale(news, topic_of_second(second));
	news->now_s = now_s;
}

static void take_in(struct news *news)
{
	OWN_BUF topics = { 0 };

	if (news->api->server->config->cluster.enabled && clock_mono_ms() >= news->cluster.due_ms) {
		uint64_t before = news->cluster.sum;

		arena_free(news->cluster.arena);
		read_cluster(news->api->server, &news->cluster);
		if (news->cluster.sum != before)
			make_stale(news, TOPIC_ALL);
	}
	announce_expiries(news);
	topics_since(&news->cursor, &topics);
	for (size_t i = 0; i < topics_count(&topics); i++)
		make_stale(news, topics_at(&topics, i));
}

static void tell(struct news_watch *watch)
{
	struct call *call = watch->conn->parked;

	list_remove(&watch->due);
	if (call == NULL)
		return;
	refresh(call, watch); /* after a failure it stays stale, and the next call gets the error */
	set_reply(call, watch);
	call_unpark(watch->conn);
}

static int64_t pause_ms(const struct news *news)
{
	return !list_empty(&news->due) ? 0 : !list_empty(&news->bulk) ? 1 : LOOK_MS;
}

static void tell_bulk(struct news *news)
{
	bool is_behind = atomic_load_explicit(&news->api->n_queued, memory_order_relaxed) > BULK_IN_A_TURN;
	int64_t now_ms = clock_mono_ms();
	int n = is_behind ? 1 : BULK_IN_A_TURN; /* never 0: a flood of connections must not hold back a revocation */

	while (n-- > 0 && !list_empty(&news->bulk) && pace_permits(&news->pace, now_ms)) {
		struct news_watch *watch = LIST_ITEM(news->bulk.next, struct news_watch, due);

		if (watch->conn->parked != NULL)
			pace_note_told(&news->pace, &watch->pace, now_ms);
		tell(watch);
	}
}

static void run(void *arg)
{
	struct news *news = arg;

	while (task_sleep(pause_ms(news)) == CODE_OK && news->n_watches > 0) {
		int64_t until_ms;

		take_in(news);
		until_ms = clock_mono_ms() + TURN_MS;
		while (!list_empty(&news->due) && clock_mono_ms() < until_ms)
			tell(LIST_ITEM(news->due.next, struct news_watch, due));
		tell_bulk(news);
	}
	news->task = NULL;
}

/* --- beginnings and ends --- */

static struct news *news_of(struct api_loop *api)
{
	if (api->news == NULL) {
		api->news = xcalloc(1, sizeof *api->news);
		api->news->api = api;
		list_init(&api->news->due);
		list_init(&api->news->bulk);
		pace_init(&api->news->pace);
		for (size_t i = 0; i < SHELVES; i++)
			list_init(&api->news->shelves[i]);
	}
	return api->news;
}

void news_free(struct news *news)
{
	if (news != NULL)
		arena_free(news->cluster.arena);
	free(news);
}

static bool begin_watch(struct news *news, struct call_conn *conn)
{
	if (news->task == NULL) {
		news->now_s = reader_now_s(conn->api->reader);
		news->task = task_spawn(conn->api->loop, "news", run, news);
	}
	if (news->task == NULL || !quota_begin_watch(conn->grpc.account))
		return false;
	conn->watch = xcalloc(1, sizeof *conn->watch);
	conn->watch->conn = conn;
	list_init(&conn->watch->due);
	pace_add(&conn->watch->pace);
	news->n_watches++;
	atomic_fetch_add(&n_all_watches, 1);
	return true;
}

void news_unwatch(struct news_watch *watch)
{
	if (watch == NULL)
		return;
	forget(watch);
	pace_remove(&watch->conn->api->news->pace, &watch->pace);
	account_charge(watch->conn->grpc.account, RESOURCE_WATCHES, -1);
	watch->conn->api->news->n_watches--;
	atomic_fetch_sub(&n_all_watches, 1);
	free(watch);
}

void news_note_renewal(struct call *call)
{
	if (call->conn != NULL && call->conn->watch != NULL && !list_empty(&call->api->news->bulk))
		pace_note_leaving(&call->conn->watch->pace);
}

/* --- the call --- */

/* The wait grows with the fleet. Its random part keeps agents that came together from calling again together. */
static int64_t choose_wait_ms(const Pb__News *request)
{
	int64_t least_ms = fault_number("news.wait_ms", WAIT_MS);
	int64_t wait_ms = fleet_size() * fault_number("news.wait_each_ms", 1000 / WAITS_PER_S);

	if (request->max_wait_ms == 0)
		return least_ms;
	if (wait_ms > request->max_wait_ms)
		wait_ms = request->max_wait_ms;
	if (wait_ms <= least_ms)
		return least_ms < request->max_wait_ms ? least_ms : request->max_wait_ms;
	return wait_ms - (int64_t)((double)(wait_ms - least_ms) / 2 * rand_unit());
}

/* A caller with less time than that gets its answer, too. The wait ends when the caller's certificate expires. */
static int64_t wait_until_ms(const struct call *call, int64_t wait_ms)
{
	int64_t now_ms = clock_mono_ms(), most_ms = (call->deadline_ms - now_ms) / 10 * 9;
	int64_t valid_s = call->caller->not_after_s - call_now_s(call);

	if (valid_s < wait_ms / 1000)
		wait_ms = ((valid_s > 0 ? valid_s : 0) + 1) * 1000;
	return now_ms + (most_ms < wait_ms ? most_ms : wait_ms);
}

static bool has_mark(const struct news_watch *watch, const Pb__News *request)
{
	return request->mark.len == MARK_LEN && memcmp(request->mark.data, watch->mark, MARK_LEN) == 0;
}

/* An agent whose wait expires keeps its place. Otherwise such agents would get the news without being paced. */
static bool awaits_its_turn(const struct news_watch *watch, const Pb__News *request)
{
	return watch != NULL && watch->is_in_bulk && !list_empty(&watch->due) && has_mark(watch, request);
}

/* Gives the connection a watch whose mark is fresh. */
static enum code update_watch(struct call *call)
{
	struct call_conn *conn = call->conn;
	struct news *news = news_of(call->api);

	if (conn->watch == NULL && !begin_watch(news, conn))
		return refuse(call, "too many connections are watching for changes");
	pace_note_call(&news->pace, &conn->watch->pace);
	take_in(news);
	if (!conn->watch->fresh)
		tell(conn->watch); /* a parked call must not miss the change that the new mark hides */
	return conn->watch->fresh ? CODE_OK : refresh(call, conn->watch);
}

Pb__News *news_describe(struct call *call)
{
	Pb__News news;

	if (call->conn == NULL || call->conn->grpc.h2 == NULL || update_watch(call) != CODE_OK) {
		call->logged = false;
		return NULL;
	}
	news = describe(call->conn->watch);
	news.mark.data = arena_memdup(call->arena, news.mark.data, news.mark.len);
	news.members = arena_memdup(call->arena, news.members, news.n_members * sizeof *news.members);
	for (size_t i = 0; i < news.n_members; i++)
		news.members[i] = arena_strdup(call->arena, news.members[i]);
	return arena_memdup(call->arena, &news, sizeof news);
}

enum code news_await(struct call *call, const void *request, void *reply __attribute__((unused)))
{
	const Pb__News *req = request;
	struct call_conn *conn = call->conn;

	if (call->request.len > REQUEST_MAX)
		return err_set(call->err, CODE_INVALID_ARGUMENT,
			       "the request is too large: %zu bytes, the limit is %d; send only the mark from the last "
			       "response",
			       call->request.len, REQUEST_MAX);
	if (conn->parked != NULL)
		return refuse(call, "another call is already watching for changes on this connection");
	if (!awaits_its_turn(conn->watch, req))
		TRY(update_watch(call));
	set_reply(call, conn->watch);
	if (has_mark(conn->watch, req))
		call_park(call, wait_until_ms(call, choose_wait_ms(req)));
	return CODE_OK;
}
