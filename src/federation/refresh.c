/* SPDX-License-Identifier: Apache-2.0 */
/* The refresher reconciles; no change of the state sends it an event. Once a second, its job compares each partner's
 * record with the stored relationship and bundles, and starts the polls that are due. Each poll has its own task.
 *
 * - A result belongs to one source. When the source changes, the record forgets its results.
 * - A poll counts only while the facts that it has read still hold. Otherwise it is dropped, and another one starts.
 *   This node may lag, so the applier checks the facts too (poll_store).
 *
 * Everything runs on the refresher's loop, except for the public functions. */
#include "federation/refresh.h"

#include "base/clock.h"
#include "base/gotime.h"
#include "base/job.h"
#include "base/letter.h"
#include "base/log.h"
#include "base/metric.h"
#include "base/rand.h"
#include "base/span_text.h"
#include "base/string_list.h"
#include "federation/health.h"
#include "federation/poll.h"
#include "publish/publish.h"
#include "raft/replica.h"
#include "store/changes.h"

#include <assert.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#define SUBSYSTEM KV("subsystem_name", "bundle_client")

/* Scheduled polls leave room for requests, which would otherwise wait for the timeout of a partner that hangs. */
enum { RECONCILE_MS = 1000, SCHEDULED_POLLS_MAX = 32, POLLS_MAX = 64 };

struct refresher {
	struct server *server;
	struct loop *loop;
	struct reader *reader;
	struct fetcher *fetcher;
	struct link partners;
	size_t n_polls;
	uint64_t observed_changes; /* changes_count when all partners were last compared with the state */
	bool is_started;
	atomic_bool is_closing, is_stopped;
	pthread_mutex_t lock; /* for other threads, which read the list, and each partner's source, status and error */
};

/* The record of one trust domain with a relationship. */
struct partner {
	struct link link;
	struct refresher *refresher;

	/* What the state said last. */
	char *source;
	uint64_t bundle_version, endpoint_version;
	int64_t interval_ms;

	/* The results of the polls of that source. */
	int64_t polled_ms; /* clock_mono_ms at the end of the last poll; 0: a poll is due */
	double jitter;     /* stretches the delay, so that the polls of many partners drift apart */
	unsigned failures; /* in a row */
	struct refresh_status status;
	struct err error, skipped;
	char address[IP_PORT_TEXT];
	char *skipped_keys; /* what the last warning about skipped keys said; NULL: there was none */

	struct poll_task *poll;          /* NULL: none runs, or it was dropped */
	struct link requests, in_flight; /* the requests that wait for the next poll, and for the running one */
	char td[];
};

struct poll_task {
	struct refresher *refresher;
	struct partner *partner; /* NULL: the poll was dropped */
	struct task *task;
	bool is_storing;
	struct poll poll;
};

struct request {
	struct letter letter;
	struct link link;
	struct refresher *refresher;
	struct err err;
	char td[];
};

/* --- requests --- */

#define SHUTTING_DOWN "the server is starting or shutting down"

static void answer(struct request *request, enum code code, const char *text)
{
	list_remove(&request->link);
	if (code != CODE_OK)
		err_set(&request->err, code, "%s", text);
	letter_answer(&request->letter);
}

static void answer_all(struct link *requests, enum code code, const char *text)
{
	while (!list_empty(requests))
		answer(LIST_ITEM(requests->next, struct request, link), code, text);
}

/* --- the records --- */

static struct partner *find_partner(struct refresher *r, const char *td)
{
	LIST_FOR (item, &r->partners)
		if (strcmp(LIST_ITEM(item, struct partner, link)->td, td) == 0)
			return LIST_ITEM(item, struct partner, link);
	return NULL;
}

/* The requests of the poll wait for the next one. */
static void drop_poll(struct partner *partner)
{
	if (partner->poll == NULL)
		return;
	list_move_all(&partner->in_flight, &partner->requests);
	partner->poll->partner = NULL;
	task_cancel(TAKE(partner->poll)->task);
}

