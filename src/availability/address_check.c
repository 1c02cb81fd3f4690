/* SPDX-License-Identifier: Apache-2.0 */
/* Trying the API addresses of the other members: see address_check.h. One task, which asks one member after the other, with patience,
 * for nothing waits for it; the call itself is made beside the loop. The lock is for those who read the outcome.
 *
 * A port that is closed for good reasons (a member that starts, stops, or is out of service) must not be taken for a
 * wrong address: three tries on end must fail, over 20 s, and the member must say before, between and after them that it
 * holds its port. */
#include "availability/address_check.h"

#include "base/clock.h"
#include "base/fault.h"
#include "base/log.h"
#include "base/offload.h"
#include "base/task.h"
#include "client/dial.h"

#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum {
	LOOK_MS = 5000,
	AGAIN_MS = 10 * 1000, /* after a failure */
	FAILURES = 3,
	SELDOM_MS = 15 * 60 * 1000, /* after a success */
	KNOWN_MS = 60 * 1000,       /* after a failure that is known: until somebody has mended it */
	ANSWER_MS = 5000,
	FRESH_MS = 3000, /* members are asked every second how they are */
	MEMBERS = 16,    /* more than a cluster may have */
};

/* --- one address --- */

bool address_watch_step(struct address_watch *watch, const char *address, bool open, int64_t now_ms)
{
	bool begins = open && !watch->open;

	if (strncmp(watch->address, address, sizeof watch->address - 1) != 0) {
		*watch = (struct address_watch){ .member = watch->member };
		snprintf(watch->address, sizeof watch->address, "%s", address);
		begins = open;
	}
	watch->open = open;
	if (!open || begins) {
		watch->failures = 0;
		watch->unreachable = false;
		watch->next_ms = now_ms + fault_number("address.look_ms", LOOK_MS);
		return false;
	}
	if (watch->failures >= FAILURES)
		watch->unreachable = true;
	return now_ms >= watch->next_ms;
}

void address_watch_tried(struct address_watch *watch, const char *why, int64_t now_ms)
{
	if (why == NULL) {
		watch->failures = 0;
		watch->unreachable = watch->warned = false;
		watch->next_ms = now_ms + SELDOM_MS;
		return;
	}
	watch->failures++;
	watch->next_ms = now_ms + fault_number("address.retry_ms", watch->unreachable ? KNOWN_MS : AGAIN_MS);
	err_shorten(watch->why, sizeof watch->why, why);
}

/* --- a try --- */

struct attempt {
	struct arena *arena; /* of all of it */
	const struct server *server;
	struct client_options options;
	const char *cluster_id;
	bool made; /* false: there are no roots, which says nothing about the address */
	const char *why; /* it was not reached */
};

static void attempt_free(void *ctx)
{
	struct attempt *attempt = ctx;

	arena_free(attempt->arena);
	free(attempt);
}

static void attempt_make(void *ctx)
{
	struct attempt *attempt = ctx;
	struct err err = { 0 };
	Pb__ClusterLed *answer;

	if (others_ask(&attempt->options, ANSWER_MS, attempt->arena, &answer, &err) != CODE_OK)
		attempt->why = arena_strdup(attempt->arena, err.text);
	else if (strcmp(answer->cluster_id, attempt->cluster_id) != 0)
		attempt->why =
			arena_printf(attempt->arena, "the server at this address belongs to another cluster (%.64s)",
				     answer->cluster_id);
}

/* --- all of them --- */

struct advertised {
	struct server *server;
	int stop_fd; /* readable: everything ends */
	pthread_mutex_t lock;
	struct address_watch watches[MEMBERS];
	size_t n;
};

static struct address_watch *watch_of(struct advertised *a, uint64_t member)
{
	for (size_t i = 0; i < a->n; i++)
		if (a->watches[i].member == member)
			return &a->watches[i];
	return NULL;
}

/* Of a member that is one now; the place of one that was removed is used again. */
static struct address_watch *watch_for(struct advertised *a, const struct replica_cluster *cluster, uint64_t member)
{
	struct address_watch *watch = watch_of(a, member);

	if (watch != NULL)
		return watch;
	for (size_t i = 0; i < a->n && watch == NULL; i++) {
		bool present = false;

		for (size_t k = 0; k < cluster->n; k++)
			present = present || (cluster->members[k].id == a->watches[i].member && !cluster->members[k].removed);
		if (!present)
			watch = &a->watches[i];
	}
	if (watch == NULL && a->n < MEMBERS)
		watch = &a->watches[a->n++];
	if (watch != NULL)
		*watch = (struct address_watch){ .member = member };
	return watch;
}

