/* SPDX-License-Identifier: Apache-2.0 */
/* Checks the stored entries: page by page for the console, and as a count for `status` and the gauge. `status` gets a
 * fresh count while that is quick. Otherwise it gets the count of a background job. Each node runs that job, so that it
 * can answer without a leader. */
#include "api/checks/stored_entries.h"

#include "api/checks/checks.h"
#include "api/handlers/svc.h"
#include "base/clock.h"
#include "base/fault.h"
#include "base/job.h"
#include "base/owner.h"
#include "server/server.h"
#include "store/entry_set.h"

#include <pthread.h>
#include <stdlib.h>
#include <sys/param.h>

#define JOB_NAME "count the broken entries"

enum {
	BATCH = 1000,
	CACHE_BYTES = 16 << 20,
	PAGE_MS = 1000,
	PAGE_BYTES = 1 << 20,
	CAUSES_MAX = 3,
	FRESH_ENTRIES_MAX = 10000,
	FRESH_MS = 2000,
	PAUSE_MIN_MS = 10 * 1000,
	PAUSE_MAX_MS = 10 * 60 * 1000,
	PAUSE_FACTOR = 100, /* so that the job takes about 1% of a core */
	BATCH_MS = 60 * 1000,
};

struct survey {
	struct checker checker;
	bool lists_all; /* with the IDs of the entries; otherwise only the first causes of broken entries */
	bool is_job;
	int64_t deadline_ms;
	size_t bytes;
	Pb__EntryProblems *out; /* in the call's arena */
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct buf last_count; /* an encoded EntryProblems */

/* --- checking --- */

static Pb__EntryProblem *add_problem(struct survey *survey, const Pb__Entry *entry, const struct explain_step *step)
{
	struct arena *arena = survey->checker.call->arena;
	Pb__EntryProblem *problem = pb_new(&pb__entry_problem__descriptor, arena);

	problem->step = step_message(step, arena);
	problem->path = arena_strdup(arena, entry->spiffe_id->path);
	survey->bytes += protobuf_c_message_get_packed_size(&problem->base);
	ARENA_PUSH(arena, survey->out->problems, survey->out->n_problems, problem);
	return problem;
}

static void list_entry(struct survey *survey, const Pb__Entry *entry, const struct explain_step *step)
{
	void **known =
		checker_slot(&survey->checker, "problem %d %s %s", step->link, step->finding, step->remedy ?: "");
	Pb__EntryProblem *problem = *known = *known ?: add_problem(survey, entry, step);
	struct arena *arena = survey->checker.call->arena;

	problem->count++;
	survey->bytes += strlen(entry->id) + 3;
	ARENA_PUSH(arena, problem->entry_ids, problem->n_entry_ids, arena_strdup(arena, entry->id));
}

static void count_cause(struct survey *survey, const Pb__Entry *entry, struct explain_step step)
{
	const Pb__EntryProblems *out = survey->out;
	size_t i = 0;

	/* People paste the status into tickets, so it must not show an unused join token. */
	step.subject = NULL;
	if (step.absence == ABSENCE_MISSING && strstr(step.finding, JOIN_TOKEN_PATH) != NULL)
		step.finding = "no agent is attested with the join token in the parent ID";
	while (i < out->n_problems && strcmp(out->problems[i]->step->finding, step.finding) != 0)
		i++;
	if (i < CAUSES_MAX)
		(i < out->n_problems ? out->problems[i] : add_problem(survey, entry, &step))->count++;
}

static enum code check_entry(struct survey *survey, const struct checked_entry *checked)
{
	struct explain_step problem = { LINK_OK };

	TRY(pause_if_due(survey->checker.call));
	if (!entry_is_token_alias(checked->entry) /* an unused token is no mistake */ &&
	    !entry_is_for_drill(checked->entry))
		TRY(find_problem(&survey->checker, checked, &problem));
	survey->out->n_checked++;
	survey->out->n_broken += problem.link == LINK_BROKEN;
	survey->out->n_hidden += problem.link == LINK_UNKNOWN;
	if (survey->lists_all && problem.link != LINK_OK)
		list_entry(survey, checked->entry, &problem);
	else if (problem.link == LINK_BROKEN)
		count_cause(survey, checked->entry, problem);
	return CODE_OK;
}

static bool is_full(const struct survey *survey)
{
	return survey->bytes > PAGE_BYTES || clock_mono_ms() > survey->deadline_ms;
}

/* Advances out->next_page, and sets it to 0 after the last entry. */
static enum code check_batch(struct survey *survey)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct checked_entry *checked = arena_alloc(arena, BATCH * sizeof *checked);
	struct stored_entries batch;
	size_t n = 0;

	TRY(checker_entries(&survey->checker, (struct entry_filter){ 0 }, survey->out->next_page, BATCH, arena,
			    &batch));
	for (size_t i = 0; i < batch.n; i++)
		checked[i] = checked_of(batch.items[i]);
	if (survey->lists_all)
		TRY(find_dns_clashes(&survey->checker, checked, batch.n));
	TRY(find_hint_clashes(&survey->checker, checked, batch.n));
	for (; n < batch.n && survey->bytes <= PAGE_BYTES; n++)
		TRY(check_entry(survey, &checked[n]));
	survey->out->next_page = n == batch.n && n < BATCH ? 0 : batch.items[n - 1].seq;
	return CODE_OK;
}