static struct partner *add_partner(struct refresher *r, const struct poll_facts *facts)
{
	struct partner *partner = xcalloc(1, sizeof *partner + strlen(facts->td) + 1);

	partner->refresher = r;
	partner->source = xstrdup(facts->source);
	strcpy(partner->td, facts->td);
	list_init(&partner->requests);
	list_init(&partner->in_flight);
	pthread_mutex_lock(&r->lock);
	list_push(&r->partners, &partner->link);
	pthread_mutex_unlock(&r->lock);
	log_info("Trust domain is now managed", SUBSYSTEM, KV("bundle_endpoint_profile", poll_profile(facts)),
		 KV("bundle_endpoint_url", facts->url), KV("trust_domain", facts->td));
	return partner;
}

static void remove_partner(struct partner *partner)
{
	drop_poll(partner);
	answer_all(&partner->requests, CODE_UNAVAILABLE,
		   "the federation relationship was deleted, or the server is shutting down");
	log_info("No longer polling for updates", SUBSYSTEM, KV("trust_domain", partner->td));
	pthread_mutex_lock(&partner->refresher->lock);
	list_remove(&partner->link);
	pthread_mutex_unlock(&partner->refresher->lock);
	free(partner->source);
	free(partner->skipped_keys);
	free(partner);
}

/* Those of count_poll. */
static void forget_metrics(const char *td)
{
	static const char *const names[] = {
		"bundle_manager_fetch_federated_bundle",
		"bundle_manager_fetch_federated_bundle_elapsed_time",
		"bundle_manager_update_federated_bundle",
		NAME "_federated_bundle_refreshed_timestamp_seconds",
	};

	for (size_t i = 0; i < sizeof names / sizeof *names; i++)
		metric_forget_labeled(names[i], METRIC_LABELS({ "trust_domain_id", td }));
}

static void change_source(struct partner *partner, const struct poll_facts *facts)
{
	drop_poll(partner);
	partner->polled_ms = partner->failures = 0;
	partner->address[0] = '\0';
	pthread_mutex_lock(&partner->refresher->lock);
	free(partner->source);
	partner->source = xstrdup(facts->source);
	partner->status = (struct refresh_status){ 0 };
	pthread_mutex_unlock(&partner->refresher->lock);
	log_info("Updated configuration for managed trust domain", SUBSYSTEM,
		 KV("bundle_endpoint_profile", poll_profile(facts)), KV("bundle_endpoint_url", facts->url),
		 KV("entry", facts->td));
}

/* The clock_mono_ms at which the leader polls next. */
static int64_t due_ms(const struct partner *partner)
{
	int64_t delay_ms = poll_delay_ms(partner->interval_ms, partner->failures);

	return partner->polled_ms == 0 ? 0 : partner->polled_ms + (int64_t)((double)delay_ms * (1 + partner->jitter));
}

static void publish_due_time(struct partner *partner)
{
	pthread_mutex_lock(&partner->refresher->lock);
	partner->status.next_ms = partner->polled_ms == 0 ? 0 : clock_wall_ms() + due_ms(partner) - clock_mono_ms();
	pthread_mutex_unlock(&partner->refresher->lock);
}

static void change_bundles(struct partner *partner, const struct poll_facts *facts)
{
	/* A poll that is storing has probably made this change itself. finish_poll finds out. */
	if (partner->poll != NULL && !partner->poll->is_storing)
		drop_poll(partner);
	if (partner->failures > 0) /* an operator may have repaired the bundle */
		partner->polled_ms = 0;
	partner->bundle_version = facts->bundle_version;
	partner->endpoint_version = facts->endpoint_version;
}

/* --- observing the state --- */

static bool has_same_bundles(const struct partner *partner, const struct poll_facts *facts)
{
	return partner->bundle_version == facts->bundle_version && partner->endpoint_version == facts->endpoint_version;
}

/* Adds, updates or removes the record of a trust domain. Returns NULL if there is no relationship. */
static struct partner *update_partner(struct refresher *r, const struct poll_facts *facts)
{
	struct partner *partner = find_partner(r, facts->td);

