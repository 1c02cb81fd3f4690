/* SPDX-License-Identifier: Apache-2.0 */
/* Two entries with different SPIFFE IDs clash if they have the same first DNS name. They also clash if they have the
 * same hint, an agent receives both, and one has all selectors of the other.
 *
 * A role learns of an entry outside its paths only through a DNS name or a parent that it may use. */
#include "api/checks/chain_steps.h"
#include "base/string_list.h"
#include "server/server.h"
#include "store/agent_name.h"
#include "store/object.h"

#include <stdlib.h>
#include <string.h>

enum { AGENTS_MAX = 20, HINTED_MAX = 200 };

/* The more serious kinds come first. */
enum hint_clash { HINT_HIDDEN, HINT_PARTLY_HIDDEN, HINT_HIDES, HINT_NONE };

struct probe {
	const char *text; /* the first DNS name, or the hint */
	struct checked_entry *checked;
	const char *parent_id;
	enum hint_clash clash;
};

struct probes {
	struct probe *items;
	size_t n;
};

struct search {
	struct checker *checker;
	struct arena *arena;
	struct probes probes;              /* sorted by their texts; for hints, those of one parent */
	bool has_one_agent;                /* that parent */
	const char *last_path, *last_name; /* of the last stored entry with a DNS name */
	struct checked_entry *others;
	size_t n_others;
};

static int by_name(const void *a, const void *b)
{
	return strcasecmp(((const struct probe *)a)->text, ((const struct probe *)b)->text);
}

/* The probes whose text is this one, in any case. */
static struct probes probes_with(const struct search *s, const char *text)
{
	size_t low = 0, end;

	for (size_t high = s->probes.n; low < high;) {
		size_t middle = (low + high) / 2;

		if (strcasecmp(s->probes.items[middle].text, text) < 0)
			low = middle + 1;
		else
			high = middle;
	}
	for (end = low; end < s->probes.n && strcasecmp(s->probes.items[end].text, text) == 0;)
		end++;
	return (struct probes){ s->probes.items + low, end - low };
}

static bool is_visible(const struct search *s, const Pb__Entry *entry)
{
	return s->checker->roles == NULL ||
	       roles_see(s->checker->roles, PERMIT_ENTRIES_READ, spiffe_id_text(entry->spiffe_id, s->arena));
}

static const char *name_of(const struct search *s, const Pb__Entry *other)
{
	if (!is_visible(s, other))
		return "an entry outside your paths";
	return arena_printf(s->arena, "%s (entry %s)", other->spiffe_id->path, other->id);
}

static const struct explain_step *clash_step(const struct search *s, enum explain_link link, const char *label,
					     const char *finding, const char *remedy)
{
	const struct explain_step step = {
		link,           EXPLAIN_WORKLOAD,          "", .finding = finding, .remedy = remedy,
		.label = label, .is_about_selectors = true
	};

	return arena_memdup(s->checker->arena, &step, sizeof step);
}

/* *out is NULL if the plan replaces the entry. A role cannot plan that for a hidden one. */
static enum code read_other(const struct search *s, const struct entry_row *row, struct arena *arena, Pb__Entry **out,
			    struct err *err)
{
	const struct strings replaced = s->checker->plan.replaced;

	*out = NULL;
	if (strings_sorted_have(replaced.items, replaced.n, row->id) &&
	    roles_see(s->checker->roles, PERMIT_ENTRIES_READ, row->spiffe_id))
		return CODE_OK;
	TRY(pb_parse(&pb__entry__descriptor, row->blob, arena, (void **)out, err));
	selectors_sort((*out)->selectors, (*out)->n_selectors);
	return CODE_OK;
}

/* --- DNS names --- */

static bool may_know_name(const struct search *s, const Pb__Entry *other)
{
	const struct roles *roles = s->checker->roles;

	for (size_t i = 0; roles != NULL && i < roles->n; i++)
		if (role_covers_dns_name(roles->items[i], other->dns_names[0]))
			return true;
	return is_visible(s, other);
}

static void compare_names(struct search *s, const Pb__Entry *other)
{
	struct probes same;

	/* Thousands of entries can give one identity to different machines. */
	if (s->last_path != NULL && strcmp(s->last_path, other->spiffe_id->path) == 0 &&
	    strcmp(s->last_name, other->dns_names[0]) == 0)
		return;
	s->last_path = arena_strdup(s->arena, other->spiffe_id->path);
	s->last_name = arena_strdup(s->arena, other->dns_names[0]);
	same = probes_with(s, other->dns_names[0]);
	for (struct probe *probe = same.items; probe < same.items + same.n; probe++)
		if (probe->checked->dns_clash == NULL &&
		    strcmp(probe->checked->entry->spiffe_id->path, other->spiffe_id->path) != 0 &&
		    may_know_name(s, other))
			probe->checked->dns_clash = clash_step(
				s, LINK_NOTE, "same DNS name",
				arena_printf(s->checker->arena,
					     "%s has the same first DNS name, %s, so servers such as nginx and "
					     "PostgreSQL cannot distinguish the two",
					     name_of(s, other), probe->text),
				"Change -dns of one of them with `" NAME " entry edit`");
}