static enum code check_entries(struct call *call, struct survey survey, uint64_t page, Pb__EntryProblems **out)
{
	OWN_STRUCT(arena) cache = arena_new();
	enum code rc;

	survey.checker = checker_new(call, cache);
	survey.out = *out = pb_new(&pb__entry_problems__descriptor, call->arena);
	survey.out->next_page = page;
	survey.out->checked_at = clock_wall_s();
	do {
		if (arena_used(cache) > CACHE_BYTES) {
			struct arena *full = cache;

			checker_reset(&survey.checker, cache = arena_new());
			arena_free(full);
		}
		if (survey.is_job)
			job_expect(PROBLEM_MAINTENANCE_FAILING, JOB_NAME, BATCH_MS);
		rc = check_batch(&survey);
	} while (rc == CODE_OK && survey.out->next_page != 0 && !is_full(&survey));
	checker_done(&survey.checker);
	return rc;
}

enum code check_stored_page(struct call *call, uint64_t page, Pb__EntryProblems **out)
{
	return check_entries(call, (struct survey){ .lists_all = true, .deadline_ms = clock_mono_ms() + PAGE_MS }, page,
			     out);
}

/* --- the job --- */

struct count_job {
	struct api_loop *api;
	int64_t pause_ms;
};

static int64_t shortest_pause_ms(void)
{
	return fault_number("entries.count_ms", PAUSE_MIN_MS);
}

static enum code count_step(void *arg, struct err *err)
{
	struct count_job *job = arg;
	OWN_STRUCT(arena) arena = arena_new();
	struct caller caller = { 0 };
	struct call call = { job->api->server, job->api, .arena = arena, .caller = &caller, .deadline_ms = INT64_MAX };
	int64_t began_ms = clock_mono_ms();
	Pb__EntryProblems *count;
	enum code rc;

	task_set_owner((struct owner){ { (uintptr_t)job } }); /* only the tasks of an owner have a time slice */
	rc = check_entries(&call, (struct survey){ .is_job = true, .deadline_ms = INT64_MAX }, 0, &count);
	job->pause_ms = MIN(MAX(PAUSE_FACTOR * (clock_mono_ms() - began_ms), shortest_pause_ms()), PAUSE_MAX_MS);
	if (rc != CODE_OK)
		return err_set(err, rc, "%s", call.err->text);
	metric_set(metric_get(METRIC_GAUGE, NAME "_entries_broken", NULL), (double)count->n_broken);
	pthread_mutex_lock(&lock);
	last_count.len = 0;
	pb_encode(count, &last_count);
	pthread_mutex_unlock(&lock);
	return CODE_OK;
}

static int64_t count_pause_ms(void *arg)
{
	return ((const struct count_job *)arg)->pause_ms;
}

void broken_entries_start(struct api_loop *api)
{
	struct count_job *job = xcalloc(1, sizeof *job);

	job->api = api;
	job_start(api->loop, &(struct job_plan){ PROBLEM_MAINTENANCE_FAILING, JOB_NAME, count_step, job,
						 .every_ms = shortest_pause_ms(), .waits_first = true, .done = free,
						 .pause_ms = count_pause_ms });
}

/* --- Cluster.BrokenEntries --- */

static enum code read_last_count(struct call *call, Pb__EntryProblems **out)
{
	enum code rc;

	pthread_mutex_lock(&lock);
	rc = pb_parse(&pb__entry_problems__descriptor, buf_span(&last_count), call->arena, (void **)out, call->err);
	pthread_mutex_unlock(&lock);
	if (rc == CODE_OK)
		(*out)->is_old = true;
	return rc;
}

static bool has_few_entries(struct call *call)
{
	OWN_STRUCT(view) view = NULL;
	uint64_t n;

	return call_view(call, &view) == CODE_OK && view_entry_count(view, NULL, &n, call->err) == CODE_OK &&
	       n <= FRESH_ENTRIES_MAX;
}

/* A caller who may read only some entries gets the count of those. One who may read none gets the whole count, like the
 * number of all entries, but no cause. */
enum code cluster_broken_entries(struct call *call, const void *request, void *reply)
{
	const struct caller *caller = call->caller;
	bool may_read = caller->roles != NULL ? roles_have(caller->roles, PERMIT_ENTRIES_READ)
					      : (caller->as & (WHO_LOCAL | WHO_ADMIN)) != 0;
	bool is_scoped = may_read && !roles_see_all(caller->roles);
	bool accepts_old = ((const Pb__BrokenEntriesRequest *)request)->accepts_old;
	Pb__EntryProblems *count = NULL;

	if (is_scoped || (may_read && !accepts_old && has_few_entries(call)))
		TRY(check_entries(call, (struct survey){ .deadline_ms = clock_mono_ms() + FRESH_MS }, 0, &count));
	if (count == NULL || (count->next_page != 0 && !is_scoped))
		TRY(read_last_count(call, &count));
	if (!may_read)
		count->n_problems = 0;
	*(Pb__EntryProblems *)reply = *count;
	return CODE_OK;
}
