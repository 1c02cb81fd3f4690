/* SPDX-License-Identifier: Apache-2.0 */
/* Servers know which entries are in use on which agent, but not the selectors of a workload. So the check considers a
 * workload that has exactly the selectors of a written or used entry, and compares its first entry before and after the
 * writes. It reads only through the caller's own rights, so it cannot reveal an entry that a role hides. */
#include "cmd/explain/default_identity.h"

#include "base/clock.h"
#include "base/rand.h"
#include "cli/terminal.h"
#include "cmd/explain/chain_steps.h"
#include "cmd/holders.h"
#include "cmd/input/convert.h"
#include "proto/entry_age.h"
#include "proto/holding_key.h"
#include "store/agent_name.h"

#include <sys/param.h>

enum { BATCH = 5000, SINGLE_SEARCHES_MAX = 20, HOLDERS_MAX = 5000, PRINTED_MAX = 10, BUDGET_MS = 3000 };

/* An entry that workloads use on one agent. */
struct use {
	const Pb__Holder *holder;
	const Pb__Entry *entry;
};

struct search {
	struct identity_check *check;
	struct chain chain; /* for lookups that respect the caller's roles */
	struct entry_write *writes;
	size_t n;
	struct use *uses;
	size_t n_uses;
	int64_t deadline_ms;
};

/* What the search knows about an entry ID. */
struct known {
	const Pb__Entry *stored;
	struct entry_write *write;
	uint32_t n_listed_later; /* in the last list for a workload */
	bool has_holders; /* the server was asked for them */
};

static void **slot_of(const struct search *s, const char *kind, const char *first, const char *second)
{
	OWN_BUF key = { 0 };

	buf_printf(&key, "%s %s %s", kind, first, second);
	return lookup_slot(s->chain.lookups, buf_text(&key));
}

static struct known *known_of(const struct search *s, const char *entry_id)
{
	void **slot = slot_of(s, "entry", entry_id, "");

	if (*slot == NULL)
		*slot = arena_zalloc(s->chain.cli->arena, sizeof(struct known));
	return *slot;
}

static bool has_time(const struct search *s)
{
	bool is_late = clock_mono_ms() > s->deadline_ms;

	s->check->is_partial |= is_late;
	return !is_late && !s->check->is_unavailable;
}

/* Whether each workload that matches `entry` also matches `other`. */
static bool implies(const Pb__Entry *entry, const Pb__Entry *other)
{
	return selectors_have_all(entry->selectors, entry->n_selectors, other->selectors, other->n_selectors);
}

/* --- the entries in use --- */

/* A SPIRE agent does not report its workloads, so the state of its entries is unknown. */
static void add_use(struct search *s, const Pb__Holder *holder)
{
	Pb__GetEntryRequest request = PB__GET_ENTRY_REQUEST__INIT;
	struct known *known = known_of(s, holder->entry_id);

	if (strcmp(holder->via, "agent") != 0 || holder->entry_id[0] == '\0' ||
	    (holder->holding->workloads == 0 && strcmp(holder->state, USAGE_IN_USE) != 0 &&
	     strcmp(holder->state, "unknown") != 0))
		return;
	request.id = holder->entry_id;
	if (known->stored == NULL &&
	    lookup_call(s->chain.lookups, RPC(GetEntry, &request, &known->stored), &(struct err){ 0 }) != CODE_OK)
		return;
	ARENA_PUSH(s->chain.cli->arena, s->uses, s->n_uses, ((struct use){ holder, known->stored }));
	*slot_of(s, "uses", holder->id, holder->entry_id) = s;
	*slot_of(s, "receives", holder->id, known->stored->parent_id->path) = s;
}

