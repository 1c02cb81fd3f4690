/* SPDX-License-Identifier: Apache-2.0 */
/* Cluster.FindClashes. Two entries with one hint clash if an agent receives both, and if one has all selectors of the
 * other.
 *
 * A role learns of an entry outside its paths only through a DNS name or a parent that it may use. */
#include "api/agents/entry_checks.h"
#include "api/handlers/svc.h"
#include "base/string_list.h"
#include "base/task.h"
#include "server/server.h"
#include "store/role.h"
#include "store/state.h"

#include <stdlib.h>
#include <string.h>

enum { AGENTS_MAX = 20, HINTED_MAX = 200 };

struct probe {
	const char *dns_name; /* the first one, or "" */
	uint32_t index;
	Pb__Entry *entry;
	const char *parent_id;
	Pb__Clash *dns_clash, *hint_clash;
};

struct search {
	struct call *call;
	struct strings replaced; /* sorted */
	struct probe *probes;
	size_t n;
	struct probe *at; /* the probes with one parent */
	size_t n_at;
	bool has_one_agent; /* of that parent */
	Pb__Entry **hinted; /* the stored entries with the hints of the probes, unless... */
	size_t n_hinted;
	bool has_common_hint; /* ...there are too many */
	Pb__Clashes *out;
};

/* NULL: the request replaces or removes the entry. */
static Pb__Entry *stored_entry(const struct search *s, struct span blob, struct arena *arena)
{
	Pb__Entry *entry = message_unpack(&pb__entry__descriptor, blob, arena);

	if (entry == NULL || strings_sorted_have(s->replaced.items, s->replaced.n, entry->id))
		return NULL;
	selectors_sort(entry->selectors, entry->n_selectors);
	return entry;
}

static void add_clash(struct search *s, struct probe *probe, Pb__Clash__Kind kind, const Pb__Entry *other)
{
	Pb__Clash **slot = kind == PB__CLASH__KIND__DNS_NAME ? &probe->dns_clash : &probe->hint_clash;
	const struct roles *roles = s->call->caller->roles;
	struct arena *arena = s->call->arena;
	bool is_visible, may_know = false;

	if ((*slot != NULL && (*slot)->kind <= kind) ||
	    strcmp(probe->entry->spiffe_id->path, other->spiffe_id->path) == 0)
		return;
	is_visible = roles_see(roles, PERMIT_ENTRIES_READ, spiffe_id_text(other->spiffe_id, arena));
	for (size_t i = 0; !is_visible && i < roles->n; i++)
		may_know |= slot == &probe->dns_clash
				    ? role_covers_dns_name(roles->items[i], other->dns_names[0])
				    : role_covers_parent(roles->items[i], probe->entry->parent_id->path);
	if (!is_visible && !may_know)
		return;
	if (*slot == NULL)
		ARENA_PUSH(arena, s->out->clashes, s->out->n_clashes, *slot = pb_new(&pb__clash__descriptor, arena));
	(*slot)->index = probe->index;
	(*slot)->kind = kind;
	(*slot)->other_entry_id = is_visible ? arena_strdup(arena, other->id) : "";
	(*slot)->other_path = is_visible ? arena_strdup(arena, other->spiffe_id->path) : "";
}

enum code pause_if_due(struct call *call)
{
	if (task_slice_is_over())
		task_yield_slice();
	return task_cancelled() ? err_set(call->err, CODE_CANCELLED, "context canceled") : CODE_OK;
}

/* --- DNS names --- */

static int by_name(const void *a, const void *b)
{
	return strcasecmp(((const struct probe *)a)->dns_name, ((const struct probe *)b)->dns_name);
}

/* Compares the entry with the probes that have its first DNS name. */
static void compare_names(struct search *s, const Pb__Entry *other)
{
	const struct probe key = { other->dns_names[0] };
	struct probe *probe = bsearch(&key, s->probes, s->n, sizeof key, by_name);

	while (probe != NULL && probe > s->probes && by_name(probe - 1, &key) == 0)
		probe--;
	for (; probe != NULL && probe < s->probes + s->n && by_name(probe, &key) == 0; probe++)
		if (probe->dns_clash == NULL)
			add_clash(s, probe, PB__CLASH__KIND__DNS_NAME, other);
}

static enum code compare_stored_name(const struct entry_row *row, void *ctx, struct err *)
{
	OWN_STRUCT(arena) arena = arena_new();
	const Pb__Entry *other = stored_entry(ctx, row->blob, arena);

