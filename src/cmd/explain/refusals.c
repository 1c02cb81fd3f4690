/* SPDX-License-Identifier: Apache-2.0 */
/* Three kinds of entries compete for "nearest": the agent's own with similar selectors, other agents' with matching
 * selectors, and deleted ones. Any process can cause a refusal, so the nearest entry is a guess. A remedy has a command
 * that gives the process an identity only if no other entry is as near, and the entry was deleted or has an evident
 * typing mistake. */
#include "cmd/explain/refusals.h"

#include "base/clock.h"
#include "base/duration_text.h"
#include "base/string_list.h"
#include "cli/guess.h"
#include "cmd/agent_contacts.h"
#include "cmd/agent_names.h"
#include "cmd/explain/explain_chain.h"
#include "cmd/explain/explain_selectors.h"
#include "cmd/history_client.h"
#include "cmd/input/convert.h"
#include "cmd/input/entry_set.h"
#include "proto/pb.h"
#include "store/codec.h"
#include "store/object.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdlib.h>

enum { PARENTS_MAX = 16, OTHERS_MAX = 20, EXPLAINED_MAX = 20, RECORDS_SEARCHED = 5000 };
enum score {
	SCORE_SAME_KIND = 20,
	SCORE_NO_ATTESTOR = 45,
	SCORE_OTHER_AGENT = 65,
	SCORE_TYPO = 75,
	SCORE_SWAPPED = 80,
	SCORE_NO_PARENT = 96,
	SCORE_DELETED = 98,
	SCORE_EQUAL = 100,
};

struct search {
	struct lookups *lookups;
	struct arena *arena;
	struct refused_workload *workload;
	Pb__SelectorMatch selectors;        /* of the workload */
	Pb__SPIFFEID *parents[PARENTS_MAX]; /* the agent's ID and its aliases */
	size_t n_parents;
	int best;         /* the score of workload->nearest */
	Pb__Entry **ties; /* all entries with that score */
	size_t n_ties;
	bool has_rival; /* the nearest entry is at least as near to another refused workload */
};

/* --- the workload and its agent --- */

static const Pb__ListEntriesResponse *find_entries(const struct search *s, Pb__SPIFFEID *parent,
						   Pb__SelectorMatch *within)
{
	Pb__ListEntriesRequest__Filter filter = PB__LIST_ENTRIES_REQUEST__FILTER__INIT;

	filter.by_parent_id = parent;
	filter.by_selectors = within;
	return lookup_some(s->lookups, &filter);
}

static void add_aliases(struct search *s, const Pb__ListEntriesResponse *page)
{
	for (size_t i = 0; i < page->n_entries && s->n_parents < PARENTS_MAX; i++) {
		const Pb__Entry *entry = page->entries[i];

		if (entry_is_token_alias(entry) && s->workload->agent_name[0] == '\0')
			s->workload->agent_name = agent_name_in_alias(entry);
		if (entry_is_token_alias(entry) || entry_is_for_nodes(entry))
			s->parents[s->n_parents++] = entry->spiffe_id;
	}
}

static struct search begin_search(struct lookups *lookups, struct refused_workload *workload)
{
	struct search s = { lookups, lookups->cli->arena, workload, PB__SELECTOR_MATCH__INIT };
	const Pb__Refusal *report = workload->report;
	Pb__SelectorMatch *own = &s.selectors, of_agent;
	const Pb__Agent *agent;
	Pb__SPIFFEID server;
	struct err ignored;

	own->match = PB__SELECTOR_MATCH__MATCH_BEHAVIOR__MATCH_SUBSET;
	own->selectors = arena_alloc(s.arena, report->n_selectors * sizeof *own->selectors);
	for (size_t i = 0; i < report->n_selectors; i++)
		if (convert_selector(report->selectors[i], s.arena, &own->selectors[own->n_selectors], &ignored) ==
		    CODE_OK)
			own->n_selectors++;
	if (convert_id(workload->agent_id, s.arena, &s.parents[0], &ignored) != CODE_OK ||
	    lookup_agent(lookups, s.parents[0], &agent, &ignored) != CODE_OK || agent == NULL)
		return s;
	s.n_parents = 1;
	workload->agent_name = agent_name_in_selectors(agent);
	add_aliases(&s, find_entries(&s, agent->id, NULL));
	server = *agent->id;
	server.path = "/spire/server";
	of_agent = *own;
	of_agent.selectors = agent->selectors;
	of_agent.n_selectors = agent->n_selectors;
	if (agent->n_selectors > 0)
		add_aliases(&s, find_entries(&s, &server, &of_agent));
	return s;
}