/* Each member reads all its holders for each call, so callers collect as many IDs as they can. */
static void fetch_uses(struct search *s, struct strings ids)
{
	for (size_t from = 0; from < ids.n && has_time(s); from += BATCH) {
		Pb__HoldersRequest request = PB__HOLDERS_REQUEST__INIT;
		Pb__Holders *found;

		request.entry_ids = ids.items + from;
		request.n_entry_ids = MIN(ids.n - from, BATCH);
		/* SPIRE lacks the call. */
		if (holders_fetch(s->chain.cli, &request, HOLDERS_MAX, &found, &(struct err){ 0 }) != CODE_OK) {
			s->check->is_unavailable = true;
			return;
		}
		s->check->is_partial |= found->next_page != 0;
		for (size_t i = 0; i < found->n_holders && has_time(s); i++)
			add_use(s, found->holders[i]);
	}
}

/* Adds the ID to the next argument of fetch_uses, unless an earlier call had it. `stored` may be NULL. */
static void queue_entry(struct search *s, const char *id, const Pb__Entry *stored, struct strings *ids)
{
	struct known *known = known_of(s, id);

	known->stored = known->stored ?: stored;
	if (known->stored != NULL && known->write != NULL && known->write->is_creation)
		TAKE(known->write)->after = NULL; /* the write will fail, and the stored entry stays */
	if (!known->has_holders)
		ARENA_PUSH(s->chain.cli->arena, ids->items, ids->n, id);
	known->has_holders = true;
}

/* Lists the stored entries that match, and queues them in `ids`. */
static const Pb__ListEntriesResponse *list_matching(struct search *s, Pb__Selector **selectors, size_t n, int behavior,
						    struct strings *ids)
{
	Pb__ListEntriesRequest__Filter filter = PB__LIST_ENTRIES_REQUEST__FILTER__INIT;
	Pb__SelectorMatch match = PB__SELECTOR_MATCH__INIT;
	const Pb__ListEntriesResponse *found;

	match.selectors = selectors;
	match.n_selectors = n;
	match.match = behavior;
	filter.by_selectors = &match;
	found = lookup_some(s->chain.lookups, &filter);
	s->check->is_partial |= found->n_entries >= LOOKUP_SOME_MAX;
	for (size_t i = 0; i < found->n_entries; i++)
		queue_entry(s, found->entries[i]->id, found->entries[i], ids);
	return found;
}

static size_t *count_of(const struct search *s, const Pb__Selector *selector)
{
	void **slot = slot_of(s, "selector", selector->type, selector->value);

	if (*slot == NULL)
		*slot = arena_zalloc(s->chain.cli->arena, sizeof(size_t));
	return *slot;
}

/* Finds the uses of the stored entries whose selectors may be a subset or a superset of those of a changed entry. No
 * filter finds the supersets of several entries, so each entry contributes its rarest selector. */
static void fetch_related(struct search *s, const Pb__Entry **changed, size_t n)
{
	OWN_STRUCT(arena) arena = arena_new();
	Pb__Selector **all = NULL, **rare = NULL;
	size_t n_all = 0, n_rare = 0;
	struct strings ids = { 0 };

	for (size_t i = 0; i < n; i++)
		for (size_t k = 0; k < changed[i]->n_selectors; k++) {
			ARENA_PUSH(arena, all, n_all, changed[i]->selectors[k]);
			++*count_of(s, changed[i]->selectors[k]);
		}
	for (size_t i = 0; i < n; i++) {
		Pb__Selector *rarest = NULL;

		for (size_t k = 0; k < changed[i]->n_selectors; k++)
			if (rarest == NULL || *count_of(s, changed[i]->selectors[k]) < *count_of(s, rarest))
				rarest = changed[i]->selectors[k];
		if (rarest != NULL)
			ARENA_PUSH(arena, rare, n_rare, rarest);
	}
	list_matching(s, all, n_all, PB__SELECTOR_MATCH__MATCH_BEHAVIOR__MATCH_SUBSET, &ids);
	if (n == 1)
		list_matching(s, all, n_all, PB__SELECTOR_MATCH__MATCH_BEHAVIOR__MATCH_SUPERSET, &ids);
	else
		list_matching(s, rare, n_rare, PB__SELECTOR_MATCH__MATCH_BEHAVIOR__MATCH_ANY, &ids);
	fetch_uses(s, ids);
}

/* --- a workload's first entry --- */