	if (other != NULL && other->n_dns_names > 0)
		compare_names(ctx, other);
	return CODE_OK;
}

static enum code find_name_clashes(struct search *s)
{
	struct call *call = s->call;
	OWN_STRUCT(view) view = NULL;
	struct strings names = { 0 };

	qsort(s->probes, s->n, sizeof *s->probes, by_name);
	for (size_t i = 0; i < s->n; i++)
		if (s->probes[i].dns_name[0] != '\0')
			ARENA_PUSH(call->arena, names.items, names.n, s->probes[i].dns_name);
	if (names.n == 0)
		return CODE_OK;
	TRY(call_view(call, &view));
	TRY(view_entries_by_text(view, TEXT_DNS_NAME, names.items, names.n, SIZE_MAX, compare_stored_name, s,
				 call->err));
	view_close(TAKE(view));
	for (size_t i = s->n - names.n; i < s->n; i++) {
		TRY(pause_if_due(call));
		compare_names(s, s->probes[i].entry);
	}
	return CODE_OK;
}

/* --- hints --- */

bool has_all_selectors(const Pb__Entry *entry, const Pb__Entry *other)
{
	size_t found = 0;

	for (size_t i = 0; i < entry->n_selectors && found < other->n_selectors; i++)
		found += selector_compare(entry->selectors[i], other->selectors[found]) == 0;
	return found == other->n_selectors;
}

static void compare_hints(struct search *s, const Pb__Entry *other)
{
	for (struct probe *probe = s->at; probe < s->at + s->n_at; probe++) {
		const Pb__Entry *entry = probe->entry;
		bool is_covered, is_newer;

		if (entry->hint[0] == '\0' || entry->store_svid || other->store_svid ||
		    strcmp(entry->hint, other->hint) != 0)
			continue;
		is_covered = has_all_selectors(entry, other);
		if (!is_covered && !has_all_selectors(other, entry))
			continue;
		is_covered &= s->has_one_agent || strcmp(entry->parent_id->path, other->parent_id->path) == 0;
		is_newer = entry->created_at != other->created_at ? entry->created_at > other->created_at
								  : strcmp(entry->id, other->id) > 0;
		add_clash(s, probe,
			  !is_newer    ? PB__CLASH__KIND__HIDES
			  : is_covered ? PB__CLASH__KIND__HIDDEN
				       : PB__CLASH__KIND__PARTLY_HIDDEN,
			  other);
	}
}

static enum code compare_stored_hint(struct span blob, uint32_t, void *ctx, struct err *)
{
	struct entry_peek peek;

	if (entry_peek(blob, &peek) && peek.hint.len > 0) {
		OWN_STRUCT(arena) arena = arena_new();
		const Pb__Entry *other = stored_entry(ctx, blob, arena);

		if (other != NULL)
			compare_hints(ctx, other);
	}
	return CODE_OK;
}

static enum code add_hinted(const struct entry_row *row, void *ctx, struct err *)
{
	struct search *s = ctx;
	Pb__Entry *entry = stored_entry(s, row->blob, s->call->arena);

	if (entry != NULL)
		ARENA_PUSH(s->call->arena, s->hinted, s->n_hinted, entry);
	return CODE_OK;
}

/* For rare hints, the index has fewer entries than an agent may have. For common hints, it has far more. */
static enum code find_hinted(struct search *s)
{
	struct call *call = s->call;
	OWN_STRUCT(view) view = NULL;
	struct strings hints = { 0 };
	enum code rc;

	for (size_t i = 0; i < s->n; i++)
		if (s->probes[i].entry->hint[0] != '\0')
			ARENA_PUSH(call->arena, hints.items, hints.n, s->probes[i].entry->hint);
	if (hints.n == 0)
		return CODE_OK;
	TRY(call_view(call, &view));
	rc = view_entries_by_text(view, TEXT_HINT, hints.items, hints.n, HINTED_MAX, add_hinted, s, call->err);
	s->has_common_hint = rc == CODE_OUT_OF_RANGE;
	return s->has_common_hint ? CODE_OK : rc;
}

static enum code compare_at_agent(struct search *s, struct view *view, const char *agent_id, struct strings hints)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct call *call = s->call;

	if (s->has_common_hint)
		return view_authorized_blobs(view, agent_id, call_now_s(call), compare_stored_hint, s, call->err);
	for (size_t i = 0; i < s->n_hinted; i++)
		if (strings_sorted_have(hints.items, hints.n, s->hinted[i]->hint) &&
		    view_authorized_entry(view, agent_id, s->hinted[i]->id, call_now_s(call), arena,
					  &(Pb__Entry *){ 0 }, NULL) == CODE_OK)
			compare_hints(s, s->hinted[i]);
	return CODE_OK;
}