static bool is_at_agent(const struct search *s, const Pb__Entry *entry)
{
	for (size_t i = 0; i < s->n_parents; i++)
		if (strcmp(s->parents[i]->path, entry->parent_id->path) == 0)
			return true;
	return false;
}

static const char *agent_text(const struct search *s)
{
	return s->workload->agent_name[0] != '\0' ? s->workload->agent_name : s->workload->agent_id;
}

/* --- comparing selectors --- */

/* Whether two different texts differ only in the order of two adjacent characters. No other difference separates a
 * mistake from a neighbor, such as user 1001 from 1002, or web-a from web-b. */
static bool is_swapped(const char *a, const char *b)
{
	for (; *a == *b; a++)
		b++;
	return *a != '\0' && *b != '\0' && a[0] == b[1] && a[1] == b[0] && strcmp(a + 2, b + 2) == 0;
}

static int compare_selectors(const Pb__Selector *wanted, const Pb__Selector *have)
{
	size_t len = selector_kind_len(wanted);
	const char *value = strrchr(wanted->value, ':') ?: "", *other = strrchr(have->value, ':') ?: "";
	bool same_type = strcmp(wanted->type, have->type) == 0, same_value = strcmp(wanted->value, have->value) == 0;
	struct guess guess = { value };

	if (same_type && same_value)
		return SCORE_EQUAL;
	if (same_type ? is_swapped(wanted->value, have->value) : same_value && is_swapped(wanted->type, have->type))
		return SCORE_SWAPPED;
	if (!same_type || strncmp(wanted->value, have->value, len + 1) != 0)
		return value[0] != '\0' && strcmp(value, other) == 0 ? SCORE_TYPO - 1 : 0;
	if (value[0] != '\0' && !isdigit((unsigned char)value[1])) /* neighboring user IDs are no typos */
		guess_offer(&guess, other);
	return guess.best[0] != '\0' ? SCORE_TYPO : SCORE_SAME_KIND;
}

/* Returns the workload's selector that is most like `wanted`, or NULL if none scores more than *best. */
static const Pb__Selector *nearest_selector(const struct search *s, const Pb__Selector *wanted, int *best)
{
	const Pb__Selector *nearest = NULL;

	for (size_t i = 0; i < s->selectors.n_selectors; i++) {
		int score = compare_selectors(wanted, s->selectors.selectors[i]);

		if (score > *best) {
			*best = score;
			nearest = s->selectors.selectors[i];
		}
	}
	return nearest;
}

/* The mean score of the entry's selectors. `differences` may be NULL. */
static int similarity(const struct search *s, const Pb__Entry *entry, struct buf *differences)
{
	const struct strings attestors = { s->workload->facts->attestors, s->workload->facts->n_attestors };
	size_t sum = 0;

	for (size_t i = 0; i < entry->n_selectors; i++) {
		const Pb__Selector *wanted = entry->selectors[i];
		int best = strings_have(&attestors, wanted->type) ? 0 : SCORE_NO_ATTESTOR;
		const Pb__Selector *nearest = nearest_selector(s, wanted, &best);

		sum += (size_t)best;
		if (differences == NULL || best == SCORE_EQUAL)
			continue;
		buf_puts(differences, differences->len > 0 ? ", and " : "");
		if (nearest != NULL)
			buf_printf(differences, "has %s:%s instead of ", nearest->type, nearest->value);
		buf_printf(differences, "%s%s:%s", nearest != NULL ? "" : "lacks ", wanted->type, wanted->value);
	}
	return entry->n_selectors > 0 ? (int)(sum / entry->n_selectors) : 0;
}

/* --- candidates --- */

/* Of equal candidates the newest one counts. Stored entries come oldest first, and deleted ones newest first. */
static void offer(struct search *s, Pb__Entry *entry, int score, uint64_t deleted_by)
{
	if (score == 0 || score < s->best || entry_is_token_alias(entry) || entry_is_for_nodes(entry) ||
	    entry->store_svid)
		return;
	if (score < SCORE_DELETED && entry_has_expired(entry, clock_wall_s())) /* its remedy would revive it */
		return;
	if (score > s->best)
		s->n_ties = 0;
	else if (strcmp(entry->id, s->workload->nearest->id) == 0)
		return;
	ARENA_PUSH(s->arena, s->ties, s->n_ties, entry);
	s->best = score;
	if (deleted_by == 0 || s->n_ties == 1) {
		s->workload->nearest = entry;
		s->workload->deleted_by = deleted_by;
	}
}