	if (facts->url == NULL || strcmp(facts->td, r->server->td) == 0) {
		if (partner != NULL) {
			log_info("Trust domain no longer managed", SUBSYSTEM, KV("entry", partner->td));
			forget_metrics(partner->td);
			remove_partner(partner);
		}
		return NULL;
	}
	partner = partner ?: add_partner(r, facts);
	if (strcmp(partner->source, facts->source) != 0)
		change_source(partner, facts);
	if (!has_same_bundles(partner, facts))
		change_bundles(partner, facts);
	partner->interval_ms = poll_interval_ms(facts->bundle);
	publish_due_time(partner);
	return partner;
}

/* Reads the facts of one trust domain, and brings its record up to date. Does not wait. */
static enum code observe(struct refresher *r, const char *td, struct arena *arena, struct poll_facts *facts,
			 struct partner **partner, struct err *err)
{
	OWN_STRUCT(view) view = NULL;

	TRY(view_open(r->reader, &view, err));
	TRY(poll_read_facts(r->server->config, view, td, arena, facts, err));
	*partner = update_partner(r, facts);
	return CODE_OK;
}

static enum code observe_all(struct refresher *r, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_STRUCT(view) view = NULL;
	struct strings names = refresher_names(r, arena); /* these may have lost their relationships */

	TRY(view_open(r->reader, &view, err));
	TRY(federation_add_names(r->server->config, view, arena, &names, err));
	for (size_t i = 0; i < names.n; i++) {
		OWN_STRUCT(arena) scratch = arena_new();
		struct poll_facts facts;

		TRY(poll_read_facts(r->server->config, view, names.items[i], scratch, &facts, err));
		update_partner(r, &facts);
	}
	return CODE_OK;
}

/* --- the result of a poll --- */

static void count_poll(const char *td, enum code rc, int64_t began_ms, bool has_stored)
{
	/* SPIRE's metrics have only these two statuses. */
	const struct metric_label *with_status =
		METRIC_LABELS({ "trust_domain_id", td }, { "status", rc == CODE_OK ? "OK" : "Unknown" });
	const struct metric_label *labels = METRIC_LABELS({ "trust_domain_id", td });

	metric_add(metric_get(METRIC_COUNTER, "bundle_manager_fetch_federated_bundle", with_status), 1);
	metric_observe(metric_get(METRIC_SUMMARY, "bundle_manager_fetch_federated_bundle_elapsed_time", with_status),
		       (double)(clock_mono_ms() - began_ms));
	if (rc == CODE_OK)
		metric_set(metric_get(METRIC_GAUGE, NAME "_federated_bundle_refreshed_timestamp_seconds", labels),
			   (double)clock_wall_s());
	if (has_stored)
		metric_add(metric_get(METRIC_COUNTER, "bundle_manager_update_federated_bundle", labels), 1);
}

/* Warns only when the document has other unusable keys than before. */
static void warn_of_skipped_keys(struct partner *partner, const struct jwks_passed *skipped, struct arena *arena)
{
	const char *summary = arena_printf(arena, "%zu %zu %s %s", skipped->n_others, skipped->n_damaged, skipped->why,
					   skipped->warnings);

	if ((skipped->n_damaged == 0 && skipped->warnings[0] == '\0') || same_text(partner->skipped_keys, summary))
		return;
	free(partner->skipped_keys);
	partner->skipped_keys = xstrdup(summary);
	if (skipped->n_damaged > 0)
		log_warn("Skipped unusable keys in a federated bundle", SUBSYSTEM, KV("trust_domain", partner->td),
			 KV_NUM("keys", skipped->n_damaged), KV("error", skipped->why));
	if (skipped->warnings[0] != '\0')
		log_warn("Skipped keys in a federated bundle that are not for SVIDs or have an unsupported type",
			 SUBSYSTEM, KV("trust_domain", partner->td), KV_NUM("keys", skipped->n_others),
			 KV("error", skipped->warnings));
}

