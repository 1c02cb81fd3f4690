/* SPDX-License-Identifier: Apache-2.0 */
/* Asking the other members whether they hear a leader. One thread keeps the rounds; within a round each member is asked
 * on a thread of its own, so that one that does not answer holds up nobody. The lock is never held while anything
 * blocks.
 *
 * No client certificate is shown: the answer must not depend on what the others think of this node's authority. Their
 * certificates are checked against the bundle as it stands here; one by an authority that is newer than this replica
 * cannot be checked, and its answer does not count. */
#include "availability/others.h"

#include "availability/availability.h"
#include "base/clock.h"
#include "base/cond.h"
#include "base/fault.h"
#include "base/log.h"
#include "base/reason.h"
#include "client/dial.h"
#include "net/lookup.h"

#include <inttypes.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

OWNABLE_STRUCT(reader, reader_close)

#define METHOD "/" NAME ".cluster.v1.Cluster/Led"

enum {
	ROUND_MS = 2000,
	ANSWER_MS = 1000, /* for the connection, and for the call */
	MEMBERS = 16,     /* more than a cluster may have */
	AFRESH_MS = 5000, /* not asked for so long: what was said before is forgotten */
	QUIET_MS = 3000,  /* an election is soon over: nothing for the log */
};

struct word { /* what a member answered last */
	uint64_t member;
	bool told; /* in the log */
	char text[OTHERS_WORD_MAX];
};

struct others {
	struct server *server;
	int stop_fd; /* readable: everything ends */
	pthread_t thread;
	bool runs;

	pthread_mutex_t lock;
	pthread_cond_t changed;
	bool wanted, stopping;
	int64_t began_ms, wanted_ms; /* this time without a leader */
	int64_t led_ms;
	struct word words[MEMBERS];
	size_t n;
};

/* One member, in one round. */
struct question {
	struct others *others;
	pthread_t thread;
	const struct replica_member *member;
	const struct replica_cluster *cluster; /* as this node sees it */
	struct client_options options;
};

/* --- the answer --- */

int64_t others_weigh(const struct replica_cluster *here, const Pb__ClusterLed *answer, int64_t asked_ms,
		     char text[OTHERS_WORD_MAX])
{
	if (strcmp(answer->cluster_id, here->cluster_id) != 0)
		snprintf(text, OTHERS_WORD_MAX, "it belongs to another cluster (%.64s)", answer->cluster_id);
	else if (!answer->led || answer->confirmed_ms < 0)
		snprintf(text, OTHERS_WORD_MAX, "it has no contact with a leader");
	else if (answer->epoch < here->epoch || (answer->epoch == here->epoch && answer->revision < here->applied))
		snprintf(text, OTHERS_WORD_MAX,
			 "it has contact with a leader, but its state is older than this node's (epoch %" PRIu64
			 ", revision %" PRIu64 ")",
			 answer->epoch, answer->revision);
	else {
		snprintf(text, OTHERS_WORD_MAX, "it has contact with a leader");
		return asked_ms - answer->confirmed_ms;
	}
	return 0;
}

static struct word *word_of(struct others *o, uint64_t member)
{
	for (size_t i = 0; i < o->n; i++)
		if (o->words[i].member == member)
			return &o->words[i];
	return NULL;
}

/* -> it is news for the log */
static bool keep(struct others *o, uint64_t member, int64_t led_ms, const char *text)
{
	struct word *word;
	bool news;

	pthread_mutex_lock(&o->lock);
	word = word_of(o, member);
	if (word == NULL && o->n < MEMBERS) {
		word = &o->words[o->n++];
		*word = (struct word){ .member = member };
	}
	if (led_ms > o->led_ms)
		o->led_ms = led_ms;
	if (word != NULL && strcmp(word->text, text) != 0) {
		memcpy(word->text, text, strlen(text) + 1);
		word->told = false;
	}
	news = word != NULL && !word->told && clock_mono_ms() - o->began_ms >= QUIET_MS;
	if (news)
		word->told = true;
	pthread_mutex_unlock(&o->lock);
	return news;
}

enum code others_ask(const struct client_options *options, int64_t answer_ms, struct arena *arena, Pb__ClusterLed **out, struct err *err)
{
	const Pb__ClusterLedRequest request = PB__CLUSTER_LED_REQUEST__INIT;
	OWN_STRUCT(client) client = NULL;
	void *answer;

	lookup_remember_address(options->tcp);
	TRY(client_open(options, &client, err));
	client_timeout(client, answer_ms);
	TRY(client_call(client, METHOD, &request, &pb__cluster_led__descriptor, arena, &answer, err));
	*out = answer;
	return CODE_OK;
}

static void *ask(void *arg)
{
	struct question *q = arg;
	OWN_STRUCT(arena) arena = arena_new();
	int64_t asked_ms = clock_mono_ms(), led_ms = 0;
	char text[OTHERS_WORD_MAX];
	struct err err = { 0 };
	Pb__ClusterLed *answer;
	enum code rc = others_ask(&q->options, fault_number("others.answer_ms", ANSWER_MS), arena, &answer, &err);

	if (rc == CODE_OK)
		led_ms = others_weigh(q->cluster, answer, asked_ms, text);
	else if (err.reason == REASON_UNVERIFIED) /* it may be by an authority that is newer than this replica */
		snprintf(text, sizeof text,
			 "this node's trust bundle cannot verify its certificate, so its answer is ignored");
	else
		err_shorten(text, sizeof text, err.text);
	if (rc != CODE_CANCELLED && keep(q->others, q->member->id, led_ms, text))
		LOG_(led_ms > 0 ? LOG_WARN : LOG_INFO,
		     "No contact with the leader; asked another member whether it has contact",
		     KV("subsystem_name", "raft"), KV("member", q->member->name), KV("address", q->member->api_address),
		     KV("answer", text));
	return NULL;
}

