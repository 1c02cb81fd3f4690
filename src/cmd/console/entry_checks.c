/* SPDX-License-Identifier: Apache-2.0 */
/* Has the server check the entries in the background, so that a search only reads the results. */
#include "cmd/console/entry_checks.h"

#include "cmd/console/queries.h"
#include "cmd/console/sources.h"
#include "entry_checks.pb-c.h"

#include <search.h>
#include <stdlib.h>

enum { INTERVAL_MS = 100, TIMEOUT_MS = 10000, REST = 10 };

struct flagged_entry {
	const char *id;
	struct entry_problem *problem;
};

/* The problems of all pages. */
struct findings {
	struct arena *scratch, *arena; /* the second one has the problems */
	void *problems;                /* a tsearch tree */
	struct flagged_entry *entries;
	size_t n_entries;
};

static int by_texts(const void *left, const void *right)
{
	const struct entry_problem *a = left, *b = right;

	return strcmp(a->link, b->link) ?: strcmp(a->finding, b->finding) ?: strcmp(a->remedy, b->remedy);
}

static void keep_problem(void *)
{
}

static void add_problem(struct findings *all, const Pb__EntryProblem *found)
{
	const Pb__CheckStep *step = found->step;
	struct entry_problem problem = { step->link, step->label, step->finding, step->remedy };
	struct entry_problem **known = tfind(&problem, &all->problems, by_texts);

	if (known == NULL) {
		problem = (struct entry_problem){ arena_strdup(all->arena, step->link),
						  arena_strdup(all->arena, step->label),
						  arena_strdup(all->arena, step->finding),
						  arena_strdup(all->arena, step->remedy) };
		known = tsearch(arena_memdup(all->arena, &problem, sizeof problem), &all->problems, by_texts);
	}
	if (known == NULL)
		out_of_memory(0);
	for (size_t i = 0; i < found->n_entry_ids; i++)
		ARENA_PUSH(all->scratch, all->entries, all->n_entries,
			   ((struct flagged_entry){ arena_strdup(all->scratch, found->entry_ids[i]), *known }));
}

static enum code read_findings(struct cli *cli, struct findings *all, struct err *err)
{
	Pb__CheckEntriesRequest request = PB__CHECK_ENTRIES_REQUEST__INIT;

	request.stored = true;
	do {
		OWN_STRUCT(arena) arena = arena_new();
		const Pb__EntryFindings *page;

		TRY(cli_call_in(cli, arena, RPC(CheckEntries, &request, &page), err));
		if (page->stored == NULL)
			return err_set(err, CODE_INTERNAL, "the server's response has no findings");
		for (size_t i = 0; i < page->stored->n_problems; i++)
			add_problem(all, page->stored->problems[i]);
		request.page = page->stored->next_page;
	} while (request.page != 0);
	return CODE_OK;
}

static bool is_worse(const struct entry_problem *a, const struct entry_problem *b)
{
	return b == NULL || (!problem_is(a, b->link) ? problem_is(a, "broken") : a->count > b->count);
}

static void summarize(struct entry_checks *checks)
{
	for (size_t i = 0; i < checks->entries->n; i++) {
		const struct entry_problem *problem = checks->problems[i];

		if (problem == NULL || problem->first != checks->entries->rows[i])
			continue;
		if (problem_is(problem, "unknown")) {
			checks->n_unchecked += problem->count;
			continue;
		}
		*(problem_is(problem, "broken") ? &checks->n_broken : &checks->n_doubtful) += problem->count;
		for (size_t k = CAUSES_SHOWN; k-- > 0 && is_worse(problem, checks->causes[k]);) {
			if (k + 1 < CAUSES_SHOWN)
				checks->causes[k + 1] = checks->causes[k];
			checks->causes[k] = problem;
		}
	}
}

static int by_id(const void *a, const void *b)
{
	return strcmp(((const struct flagged_entry *)a)->id, ((const struct flagged_entry *)b)->id);
}

static struct entry_checks *match_rows(struct findings *all, const struct listing *entries)
{
	struct entry_checks *checks = arena_zalloc(all->arena, sizeof *checks);

	checks->entries = entries;
	checks->problems = arena_zalloc(all->arena, entries->n * sizeof(struct entry_problem *));
	if (all->entries == NULL)
		return checks;
	qsort(all->entries, all->n_entries, sizeof *all->entries, by_id);
	for (size_t i = 0; i < entries->n; i++) {
		const struct flagged_entry wanted = { row_text(entries->rows[i], ENTRY_ID) };
		const struct flagged_entry *found =
			bsearch(&wanted, all->entries, all->n_entries, sizeof wanted, by_id);

		if (found == NULL)
			continue;
		checks->problems[i] = found->problem;
		if (found->problem->count++ == 0)
			found->problem->first = entries->rows[i];
	}
	summarize(checks);
	return checks;
}

static enum code fetch_checks(struct session *session, const struct feed_copy *last, struct feed_copy *next,
			      struct err *err)
{
	OWN_STRUCT(arena) scratch = arena_new();
	struct findings all = { scratch, next->arena };
	OWN_READING entries = { 0 };
	enum code rc;

	if (!source_inputs_changed(session->console, last, next))
		return CODE_OK;
	feed_read(session->console->entries, &entries);
	if (entries.copy == NULL || entries.copy->access_version != next->access_version)
		return err_set(err, CODE_UNAVAILABLE, "the entries are not listed yet");
	if (entries.failure.code != CODE_OK) /* this feed would retry a failing server too often */
		return err_set(err, CODE_UNAVAILABLE, "%s", entries.failure.text);
	rc = read_findings(&session->cli, &all, err);
	tdestroy(all.problems, keep_problem);
	TRY(rc);
	next->data = match_rows(&all, entries.copy->data);
	next->base = TAKE(entries.copy);
	return CODE_OK;
}

const struct feed_source entry_checks_source = { fetch_checks, INTERVAL_MS, TIMEOUT_MS, REST, PERMIT_ENTRIES_READ };
