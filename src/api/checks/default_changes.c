/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the planned writes that give a running workload another first SVID.
 *
 * Servers know which entries are in use on which agent, but not the selectors of a workload. So the check considers a
 * workload that has exactly the selectors of a written or used entry. It has three steps:
 *
 * 1. List the stored entries that such a workload can get. If the writes reach only a few agents, search only the
 *    parents of those agents.
 * 2. Ask the members once which agents hold these entries.
 * 3. At each such agent, compare the workload's first entry before and after the writes.
 *
 * A write of a parent, such as a node alias, also counts as a write of each entry below it. The check ignores the
 * entries that the caller may not read. */
#include "api/agents/holder_query.h"
#include "api/checks/checks.h"
#include "base/clock.h"
#include "base/id.h"
#include "base/owner.h"
#include "base/string_list.h"
#include "proto/holding_key.h"
#include "server/holder_table.h"
#include "server/server.h"
#include "store/agent_name.h"
#include "store/state.h"

#include <stdlib.h>

enum { FEW_AGENTS = 20, FEW_PARENTS = 100, PAGE = 500, DESCENDANTS_MAX = 1000, CHANGES_MAX = 100, BUDGET_MS = 3000 };

/* An entry as it is stored, or as a write would leave it. */
struct version {
	uint64_t key; /* of a stored entry; first, for holding_key_compare */
	Pb__Entry *entry;
	const char *parent_id;
	struct entry_place place;
	const struct write *write; /* NULL: the plan leaves the entry alone */
};

struct write {
	const char *id; /* first, for by_id */
	uint32_t index;
	struct version before, after; /* `entry` is NULL before a creation, and after a deletion */
	bool changes_delivery;
};

struct search {
	struct checker *checker;
	struct call *call;
	struct write *writes; /* sorted by ID */
	size_t n_writes;
	struct entry_plan plan; /* the writes that the caller's roles may allow */
	bool changes_parents;
	struct strings scope; /* the parents whose entries matter; one NULL: all */
	struct version *stored;
	size_t n_stored;
	uint64_t seq; /* of the last entry that a listing has read */
	int64_t deadline_ms;
	size_t n_changes;
	Pb__EntryFindings *out;
};

static int by_id(const void *a, const void *b)
{
	return strcmp(*(const char *const *)a, *(const char *const *)b);
}

static bool have_same_identity(const Pb__Entry *a, const Pb__Entry *b)
{
	return strcmp(a->spiffe_id->path, b->spiffe_id->path) == 0;
}

static bool has_time(struct search *s)
{
	bool is_over = pause_if_due(s->call) != CODE_OK || clock_mono_ms() > s->deadline_ms;

	s->out->is_partial |= is_over;
	return !is_over;
}

static struct version version_of(struct search *s, Pb__Entry *entry, uint64_t age, const struct write *write)
{
	struct arena *arena = s->call->arena;

	if (entry == NULL)
		return (struct version){ 0 };
	selectors_sort(entry->selectors, entry->n_selectors);
	return (struct version){ holding_key(spiffe_id_text(entry->spiffe_id, arena), entry->id),
				 entry,
				 spiffe_id_text(entry->parent_id, arena),
				 { entry->id, age },
				 write };
}

/* --- the writes --- */

/* Whether the write can change which workloads get the entry, or the identity that they get. */
static bool changes_delivery(const struct write *write)
{
	const Pb__Entry *a = write->before.entry, *b = write->after.entry;

	if (a == NULL || b == NULL)
		return a != b;
	return !have_same_identity(a, b) || strcmp(write->before.parent_id, write->after.parent_id) != 0 ||
	       !has_all_selectors(a, b) || !has_all_selectors(b, a) || strcmp(a->hint, b->hint) != 0 ||
	       a->store_svid != b->store_svid;
}

/* Returns false if the entry has a write already. */
static bool add_write(struct search *s, const struct planned_write *planned)
{
	void **known = checker_slot(s->checker, "written %s", planned->id);
	struct write write = { planned->id, planned->index, version_of(s, planned->before, planned->age, NULL),
			       version_of(s, planned->after, planned->age, NULL) };

	if (*known != NULL)
		return false;
	*known = s;
	write.changes_delivery = changes_delivery(&write);
	ARENA_PUSH(s->call->arena, s->writes, s->n_writes, write);
	return true;
}