/* The walk from the parent itself finds the clashes before there is an agent. */
static enum code compare_at_parent(struct search *s, struct strings hints)
{
	struct call *call = s->call;
	OWN_STRUCT(view) view = NULL;
	struct strings starts;

	TRY(call_view(call, &view));
	TRY(view_agents_of_parent(view, s->at->parent_id, call_now_s(call), call->server->config->agent_ttl_s,
				  AGENTS_MAX, call->arena, &starts, call->err));
	s->has_one_agent = starts.n == 1;
	if (starts.n == 0)
		starts = (struct strings){ &s->at->parent_id, 1 };
	for (size_t i = 0; i < starts.n && !task_cancelled(); i++) {
		TRY(view_yield(view, call->err));
		TRY(compare_at_agent(s, view, starts.items[i], hints));
	}
	view_close(TAKE(view));
	for (size_t i = 0; i < s->n_at; i++) {
		TRY(pause_if_due(call));
		compare_hints(s, s->at[i].entry);
	}
	return CODE_OK;
}

static int by_parent(const void *a, const void *b)
{
	return strcmp(((const struct probe *)a)->parent_id, ((const struct probe *)b)->parent_id);
}

static enum code find_hint_clashes(struct search *s)
{
	TRY(find_hinted(s));
	qsort(s->probes, s->n, sizeof *s->probes, by_parent);
	for (s->at = s->probes; s->at < s->probes + s->n; s->at += s->n_at) {
		struct strings hints = { 0 };

		for (s->n_at = 0; s->at + s->n_at < s->probes + s->n && by_parent(s->at, s->at + s->n_at) == 0;
		     s->n_at++)
			if (s->at[s->n_at].entry->hint[0] != '\0')
				ARENA_PUSH(s->call->arena, hints.items, hints.n, s->at[s->n_at].entry->hint);
		hints.n = strings_sort_unique(hints.items, hints.n);
		if (hints.n > 0 && !parent_is_server(s->at->parent_id) &&
		    strstr(s->at->parent_id, "/spire/exchange/") == NULL)
			TRY(compare_at_parent(s, hints));
	}
	return CODE_OK;
}

/* An entry keeps the age of the stored one. A new entry is the newest. */
static void add_probe(struct search *s, struct view *view, Pb__Entry *entry)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *name = entry->n_dns_names > 0 ? entry->dns_names[0] : "";
	Pb__Entry *stored;

	entry->created_at =
		view_entry(view, entry->id, arena, &stored, NULL) == CODE_OK ? stored->created_at : INT64_MAX;
	s->probes[s->n] =
		(struct probe){ name, (uint32_t)s->n, entry, spiffe_id_text(entry->parent_id, s->call->arena) };
	s->n++;
}

static enum code prepare_request(const Pb__FindClashesRequest *in, struct err *err)
{
	size_t n = in->n_entries + (in->default_identities ? in->n_removed : 0);

	if (n == 0 || n > PB__CLASH_LIMIT__ENTRIES_MAX)
		return err_set(err, CODE_INVALID_ARGUMENT, "send between 1 and %d entries",
			       PB__CLASH_LIMIT__ENTRIES_MAX);
	for (size_t i = 0; i < in->n_entries; i++) {
		if (in->entries[i]->spiffe_id == NULL || in->entries[i]->parent_id == NULL)
			return err_set(err, CODE_INVALID_ARGUMENT, "an entry needs a SPIFFE ID and a parent ID");
		selectors_sort(in->entries[i]->selectors, in->entries[i]->n_selectors);
	}
	return CODE_OK;
}

enum code cluster_find_clashes(struct call *call, const void *request, void *reply)
{
	const Pb__FindClashesRequest *in = request;
	struct search s = { call, .out = reply };
	OWN_STRUCT(view) view = NULL;

	TRY(prepare_request(in, call->err));
	if (in->default_identities)
		return find_default_changes(call, in, reply);
	s.replaced = (struct strings){ in->removed, strings_sort_unique(in->removed, in->n_removed) };
	s.probes = arena_alloc(call->arena, in->n_entries * sizeof *s.probes);
	TRY(call_view(call, &view));
	for (size_t i = 0; i < in->n_entries; i++)
		add_probe(&s, view, in->entries[i]);
	view_close(TAKE(view));
	TRY(find_name_clashes(&s));
	return find_hint_clashes(&s);
}
