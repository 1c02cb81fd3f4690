/* SPDX-License-Identifier: Apache-2.0 */
/* Cluster.RefusedWorkloads: the workloads that agents have recently refused, each with the entry that was most likely
 * meant for it.
 *
 * Three kinds of entries compete for "nearest": the agent's own with similar selectors, other agents' with matching
 * selectors, and deleted ones. Any process can cause a refusal, so the nearest entry is a guess. A remedy has a command
 * that gives the process an identity only if no other entry is as near, and the entry was deleted or has an evident
 * typing mistake. */
#include "api/agents/svc_contacts.h"
#include "api/changes/svc_history.h"
#include "api/checks/checks.h"
#include "api/checks/explain_selectors.h"
#include "api/handlers/svc.h"
#include "base/clock.h"
#include "base/duration_text.h"
#include "base/id.h"
#include "base/owner.h"
#include "base/string_list.h"
#include "cli/guess.h"
#include "store/agent_name.h"
#include "store/entry_set.h"
#include "store/object.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdlib.h>
#include <sys/param.h>

enum { PARENTS_MAX = 16, OTHERS_MAX = 20, EXPLAINED_MAX = 20, RECORDS_SEARCHED = 5000 };
enum { ENTRIES_MAX = 5000, LISTED_MAX = 1000, OFFLINE_NAMED = 5, REPLY_BYTES = 3 << 20 };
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

struct refused_workload {
	const char *agent_id, *agent_name; /* "": no name */
	const Pb__AgentFacts *facts;
	Pb__Refusal *report;
	const Pb__Entry *nearest;             /* NULL: none */
	uint64_t deleted_by;                  /* the change that has deleted that entry; 0: it exists */
	const char *label, *finding, *remedy; /* the remedy may be NULL */
};

struct search {
	struct checker *checker;
	struct arena *arena;
	struct refused_workload *workload;
	Pb__SelectorMatch selectors;      /* of the workload */
	const char *parents[PARENTS_MAX]; /* the agent's ID and its aliases */
	size_t n_parents;
	int best;         /* the score of workload->nearest */
	Pb__Entry **ties; /* all entries with that score */
	size_t n_ties;
	bool has_rival; /* the nearest entry is at least as near to another refused workload */
	bool is_done;
};

/* --- the workload and its agent --- */

static enum code find_children(const struct search *s, const char *parent_id, const struct stored_entries **out)
{
	void **known = checker_slot(s->checker, "children %s", parent_id);
	const struct entry_filter filter = { .parent_id = parent_id };

	if (*known == NULL)
		TRY(checker_entries(s->checker, filter, 0, ENTRIES_MAX, s->arena,
				    *known = arena_alloc(s->arena, sizeof **out)));
	*out = *known;
	return CODE_OK;
}

static void add_aliases(struct search *s, const struct stored_entries *found)
{
	for (size_t i = 0; i < found->n && s->n_parents < PARENTS_MAX; i++) {
		const Pb__Entry *entry = found->items[i].entry;

		if (entry_is_token_alias(entry) && s->workload->agent_name[0] == '\0')
			s->workload->agent_name = agent_name_in_alias(entry);
		if (entry_is_token_alias(entry) || entry_is_for_nodes(entry))
			s->parents[s->n_parents++] = spiffe_id_text(entry->spiffe_id, s->arena);
	}
}

static void read_selectors(struct search *s)
{
	const Pb__Refusal *report = s->workload->report;

	s->selectors.match = PB__SELECTOR_MATCH__MATCH_BEHAVIOR__MATCH_SUBSET;
	for (size_t i = 0; i < report->n_selectors; i++) {
		const char *colon = strchr(report->selectors[i], ':');
		Pb__Selector *selector = pb_new(&pb__selector__descriptor, s->arena);

		if (colon == NULL)
			continue;
		selector->type = arena_strndup(s->arena, report->selectors[i], (size_t)(colon - report->selectors[i]));
		selector->value = colon + 1;
		ARENA_PUSH(s->arena, s->selectors.selectors, s->selectors.n_selectors, selector);
	}
}

static enum code begin_search(struct checker *checker, struct refused_workload *workload, struct search *s)
{
	Pb__SelectorMatch of_agent = PB__SELECTOR_MATCH__INIT;
	const struct entry_filter nodes = { .parent_id = id_of_server(checker->td, checker->arena),
					    .selectors = &of_agent };
	const struct stored_entries *children;
	struct stored_entries node_entries;
	const struct known_agent *agent;