/* Whether the write can change which agents receive the entries below it. */
static bool moves_children(const struct write *write)
{
	const Pb__Entry *a = write->before.entry, *b = write->after.entry;

	return a == NULL || b == NULL || !have_same_identity(a, b) ||
	       strcmp(write->before.parent_id, write->after.parent_id) != 0 ||
	       (entry_is_for_nodes(a) && write->changes_delivery);
}

static enum code add_children(struct search *s, const Pb__Entry *parent, uint32_t index, size_t max)
{
	struct arena *arena = s->call->arena;
	const char *id = spiffe_id_text(parent->spiffe_id, arena);
	void **known = checker_slot(s->checker, "expanded %s", id);
	struct stored_entries children;

	if (*known != NULL)
		return CODE_OK;
	*known = s;
	TRY(checker_entries(s->checker, (struct entry_filter){ .parent_id = id }, 0, max - s->n_writes, arena,
			    &children));
	s->changes_parents |= children.n > 0 ||
			      strings_sorted_have(s->checker->planned_parents.items, s->checker->planned_parents.n, id);
	for (size_t i = 0; i < children.n; i++) {
		const struct checked_entry child = checked_of(children.items[i]);

		if (add_write(s,
			      &(struct planned_write){ index, child.entry->id, child.entry, child.entry, child.age }))
			s->writes[s->n_writes - 1].changes_delivery = true;
	}
	return CODE_OK;
}

static enum code read_writes(struct search *s, const struct planned_write *planned, size_t n)
{
	struct arena *arena = s->call->arena;
	size_t n_own, max;

	for (const struct planned_write *write = planned; write < planned + n; write++) {
		add_write(s, write);
		if (write->before != NULL)
			ARENA_PUSH(arena, s->plan.replaced.items, s->plan.replaced.n, write->id);
		if (write->after != NULL && roles_cover_parent(s->checker->roles, write->after->parent_id->path))
			ARENA_PUSH(arena, s->plan.entries, s->plan.n, write->after);
	}
	entry_plan_sort(&s->plan);
	n_own = s->n_writes;
	max = n_own + DESCENDANTS_MAX;
	for (size_t i = 0; i < s->n_writes && s->n_writes < max; i++) { /* the list grows meanwhile */
		const struct write write = s->writes[i];

		if (i < n_own && !moves_children(&write))
			continue;
		if (write.before.entry != NULL)
			TRY(add_children(s, write.before.entry, write.index, max));
		if (write.after.entry != NULL && s->n_writes < max)
			TRY(add_children(s, write.after.entry, write.index, max));
	}
	s->out->is_partial |= s->n_writes == max;
	if (s->writes != NULL)
		qsort(s->writes, s->n_writes, sizeof *s->writes, by_id);
	for (size_t i = 0; s->writes != NULL && i < s->n_writes; i++)
		s->writes[i].before.write = s->writes[i].after.write = &s->writes[i];
	return CODE_OK;
}

/* --- step 1: the stored entries --- */

static enum code add_to_scope(struct search *s, const char *parent_id)
{
	struct call *call = s->call;
	OWN_STRUCT(view) view = NULL;
	struct strings agents, parents;

	TRY(call_view(call, &view));
	TRY(view_agents_of_parent(view, parent_id, call_now_s(call), call->server->config->agent_ttl_s, FEW_AGENTS + 1,
				  call->arena, &agents, call->err));
	if (agents.n > FEW_AGENTS || parent_is_server(parent_id))
		return CODE_OUT_OF_RANGE;
	for (size_t i = 0; i < agents.n; i++) {
		TRY(view_authorized_parents(view, agents.items[i], call_now_s(call), FEW_PARENTS + 1, call->arena,
					    &parents, call->err));
		for (size_t k = 0; k < parents.n && s->scope.n <= FEW_PARENTS; k++)
			if (!strings_have(&s->scope, parents.items[k]))
				ARENA_PUSH(call->arena, s->scope.items, s->scope.n, parents.items[k]);
	}
	return s->scope.n > FEW_PARENTS ? CODE_OUT_OF_RANGE : CODE_OK;
}

static enum code choose_scope(struct search *s, const struct version **changed, size_t n)
{
	static const char *all[] = { NULL };
	struct strings parents = { 0 };
	enum code rc = CODE_OK;

