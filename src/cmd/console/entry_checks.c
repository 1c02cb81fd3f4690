/* SPDX-License-Identifier: Apache-2.0 */
/* Checks the listed entries in the background, so that a search only reads the results. Messages for all entries would
 * need several times the listing's memory, so only the possible parents stay messages during a run. */
#include "cmd/console/entry_checks.h"

#include "base/clock.h"
#include "cmd/console/queries.h"
#include "cmd/console/sources.h"
#include "cmd/input/convert.h"
#include "proto/pb.h"

#include <search.h>
#include <stdlib.h>
#include <sys/param.h>

enum { INTERVAL_MS = 100, TIMEOUT_MS = 4000, REST = 10, SCRATCH_BYTES = 1 << 18, CLASH_CANDIDATES_MAX = 1000 };

/* --- rows as messages, with the fields that the checks need --- */

static Pb__SPIFFEID *id_message(const char *text, struct arena *arena)
{
	Pb__SPIFFEID *id = pb_new(&pb__spiffeid__descriptor, arena);
	const char *domain = text + strlen("spiffe://");

	id->path = id_path(text);
	id->trust_domain = arena_strndup(arena, domain, (size_t)(id->path - domain));
	return id;
}

static Pb__Selector **selector_messages(const struct row *row, struct arena *arena, size_t *n)
{
	Pb__Selector **selectors = arena_alloc(arena, row->n_selectors * sizeof(Pb__Selector *));
	const char *text = row_text(row, ROW_FIXED_TEXTS);
	struct err ignored;

	for (size_t i = 0; i < row->n_selectors; i++, text = row_next_text(text))
		*n += convert_selector(text, arena, &selectors[*n], &ignored) == CODE_OK;
	return selectors;
}

static const char *first_dns_name(const struct row *row)
{
	return row->n_dns_names > 0 ? row_text(row, ROW_FIXED_TEXTS + row->n_selectors) : "";
}

static Pb__Entry *entry_message(const struct row *row, struct arena *arena)
{
	Pb__Entry *entry = pb_new(&pb__entry__descriptor, arena);

	entry->id = row_text(row, ENTRY_ID);
	entry->spiffe_id = id_message(row_text(row, ENTRY_SPIFFE_ID), arena);
	entry->parent_id = id_message(row_text(row, ENTRY_PARENT_ID), arena);
	entry->selectors = selector_messages(row, arena, &entry->n_selectors);
	entry->expires_at = row->expires_at;
	entry->hint = row_text(row, ENTRY_HINT);
	if (row->n_dns_names > 0)
		ARENA_PUSH(arena, entry->dns_names, entry->n_dns_names, first_dns_name(row));
	entry->admin = row->admin;
	entry->downstream = row->downstream;
	entry->store_svid = row->store_svid;
	return entry;
}

static void provide_agents(struct lookups *lookups, const struct listing *listing, struct arena *arena)
{
	size_t n = listing != NULL ? listing->n : 0;
	Pb__Agent **agents = arena_alloc(arena, n * sizeof(Pb__Agent *));

	for (size_t i = 0; i < n; i++) {
		const struct row *row = listing->rows[i];

		agents[i] = pb_new(&pb__agent__descriptor, arena);
		agents[i]->id = id_message(row_text(row, AGENT_ID), arena);
		agents[i]->attestation_type = row_text(row, AGENT_ATTESTOR);
		agents[i]->selectors = selector_messages(row, arena, &agents[i]->n_selectors);
		agents[i]->x509svid_expires_at = row->expires_at;
		agents[i]->banned = row->banned;
	}
	lookups_set_agents(lookups, agents, n);
}

static int by_text(const void *a, const void *b)
{
	return strcmp(a, b);
}

static void keep_text(void *text __attribute__((unused)))
{
}