static bool is_open(const struct server *server, uint64_t member, struct arena *arena)
{
	struct replica_facts *facts;
	size_t n = replica_census(server->replica, arena, &facts);
	struct replica_view view;

	replica_view(server->replica, &view);
	if (!view.hears_leader || atomic_load(&server->stopping))
		return false;
	for (size_t i = 0; i < n; i++)
		if (facts[i].id == member)
			return facts[i].up && facts[i].holds_ports && clock_mono_ms() - facts[i].heard_ms < FRESH_MS;
	return false;
}

/* On a worker thread. others_roots opens a reader, which blocks on a frozen file system. */
static void attempt_run(void *ctx)
{
	struct attempt *attempt = ctx;

	attempt->made = others_roots(attempt->server, attempt->arena, &attempt->options, NULL) == CODE_OK;
	if (attempt->made)
		attempt_make(attempt);
}

/* CANCELLED: this node stops. */
static enum code try_address(struct advertised *a, const struct replica_cluster *cluster, const struct replica_member *member)
{
	struct attempt *attempt = xcalloc(1, sizeof *attempt);
	struct address_watch *watch;

	attempt->arena = arena_new();
	attempt->options = (struct client_options){ .tcp = arena_strdup(attempt->arena, member->api_address),
						    .server_id = a->server->server_id,
						    .connect_timeout_ms = ANSWER_MS,
						    .stop_fd = a->stop_fd };
	attempt->cluster_id = arena_strdup(attempt->arena, cluster->cluster_id);
	attempt->server = a->server;
	TRY(offload(attempt_run, attempt_free, attempt));
	if (attempt->made) {
		pthread_mutex_lock(&a->lock);
		watch = watch_of(a, member->id);
		address_watch_tried(watch, attempt->why, clock_mono_ms());
		pthread_mutex_unlock(&a->lock);
	}
	attempt_free(attempt);
	return CODE_OK;
}

static enum code look_at(struct advertised *a, const struct replica_cluster *cluster, const struct replica_member *member,
			 struct arena *arena)
{
	struct address_watch *watch;
	bool due = false, news = false;

	pthread_mutex_lock(&a->lock);
	watch = watch_for(a, cluster, member->id);
	if (watch != NULL) {
		due = address_watch_step(watch, member->api_address, is_open(a->server, member->id, arena), clock_mono_ms());
		news = watch->unreachable && !watch->warned;
		watch->warned = watch->warned || news;
	}
	pthread_mutex_unlock(&a->lock);
	if (news) /* the text is this task's to write */
		log_warn("Member is up, but its API address is unreachable; check its api_advertise setting",
			 KV("subsystem_name", "raft"), KV("member", member->name), KV("address", member->api_address),
			 KV("error", watch->why));
	return due ? try_address(a, cluster, member) : CODE_OK;
}

static enum code look(struct advertised *a)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct replica_cluster cluster;

	if (replica_cluster(a->server->replica, arena, &cluster, NULL) != CODE_OK)
		return CODE_OK;
	for (size_t i = 0; i < cluster.n; i++) {
		const struct replica_member *member = &cluster.members[i];

		if (!member->self && !member->removed && member->api_address[0] != '\0')
			TRY(look_at(a, &cluster, member, arena));
	}
	return CODE_OK;
}

static void keep_looking(void *arg)
{
	while (task_sleep(fault_number("address.look_ms", LOOK_MS)) == CODE_OK && look(arg) == CODE_OK)
		;
}

/* --- the interface --- */

enum code advertised_new(struct server *server, struct advertised **out, struct err *err)
{
	OWN_STRUCT(advertised) a = xcalloc(1, sizeof *a);

	a->server = server;
	pthread_mutex_init(&a->lock, NULL);
	TRY(dial_stop_fd(&a->stop_fd, err));
	*out = TAKE(a);
	return CODE_OK;
}

void advertised_run(struct advertised *a, struct loop *loop)
{
	task_spawn(loop, "check member API addresses", keep_looking, a);
}

void advertised_stop(struct advertised *a)
{
	dial_stop(a->stop_fd);
}

void advertised_free(struct advertised *a)
{
	if (a == NULL)
		return;
	if (a->stop_fd > 0)
		close(a->stop_fd);
	pthread_mutex_destroy(&a->lock);
	free(a);
}

const char *advertised_why(struct advertised *a, uint64_t member, struct arena *arena)
{
	const struct address_watch *watch;
	const char *why = NULL;

	pthread_mutex_lock(&a->lock);
	watch = watch_of(a, member);
	if (watch != NULL && watch->unreachable)
		why = arena_strdup(arena, watch->why);
	pthread_mutex_unlock(&a->lock);
	return why;
}
