/* SPDX-License-Identifier: Apache-2.0 */
/* One task probes the members in turn. Only that task changes their state; the lock is for address_check_failure.
 *
 * A member closes its port while it starts, stops or is out of service, and that must not look like a wrong address.
 * So three probes in a row must fail, over 20 s, while the member keeps reporting that its port is open. */
#include "availability/address_check.h"

#include "base/clock.h"
#include "base/fault.h"
#include "base/log.h"
#include "base/pod_remedy.h"
#include "base/task.h"

#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
	STEP_MS = 5000,
	TIMEOUT_MS = 5000,
	FAILURES = 3,
	AFTER_FAILURE_MS = 10 * 1000,
	AFTER_WARNING_MS = 60 * 1000,
	AFTER_SUCCESS_MS = 15 * 60 * 1000,
	FRESH_MS = 3000, /* members report every second */
};

/* --- one address --- */

bool address_check_step(struct address_check_member *watch, const char *address, bool open, int64_t now_ms)
{
	bool begins = open && !watch->open;

	if (strncmp(watch->address, address, sizeof watch->address - 1) != 0) {
		*watch = (struct address_check_member){ .member = watch->member };
		snprintf(watch->address, sizeof watch->address, "%s", address);
		begins = open;
	}
	watch->open = open;
	if (!open || begins) {
		watch->failures = 0;
		watch->unreachable = false;
		watch->next_ms = now_ms + fault_number("address.look_ms", STEP_MS);
		return false;
	}
	if (watch->failures >= FAILURES)
		watch->unreachable = true;
	return now_ms >= watch->next_ms;
}

void address_check_record(struct address_check_member *watch, const char *why, int64_t now_ms)
{
	if (why == NULL) {
		watch->failures = 0;
		watch->unreachable = watch->warned = false;
		watch->next_ms = now_ms + AFTER_SUCCESS_MS;
		return;
	}
	watch->failures++;
	watch->next_ms =
		now_ms + fault_number("address.retry_ms", watch->unreachable ? AFTER_WARNING_MS : AFTER_FAILURE_MS);
	err_shorten(watch->why, sizeof watch->why, why);
}

/* --- all members --- */

struct address_check {
	struct server *server;
	pthread_mutex_t lock;
	struct address_check_member watches[MEMBER_PROBE_MEMBERS];
	size_t n;
};

static struct address_check_member *find_watch(struct address_check *check, uint64_t member)
{
	for (size_t i = 0; i < check->n; i++)
		if (check->watches[i].member == member)
			return &check->watches[i];
	return NULL;
}

/* Finds or adds the state of a current member. The slot of a removed member is reused. */
static struct address_check_member *add_watch(struct address_check *check, const struct replica_cluster *cluster,
					      uint64_t member)
{
	struct address_check_member *watch = find_watch(check, member);

	if (watch != NULL)
		return watch;
	for (size_t i = 0; i < check->n && watch == NULL; i++) {
		bool present = false;

		for (size_t k = 0; k < cluster->n; k++)
			present = present ||
				  (cluster->members[k].id == check->watches[i].member && !cluster->members[k].removed);
		if (!present)
			watch = &check->watches[i];
	}
	if (watch == NULL && check->n < MEMBER_PROBE_MEMBERS)
		watch = &check->watches[check->n++];
	if (watch != NULL)
		*watch = (struct address_check_member){ .member = member };
	return watch;
}

static bool is_open(const struct server *server, uint64_t member, struct arena *arena)
{
	const struct replica_member *known = replica_member(server->replica, member, arena);
	struct replica_view view;

	replica_view(server->replica, &view);
	return view.hears_leader && !atomic_load(&server->stopping) && known != NULL && known->up &&
	       known->holds_ports && clock_mono_ms() - known->heard_ms < FRESH_MS;
}

static void probe(struct address_check *check, struct address_check_member *watch, const char *cluster_id,
		  struct arena *arena)
{
	struct err err = { 0 };
	Pb__ClusterLed *answer;
	Pb__Bundle *bundle;
	enum code rc;

	if (member_probe_bundle(check->server, arena, &bundle, &err) != CODE_OK)
		return; /* this says nothing about the address */
	rc = member_probe(check->server, bundle, watch->address, TIMEOUT_MS, arena, &answer, &err);
	if (task_cancelled())
		return;
	if (rc == CODE_OK && strcmp(answer->cluster_id, cluster_id) != 0)
		rc = err_set(&err, CODE_FAILED_PRECONDITION,
			     "the server at this address belongs to another cluster (%.64s)", answer->cluster_id);
	pthread_mutex_lock(&check->lock);
	address_check_record(watch, rc == CODE_OK ? NULL : err.text, clock_mono_ms());
	pthread_mutex_unlock(&check->lock);
}

static void check_member(struct address_check *check, const struct replica_cluster *cluster,
			 const struct replica_member *member, struct arena *arena)
{
	struct address_check_member *watch;
	bool due = false, warn = false;

	pthread_mutex_lock(&check->lock);
	watch = add_watch(check, cluster, member->id);
	if (watch != NULL) {
		due = address_check_step(watch, member->api_address, is_open(check->server, member->id, arena),
					 clock_mono_ms());
		warn = watch->unreachable && !watch->warned;
		watch->warned = watch->warned || warn;
	}
	pthread_mutex_unlock(&check->lock);
	if (warn)
		log_warn("Member is up, but its API address is unreachable",
			 KV("remedy", pod_remedy(REMEDY_NETWORK, "check its api_advertise setting")),
			 KV("subsystem_name", "raft"), KV("member", member->name), KV("address", member->api_address),
			 KV("error", watch->why));
	if (due)
		probe(check, watch, cluster->cluster_id, arena);
}

static void check_regularly(void *arg)
{
	struct address_check *check = arg;

	while (task_sleep(fault_number("address.look_ms", STEP_MS)) == CODE_OK) {
		OWN_STRUCT(arena) arena = arena_new();
		struct replica_cluster cluster;

		if (replica_cluster(check->server->replica, arena, &cluster, NULL) != CODE_OK)
			continue;
		for (size_t i = 0; i < cluster.n && !task_cancelled(); i++)
			if (member_probe_applies(&cluster.members[i]))
				check_member(check, &cluster, &cluster.members[i], arena);
	}
}

struct address_check *address_check_new(struct server *server)
{
	struct address_check *check = xcalloc(1, sizeof *check);

	check->server = server;
	pthread_mutex_init(&check->lock, NULL);
	return check;
}

void address_check_run(struct address_check *check, struct loop *loop)
{
	task_spawn(loop, "check member API addresses", check_regularly, check);
}

void address_check_free(struct address_check *check)
{
	if (check == NULL)
		return;
	pthread_mutex_destroy(&check->lock);
	free(check);
}

const char *address_check_failure(struct address_check *check, uint64_t member, struct arena *arena)
{
	const struct address_check_member *watch;
	const char *why = NULL;

	pthread_mutex_lock(&check->lock);
	watch = find_watch(check, member);
	if (watch != NULL && watch->unreachable)
		why = arena_strdup(arena, watch->why);
	pthread_mutex_unlock(&check->lock);
	return why;
}