static enum code compare_stored_name(const struct entry_row *row, void *ctx, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	Pb__Entry *other;

	TRY(read_other(ctx, row, arena, &other, err));
	if (other != NULL && other->n_dns_names > 0)
		compare_names(ctx, other);
	return CODE_OK;
}

enum code find_dns_clashes(struct checker *checker, struct checked_entry *entries, size_t n)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct search s = { checker, arena };
	struct call *call = checker->call;
	OWN_STRUCT(view) view = NULL;
	struct strings names = { 0 };

	for (struct checked_entry *checked = entries; checked < entries + n; checked++)
		if (checked->entry->n_dns_names > 0) {
			ARENA_PUSH(arena, names.items, names.n, checked->entry->dns_names[0]);
			ARENA_PUSH(arena, s.probes.items, s.probes.n,
				   ((struct probe){ checked->entry->dns_names[0], checked }));
		}
	if (s.probes.items == NULL)
		return CODE_OK;
	qsort(s.probes.items, s.probes.n, sizeof *s.probes.items, by_name);
	names.n = strings_sort_unique(names.items, names.n);
	TRY(call_view(call, &view));
	TRY(view_entries_by_text(view, TEXT_DNS_NAME, names.items, names.n, SIZE_MAX, compare_stored_name, &s,
				 call->err));
	view_close(TAKE(view));
	for (size_t i = 0; i < checker->plan.n; i++) {
		TRY(pause_if_due(call));
		if (checker->plan.entries[i]->n_dns_names > 0)
			compare_names(&s, checker->plan.entries[i]);
	}
	return CODE_OK;
}

/* --- hints --- */

/* The order of two entries of one second can depend on the agent's cut-off. */
static enum hint_clash kind_of_clash(const struct search *s, const struct checked_entry *own,
				     const struct checked_entry *other)
{
	const struct entry_place a = { own->entry->id, own->age }, b = { other->entry->id, other->age };
	int newer_at = (entry_hint_compare(a, b, 0) > 0) + (entry_hint_compare(a, b, 1) > 0);
	bool is_covered;

	if (strcmp(own->entry->hint, other->entry->hint) != 0 || own->entry->store_svid || other->entry->store_svid ||
	    strcmp(own->entry->spiffe_id->path, other->entry->spiffe_id->path) == 0)
		return HINT_NONE;
	is_covered = has_all_selectors(own->entry, other->entry);
	if (!is_covered && !has_all_selectors(other->entry, own->entry))
		return HINT_NONE;
	is_covered &= s->has_one_agent || strcmp(own->entry->parent_id->path, other->entry->parent_id->path) == 0;
	return newer_at == 0 ? HINT_HIDES : newer_at == 2 && is_covered ? HINT_HIDDEN : HINT_PARTLY_HIDDEN;
}

static void compare_hints(struct search *s, const struct checked_entry *other)
{
	struct probes same = probes_with(s, other->entry->hint);

	for (struct probe *probe = same.items; probe < same.items + same.n; probe++) {
		enum hint_clash kind = kind_of_clash(s, probe->checked, other);

		if (kind >= probe->clash || !(is_visible(s, other->entry) ||
					      roles_cover_parent(s->checker->roles, id_path_of(probe->parent_id))))
			continue;
		probe->clash = kind;
		probe->checked->hint_clash =
			clash_step(s, kind == HINT_HIDDEN ? LINK_BROKEN : LINK_NOTE, "same hint",
				   arena_printf(s->checker->arena,
						"%s has the same hint, and a workload that matches both gets only %s",
						name_of(s, other->entry),
						kind == HINT_HIDES ? "this older entry" : "that older entry"),
				   "Change -hint of one of them with `" NAME " entry edit`");
	}
}

static enum code add_other(const struct entry_row *row, void *ctx, struct err *err)
{
	struct search *s = ctx;
	struct entry_peek peek;
	Pb__Entry *entry = NULL;

	if (entry_peek(row->blob, &peek) && peek.hint.len > 0)
		TRY(read_other(s, row, s->arena, &entry, err));
	if (entry != NULL && !entry_has_expired(entry, call_now_s(s->checker->call)))
		ARENA_PUSH(s->arena, s->others, s->n_others, checked_of((struct stored_entry){ entry, row->seq }));
	return CODE_OK;
}