static void provide_parents(struct lookups *lookups, const struct listing *listing, struct arena *arena)
{
	Pb__Entry **parents = arena_alloc(arena, listing->n * sizeof(Pb__Entry *));
	void *ids = NULL;
	size_t n = 0;

	for (size_t i = 0; i < listing->n; i++)
		if (tsearch(row_text(listing->rows[i], ENTRY_PARENT_ID), &ids, by_text) == NULL)
			out_of_memory(0);
	for (size_t i = 0; i < listing->n; i++)
		if (listing->rows[i]->is_alias || tfind(listing->rows[i]->texts, &ids, by_text) != NULL)
			parents[n++] = entry_message(listing->rows[i], arena);
	tdestroy(ids, keep_text);
	lookups_set_entries(lookups, parents, n);
}

struct named_row {
	const char *name;
	const struct row *row;
};

static int by_name(const void *a, const void *b)
{
	return strcasecmp(((const struct named_row *)a)->name, ((const struct named_row *)b)->name);
}

static int newest_first(const void *left, const void *right)
{
	const struct row *a = ((const struct named_row *)left)->row, *b = ((const struct named_row *)right)->row;

	return (a->created_at < b->created_at) - (a->created_at > b->created_at);
}

/* The server examines the newest entries that share a hint, or else a first DNS name, with another SPIFFE ID. */
static void provide_clashes(struct lookups *lookups, const struct listing *listing, bool by_hint)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct named_row *rows = arena_alloc(arena, (listing->n + 1) * sizeof *rows);
	Pb__Entry **entries = arena_alloc(arena, CLASH_CANDIDATES_MAX * sizeof *entries);
	size_t n = 0, kept = 0;

	for (size_t i = 0; i < listing->n; i++) {
		const struct row *row = listing->rows[i];

		rows[n] = (struct named_row){ by_hint ? row_text(row, ENTRY_HINT) : first_dns_name(row), row };
		n += rows[n].name[0] != '\0';
	}
	qsort(rows, n, sizeof *rows, by_name);
	for (size_t from = 0, to = 0; from < n; from = to) {
		bool is_shared = !roles_see_all(lookups->roles);

		for (; to < n && by_name(&rows[from], &rows[to]) == 0; to++)
			is_shared |= strcmp(rows[from].row->texts, rows[to].row->texts) != 0;
		while (is_shared && from < to)
			rows[kept++] = rows[from++];
	}
	qsort(rows, kept, sizeof *rows, newest_first);
	for (n = 0; n < MIN(kept, CLASH_CANDIDATES_MAX); n++) {
		entries[n] = entry_message(rows[n].row, arena);
		entries[n]->hint = by_hint ? entries[n]->hint : "";
		entries[n]->n_dns_names = !by_hint;
	}
	explain_prepare_clashes(lookups, entries, n);
}

/* --- the checks --- */

/* The result is in `arena`. */
static struct entry_problem *find_problem(struct lookups *lookups, const struct row *row, struct arena *scratch,
					  struct arena *arena)
{
	struct explain_step failed;
	const struct explain_step *step;
	struct entry_problem *problem;
	OWN_BUF key = { 0 };
	struct err err;
	void **slot;

	if (explain_entry(lookups, entry_message(row, scratch), &step, &err) != CODE_OK) {
		failed =
			(struct explain_step){ LINK_UNKNOWN, .label = "not checked", .finding = plain_error(err.text) };
		step = &failed;
	}
	if (step == NULL)
		return NULL;
	buf_printf(&key, "problem %d %s %s", step->link, step->finding, step->remedy ?: "");
	slot = lookup_slot(lookups, buf_text(&key));
	if (*slot == NULL) {
		*slot = problem = arena_alloc(arena, sizeof *problem);
		*problem = (struct entry_problem){ step->link, arena_strdup(arena, step->label),
						   arena_strdup(arena, step->finding),
						   arena_strdup(arena, step->remedy ?: ""), row };
	}
	problem = *slot;
	problem->count++;
	return problem;
}