static const struct explain_step *problem_of(const struct search *s, const Pb__Entry *entry)
{
	const struct explain_step *problem;
	struct err ignored;

	if (explain_entry(s->lookups, entry, &problem, &ignored) != CODE_OK || problem == NULL)
		return NULL;
	return problem->link != LINK_UNKNOWN ? problem : NULL;
}

static bool has_no_agent(const struct explain_step *problem)
{
	return problem != NULL && (problem->absence == ABSENCE_MISSING || problem->absence == ABSENCE_UNMATCHED);
}

static void offer_stored(struct search *s)
{
	const Pb__ListEntriesResponse *page;

	for (size_t k = 0; k < s->n_parents; k++) {
		page = find_entries(s, s->parents[k], NULL);
		for (size_t i = 0; i < page->n_entries; i++)
			offer(s, page->entries[i], similarity(s, page->entries[i], NULL), 0);
	}
	if (s->selectors.n_selectors == 0)
		return;
	page = find_entries(s, NULL, &s->selectors);
	for (size_t i = page->n_entries > OTHERS_MAX ? page->n_entries - OTHERS_MAX : 0; i < page->n_entries; i++)
		offer(s, page->entries[i],
		      has_no_agent(problem_of(s, page->entries[i])) ? SCORE_NO_PARENT : SCORE_OTHER_AGENT, 0);
}

/* NULL: the server has no history, or denies it. */
static Pb__HistoryRecords *fetch_deletions(struct cli *cli)
{
	Pb__HistoryRecordsRequest request = PB__HISTORY_RECORDS_REQUEST__INIT;
	Pb__HistoryFilter filter = PB__HISTORY_FILTER__INIT;
	const Pb__HistoryStatus *status;
	Pb__HistoryRecords *records;
	struct err ignored;

	if (history_fetch_status(cli, &status, &ignored) != CODE_OK)
		return NULL;
	filter.only_deletions = true;
	request.filter = &filter;
	request.after = status->last_record > RECORDS_SEARCHED ? status->last_record - RECORDS_SEARCHED : 0;
	return history_fetch_records(cli, &request, &records, &ignored) == CODE_OK ? records : NULL;
}

static void offer_deleted(struct search *s, const Pb__HistoryRecords *deletions)
{
	Pb__GetEntryRequest request = PB__GET_ENTRY_REQUEST__INIT;
	struct err ignored;

	if (s->best >= SCORE_DELETED)
		return;
	for (size_t i = deletions->n_records; i-- > 0 && (s->best < SCORE_DELETED || s->n_ties == 1);) {
		const Pb__HistoryRecord *record = deletions->records[i];
		Pb__Entry *entry = record->before != NULL ? record->before->entry : NULL;

		request.id = record->name;
		if (entry != NULL && is_at_agent(s, entry) && similarity(s, entry, NULL) == SCORE_EQUAL &&
		    lookup_call(s->lookups, RPC(GetEntry, &request, NULL), &ignored) == CODE_NOT_FOUND)
			offer(s, entry, SCORE_DELETED, record->change);
	}
}

/* An entry that works for another workload is the least likely to be meant. */
static void prefer_unused(const struct search *s)
{
	explain_prepare_use(s->lookups, s->ties, s->n_ties);
	for (size_t i = 0; i < s->n_ties; i++)
		if (explain_is_unused(s->lookups, s->ties[i]))
			s->workload->nearest = s->ties[i];
}

/* Searches only once. */
static const Pb__Entry *find_nearest(struct search *s)
{
	void **deletions = lookup_slot(s->lookups, "deletions");

	if (s->best != 0 || !caller_may(s->lookups->roles, PERMIT_ENTRIES_READ))
		return s->workload->nearest;
	if (*deletions == NULL)
		*deletions = fetch_deletions(s->lookups->cli) ?: pb_new(&pb__history_records__descriptor, s->arena);
	offer_stored(s);
	offer_deleted(s, *deletions);
	if (s->workload->deleted_by == 0)
		prefer_unused(s);
	return s->workload->nearest;
}

/* --- the conclusion --- */

static void conclude(const struct search *s, const char *label, const char *finding, const char *remedy)
{
	s->workload->label = label;
	s->workload->finding = finding;
	s->workload->remedy = remedy;
}