/* Whether the agent receives the entries of this parent. Each parent is examined once, so a cycle cannot loop. */
static bool receives(struct search *s, const char *agent_id, const Pb__SPIFFEID *parent, int depth)
{
	void **result = slot_of(s, "receives", agent_id, parent->path),
	     **seen = slot_of(s, "seen", agent_id, parent->path);
	const Pb__ListEntriesResponse *above;
	struct err ignored;

	if (*result != NULL || *seen != NULL || depth > PARENTS_MAX)
		return *result != NULL;
	*seen = s;
	if (strcmp(id_text(&s->chain, parent), agent_id) == 0)
		*result = s;
	if (*result != NULL || find_entries(&s->chain, parent, &above, &ignored) != CODE_OK)
		return *result != NULL;
	for (size_t i = 0; i < above->n_entries && *result == NULL; i++) {
		const Pb__Entry *entry = above->entries[i];
		const Pb__Agent *agent = NULL;
		Pb__SPIFFEID *id;

		if (!entry_is_for_nodes(entry))
			*result = receives(s, agent_id, entry->parent_id, depth + 1) ? s : NULL;
		else if (convert_id(agent_id, s->chain.cli->arena, &id, &ignored) == CODE_OK &&
			 find_agent(&s->chain, id, &agent, &ignored) == CODE_OK && agent != NULL &&
			 selectors_have_all(agent->selectors, agent->n_selectors, entry->selectors, entry->n_selectors))
			*result = s;
	}
	return *result != NULL;
}

/* An entry keeps its age when it is changed, and a new entry is the newest. */
static int64_t created_at(const struct search *s, const Pb__Entry *entry)
{
	const Pb__Entry *stored = known_of(s, entry->id)->stored;

	return stored != NULL ? stored->created_at : INT64_MAX;
}

/* As in agent/serve/identities.c: of the entries with one hint, a workload gets only the oldest. */
static bool is_hidden(const struct search *s, const Pb__Entry *entry, const Pb__Entry **all, size_t n)
{
	for (size_t i = 0; i < n && entry->hint[0] != '\0'; i++)
		if (strcmp(all[i]->hint, entry->hint) == 0 && created_at(s, all[i]) < created_at(s, entry))
			return true;
	return false;
}

/* The API has no entry's number, but lists entries in the order of their numbers. So in the second of an agent's
 * cut-off, all entries count as later ones. */
static struct entry_place place_of(const struct search *s, const Pb__Entry *entry)
{
	const struct known *known = known_of(s, entry->id);
	int64_t created_s = known->stored != NULL ? known->stored->created_at : 0;

	return (struct entry_place){ entry->id, entry_age(created_s, UINT32_MAX - known->n_listed_later) };
}

static const Pb__Entry *first_of(const struct search *s, const Pb__Holder *agent, const Pb__Entry **all, size_t n)
{
	const Pb__Entry *first = NULL;

	for (size_t i = 0; i < n; i++)
		if (!all[i]->store_svid && !is_hidden(s, all[i], all, n) &&
		    (first == NULL ||
		     entry_place_compare(place_of(s, all[i]), place_of(s, first), agent->order_cutoff) < 0))
			first = all[i];
	return first;
}

/* Also lists the entry that is changed, which shows its place among those of the same second. */
static const Pb__ListEntriesResponse *list_candidates(struct search *s, const Pb__Entry *workload,
						      const Pb__Entry *changed)
{
	Pb__Selector **selectors = NULL;
	struct strings ids = { 0 };
	const Pb__ListEntriesResponse *found;
	size_t n = 0;

	for (size_t i = 0; i < workload->n_selectors; i++)
		ARENA_PUSH(s->chain.cli->arena, selectors, n, workload->selectors[i]);
	for (size_t i = 0; changed != NULL && i < changed->n_selectors; i++)
		if (!selectors_have_all(selectors, n, &changed->selectors[i], 1))
			ARENA_PUSH(s->chain.cli->arena, selectors, n, changed->selectors[i]);
	found = list_matching(s, selectors, n, PB__SELECTOR_MATCH__MATCH_BEHAVIOR__MATCH_SUBSET, &ids);
	fetch_uses(s, ids);
	for (size_t i = 0; i < found->n_entries; i++)
		known_of(s, found->entries[i]->id)->n_listed_later = (uint32_t)(found->n_entries - i);
	return found;
}

