/* SPDX-License-Identifier: Apache-2.0 */
/* A workload chooses some of its selectors and the rate of its calls, so the report's size and rate are bounded. */
#include "agent/sync/report.h"

#include "agent/attest/selector_filter.h"
#include "agent/attest/workload.h"
#include "agent/sync/holdings.h"
#include "agent/sync/inside.h"
#include "base/clock.h"
#include "base/sum.h"
#include "base/utf8.h"
#include "contacts.pb-c.h"
#include "proto/job_problems.h"
#include "proto/pb.h"

#include <stdlib.h>

enum {
	REFUSALS_MAX = 10,
	SELECTOR_MAX = 300,
	KEPT_BYTES = 16 << 10, /* of one refusal's selectors */
	SENT_BYTES = 2 << 10,
	KEEP_MS = 3600 * 1000,
	KEEP_FAILED_MS = 60 * 1000, /* incomplete selectors may never match, although a retry has succeeded */
	REPORT_NEW_MS = 1000,
	REPORT_REPEATED_MS = 10 * 1000,
};

struct refusal {
	struct refusal *next; /* the newest first */
	int64_t last_ms;
	uint64_t failed;
	uint32_t count, omitted;
	size_t len;
	char selectors[];
};

void sync_within(struct agent *agent, int64_t ms)
{
	if (!is_delta_current(agent) || agent->sync_due_ms <= clock_mono_ms() + ms)
		return;
	agent->sync_due_ms = clock_mono_ms() + ms;
	condition_wake(&agent->work);
}

static void remove_at(struct refusal **at)
{
	struct refusal *refusal = *at;

	*at = refusal->next;
	free(refusal);
}

static bool has_entry(const struct agent *agent, const char *selectors)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct record **records;

	return cache_match_unexpired(agent->cache, selectors, arena, &records) > 0;
}

void report_refusal(struct agent *agent, const char *selectors, uint64_t failed)
{
	struct refusal fields = { .last_ms = clock_mono_ms(), .failed = failed, .count = 1 }, **at = &agent->refusals;
	OWN_BUF kept = { 0 };

	if (has_entry(agent, selectors))
		return;
	TEXTS_FOR (selector, selectors) {
		if (kept.len + strlen(selector) < KEPT_BYTES)
			buf_append(&kept, selector, strlen(selector) + 1);
		else
			fields.omitted++;
	}
	for (int n = 1; *at != NULL; at = &(*at)->next, n++) {
		if ((*at)->len == kept.len && memcmp((*at)->selectors, buf_text(&kept), kept.len) == 0)
			fields.count += (*at)->count;
		if (fields.count > 1 || n == REFUSALS_MAX) {
			remove_at(at);
			break;
		}
	}
	fields.next = agent->refusals;
	fields.len = kept.len;
	agent->refusals = xmalloc(sizeof fields + kept.len + 1);
	*agent->refusals = fields;
	memcpy(agent->refusals->selectors, buf_text(&kept), kept.len + 1);
	sync_within(agent, fields.count == 1 ? REPORT_NEW_MS : REPORT_REPEATED_MS);
}

void report_prune(struct agent *agent)
{
	for (struct refusal **at = &agent->refusals; *at != NULL;) {
		if (clock_mono_ms() - (*at)->last_ms < ((*at)->failed != 0 ? KEEP_FAILED_MS : KEEP_MS) &&
		    !has_entry(agent, (*at)->selectors)) {
			at = &(*at)->next;
			continue;
		}
		remove_at(at);
		sync_within(agent, REPORT_NEW_MS);
	}
}

void report_free(struct agent *agent)
{
	while (agent->refusals != NULL)
		remove_at(&agent->refusals);
	for (struct delivery_problem *at; (at = agent->delivery_problems) != NULL; free(at))
		agent->delivery_problems = at->next;
}

static Pb__Refusal *describe(const struct agent *agent, const struct refusal *refusal, struct arena *arena)
{
	Pb__Refusal *out = pb_new(&pb__refusal__descriptor, arena);
	size_t bytes = 0;

	out->count = refusal->count;
	out->age_s = (uint32_t)((clock_mono_ms() - refusal->last_ms) / 1000);
	out->selectors_omitted = refusal->omitted;
	if (refusal->failed != 0)
		out->failed_attestor = workload_failed_attestor(agent->config, refusal->failed);
	TEXTS_FOR (selector, refusal->selectors) {
		const char *shown = NULL;

		if (bytes < SENT_BYTES && strlen(selector) <= SELECTOR_MAX && utf8_valid(selector, strlen(selector)))
			shown = selector_filter(selector, agent->config->agent->log_selectors, arena);
		if (shown == NULL) {
			out->selectors_omitted++;
			continue;
		}
		ARENA_PUSH(arena, out->selectors, out->n_selectors, shown);
		bytes += strlen(shown) + 2;
	}
	return out;
}

static ProtobufCBinaryData encode(const ProtobufCMessage *message, struct arena *arena)
{
	OWN_BUF bytes = { 0 };

	pb_encode(message, &bytes);
	return (ProtobufCBinaryData){ bytes.len, arena_memdup(arena, buf_text(&bytes), bytes.len + 1) };
}

void report_soon(struct agent *agent)
{
	sync_within(agent, REPORT_NEW_MS);
}

/* A text can change at each attempt, which is not worth a sync. */
static uint64_t sum_of(const Pb__JobProblems *list)
{
	uint64_t sum = 0;

	for (size_t i = 0; i < list->n_problems; i++)
		sum += sum_add(0, list->problems[i]->code, strlen(list->problems[i]->code));
	return sum;
}

void report_problems(struct agent *agent)
{
	OWN_STRUCT(arena) arena = arena_new();

	if (sum_of(job_problems_own(arena)) != agent->problems_sum)
		report_soon(agent);
}

void report_add(struct agent *agent, Pb__AgentSyncRequest *request, struct arena *arena)
{
	const Pb__JobProblems *problems = job_problems_own(arena);
	Pb__AgentFacts facts = PB__AGENT_FACTS__INIT;
	Pb__Refusals list = PB__REFUSALS__INIT;
	Pb__Refusal *refusals[REFUSALS_MAX];

	facts.version = VERSION;
	for (const struct workload_attestor *at = agent->config->agent->workload_attestors; at != NULL; at = at->next) {
		ARENA_PUSH(arena, facts.attestors, facts.n_attestors, at->name);
		facts.discovers_paths |= at->reads_programs;
	}
	for (const struct refusal *at = agent->refusals; at != NULL; at = at->next)
		refusals[facts.refused++] = describe(agent, at, arena);
	list.refusals = refusals;
	list.n_refusals = facts.refused;
	request->facts = encode(&facts.base, arena);
	request->refusals = encode(&list.base, arena);
	request->problems = pb_bytes(job_problems_encode(problems, JOB_PROBLEMS_AGENT_MAX, arena));
	agent->problems_sum = sum_of(problems);
}