static void record_result(struct partner *partner, const struct poll *poll, enum code rc, const struct err *err)
{
	struct refresh_status *status = &partner->status;
	int64_t now_ms = clock_wall_ms();

	partner->polled_ms = clock_mono_ms();
	partner->jitter = rand_unit() / 10;
	partner->failures = rc == CODE_OK ? 0 : partner->failures + 1;
	strcpy(partner->address, poll->address);
	pthread_mutex_lock(&partner->refresher->lock);
	if (rc == CODE_OK) {
		*status = (struct refresh_status){ .current_ms = now_ms };
		err_set(&partner->skipped, CODE_INVALID_ARGUMENT, "%s",
			poll->skipped.n_damaged > 0 ? poll->skipped.why : poll->skipped.unsupported ?: "");
	} else {
		status->failing_ms = status->failing_ms ?: now_ms;
		status->failed_ms = now_ms;
		status->distrust = poll->distrust;
		partner->error = *err;
	}
	pthread_mutex_unlock(&partner->refresher->lock);
	publish_due_time(partner);
}

static void log_result(struct partner *partner, const struct poll *poll, enum code rc, const struct err *err)
{
	char time[GO_TIME_MAX];

	if (rc != CODE_OK)
		log_error("Error updating bundle", SUBSYSTEM, KV("error", err->text), KV("trust_domain", partner->td));
	else
		warn_of_skipped_keys(partner, &poll->skipped, poll->arena);
	log_debug("Scheduling next bundle refresh", SUBSYSTEM,
		  KV("at", go_time_rfc3339(partner->status.next_ms / 1000, time)), KV("trust_domain", partner->td));
}

static void finish_poll(struct poll_task *task, enum code rc, int64_t began_ms, const struct err *err)
{
	const struct poll *poll = &task->poll;
	bool has_stored = task->is_storing && rc == CODE_OK;
	struct partner *partner;
	struct poll_facts now;

	/* The job may not have seen a change yet. If this read fails, the job reports that. */
	observe(task->refresher, poll->facts.td, poll->arena, &now, &partner, NULL);
	if (task->partner != NULL && !has_stored && !has_same_bundles(task->partner, &poll->facts))
		drop_poll(task->partner);
	partner = task->partner;
	if (partner == NULL)
		return;
	partner->poll = NULL;
	count_poll(partner->td, rc, began_ms, has_stored);
	record_result(partner, poll, rc, err);
	log_result(partner, poll, rc, err);
	/* SPIRE reports every failure as INTERNAL, and NOT_FOUND has another meaning. */
	answer_all(&partner->in_flight, rc == CODE_OK ? CODE_OK : CODE_INTERNAL, err->text);
}

/* --- starting polls --- */

static void start_due_polls(struct refresher *r);

/* Only the leader polls on the schedule. A former leader's answer may be older than the new leader's. */
static bool is_wanted(const struct partner *partner, bool leads)
{
	return leads || !list_empty(&partner->in_flight);
}

static void run_poll(void *arg)
{
	struct poll_task *task = arg;
	struct refresher *r = task->refresher;
	int64_t began_ms = clock_mono_ms();
	struct err err = { 0 };
	enum code rc;

	log_debug("Polling for bundle update", SUBSYSTEM, KV("trust_domain", task->poll.facts.td));
	rc = poll_fetch(&task->poll, r->reader, &err);
	if (task->partner != NULL && (task_cancelled() || !is_wanted(task->partner, replica_leads(r->server->replica))))
		drop_poll(task->partner);
	task->is_storing = task->partner != NULL && rc == CODE_OK && task->poll.update != NULL;
	if (task->is_storing)
		rc = poll_store(&task->poll, &err);
	if (task->partner != NULL && task_cancelled())
		drop_poll(task->partner);
	if (task->partner != NULL)
		finish_poll(task, rc, began_ms, &err);
	arena_free(task->poll.arena);
	free(task);
	r->n_polls--;
	start_due_polls(r);
}