/* Sets the first entry before and after the writes, for a workload on this agent with the selectors of `workload`. */
static void find_defaults(struct search *s, const Pb__Holder *agent, const Pb__Entry *workload,
			  const Pb__Entry *changed, const Pb__Entry **before, const Pb__Entry **after)
{
	const Pb__ListEntriesResponse *stored = list_candidates(s, workload, changed);
	OWN_STRUCT(arena) arena = arena_new();
	const Pb__Entry **old = NULL, **new = NULL;
	size_t n_old = 0, n_new = 0;

	for (size_t i = 0; i < stored->n_entries; i++) {
		const Pb__Entry *entry = stored->entries[i];

		/* The holders have shown these parents, which saves a call for the parent of each other host. */
		if (!implies(workload, entry) || *slot_of(s, "receives", agent->id, entry->parent_id->path) == NULL)
			continue;
		ARENA_PUSH(arena, old, n_old, entry);
		if (known_of(s, entry->id)->write == NULL)
			ARENA_PUSH(arena, new, n_new, entry);
	}
	for (const struct entry_write *write = s->writes; write < s->writes + s->n; write++)
		if (write->after != NULL && implies(workload, write->after) &&
		    receives(s, agent->id, write->after->parent_id, 0))
			ARENA_PUSH(arena, new, n_new, write->after);
	*before = first_of(s, agent, old, n_old);
	*after = first_of(s, agent, new, n_new);
}

/* --- the check --- */

static void check_workload(struct search *s, const Pb__Holder *agent, const Pb__Entry *workload,
			   struct entry_write *write)
{
	struct arena *arena = s->chain.cli->arena;
	const Pb__Entry *before, *after;
	bool is_by_id = agent->order_cutoff == 0;
	const char *remedy, *text;

	find_defaults(s, agent, workload, write->before, &before, &after);
	if (before == NULL || after == NULL || same_id(before->spiffe_id, after->spiffe_id) ||
	    *slot_of(s, "uses", agent->id, before->id) == NULL)
		return;
	/* If the displaced entry is written too, that write is the cause. */
	if (known_of(s, before->id)->write != NULL ? known_of(s, before->id)->write != write : after != write->after)
		return;
	if (*slot_of(s, "reported", before->id, after->id) != NULL)
		return;
	*slot_of(s, "reported", before->id, after->id) = s;
	if (after == write->after && strcmp(after->id, before->id) != 0)
		remedy = arena_printf(arena,
				      "add a selector that those workloads lack to %s, or replace its entry with a new "
				      "one%s",
				      after->spiffe_id->path,
				      is_by_id ? arena_printf(arena, " whose ID sorts after \"%s\"", before->id) : "");
	else
		remedy = "leave that entry unchanged, or revert the change with `" NAME " history undo`";
	text = arena_printf(
		arena,
		"%s replaces %s (entry %s) as the default identity of running workloads with %s, such as on "
		"%s. %sTo keep %s, %s",
		after->spiffe_id->path, before->spiffe_id->path, before->id,
		selectors_text(&s->chain, workload->selectors, workload->n_selectors), agent->name,
		is_by_id ? "That agent serves the lowest entry ID first. " : "", before->spiffe_id->path, remedy);
	ARENA_PUSH(arena, write->warnings.items, write->warnings.n, text);
}

/* Whether the write can change which workloads get the entry, or the identity that they get. */
static bool changes_delivery(const struct entry_write *write)
{
	const Pb__Entry *a = write->before, *b = write->after;

	if (a == NULL || b == NULL)
		return a != b;
	return !same_id(a->spiffe_id, b->spiffe_id) || !same_id(a->parent_id, b->parent_id) || !implies(a, b) ||
	       !implies(b, a) || strcmp(a->hint, b->hint) != 0 || a->store_svid != b->store_svid;
}