	for (size_t i = 0; i < n; i++)
		ARENA_PUSH(s->call->arena, parents.items, parents.n, changed[i]->parent_id);
	if (n > 0)
		parents.n = strings_sort_unique(parents.items, parents.n);
	for (size_t i = 0; i < parents.n && rc == CODE_OK; i++)
		rc = parents.n > FEW_PARENTS ? CODE_OUT_OF_RANGE : add_to_scope(s, parents.items[i]);
	if (s->changes_parents) /* a planned alias has no agents yet */
		rc = CODE_OUT_OF_RANGE;
	if (rc == CODE_OUT_OF_RANGE)
		s->scope = (struct strings){ all, 1 };
	return rc == CODE_OUT_OF_RANGE ? CODE_OK : rc;
}

static enum code add_stored(const struct entry_row *row, void *ctx, struct err *err)
{
	struct search *s = ctx;
	struct version version;
	Pb__Entry *entry;

	s->seq = row->seq;
	TRY(pb_parse(&pb__entry__descriptor, row->blob, s->call->arena, (void **)&entry, err));
	version = version_of(s, entry, entry_age(entry->created_at, (uint32_t)row->seq),
			     bsearch(&row->id, s->writes, s->n_writes, sizeof *s->writes, by_id));
	ARENA_PUSH(s->call->arena, s->stored, s->n_stored, version);
	return CODE_OK;
}

static enum code list_stored(struct search *s, struct selector_set set, Pb__SelectorMatch__MatchBehavior behavior)
{
	Pb__SelectorMatch match = { .selectors = set.items, .n_selectors = set.n, .match = behavior };
	struct entry_filter filter = { .selectors = &match, .roles = s->call->caller->roles, .may_yield = true };
	size_t max = s->n_stored + HOLDER_ENTRIES_MAX;

	for (size_t i = 0; i < s->scope.n && set.n > 0; i++) {
		bool has_more = true;

		filter.parent_id = s->scope.items[i];
		for (s->seq = 0; has_more && s->n_stored < max && has_time(s);) {
			OWN_STRUCT(view) view = NULL;
			size_t before = s->n_stored;

			TRY(call_view(s->call, &view));
			TRY(view_entries(view, &filter, s->seq, PAGE, add_stored, s, s->call->err));
			has_more = s->n_stored == before + PAGE;
		}
		s->out->is_partial |= has_more;
	}
	return CODE_OK;
}

static void add_selectors(struct selector_set *set, const Pb__Entry *entry, struct arena *arena)
{
	for (size_t i = 0; i < entry->n_selectors; i++)
		ARENA_PUSH(arena, set->items, set->n, entry->selectors[i]);
}