static enum code start_poll(struct refresher *r, const char *td, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct poll_task task = { .refresher = r, .poll = { .server = r->server, .fetcher = r->fetcher } };
	struct partner *partner;

	TRY(observe(r, td, arena, &task.poll.facts, &partner, err));
	if (partner == NULL)
		return CODE_OK;
	assert(partner->poll == NULL && list_empty(&partner->in_flight));
	task.partner = partner;
	task.poll.arena = arena;
	strcpy(task.poll.address, partner->address);
	task.poll.contact_s = partner->status.current_ms / 1000;
	partner->poll = xmemdup(&task, sizeof task);
	partner->poll->task = task_spawn(r->loop, "federation", run_poll, partner->poll);
	if (partner->poll->task == NULL) {
		free(TAKE(partner->poll));
		return err_set(err, CODE_RESOURCE_EXHAUSTED, "too many tasks are running");
	}
	arena = NULL; /* run_poll frees it */
	r->n_polls++;
	list_move_all(&partner->requests, &partner->in_flight);
	return CODE_OK;
}

/* Requests come first, and then the partner that has waited longest. So slow partners cannot starve the others. */
static struct partner *most_urgent(struct refresher *r, bool leads)
{
	bool may_schedule = leads && r->n_polls < SCHEDULED_POLLS_MAX;
	int64_t earliest_ms = clock_mono_ms();
	struct partner *earliest = NULL;

	LIST_FOR (item, &r->partners) {
		struct partner *partner = LIST_ITEM(item, struct partner, link);

		if (partner->poll == NULL && !list_empty(&partner->requests))
			return partner;
		if (partner->poll == NULL && may_schedule && due_ms(partner) < earliest_ms) {
			earliest = partner;
			earliest_ms = due_ms(partner);
		}
	}
	return earliest;
}

static enum code try_due_polls(struct refresher *r, struct err *err)
{
	bool leads = replica_leads(r->server->replica);
	struct partner *partner;

	while (!atomic_load(&r->is_closing) && r->n_polls < POLLS_MAX && (partner = most_urgent(r, leads)) != NULL)
		TRY(start_poll(r, partner->td, err));
	return CODE_OK;
}

/* After a failure, the job tries again and reports it. */
static void start_due_polls(struct refresher *r)
{
	try_due_polls(r, &(struct err){ 0 });
}

/* --- the job --- */

static enum code reconcile(void *refresher, struct err *err)
{
	struct refresher *r = refresher;
	uint64_t changes = changes_count(PART_TRUST);

	if (changes != r->observed_changes)
		TRY(observe_all(r, err));
	r->observed_changes = changes;
	return try_due_polls(r, err);
}

static void remove_all_partners(void *refresher)
{
	struct refresher *r = refresher;

	log_info("Shutting down", SUBSYSTEM);
	while (!list_empty(&r->partners))
		remove_partner(LIST_ITEM(r->partners.next, struct partner, link));
}

/* --- from other threads --- */

static void take_request(struct letter *letter)
{
	struct request *request = LIST_ITEM(letter, struct request, letter);
	struct refresher *r = request->refresher;
	OWN_STRUCT(arena) arena = arena_new();
	struct partner *partner;
	struct poll_facts facts;
	struct err err = { 0 };

	if (atomic_load(&r->is_stopped)) { /* the requester's loop may be gone */
		letter_unref(letter);
	} else if (atomic_load(&r->is_closing)) {
		answer(request, CODE_UNAVAILABLE, SHUTTING_DOWN);
	} else if (observe(r, request->td, arena, &facts, &partner, &err) != CODE_OK) {
		answer(request, CODE_INTERNAL, err.text);
	} else if (partner == NULL) {
		answer(request, CODE_NOT_FOUND,
		       arena_printf(arena, "no relationship with trust domain \"%s\"", request->td));
	} else {
		list_push(&partner->requests, &request->link);
		start_due_polls(r);
	}
}