static void check_write(struct search *s, struct use use, struct entry_write *write)
{
	const Pb__Entry *before = write->before, *after = write->after;

	if (write->warnings.n > PRINTED_MAX)
		return;
	if (before != NULL && implies(use.entry, before) && *slot_of(s, "uses", use.holder->id, before->id) != NULL)
		check_workload(s, use.holder, use.entry, write);
	if (after != NULL && (implies(use.entry, after) || implies(after, use.entry)) &&
	    receives(s, use.holder->id, after->parent_id, 0))
		check_workload(s, use.holder, implies(use.entry, after) ? use.entry : after, write);
}

/* Gives each write an ID, and fetches the written entries that are in use. A generated ID begins with the time, so a
 * local one sorts like the one that the server will generate. */
static void prepare_writes(struct search *s)
{
	struct arena *arena = s->chain.cli->arena;
	struct strings ids = { 0 };

	for (struct entry_write *write = s->writes; write < s->writes + s->n; write++) {
		if (write->after != NULL && write->id[0] == '\0') {
			Pb__Entry *named = arena_memdup(arena, write->after, sizeof *named);
			char id[37];

			rand_uuid7(id);
			write->id = named->id = arena_strdup(arena, id);
			write->after = named;
		}
		known_of(s, write->id)->write = write;
		if (!write->is_creation) /* a new entry has no holders, and a hung member would delay the question */
			queue_entry(s, write->id, write->before, &ids);
		if (write->after != NULL && entry_is_for_nodes(write->after))
			lookups_plan(s->chain.lookups, write->before, write->after);
	}
	fetch_uses(s, ids);
}

static void search_writes(struct search *s)
{
	struct arena *arena = s->chain.cli->arena;
	struct entry_write **relevant = NULL;
	const Pb__Entry **changed = NULL;
	size_t n_relevant = 0, n_changed = 0, step;

	prepare_writes(s);
	if (!has_time(s) || lookups_open(s->chain.lookups, &(struct err){ 0 }) != CODE_OK)
		return;
	s->chain.td = s->chain.lookups->td;
	s->chain.roles = s->chain.lookups->roles;
	for (struct entry_write *write = s->writes; write < s->writes + s->n; write++) {
		write->before = known_of(s, write->id)->stored;
		if (!changes_delivery(write))
			continue;
		ARENA_PUSH(arena, relevant, n_relevant, write);
		if (write->before != NULL)
			ARENA_PUSH(arena, changed, n_changed, write->before);
		if (write->after != NULL)
			ARENA_PUSH(arena, changed, n_changed, write->after);
	}
	step = n_changed <= SINGLE_SEARCHES_MAX ? 1 : BATCH;
	for (size_t from = 0; from < n_changed && has_time(s); from += step)
		fetch_related(s, changed + from, MIN(n_changed - from, step));
	for (size_t i = 0; i < s->n_uses && has_time(s); i++)
		for (size_t k = 0; k < n_relevant && has_time(s); k++)
			check_write(s, s->uses[i], relevant[k]);
}

void identity_check_run(struct identity_check *check, struct entry_write *writes, size_t n)
{
	OWN_LOOKUPS lookups = { check->cli };
	int64_t began_ms = clock_mono_ms();
	struct search s = { check, { check->cli, &lookups }, writes, n };

	s.deadline_ms = began_ms + BUDGET_MS - check->spent_ms;
	if (flags_are_spires() || n == 0 || !has_time(&s))
		return;
	search_writes(&s);
	check->spent_ms += clock_mono_ms() - began_ms;
	check->cli->lost = false; /* the calls were reads */
}

void identity_check_report(struct identity_check *check, const struct entry_write *write)
{
	for (size_t i = 0; i < write->warnings.n; i++)
		if (check->n_warnings++ < PRINTED_MAX) {
			fflush(stdout);
			terminal_say("Warning: %s", printable(write->warnings.items[i]));
		}
}

void identity_check_end(const struct identity_check *check)
{
	if (check->n_warnings > PRINTED_MAX)
		terminal_say("Warning: further workloads get another default identity too");
	if (check->is_partial)
		terminal_say("Note: the affected workloads are not all known. There were too many entries or slow "
			     "members to check every default identity");
}