/* The number of selectors in the sorted list that are before this one, or with `bias` 1 also equal to it. */
static size_t rank_of(struct selector_set sorted, const Pb__Selector *selector, int bias)
{
	size_t low = 0;

	for (size_t high = sorted.n; low < high;) {
		size_t middle = (low + high) / 2;

		if (selector_compare(sorted.items[middle], selector) < bias)
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

/* No filter finds the supersets of several entries, so each entry contributes the selector that is rarest in `all`. */
static struct selector_set rarest_of(const struct version **changed, size_t n, struct selector_set all,
				     struct arena *arena)
{
	struct selector_set rare = { 0 };

	selectors_sort(all.items, all.n);
	for (size_t i = 0; i < n; i++) {
		Pb__Selector **selectors = changed[i]->entry->selectors, *rarest = NULL;
		size_t fewest = SIZE_MAX;

		for (size_t k = 0; k < changed[i]->entry->n_selectors; k++) {
			size_t count = rank_of(all, selectors[k], 1) - rank_of(all, selectors[k], 0);

			rarest = count < fewest ? selectors[k] : rarest;
			fewest = count < fewest ? count : fewest;
		}
		if (rarest != NULL)
			ARENA_PUSH(arena, rare.items, rare.n, rarest);
	}
	return rare;
}

/* The workloads have the selectors of a changed entry, or of a superset. They get the subsets of those selectors. */
static enum code find_stored(struct search *s, const struct version **changed, size_t n)
{
	struct arena *arena = s->call->arena;
	struct selector_set all = { 0 };

	for (size_t i = 0; i < n; i++)
		add_selectors(&all, changed[i]->entry, arena);
	if (n > 2) /* more than one edit */
		TRY(list_stored(s, rarest_of(changed, n, all, arena), PB__SELECTOR_MATCH__MATCH_BEHAVIOR__MATCH_ANY));
	for (size_t i = 0; i < n && n <= 2; i++)
		TRY(list_stored(s,
				(struct selector_set){ changed[i]->entry->selectors, changed[i]->entry->n_selectors },
				PB__SELECTOR_MATCH__MATCH_BEHAVIOR__MATCH_SUPERSET));
	for (size_t i = 0; i < s->n_stored; i++)
		add_selectors(&all, s->stored[i].entry, arena);
	s->stored = NULL;
	s->n_stored = 0;
	return list_stored(s, all, PB__SELECTOR_MATCH__MATCH_BEHAVIOR__MATCH_SUBSET);
}

/* --- step 3: one agent --- */

struct held {
	const struct version *version;
	bool is_used, is_checked, is_lost;
};

struct agent {
	const char *id;
	uint64_t order_cutoff;
	struct held *held;
	size_t n_held;
	struct selector_set selectors; /* read on first use */
	struct arena *arena;
};

/* What leads to a parent after the writes. */
struct sources {
	struct strings agents; /* sorted */
	Pb__Entry **node_entries;
	size_t n_node_entries;
};

static enum code find_sources(struct search *s, const char *parent_id, struct sources *out)
{
	OWN_STRUCT(ascent) ascent = ascent_new(parent_id, &s->plan, NULL);
	struct call *call = s->call;
	OWN_STRUCT(view) view = NULL;
	struct ascent_end end;

	TRY(call_view(call, &view));
	do {
		TRY(view_yield(view, call->err));
		TRY(ascent_step(ascent, view, &end, call->err));
		if (end.kind == ASCENT_AGENT)
			ARENA_PUSH(call->arena, out->agents.items, out->agents.n,
				   arena_strdup(call->arena, end.at->id));
		if (end.kind == ASCENT_NODES)
			ARENA_PUSH(call->arena, out->node_entries, out->n_node_entries,
				   message_copy(end.entry, call->arena));
	} while (end.kind != ASCENT_DONE);
	out->agents.n = strings_sort_unique(out->agents.items, out->agents.n);
	return CODE_OK;
}

static bool reaches_after_writes(struct search *s, struct agent *agent, const char *parent_id)
{
	void **known = checker_slot(s->checker, "sources %s", parent_id);
	const struct sources *sources;
	OWN_STRUCT(view) view = NULL;

	if (*known == NULL &&
	    find_sources(s, parent_id, *known = arena_zalloc(s->call->arena, sizeof *sources)) != CODE_OK)
		s->out->is_partial = true;
	sources = *known;
	if (strings_sorted_have(sources->agents.items, sources->agents.n, agent->id))
		return true;
	if (sources->n_node_entries > 0 && agent->selectors.n == 0 && call_view(s->call, &view) == CODE_OK &&
	    view_agent_selectors(view, agent->id, agent->arena, &agent->selectors.items, &agent->selectors.n, NULL) ==
		    CODE_OK)
		selectors_sort(agent->selectors.items, agent->selectors.n);
	for (size_t i = 0; i < sources->n_node_entries; i++)
		if (selectors_have_all(agent->selectors, selectors_of(sources->node_entries[i])))
			return true;
	return false;
}

static bool reaches(struct search *s, const struct agent *agent, const char *parent_id)
{
	OWN_STRUCT(view) view = NULL;
	bool yes = false;

	return call_view(s->call, &view) == CODE_OK &&
	       view_agent_reaches(view, agent->id, parent_id, call_now_s(s->call), &yes, NULL) == CODE_OK && yes;
}

/* The held entries show most parents, which saves a walk for each of the many agents of one alias. A role that may use
 * a parent can also see which agents receive it, by the holders of its own entry there. */
static bool receives(struct search *s, struct agent *agent, const struct version *version)
{
	bool may_ask = roles_cover_parent(s->checker->roles, version->entry->parent_id->path);

	if (may_ask && s->changes_parents)
		return reaches_after_writes(s, agent, version->parent_id);
	for (size_t i = 0; i < agent->n_held; i++)
		if (strcmp(agent->held[i].version->parent_id, version->parent_id) == 0)
			return true;
	return may_ask && reaches(s, agent, version->parent_id);
}

/* An agent keeps the SVID of an entry that it no longer receives. Under the parent of the write, that changes no
 * warning, which saves a walk for each of the many agents of one alias. */
static bool is_lost(struct search *s, const struct agent *agent, struct held *held, const struct write *write)
{
	const char *parent_id = held->version->parent_id;

	if (!s->changes_parents && strcmp(parent_id, write->before.parent_id ?: write->after.parent_id) == 0)
		return false;
	if (!held->is_checked)
		held->is_lost = !reaches(s, agent, parent_id);
	held->is_checked = true;
	return held->is_lost;
}

static bool is_used(const struct agent *agent, const char *entry_id)
{
	for (size_t i = 0; i < agent->n_held; i++)
		if (agent->held[i].is_used && strcmp(agent->held[i].version->entry->id, entry_id) == 0)
			return true;
	return false;
}

static bool precedes(const struct agent *agent, const struct version *a, const struct version *b)
{
	return entry_place_compare(a->place, b->place, agent->order_cutoff) < 0;
}

static bool is_hidden(const struct agent *agent, const struct version *version, const struct version **all, size_t n)
{
	for (size_t i = 0; i < n && version->entry->hint[0] != '\0'; i++)
		if (strcmp(all[i]->entry->hint, version->entry->hint) == 0 &&
		    entry_hint_compare(all[i]->place, version->place, agent->order_cutoff) < 0)
			return true;
	return false;
}

/* The first entry of a workload with the selectors of `workload`; NULL if it has none. */
static const struct version *first_of(struct search *s, struct agent *agent, const Pb__Entry *workload,
				      const struct write *cause, bool is_after)
{
	const struct version **all = NULL, *first = NULL;
	OWN_STRUCT(arena) arena = arena_new();
	size_t n = 0;

	for (size_t i = 0; i < agent->n_held; i++) {
		const struct version *stored = agent->held[i].version;

		if (!(is_after && stored->write != NULL) && !stored->entry->store_svid &&
		    has_all_selectors(workload, stored->entry) && !is_lost(s, agent, &agent->held[i], cause))
			ARENA_PUSH(arena, all, n, stored);
	}
	for (const struct write *write = s->writes; is_after && write < s->writes + s->n_writes; write++)
		if (write->after.entry != NULL && !write->after.entry->store_svid &&
		    has_all_selectors(workload, write->after.entry) && receives(s, agent, &write->after))
			ARENA_PUSH(arena, all, n, &write->after);
	for (size_t i = 0; i < n; i++)
		if ((first == NULL || precedes(agent, all[i], first)) && !is_hidden(agent, all[i], all, n))
			first = all[i];
	return first;
}

static const char *remedy_for(const struct agent *agent, const struct write *write, const Pb__Entry *before,
			      const Pb__Entry *after)
{
	if (after != write->after.entry || strcmp(after->id, before->id) == 0)
		return "leave that entry unchanged, or revert the change with `" NAME " history undo`";
	return arena_printf(
		agent->arena, "add a selector that those workloads lack to %s, or replace its entry with a new one%s",
		after->spiffe_id->path,
		agent->order_cutoff == 0 ? arena_printf(agent->arena, " whose ID sorts after \"%s\"", before->id) : "");
}

static void report(struct search *s, const struct agent *agent, const Pb__Entry *workload, const struct write *write,
		   const Pb__Entry *before, const Pb__Entry *after)
{
	void **reported = checker_slot(s->checker, "default %s %s", before->id, after->id);
	struct call *call = s->call;
	OWN_STRUCT(view) view = NULL;
	Pb__EntryWarning *warning;

	/* The agent may have lost the entry, and still have its SVID. */
	if (*reported != NULL || call_view(call, &view) != CODE_OK ||
	    view_authorized_entry(view, agent->id, before->id, call_now_s(call), agent->arena, &(Pb__Entry *){ 0 },
				  NULL) != CODE_OK)
		return;
	*reported = warning = pb_new(&pb__entry_warning__descriptor, call->arena);
	warning->index = write->index;
	warning->kind = PB__ENTRY_WARNING__KIND__DEFAULT_CHANGE;
	warning->text = arena_printf(
		call->arena,
		"%s replaces %s (entry %s) as the default identity of running workloads with %s, such as on %s. "
		"%sTo keep %s, %s",
		after->spiffe_id->path, before->spiffe_id->path, before->id,
		selectors_text(selectors_of(workload), agent->arena),
		view_agent_name(view, agent->id, agent->arena) ?: agent->id,
		agent->order_cutoff == 0 ? "That agent serves the lowest entry ID first. " : "",
		before->spiffe_id->path, remedy_for(agent, write, before, after));
	ARENA_PUSH(call->arena, s->out->warnings, s->out->n_warnings, warning);
	s->n_changes++;
}

static void check_workload(struct search *s, struct agent *agent, const Pb__Entry *workload, const struct write *write)
{
	const struct version *before = first_of(s, agent, workload, write, false);
	const struct version *after = first_of(s, agent, workload, write, true);

	if (before == NULL || after == NULL || have_same_identity(before->entry, after->entry) ||
	    !is_used(agent, before->entry->id))
		return;
	/* If the displaced entry is written too, that write is the cause. */
	if (before->write != NULL && before->write->changes_delivery ? before->write == write : after == &write->after)
		report(s, agent, workload, write, before->entry, after->entry);
}

static void check_write(struct search *s, struct agent *agent, const Pb__Entry *used, const struct write *write)
{
	const Pb__Entry *before = write->before.entry, *after = write->after.entry;

	if (before != NULL && has_all_selectors(used, before) && is_used(agent, before->id))
		check_workload(s, agent, used, write);
	if (after != NULL && (has_all_selectors(used, after) || has_all_selectors(after, used)) &&
	    receives(s, agent, &write->after))
		check_workload(s, agent, has_all_selectors(used, after) ? used : after, write);
}

/* The rows are those of one holder. SPIRE's agent reports no workloads, so all its entries count as used. */
static void check_agent(struct search *s, const struct holder_row *rows, size_t n)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct agent agent = { rows[0].holder->id, .arena = arena };
	int64_t since_s = clock_wall_s() - USED_WITHIN_S;
	bool is_reporting = false;

	for (size_t i = 0; i < n; i++) {
		is_reporting |= rows[i].holder->is_reporting;
		agent.order_cutoff = agent.order_cutoff ?: rows[i].holder->order_cutoff;
	}
	for (const struct holder_row *row = rows; row < rows + n; row++) {
		const struct version *version =
			bsearch(&row->holding->key, s->stored, s->n_stored, sizeof *s->stored, holding_key_compare);

		if (version == NULL)
			continue;
		if (agent.n_held == 0 || agent.held[agent.n_held - 1].version != version)
			ARENA_PUSH(arena, agent.held, agent.n_held, (struct held){ version });
		agent.held[agent.n_held - 1].is_used |=
			!is_reporting || row->holding->workloads > 0 || row->holding->fetched_at >= since_s;
	}
	for (size_t i = 0; i < agent.n_held; i++)
		for (size_t k = 0; k < s->n_writes && agent.held[i].is_used; k++) {
			if (task_slice_is_over() && !has_time(s))
				return;
			if (s->writes[k].changes_delivery && s->n_changes < CHANGES_MAX)
				check_write(s, &agent, agent.held[i].version->entry, &s->writes[k]);
		}
}

/* --- step 2: the holders --- */

static enum code check_holders(struct search *s)
{
	Pb__MemberHoldersRequest question = PB__MEMBER_HOLDERS_REQUEST__INIT;

	qsort(s->stored, s->n_stored, sizeof *s->stored, holding_key_compare);
	question.key_mask = UINT64_MAX;
	for (size_t i = 0; i < s->n_stored; i++)
		ARENA_PUSH(s->call->arena, question.keys, question.n_keys, s->stored[i].key);
	do {
		struct holder_answers answers;
		struct holder_page page;

		TRY(holders_ask(s->call, &question, &answers));
		page = holders_merge(&answers, question.from_bucket, s->call->arena);
		for (size_t from = 0, n; from < page.n && has_time(s); from += n) {
			n = holder_rows_at(&page, from);
			if (holder_is_agent(page.rows[from].holder->id))
				check_agent(s, page.rows + from, n);
		}
		question.from_bucket = page.next;
	} while (question.from_bucket != 0 && has_time(s));
	return CODE_OK;
}

enum code find_default_changes(struct checker *checker, const struct planned_write *writes, size_t n_writes,
			       Pb__EntryFindings *out)
{
	struct call *call = checker->call;
	struct search s = { checker, call, .deadline_ms = clock_mono_ms() + BUDGET_MS, .out = out };
	const struct version **changed = NULL;
	size_t n = 0;

	TRY(read_writes(&s, writes, n_writes));
	for (const struct write *write = s.writes; write < s.writes + s.n_writes; write++) {
		if (write->changes_delivery && write->before.entry != NULL)
			ARENA_PUSH(call->arena, changed, n, &write->before);
		if (write->changes_delivery && write->after.entry != NULL)
			ARENA_PUSH(call->arena, changed, n, &write->after);
	}
	TRY(choose_scope(&s, changed, n));
	TRY(find_stored(&s, changed, n));
	return s.n_stored > 0 ? check_holders(&s) : CODE_OK;
}