/* The flags that make the entry match the workload. NULL: they would be a guess. */
static const char *corrected_selectors(const struct search *s, const Pb__Entry *entry)
{
	OWN_BUF flags = { 0 };

	if (s->n_ties > 1 || s->has_rival)
		return NULL;
	for (size_t i = 0; i < entry->n_selectors; i++) {
		const Pb__Selector *own = nearest_selector(s, entry->selectors[i], &(int){ SCORE_SWAPPED - 1 });

		if (own == NULL || !explain_may_repeat(own))
			return NULL;
		buf_printf(&flags, "%s-selector %s", i > 0 ? " " : "",
			   shell_word(s->arena, arena_printf(s->arena, "%s:%s", own->type, own->value)));
	}
	return arena_strdup(s->arena, buf_text(&flags));
}

static void describe_stored(const struct search *s, const Pb__Entry *entry)
{
	const struct explain_step *problem = problem_of(s, entry);
	const char *flags = corrected_selectors(s, entry);
	OWN_BUF differences = { 0 };

	similarity(s, entry, &differences);
	if (problem != NULL && problem->part == EXPLAIN_ENTRY && is_at_agent(s, entry) && differences.len > 0 &&
	    flags != NULL && explain_is_unused(s->lookups, entry))
		conclude(s, problem->label, problem->finding, explain_edit_remedy(s->lookups, entry, flags));
	else if (has_no_agent(problem) || (problem != NULL && is_at_agent(s, entry)))
		conclude(s, problem->label, problem->finding, problem->remedy);
	else if (!is_at_agent(s, entry))
		conclude(s, "other parent",
			 arena_printf(s->arena, "the selectors match, but the entry's parent ID is %s, not agent %s",
				      entry->parent_id->path, agent_text(s)),
			 explain_edit_remedy(s->lookups, entry, NULL));
	else if (differences.len > 0)
		conclude(s, "other selectors",
			 arena_printf(s->arena, "the workload %s%s", buf_text(&differences),
				      s->n_ties > 1 ? "; other entries are equally near" : ""),
			 explain_edit_remedy(s->lookups, entry, flags));
	else
		conclude(s, "matches now", "the entry matches, but the agent had not received it", NULL);
}

static const char *undo_remedy(const struct search *s)
{
	if (s->n_ties > 1)
		return "Other deleted entries matched too; `" NAME " history -deleted` lists them";
	return arena_printf(s->arena, "If that was a mistake, run `" NAME " history undo %" PRIu64 " -entryID %s`",
			    s->workload->deleted_by, s->workload->nearest->id);
}

static void describe(const struct search *s)
{
	const struct refused_workload *w = s->workload;

	if (w->report->failed_attestor[0] != '\0')
		conclude(s, "attestor failed",
			 arena_printf(s->arena,
				      "WorkloadAttestor \"%s\" failed or was not ready, so its selectors are missing",
				      w->report->failed_attestor),
			 "If this continues, run `" NAME "-agent status` on the agent's machine");
	else if (w->nearest == NULL)
		conclude(s, "no entry",
			 s->lookups->roles == NULL ? "no entry is similar" : "no entry that you may read is similar",
			 "If the workload needs an identity, run `" NAME " entry create` with some of its selectors");
	else if (w->deleted_by != 0)
		conclude(s, "entry deleted",
			 arena_printf(s->arena, "the entry matched, but change %" PRIu64 " deleted it", w->deleted_by),
			 undo_remedy(s));
	else
		describe_stored(s, w->nearest);
}

/* --- the list --- */

static int by_age(const void *a, const void *b)
{
	uint32_t left = ((const struct refused_workload *)a)->report->age_s,
		 right = ((const struct refused_workload *)b)->report->age_s;

	return (left > right) - (left < right);
}

static enum code list_refusals(struct lookups *lookups, const char *agent_id, size_t limit, struct refusals *out,
			       struct err *err)
{
	Pb__AgentContactsRequest request = PB__AGENT_CONTACTS_REQUEST__INIT;
	Pb__AgentContacts *contacts;

	*out = (struct refusals){ 0 };
	request.id = agent_id ?: "";
	request.only_refusing = true;
	request.skip = lookups->silent.items;
	request.n_skip = lookups->silent.n;
	TRY(agent_contacts_query(lookups->cli, &request, &contacts, err));
	lookups->silent = (struct strings){ contacts->silent, contacts->n_silent };
	for (size_t i = 0; i < contacts->n_contacts; i++) {
		const Pb__AgentContact *contact = contacts->contacts[i];

		for (size_t k = 0; contact->facts != NULL && k < contact->n_refusals; k++) {
			out->items = arena_grow(lookups->cli->arena, out->items, out->total, sizeof *out->items);
			out->items[out->total++] =
				(struct refused_workload){ contact->id, "", contact->facts, contact->refusals[k] };
		}
	}
	if (out->total > 0)
		qsort(out->items, out->total, sizeof *out->items, by_age);
	out->n = out->total < limit ? out->total : limit;
	out->contacts = contacts;
	return CODE_OK;
}