/* --- a round --- */

enum code others_roots(const struct server *server, struct arena *arena, struct client_options *options, struct err *err)
{
	OWN_STRUCT(reader) reader = NULL;
	OWN_STRUCT(view) view = NULL;
	Pb__Bundle *bundle;
	struct span *roots;

	TRY(replica_reader(server->replica, &reader, err));
	TRY(view_open(reader, &view, err));
	TRY(view_bundle(view, server->td, arena, &bundle, err));
	roots = arena_alloc(arena, (bundle->n_x509_authorities + 1) * sizeof *roots);
	for (size_t i = 0; i < bundle->n_x509_authorities; i++) {
		const ProtobufCBinaryData *der = &bundle->x509_authorities[i]->asn1;

		roots[i] = (struct span){ der->data, der->len };
	}
	options->roots = roots;
	options->n_roots = bundle->n_x509_authorities;
	if (options->n_roots == 0) /* the client would take that for: any */
		return err_set(err, CODE_NOT_FOUND, "the local trust bundle is empty");
	return CODE_OK;
}

static enum code ask_all(struct others *o, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct client_options options = { .server_id = o->server->server_id,
					  .connect_timeout_ms = fault_number("others.answer_ms", ANSWER_MS),
					  .stop_fd = o->stop_fd };
	struct question questions[MEMBERS];
	struct replica_cluster cluster;
	size_t n = 0;

	TRY(replica_cluster(o->server->replica, arena, &cluster, err));
	TRY(others_roots(o->server, arena, &options, err));
	for (size_t i = 0; i < cluster.n && n < MEMBERS; i++) {
		const struct replica_member *member = &cluster.members[i];

		if (member->self || member->removed || member->api_address[0] == '\0')
			continue;
		options.tcp = member->api_address;
		questions[n] =
			(struct question){ .others = o, .member = member, .cluster = &cluster, .options = options };
		if (pthread_create(&questions[n].thread, NULL, ask, &questions[n]) != 0)
			break; /* fewer are asked */
		n++;
	}
	for (size_t i = 0; i < n; i++)
		pthread_join(questions[i].thread, NULL);
	return CODE_OK;
}

/* With the lock held. */
static void pause_until(struct others *o, int64_t until_ms)
{
	struct timespec until = { until_ms / 1000, until_ms % 1000 * 1000000 };

	while (!o->stopping && clock_mono_ms() < until_ms)
		pthread_cond_timedwait(&o->changed, &o->lock, &until);
}

static void *keep_rounds(void *arg)
{
	struct others *o = arg;

	pthread_mutex_lock(&o->lock);
	for (;;) {
		int64_t began_ms;
		struct err err = { 0 };

		while (!o->wanted && !o->stopping)
			pthread_cond_wait(&o->changed, &o->lock);
		if (o->stopping)
			break;
		o->wanted = false;
		pthread_mutex_unlock(&o->lock);
		began_ms = clock_mono_ms();
		if (ask_all(o, &err) != CODE_OK)
			log_warn("Cannot ask the other members whether they have contact with the leader",
				 KV("subsystem_name", "raft"), KV("error", err.text));
		pthread_mutex_lock(&o->lock);
		pause_until(o, began_ms + ROUND_MS);
	}
	pthread_mutex_unlock(&o->lock);
	return NULL;
}

/* --- the interface --- */

struct others *others_new(struct server *server)
{
	struct others *o = xcalloc(1, sizeof *o);
	struct err err = { 0 };

	o->server = server;
	if (dial_stop_fd(&o->stop_fd, &err) != CODE_OK)
		abort(); /* out of descriptors at the start */
	pthread_mutex_init(&o->lock, NULL);
	cond_init(&o->changed);
	return o;
}

void others_free(struct others *o)
{
	if (o == NULL)
		return;
	pthread_mutex_lock(&o->lock);
	o->stopping = true;
	pthread_cond_broadcast(&o->changed);
	pthread_mutex_unlock(&o->lock);
	dial_stop(o->stop_fd);
	if (o->runs)
		pthread_join(o->thread, NULL);
	close(o->stop_fd);
	pthread_cond_destroy(&o->changed);
	pthread_mutex_destroy(&o->lock);
	free(o);
}

void others_want(struct others *o)
{
	int64_t now_ms = clock_mono_ms();

	pthread_mutex_lock(&o->lock);
	if (now_ms - o->wanted_ms > AFRESH_MS) { /* what there are are words of an earlier time without a leader */
		o->n = 0;
		o->began_ms = now_ms;
	}
	o->wanted_ms = now_ms;
	o->wanted = true;
	if (!o->runs)
		o->runs = pthread_create(&o->thread, NULL, keep_rounds, o) == 0;
	pthread_cond_broadcast(&o->changed);
	pthread_mutex_unlock(&o->lock);
}

int64_t others_led_ms(struct others *o)
{
	int64_t led_ms;

	pthread_mutex_lock(&o->lock);
	led_ms = o->led_ms;
	pthread_mutex_unlock(&o->lock);
	return led_ms;
}

const char *others_word(struct others *o, uint64_t member, struct arena *arena)
{
	const char *text = NULL;

	pthread_mutex_lock(&o->lock);
	if (clock_mono_ms() - o->wanted_ms <= AFRESH_MS && word_of(o, member) != NULL)
		text = arena_strdup(arena, word_of(o, member)->text);
	pthread_mutex_unlock(&o->lock);
	return text;
}