	*s = (struct search){ checker, checker->arena, workload, PB__SELECTOR_MATCH__INIT };
	read_selectors(s);
	TRY(checker_agent(checker, workload->agent_id, &agent));
	if (agent == NULL)
		return CODE_OK;
	s->parents[s->n_parents++] = agent->id;
	workload->agent_name = agent_name_of(agent->id, agent->selectors.items, agent->selectors.n);
	TRY(find_children(s, agent->id, &children));
	add_aliases(s, children);
	if (agent->selectors.n == 0)
		return CODE_OK;
	of_agent.match = PB__SELECTOR_MATCH__MATCH_BEHAVIOR__MATCH_SUBSET;
	of_agent.selectors = agent->selectors.items;
	of_agent.n_selectors = agent->selectors.n;
	TRY(checker_entries(checker, nodes, 0, PARENTS_MAX, s->arena, &node_entries));
	add_aliases(s, &node_entries);
	return CODE_OK;
}

static bool is_at_agent(const struct search *s, const Pb__Entry *entry)
{
	for (size_t i = 0; i < s->n_parents; i++)
		if (strcmp(id_path_of(s->parents[i]), entry->parent_id->path) == 0)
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

/* NULL: none is known. */
static const struct explain_step *problem_of(const struct search *s, const Pb__Entry *entry)
{
	struct explain_step problem;

	if (find_problem(s->checker, &(struct checked_entry){ (Pb__Entry *)entry }, &problem) != CODE_OK ||
	    problem.link == LINK_OK || problem.link == LINK_UNKNOWN)
		return NULL;
	return arena_memdup(s->arena, &problem, sizeof problem);
}

static bool has_no_agent(const struct explain_step *problem)
{
	return problem != NULL && (problem->absence == ABSENCE_MISSING || problem->absence == ABSENCE_UNMATCHED);
}

/* The newest entries, under any parent, that the workload matches. */
static enum code find_matching(struct search *s, struct stored_entries *out)
{
	const struct entry_filter filter = { .selectors = &s->selectors };
	OWN_STRUCT(arena) scratch = arena_new();
	struct stored_entries all;

	*out = (struct stored_entries){ 0 };
	TRY(checker_entries(s->checker, filter, 0, ENTRIES_MAX, scratch, &all));
	for (size_t i = all.n - MIN(all.n, OTHERS_MAX); i < all.n; i++)
		ARENA_PUSH(s->arena, out->items, out->n,
			   ((struct stored_entry){ message_copy(all.items[i].entry, s->arena) }));
	return CODE_OK;
}

static enum code offer_stored(struct search *s)
{
	const struct stored_entries *own;
	struct stored_entries others;

	for (size_t k = 0; k < s->n_parents; k++) {
		TRY(find_children(s, s->parents[k], &own));
		for (size_t i = 0; i < own->n; i++) {
			task_yield_slice();
			offer(s, own->items[i].entry, similarity(s, own->items[i].entry, NULL), 0);
		}
	}
	if (s->selectors.n_selectors == 0)
		return CODE_OK;
	TRY(find_matching(s, &others));
	for (size_t i = 0; i < others.n; i++)
		offer(s, others.items[i].entry,
		      has_no_agent(problem_of(s, others.items[i].entry)) ? SCORE_NO_PARENT : SCORE_OTHER_AGENT, 0);
	return CODE_OK;
}

/* The deletions among the last records of the history, the oldest first. */
static enum code read_deletions(struct call *call, Pb__HistoryRecords *all)
{
	Pb__HistoryRecordsRequest request = PB__HISTORY_RECORDS_REQUEST__INIT;
	Pb__HistoryRecords page = PB__HISTORY_RECORDS__INIT;
	Pb__HistoryFilter filter = PB__HISTORY_FILTER__INIT;

	request.after = INT64_MAX;
	TRY(history_read_records(call, &request, &page));
	filter.only_deletions = true;
	request.filter = &filter;
	request.after = page.status->last_record - MIN(page.status->last_record, RECORDS_SEARCHED);
	do {
		pb__history_records__init(&page);
		TRY(history_read_records(call, &request, &page));
		for (size_t i = 0; i < page.n_records; i++)
			ARENA_PUSH(call->arena, all->records, all->n_records, page.records[i]);
		request.after = page.next;
	} while (request.after != 0);
	return CODE_OK;
}

static bool is_missing(const struct search *s, const char *entry_id)
{
	OWN_STRUCT(view) view = NULL;
	Pb__Entry *entry = NULL;

	if (call_view(s->checker->call, &view) != CODE_OK)
		return false;
	if (view_entry(view, entry_id, s->arena, &entry, NULL) == CODE_OK)
		view_entry_for_roles(view, s->checker->roles, entry, s->arena, &entry, NULL);
	return entry == NULL;
}

static enum code offer_deleted(struct search *s)
{
	void **known = checker_slot(s->checker, "deletions");
	const Pb__HistoryRecords *deletions;

	if (s->best >= SCORE_DELETED)
		return CODE_OK;
	if (*known == NULL)
		TRY(read_deletions(s->checker->call, *known = pb_new(&pb__history_records__descriptor, s->arena)));
	deletions = *known;
	for (size_t i = deletions->n_records; i-- > 0 && (s->best < SCORE_DELETED || s->n_ties == 1);) {
		const Pb__HistoryRecord *record = deletions->records[i];
		Pb__Entry *entry = record->before != NULL ? record->before->entry : NULL;

		task_yield_slice();
		if (entry != NULL && is_at_agent(s, entry) && similarity(s, entry, NULL) == SCORE_EQUAL &&
		    is_missing(s, record->name))
			offer(s, entry, SCORE_DELETED, record->change);
	}
	return CODE_OK;
}

/* An entry that works for another workload is the least likely to be meant. */
static void prefer_unused(const struct search *s)
{
	explain_prepare_use(s->checker, s->ties, s->n_ties);
	for (size_t i = 0; i < s->n_ties; i++)
		if (explain_is_unused(s->checker, s->ties[i]))
			s->workload->nearest = s->ties[i];
}

/* Searches only once. */
static enum code find_nearest(struct search *s)
{
	if (s->is_done || !caller_may(s->checker->roles, PERMIT_ENTRIES_READ))
		return CODE_OK;
	s->is_done = true;
	TRY(offer_stored(s));
	TRY(offer_deleted(s));
	if (s->workload->deleted_by == 0)
		prefer_unused(s);
	return CODE_OK;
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
	    flags != NULL && explain_is_unused(s->checker, entry))
		conclude(s, problem->label, problem->finding, explain_edit_remedy(s->checker, entry, flags));
	else if (has_no_agent(problem) || (problem != NULL && is_at_agent(s, entry)))
		conclude(s, problem->label, problem->finding, problem->remedy);
	else if (!is_at_agent(s, entry))
		conclude(s, "other parent",
			 arena_printf(s->arena, "the selectors match, but the entry's parent ID is %s, not agent %s",
				      entry->parent_id->path, agent_text(s)),
			 explain_edit_remedy(s->checker, entry, NULL));
	else if (differences.len > 0)
		conclude(s, "other selectors",
			 arena_printf(s->arena, "the workload %s%s", buf_text(&differences),
				      s->n_ties > 1 ? "; other entries are equally near" : ""),
			 explain_edit_remedy(s->checker, entry, flags));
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
			 s->checker->roles == NULL ? "no entry is similar" : "no entry that you may read is similar",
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

/* Begins a search for each of the newest refusals. The array ends with a search without a workload. */
static enum code begin_searches(struct checker *checker, const char *agent_id, size_t limit,
				Pb__RefusedWorkloads *summary, struct search **out)
{
	Pb__AgentContactsRequest request = PB__AGENT_CONTACTS_REQUEST__INIT;
	struct refused_workload *all = NULL;
	Pb__AgentContacts *contacts;

	request.id = agent_id;
	request.only_refusing = true;
	request.skip = checker->silent.items;
	request.n_skip = checker->silent.n;
	TRY(contacts_read(checker->call, &request, &contacts));
	checker->silent = (struct strings){ contacts->silent, contacts->n_silent };
	summary->silent = contacts->silent;
	summary->n_silent = contacts->n_silent;
	summary->now_ms = contacts->now_ms;
	for (size_t i = 0; i < contacts->n_contacts; i++) {
		const Pb__AgentContact *contact = contacts->contacts[i];

		for (size_t k = 0; contact->facts != NULL && k < contact->n_refusals; k++)
			ARENA_PUSH(
				checker->arena, all, summary->total,
				((struct refused_workload){ contact->id, "", contact->facts, contact->refusals[k] }));
	}
	if (all != NULL)
		qsort(all, summary->total, sizeof *all, by_age);
	*out = arena_zalloc(checker->arena, (MIN(summary->total, limit) + 1) * sizeof **out);
	for (size_t i = 0; all != NULL && i < MIN(summary->total, limit); i++)
		TRY(begin_search(checker, &all[i], &(*out)[i]));
	return CODE_OK;
}

static Pb__RefusedWorkload *workload_message(const struct refused_workload *w, struct arena *arena)
{
	Pb__RefusedWorkload *out = pb_new(&pb__refused_workload__descriptor, arena);

	out->agent_id = w->agent_id;
	out->agent_name = w->agent_name;
	out->report = w->report;
	out->nearest_entry_id = w->nearest != NULL ? w->nearest->id : "";
	out->nearest_spiffe_id = w->nearest != NULL ? spiffe_id_text(w->nearest->spiffe_id, arena) : "";
	out->deleted_by = w->deleted_by;
	out->label = w->label;
	out->finding = w->finding;
	out->remedy = w->remedy ?: "";
	return out;
}

/* Offline agents come first, the most recently seen at the top. */
static int by_absence(const void *a, const void *b)
{
	const Pb__AgentContact *left = *(Pb__AgentContact *const *)a, *right = *(Pb__AgentContact *const *)b;

	return left->connected - right->connected
		       ?: (left->last_call_ms < right->last_call_ms) - (left->last_call_ms > right->last_call_ms);
}

/* A stopped agent reports no refusals, which may be why the list lacks a workload. */
static enum code list_offline(struct checker *checker, const char *agent_id, Pb__RefusedWorkloads *out)
{
	Pb__AgentContactsRequest request = PB__AGENT_CONTACTS_REQUEST__INIT;
	Pb__Refusal no_report = PB__REFUSAL__INIT;
	Pb__AgentContacts *all;

	request.id = agent_id;
	TRY(contacts_read(checker->call, &request, &all));
	if (all->n_contacts == 0 || all->n_silent > 0)
		return CODE_OK;
	qsort(all->contacts, all->n_contacts, sizeof *all->contacts, by_absence);
	for (size_t i = 0; i < MIN(all->n_contacts, OFFLINE_NAMED) && !all->contacts[i]->connected; i++) {
		struct refused_workload none = { all->contacts[i]->id, "", .report = &no_report };
		const struct known_agent *agent;
		struct search named;

		TRY(checker_agent(checker, none.agent_id, &agent));
		if (agent == NULL || agent->is_banned)
			continue;
		TRY(begin_search(checker, &none, &named));
		ARENA_PUSH(checker->arena, out->offline, out->n_offline, agent_text(&named));
	}
	out->has_more_offline = all->n_contacts > OFFLINE_NAMED && !all->contacts[OFFLINE_NAMED]->connected;
	return CODE_OK;
}

enum code cluster_refused_workloads(struct call *call, const void *request, void *reply)
{
	OWN_CHECKER checker = checker_new(call, call->arena);
	const Pb__RefusedWorkloadsRequest *in = request;
	Pb__RefusedWorkloads *out = reply;
	struct search *searches;
	size_t bytes = 0;

	TRY(begin_searches(&checker, in->agent_id, MIN(in->limit, LISTED_MAX), out, &searches));
	for (struct search *s = searches; s->workload != NULL; s++)
		TRY(find_nearest(s));
	for (struct search *s = searches; s->workload != NULL; s++) {
		Pb__RefusedWorkload *workload;

		TRY(pause_if_due(call));
		for (const struct search *other = searches; other->workload != NULL && s->best > 0; other++)
			s->has_rival |= other != s && other->best >= s->best &&
					strcmp(other->workload->nearest->id, s->workload->nearest->id) == 0;
		describe(s);
		workload = workload_message(s->workload, call->arena);
		bytes += protobuf_c_message_get_packed_size(&workload->base);
		if (bytes > REPLY_BYTES)
			break;
		ARENA_PUSH(call->arena, out->workloads, out->n_workloads, workload);
	}
	if (in->list_offline && out->n_silent == 0)
		TRY(list_offline(&checker, in->agent_id, out));
	if (out->n_workloads > 0) /* the console polls this call, so an empty list gets no record */
		CALL_AUDIT_ITEM(call, CODE_OK, "", KV_NUM("count", out->n_workloads));
	return CODE_OK;
}

enum code refusals_near_entry(struct checker *checker, const Pb__Entry *entry, const char **out)
{
	void **searches = checker_slot(checker, "refusals");
	Pb__RefusedWorkloads summary = PB__REFUSED_WORKLOADS__INIT;
	const struct search *nearest = NULL;
	OWN_BUF differences = { 0 };
	int best = 0;

	*out = NULL;
	if (entry_is_generated(entry) || !caller_may(checker->roles, PERMIT_AGENTS_READ))
		return CODE_OK;
	if (*searches == NULL)
		TRY(begin_searches(checker, "", EXPLAINED_MAX, &summary, (struct search **)searches));
	for (struct search *s = *searches; s->workload != NULL; s++) {
		int score = is_at_agent(s, entry) ? similarity(s, entry, NULL) : 0;

		if (score <= best || score == SCORE_EQUAL)
			continue;
		TRY(find_nearest(s));
		if (s->workload->nearest != NULL && strcmp(s->workload->nearest->id, entry->id) == 0) {
			best = score;
			nearest = s;
		}
	}
	if (nearest == NULL)
		return CODE_OK;
	similarity(nearest, entry, &differences);
	*out = arena_printf(nearest->arena, "%s ago, agent %s refused a workload that %s",
			    duration_rounded(nearest->workload->report->age_s, nearest->arena), agent_text(nearest),
			    buf_text(&differences));
	return CODE_OK;
}
