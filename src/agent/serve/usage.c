/* SPDX-License-Identifier: Apache-2.0 */
/* A call remembers nothing about its entries, so a task derives the counts from the open calls after each change. */
#include "agent/serve/usage.h"

#include "agent/attest/caller_log.h"
#include "agent/serve/sockets.h"
#include "agent/sync/holdings.h"
#include "agent/sync/report.h"
#include "agent_status.pb-c.h"
#include "base/clock.h"
#include "base/job.h"
#include "proto/holding_key.h"

#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

enum {
	SETTLE_MS = 500,
	REST = 100, /* counting takes at most this part of the time */
	PROBLEM_MS = 60 * 1000,
	PROBLEMS_MAX = 64,
	OWN_PROBLEMS_MAX = 8,
	QUOTED_MAX = 120,
};

/* --- workloads --- */

static bool uses_entries(const struct rpc_call *call)
{
	return call->method->uses != NULL && call->grpc.has_responded;
}

/* Returns the number of entries that the call uses. */
static size_t note_use(const struct rpc_call *call, bool is_open)
{
	int64_t began_s = clock_wall_s() - (clock_mono_us() - call->started_us) / 1000000;
	OWN_STRUCT(arena) arena = arena_new();
	struct identities ids = { 0 };

	call->method->uses(call, arena, &ids);
	for (size_t i = 0; i < ids.n; i++) {
		struct record *record = ids.records[i];
		int64_t fetched_s = MAX(began_s, record->svid != NULL ? record->svid->valid_from_s : 0);

		cache_note_fetch(call->agent->cache, record, fetched_s);
		/* A process counts once, but each call of a delegate stands for another workload. */
		if (is_open && (call->subject != NULL || record->last_counted != call->pid)) {
			record->workloads += record->workloads < UINT16_MAX;
			record->last_counted = call->pid;
		}
	}
	return ids.n;
}

static uint64_t user_of(const struct rpc_call *call)
{
	return caller_user_key(account_owner(call->grpc.conn->account));
}

static bool was_withdrawn(const struct rpc_call *call)
{
	const struct sockets *sockets = call->agent->sockets;

	for (size_t i = 0; i < MIN(sockets->withdrawn.n, WITHDRAWN_MAX); i++)
		if (sockets->withdrawn.users[i] == user_of(call))
			return true;
	return false;
}

void usage_changed(struct agent *agent)
{
	if (!agent->sockets->usage_is_due.done)
		wait_done(&agent->sockets->usage_is_due);
}

/* Any caller can validate the tokens of its own trust domain. Only an entry gives it the keys of a partner. */
void usage_note_validation(struct agent *agent, const struct identities *ids)
{
	for (size_t i = 0; i < ids->n; i++)
		if (ids->records[i]->federates_with[0] != '\0') {
			cache_note_fetch(agent->cache, ids->records[i], clock_wall_s());
			usage_changed(agent);
		}
}

void usage_note_end(struct rpc_call *call)
{
	struct sockets *sockets = call->agent->sockets;
	bool is_files;

	if (!uses_entries(call))
		return;
	/* No other client asks for empty bundles. Only a caller with an entry gets a response from this method. */
	is_files = call->wants_empty_bundles && strcmp(call->method->name, "FetchX509SVID") == 0;
	if (note_use(call, false) == 0 && is_files && !was_withdrawn(call))
		sockets->withdrawn.users[sockets->withdrawn.n++ % WITHDRAWN_MAX] = user_of(call);
	usage_changed(call->agent);
}

/* Calls are alike if one process has received the same SVIDs in both. */
static int by_process(const void *left, const void *right)
{
	const struct rpc_call *a = *(struct rpc_call *const *)left, *b = *(struct rpc_call *const *)right;

	return a->pid - b->pid ?: holding_key_compare(&a->sent, &b->sent);
}

static void count_watchers(const struct rpc_socket *socket)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct rpc_call **calls = NULL;
	size_t n = 0;

	if (socket->listener == NULL)
		return;
	LIST_FOR (item, &socket->watchers)
		if (uses_entries(LIST_ITEM(item, struct rpc_call, link)))
			ARENA_PUSH(arena, calls, n, LIST_ITEM(item, struct rpc_call, link));
	if (n > 1)
		qsort(calls, n, sizeof *calls, by_process);
	for (size_t i = 0; i < n; i++)
		if (i == 0 || calls[i]->subject != NULL || by_process(&calls[i - 1], &calls[i]) != 0)
			note_use(calls[i], true);
}

/* --- the problems of `files` --- */

/* Removes the expired problems, and the predecessor of `new`, which may be NULL. Returns the next expiry. */
static int64_t prune_problems(struct agent *agent, const struct delivery_problem *new)
{
	int64_t next_ms = INT64_MAX;

	for (struct delivery_problem **at = &agent->delivery_problems, *old; (old = *at) != NULL;) {
		if (old->expires_ms <= clock_mono_ms() || (new != NULL &&new->source == old->source)) {
			*at = old->next;
			free(old);
		} else {
			next_ms = MIN(next_ms, old->expires_ms);
			at = &old->next;
		}
	}
	return next_ms;
}

static void report_job(const struct agent *agent, enum problem_kind kind)
{
	const struct delivery_problem *at = agent->delivery_problems;

	while (at != NULL && at->kind != kind)
		at = at->next;
	job_report(kind, NULL, at != NULL ? CODE_UNAVAILABLE : CODE_OK, at != NULL ? at->text : NULL);
}

