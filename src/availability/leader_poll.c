/* SPDX-License-Identifier: Apache-2.0 */
/* Each member is probed by a task of its own, so a silent member does not delay the others. A round begins only after
 * the previous one has ended. The lock guards what leader_poll_result reads. */
#include "availability/leader_poll.h"

#include "base/clock.h"
#include "base/fault.h"
#include "base/log.h"
#include "base/reason.h"
#include "base/task.h"

#include <inttypes.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
	ROUND_MS = 2000,
	TIMEOUT_MS = 1000,
	FORGET_MS = 5000, /* without a request for this long, the results belong to an earlier outage */
	QUIET_MS = 3000,  /* an ordinary election ends sooner, and is not worth a log line */
};

struct result {
	uint64_t member;
	bool logged;
	bool has_failed; /* the member did not respond */
	char text[MEMBER_PROBE_TEXT];
};

struct leader_poll {
	struct server *server;
	unsigned probes; /* in flight */
	int64_t outage_began_ms, next_round_ms, confirmed_ms;

	pthread_mutex_t lock;
	int64_t requested_ms;
	struct result results[MEMBER_PROBE_MEMBERS];
	size_t n;
};

struct probe {
	struct arena *arena; /* holds the probe */
	struct leader_poll *poll;
	struct replica_member member;
	struct replica_cluster cluster; /* without its members */
};

int64_t leader_poll_evaluate(const struct replica_cluster *here, const Pb__ClusterLed *answer, int64_t asked_ms,
			     char text[MEMBER_PROBE_TEXT])
{
	if (strcmp(answer->cluster_id, here->cluster_id) != 0)
		snprintf(text, MEMBER_PROBE_TEXT, "it belongs to another cluster (%.64s)", answer->cluster_id);
	else if (!answer->led || answer->confirmed_ms < 0)
		snprintf(text, MEMBER_PROBE_TEXT, "it has no contact with a leader");
	else if (answer->epoch < here->epoch || (answer->epoch == here->epoch && answer->revision < here->applied))
		snprintf(text, MEMBER_PROBE_TEXT,
			 "it has contact with a leader, but its state is older than this node's (epoch %" PRIu64
			 ", revision %" PRIu64 ")",
			 answer->epoch, answer->revision);
	else {
		snprintf(text, MEMBER_PROBE_TEXT, "it has contact with a leader");
		return asked_ms - answer->confirmed_ms;
	}
	return 0;
}

static struct result *find_result(struct leader_poll *poll, uint64_t member)
{
	for (size_t i = 0; i < poll->n; i++)
		if (poll->results[i].member == member)
			return &poll->results[i];
	return NULL;
}

/* Returns true if the result should be logged. */
static bool store_result(struct leader_poll *poll, uint64_t member, const char *text, bool has_failed)
{
	struct result *result = find_result(poll, member);

	if (result == NULL && poll->n == MEMBER_PROBE_MEMBERS)
		return false;
	if (result == NULL || strcmp(result->text, text) != 0) {
		pthread_mutex_lock(&poll->lock);
		result = result != NULL ? result : &poll->results[poll->n++];
		*result = (struct result){ .member = member, .has_failed = has_failed };
		snprintf(result->text, sizeof result->text, "%s", text);
		pthread_mutex_unlock(&poll->lock);
	}
	if (result->logged || clock_mono_ms() - poll->outage_began_ms < QUIET_MS)
		return false;
	result->logged = true;
	return true;
}

static void ask_member(const struct probe *probe, const Pb__Bundle *bundle)
{
	struct leader_poll *poll = probe->poll;
	const struct replica_member *member = &probe->member;
	int64_t asked_ms = clock_mono_ms(), confirmed_ms = 0;
	char text[MEMBER_PROBE_TEXT];
	struct err err = { 0 };
	Pb__ClusterLed *answer;
	bool has_failed = false;

	if (member_probe(poll->server, bundle, member->api_address, fault_number("others.answer_ms", TIMEOUT_MS),
			 probe->arena, &answer, &err) == CODE_OK)
		confirmed_ms = leader_poll_evaluate(&probe->cluster, answer, asked_ms, text);
	else if (err.reason == REASON_UNVERIFIED) /* its CA may be newer than this node's state */
		snprintf(text, sizeof text,
			 "this node's trust bundle cannot verify its certificate, so its answer is ignored");
	else {
		err_shorten(text, sizeof text, err.text);
		has_failed = true;
	}
	if (confirmed_ms > poll->confirmed_ms)
		poll->confirmed_ms = confirmed_ms;
	if (!task_cancelled() && store_result(poll, member->id, text, has_failed))
		LOG_(confirmed_ms > 0 ? LOG_WARN : LOG_INFO,
		     "No contact with the leader; asked another member whether it has contact",
		     KV("subsystem_name", "raft"), KV("member", member->name), KV("address", member->api_address),
		     KV("answer", text));
}