enum code refresher_refresh(struct refresher *r, const char *td, int64_t deadline_ms, struct err *err)
{
	struct request *request;
	enum code rc;

	if (r == NULL || atomic_load(&r->is_closing))
		return err_set(err, CODE_UNAVAILABLE, SHUTTING_DOWN);
	request = xcalloc(1, sizeof *request + strlen(td) + 1);
	strcpy(request->td, td);
	letter_init(&request->letter, NULL);
	request->refresher = r;
	list_init(&request->link);
	letter_send(&request->letter, r->loop, take_request);
	rc = letter_wait(&request->letter, deadline_ms);
	if (rc != CODE_OK)
		err_set(err, rc, "timed out fetching the bundle");
	else if (request->err.code != CODE_OK)
		rc = err_set(err, request->err.code, "%s", request->err.text);
	letter_unref(&request->letter);
	return rc;
}

bool refresher_status(struct refresher *r, const char *td, struct arena *arena, struct refresh_status *out)
{
	const struct partner *partner;

	if (r == NULL)
		return false;
	pthread_mutex_lock(&r->lock);
	partner = find_partner(r, td);
	if (partner != NULL) {
		*out = partner->status;
		out->source = arena_strdup(arena, partner->source);
		out->error = out->failed_ms == 0 ? "" : arena_strdup(arena, partner->error.text);
		out->skipped = out->current_ms == 0 ? "" : arena_strdup(arena, partner->skipped.text);
	}
	pthread_mutex_unlock(&r->lock);
	return partner != NULL;
}

struct strings refresher_names(struct refresher *r, struct arena *arena)
{
	struct strings names = { 0 };

	if (r == NULL)
		return names;
	pthread_mutex_lock(&r->lock);
	LIST_FOR (item, &r->partners)
		ARENA_PUSH(arena, names.items, names.n, arena_strdup(arena, LIST_ITEM(item, struct partner, link)->td));
	pthread_mutex_unlock(&r->lock);
	return names;
}

/* --- start and stop --- */

enum code refresher_new(struct server *server, struct refresher **out, struct err *err)
{
	struct reader *reader;
	struct refresher *r;

	TRY(replica_reader(server->replica, &reader, err));
	r = xcalloc(1, sizeof *r);
	r->server = server;
	r->reader = reader;
	r->loop = loop_new("federation");
	r->fetcher = fetcher_new(r->loop);
	r->observed_changes = changes_count(PART_TRUST) - 1; /* the first step observes all partners */
	list_init(&r->partners);
	pthread_mutex_init(&r->lock, NULL);
	if (poll_configured(server->config, server->td) != NULL)
		log_warn("Ignoring federates_with for the server's own trust domain", KV("trust_domain", server->td));
	*out = r;
	return CODE_OK;
}

void refresher_start(struct refresher *r)
{
	job_start(r->loop, &(struct job_plan){ .kind = PROBLEM_MAINTENANCE_FAILING,
					       .subject = "refresh the federated bundles",
					       .step = reconcile,
					       .arg = r,
					       .every_ms = RECONCILE_MS,
					       .done = remove_all_partners,
					       .message = "Failed to reload configs",
					       .is_error = true,
					       .fields = { SUBSYSTEM } });
	federation_report_problems(r->server, r->loop, r->reader);
	publish_run(r->server, r->loop, r->reader, r->fetcher);
	r->is_started = true;
	loop_start(r->loop);
}

void refresher_stop(struct refresher *r)
{
	if (r == NULL || !r->is_started)
		return;
	atomic_store(&r->is_closing, true);
	loop_stop(r->loop);
	loop_join(r->loop);
	atomic_store(&r->is_stopped, true);
	r->is_started = false;
}

void refresher_free(struct refresher *r)
{
	if (r == NULL)
		return;
	refresher_stop(r);
	atomic_store(&r->is_closing, true);
	atomic_store(&r->is_stopped, true);
	loop_free(r->loop);
	fetcher_free(r->fetcher);
	reader_close(r->reader);
	pthread_mutex_destroy(&r->lock);
	free(r);
}