enum code refusals_fetch(struct cli *cli, const char *agent_id, size_t limit, struct refusals *out, struct err *err)
{
	OWN_LOOKUPS lookups = { cli };
	struct search *searches;

	TRY(list_refusals(&lookups, agent_id, limit, out, err));
	if (out->n == 0)
		return CODE_OK;
	TRY(lookups_open(&lookups, err));
	searches = arena_alloc(cli->arena, out->n * sizeof *searches);
	for (size_t i = 0; i < out->n; i++) {
		searches[i] = begin_search(&lookups, &out->items[i]);
		find_nearest(&searches[i]);
	}
	for (struct search *s = searches; s < searches + out->n; s++) {
		for (const struct search *other = searches; other < searches + out->n && s->best > 0; other++)
			s->has_rival |= other != s && other->best >= s->best &&
					strcmp(other->workload->nearest->id, s->workload->nearest->id) == 0;
		describe(s);
	}
	if (lookups.failure.code != CODE_OK) /* "no entry is similar" would be wrong */
		*err = lookups.failure;
	return lookups.failure.code;
}

/* An array that ends with a search without a workload. */
static struct search *begin_recent_searches(struct lookups *lookups)
{
	struct search *searches = arena_zalloc(lookups->cli->arena, (EXPLAINED_MAX + 1) * sizeof *searches);
	struct refusals recent;
	struct err ignored;

	if (!lookups->lacks_contacts && caller_may(lookups->roles, PERMIT_AGENTS_READ) &&
	    list_refusals(lookups, NULL, EXPLAINED_MAX, &recent, &ignored) == CODE_OK)
		for (size_t i = 0; i < recent.n; i++)
			searches[i] = begin_search(lookups, &recent.items[i]);
	return searches;
}

const char *refusals_near_entry(struct lookups *lookups, const Pb__Entry *entry)
{
	void **searches = lookup_slot(lookups, "refusals");
	const struct search *nearest = NULL;
	OWN_BUF differences = { 0 };
	int best = 0;

	if (entry_is_generated(entry))
		return NULL;
	if (*searches == NULL)
		*searches = begin_recent_searches(lookups);
	for (struct search *s = *searches; s->workload != NULL; s++) {
		int score = is_at_agent(s, entry) ? similarity(s, entry, NULL) : 0;

		if (score > best && score < SCORE_EQUAL && find_nearest(s) != NULL &&
		    strcmp(s->workload->nearest->id, entry->id) == 0) {
			best = score;
			nearest = s;
		}
	}
	if (nearest == NULL)
		return NULL;
	similarity(nearest, entry, &differences);
	return arena_printf(nearest->arena, "%s ago, agent %s refused a workload that %s",
			    duration_rounded(nearest->workload->report->age_s, nearest->arena), agent_text(nearest),
			    buf_text(&differences));
}

void refusals_put_json(struct buf *out, const struct refusals *refusals, struct arena *arena)
{
	const Pb__AgentContacts *contacts = refusals->contacts;

	json_write(out, J_NUM("total", refusals->total), J_STRINGS("silent", contacts->silent, contacts->n_silent),
		   J_BEGIN_ARRAY("refusals"));
	for (size_t i = 0; i < refusals->n; i++) {
		const struct refused_workload *w = &refusals->items[i];

		json_write(out, J_BEGIN_OBJECT(NULL), J_STR("agent_id", w->agent_id),
			   J_STR("agent_name", w->agent_name),
			   J_STRINGS("selectors", w->report->selectors, w->report->n_selectors),
			   J_NUM("selectors_omitted", w->report->selectors_omitted), J_NUM("count", w->report->count),
			   J_NUM("last_at", contacts->now_ms / 1000 - w->report->age_s), J_STR("label", w->label),
			   J_STR("finding", w->finding), J_OPT("remedy", w->remedy));
		if (w->nearest != NULL)
			json_write(out, J_OBJECT("nearest", J_STR("entry_id", w->nearest->id),
						 J_STR("spiffe_id", spiffe_id_text(w->nearest->spiffe_id, arena)),
						 J_IF(w->deleted_by != 0, J_NUM("deleted_by_change", w->deleted_by))));
		json_write(out, J_END_OBJECT);
	}
	json_write(out, J_END_ARRAY);
}