static void warn_cannot_ask(const struct err *err)
{
	log_warn("Cannot ask the other members whether they have contact with the leader", KV("subsystem_name", "raft"),
		 KV("error", err->text));
}

static void run_probe(void *arg)
{
	const struct probe *probe = arg;
	struct err err = { 0 };
	Pb__Bundle *bundle;

	if (member_probe_bundle(probe->poll->server, probe->arena, &bundle, &err) == CODE_OK)
		ask_member(probe, bundle);
	else
		warn_cannot_ask(&err);
	probe->poll->probes--;
	arena_free(probe->arena);
}

static void start_probe(struct leader_poll *poll, const struct replica_cluster *cluster,
			const struct replica_member *member)
{
	struct arena *arena = arena_new();
	struct probe *probe = arena_alloc(arena, sizeof *probe);

	*probe = (struct probe){ arena, poll };
	probe->member = (struct replica_member){ .id = member->id,
						 .name = arena_strdup(arena, member->name),
						 .api_address = arena_strdup(arena, member->api_address) };
	probe->cluster = (struct replica_cluster){ .cluster_id = arena_strdup(arena, cluster->cluster_id),
						   .epoch = cluster->epoch,
						   .applied = cluster->applied };
	if (task_spawn(loop_self(), "ask a member for the leader", run_probe, probe) != NULL)
		poll->probes++;
	else
		arena_free(arena);
}

static void start_round(struct leader_poll *poll)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct replica_cluster cluster;
	struct err err = { 0 };

	if (replica_cluster(poll->server->replica, arena, &cluster, &err) != CODE_OK) {
		warn_cannot_ask(&err);
		return;
	}
	for (size_t i = 0; i < cluster.n; i++)
		if (member_probe_applies(&cluster.members[i]))
			start_probe(poll, &cluster, &cluster.members[i]);
}

void leader_poll_request(struct leader_poll *poll)
{
	int64_t now_ms = clock_mono_ms();

	pthread_mutex_lock(&poll->lock);
	if (now_ms - poll->requested_ms > FORGET_MS) {
		poll->n = 0;
		poll->outage_began_ms = now_ms;
	}
	poll->requested_ms = now_ms;
	pthread_mutex_unlock(&poll->lock);
	if (poll->probes == 0 && now_ms >= poll->next_round_ms) {
		poll->next_round_ms = now_ms + ROUND_MS;
		start_round(poll);
	}
}

int64_t leader_poll_confirmed_ms(const struct leader_poll *poll)
{
	return poll->confirmed_ms;
}

const char *leader_poll_result(struct leader_poll *poll, uint64_t member, struct arena *arena, bool *has_failed)
{
	const char *text = NULL;

	pthread_mutex_lock(&poll->lock);
	if (clock_mono_ms() - poll->requested_ms <= FORGET_MS && find_result(poll, member) != NULL) {
		text = arena_strdup(arena, find_result(poll, member)->text);
		*has_failed = find_result(poll, member)->has_failed;
	}
	pthread_mutex_unlock(&poll->lock);
	return text;
}

struct leader_poll *leader_poll_new(struct server *server)
{
	struct leader_poll *poll = xcalloc(1, sizeof *poll);

	poll->server = server;
	pthread_mutex_init(&poll->lock, NULL);
	return poll;
}

void leader_poll_free(struct leader_poll *poll)
{
	if (poll == NULL)
		return;
	pthread_mutex_destroy(&poll->lock);
	free(poll);
}