/* The parents that share an agent with this one, sorted. The walk from the parent itself finds the clashes before there
 * is an agent. */
static enum code find_neighbors(struct search *s, struct view *view, const char *parent_id, struct strings *out)
{
	struct call *call = s->checker->call;
	struct strings starts, parents;

	TRY(view_agents_of_parent(view, parent_id, call_now_s(call), call->server->config->agent_ttl_s, AGENTS_MAX,
				  s->arena, &starts, call->err));
	s->has_one_agent = starts.n == 1;
	if (starts.n == 0)
		starts = (struct strings){ &parent_id, 1 };
	for (size_t i = 0; i < starts.n; i++) {
		TRY(view_yield(view, call->err));
		TRY(view_authorized_parents(view, starts.items[i], call_now_s(call), SIZE_MAX, s->arena, &parents,
					    call->err));
		for (size_t k = 0; k < parents.n; k++)
			ARENA_PUSH(s->arena, out->items, out->n, parents.items[k]);
	}
	if (out->n > 0)
		out->n = strings_sort_unique(out->items, out->n);
	return CODE_OK;
}

/* `rare` has all stored entries with the hints of the probes. If it is NULL, there are too many, and the neighbors have
 * fewer entries than the index. */
static enum code compare_at_parent(struct checker *checker, struct probes probes, const struct search *rare)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct search s = { checker, arena, probes };
	const struct search *found = rare ?: &s;
	struct call *call = checker->call;
	struct strings neighbors = { 0 };
	OWN_STRUCT(view) view = NULL;

	TRY(call_view(call, &view));
	TRY(find_neighbors(&s, view, probes.items->parent_id, &neighbors));
	for (size_t i = 0; rare == NULL && i < neighbors.n; i++) {
		const struct entry_filter children = { .parent_id = neighbors.items[i], .may_yield = true };

		TRY(view_yield(view, call->err));
		TRY(view_entries(view, &children, 0, 0, add_other, &s, call->err));
	}
	view_close(TAKE(view));
	for (size_t i = 0; i < found->n_others; i++) {
		TRY(pause_if_due(call));
		if (strings_sorted_have(neighbors.items, neighbors.n,
					spiffe_id_text(found->others[i].entry->parent_id, arena)))
			compare_hints(&s, &found->others[i]);
	}
	for (size_t i = 0; i < probes.n && checker->plan.n > 0; i++) {
		TRY(pause_if_due(call));
		compare_hints(&s, probes.items[i].checked);
	}
	return CODE_OK;
}

static int by_parent_and_hint(const void *a, const void *b)
{
	return strcmp(((const struct probe *)a)->parent_id, ((const struct probe *)b)->parent_id) ?: by_name(a, b);
}

enum code find_hint_clashes(struct checker *checker, struct checked_entry *entries, size_t n)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct search all = { checker, arena };
	struct call *call = checker->call;
	OWN_STRUCT(view) view = NULL;
	struct strings hints = { 0 };
	struct probe *probes = NULL;
	size_t n_probes = 0;
	enum code rc;

	for (struct checked_entry *checked = entries; checked < entries + n; checked++) {
		const Pb__Entry *entry = checked->entry;

		if (entry->hint[0] == '\0' || entry_is_for_nodes(entry) || chain_issuer_of(entry) != NULL)
			continue;
		ARENA_PUSH(arena, hints.items, hints.n, entry->hint);
		ARENA_PUSH(
			arena, probes, n_probes,
			((struct probe){ entry->hint, checked, spiffe_id_text(entry->parent_id, arena), HINT_NONE }));
	}
	if (probes == NULL)
		return CODE_OK;
	qsort(probes, n_probes, sizeof *probes, by_parent_and_hint);
	hints.n = strings_sort_unique(hints.items, hints.n);
	TRY(call_view(call, &view));
	rc = view_entries_by_text(view, TEXT_HINT, hints.items, hints.n, HINTED_MAX + hints.n, add_other, &all,
				  call->err);
	view_close(TAKE(view));
	TRY(rc == CODE_OUT_OF_RANGE ? CODE_OK : rc);
	for (size_t from = 0, to = 0; from < n_probes; from = to) {
		while (to < n_probes && strcmp(probes[from].parent_id, probes[to].parent_id) == 0)
			to++;
		TRY(compare_at_parent(checker, (struct probes){ probes + from, to - from },
				      rc == CODE_OK ? &all : NULL));
	}
	return CODE_OK;
}