static bool is_worse(const struct entry_problem *a, const struct entry_problem *b)
{
	return b == NULL || (a->link != b->link ? a->link == LINK_BROKEN : a->count > b->count);
}

static void summarize(struct entry_checks *checks)
{
	for (size_t i = 0; i < checks->entries->n; i++) {
		const struct entry_problem *problem = checks->problems[i];

		if (problem == NULL || problem->first != checks->entries->rows[i])
			continue;
		if (problem->link == LINK_UNKNOWN) {
			checks->n_unchecked += problem->count;
			continue;
		}
		*(problem->link == LINK_BROKEN ? &checks->n_broken : &checks->n_doubtful) += problem->count;
		for (size_t k = CAUSES_SHOWN; k-- > 0 && is_worse(problem, checks->causes[k]);) {
			if (k + 1 < CAUSES_SHOWN)
				checks->causes[k + 1] = checks->causes[k];
			checks->causes[k] = problem;
		}
	}
}

/* Not inlined, because the frame of its caller is already large. */
__attribute__((noinline)) static struct entry_checks *check_all(struct lookups *lookups, const struct listing *entries,
								struct arena *arena)
{
	struct entry_checks *checks = arena_zalloc(arena, sizeof *checks);

	checks->entries = entries;
	checks->problems = arena_zalloc(arena, entries->n * sizeof(struct entry_problem *));
	for (size_t i = 0; i < entries->n;) {
		OWN_STRUCT(arena) scratch = arena_new();

		for (; i < entries->n && arena_used(scratch) < SCRATCH_BYTES; i++)
			if (!entries->rows[i]->is_token_alias) /* an unused token is no mistake */
				checks->problems[i] = find_problem(lookups, entries->rows[i], scratch, arena);
	}
	summarize(checks);
	return checks;
}

static bool is_listed(const struct feed_reading *reading, const struct feed_copy *next)
{
	return reading->copy != NULL && reading->copy->access_version == next->access_version;
}

static enum code fetch_checks(struct session *session, const struct feed_copy *last, struct feed_copy *next,
			      struct err *err)
{
	OWN_READING entries = { 0 }, agents = { 0 }, contacts = { 0 };
	OWN_STRUCT(arena) arena = arena_new();
	OWN_LOOKUPS lookups = { &session->cli };
	const struct listing *listing;

	if (!source_inputs_changed(session->console, last, next))
		return CODE_OK;
	feed_read(session->console->entries, &entries);
	feed_read(session->console->agents, &agents);
	feed_read(session->console->contacts, &contacts);
	if (!is_listed(&entries, next) || (!is_listed(&contacts, next) && contacts.failure.code == CODE_OK) ||
	    (!is_listed(&agents, next) &&
	     servers_check_permission(session->servers, PERMIT_AGENTS_READ, err) == CODE_OK))
		return err_set(err, CODE_UNAVAILABLE, "the entries and agents are not listed yet");
	listing = entries.copy->data;
	session->cli.arena = arena;
	if (servers_has_roles(session->servers)) /* this feed would retry a failing server too often */
		TRY(entries.failure.code ?: caller_roles_fetch(&session->cli, &lookups.roles, err));
	/* The audit log would record a call for the trust domain. */
	lookups.td = listing->n > 0 ? id_message(listing->rows[0]->texts, arena)->trust_domain : "";
	lookups.contacts = contacts.failure.code == CODE_OK ? feed_data(&contacts) : NULL;
	provide_parents(&lookups, listing, arena);
	provide_agents(&lookups, feed_data(&agents), arena);
	provide_clashes(&lookups, listing, true);
	provide_clashes(&lookups, listing, false);
	next->data = check_all(&lookups, listing, next->arena);
	next->base = TAKE(entries.copy);
	session->work_ms = clock_mono_ms() - next->listed_ms;
	return CODE_OK;
}

const struct feed_source entry_checks_source = { fetch_checks, INTERVAL_MS, TIMEOUT_MS, REST, PERMIT_ENTRIES_READ };