/* Administrators read this text, and the console offers a text in backticks as a command. */
static const char *quoted(const char *untrusted, struct arena *arena)
{
	char *text = arena_printf(arena, "\"%.*s\"", QUOTED_MAX, untrusted);

	for (char *at = text + 1; at[1] != '\0'; at++)
		if (*at < ' ' || *at > '~' || *at == '`' || *at == '"')
			*at = '?';
	return text;
}

static const char *describe_cause(const Pb__FilesReport *in, size_t n_entries, struct arena *arena)
{
	const char *directory = quoted(in->directory, arena), *error = quoted(in->error, arena);
	bool has_hint = in->hint[0] != '\0';

	if (in->state == PB__FILES_REPORT__STATE__OUTDATED)
		return arena_printf(arena, "the files in %s are missing or outdated: %s", directory, error);
	if (in->state != PB__FILES_REPORT__STATE__WAITING)
		return arena_printf(arena, "the %s for %.100s fails in %s: %s",
				    in->state == PB__FILES_REPORT__STATE__WRITE_FAILING ? "write" : "reload",
				    in->spiffe_id, directory, error);
	if (n_entries == 0)
		return arena_printf(arena, "the files in %s are empty, because no entry matches their process",
				    directory);
	return arena_printf(arena, "the files in %s need the %s %s, which no entry of that process has", directory,
			    has_hint ? "hint" : "SPIFFE ID", quoted(has_hint ? in->hint : in->spiffe_id, arena));
}

static void describe(const Pb__FilesReport *in, const struct identities *ids, struct arena *arena,
		     struct delivery_problem *out)
{
	bool waits = in->state == PB__FILES_REPORT__STATE__WAITING;

	out->kind = waits ? PROBLEM_FILES_WAITING : PROBLEM_FILES_FAILING;
	for (size_t i = 0; i < ids->n && out->n_keys < DELIVERY_KEYS; i++)
		if (waits || (strcmp(ids->records[i]->spiffe_id, in->spiffe_id) == 0 &&
			      strcmp(ids->records[i]->hint, in->hint) == 0))
			out->keys[out->n_keys++] = holding_key(ids->records[i]->spiffe_id, ids->records[i]->id);
	snprintf(out->text, sizeof out->text, "%s", describe_cause(in, ids->n, arena));
}

/* Any process can send a report. It counts only from a workload that has or had an entry, or from an administrator. */
static bool is_credible(const struct rpc_call *call, const Pb__FilesReport *in, size_t n_entries, size_t n_keys)
{
	if (in->state != PB__FILES_REPORT__STATE__WAITING && in->state != PB__FILES_REPORT__STATE__OUTDATED)
		return n_keys > 0; /* the text names the SPIFFE ID, so that must be the caller's */
	return n_entries > 0 || was_withdrawn(call) || caller_is_administrator(rpc_caller(call));
}

enum code usage_take_files_report(struct rpc_call *call, const void *request, struct arena *arena, struct err *err)
{
	struct delivery_problem new = { .expires_ms = clock_mono_ms() + job_time_ms(PROBLEM_MS) };
	const Pb__FilesReport *in = request;
	struct agent *agent = call->agent;
	size_t all = 0, own = 0;
	struct identities ids;

	TRY(rpc_attest(call, false, arena, err));
	TRY(rpc_send_raw(call, &(struct buf){ 0 },
			 err)); /* first, because it checks that the caller is still the same */
	identities_of(agent, call->attestation->selectors, ONE_A_HINT, arena, &ids);
	TEXTS_FOR (selector, call->attestation->selectors)
		new.owner += holding_hash(selector);
	new.source = sum_add(new.owner, in->directory, strlen(in->directory));
	describe(in, &ids, arena, &new);
	prune_problems(agent, &new);
	new.next = agent->delivery_problems;
	for (const struct delivery_problem *at = new.next; at != NULL; at = at->next, all++)
		own += at->owner == new.owner || at->keys[0] == new.keys[0];
	if (in->state != PB__FILES_REPORT__STATE__WORKING && all < PROBLEMS_MAX && own < OWN_PROBLEMS_MAX &&
	    is_credible(call, in, ids.n, new.n_keys))
		agent->delivery_problems = xmemdup(&new, sizeof new);
	usage_changed(agent);
	return CODE_OK;
}

/* --- the task --- */

static void count(struct agent *agent)
{
	RECORDS_FOR (record, &agent->cache->active) {
		record->workloads = record->is_stored;
		record->last_counted = -1;
	}
	count_watchers(&agent->sockets->public);
	count_watchers(&agent->sockets->admin);
	report_job(agent, PROBLEM_FILES_WAITING);
	report_job(agent, PROBLEM_FILES_FAILING);
}

static void keep_counting(void *arg)
{
	struct agent *agent = arg;
	struct wait *is_due = &agent->sockets->usage_is_due;
	int64_t next_ms = INT64_MAX, pause_ms = 0, report_ms = 0;

	while (task_wait(is_due, next_ms) != CODE_CANCELLED && task_sleep(MAX(pause_ms, SETTLE_MS)) == CODE_OK) {
		int64_t began_ms = clock_mono_ms();

		*is_due = (struct wait){ 0 };
		next_ms = prune_problems(agent, NULL);
		count(agent);
		pause_ms = MIN(REST * (clock_mono_ms() - began_ms), PROBLEM_MS / 6);
		if (holdings_sum(agent) == agent->holdings_sum)
			continue;
		if (began_ms < report_ms) {
			next_ms = MIN(next_ms, report_ms);
		} else {
			report_soon(agent);
			report_ms = began_ms + holdings_interval_ms(agent);
		}
	}
}

void usage_start(struct agent *agent)
{
	task_spawn(loop_self(), "count the workloads", keep_counting, agent);
}
