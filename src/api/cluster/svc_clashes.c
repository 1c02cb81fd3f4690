/* SPDX-License-Identifier: Apache-2.0 */
/* Cluster.FindClashes. Two entries with one hint clash if an agent receives both, and if one has all selectors of the
 * other. No index has DNS names, so one pass over all entries serves the whole request.
 *
 * A role learns of an entry outside its paths only through a DNS name or a parent that it may use. */
#include "api/handlers/svc.h"
#include "base/string_list.h"
#include "base/task.h"
#include "entry_checks.pb-c.h"
#include "proto/holding_key.h"
#include "server/server.h"
#include "store/role.h"
#include "store/state.h"

#include <ctype.h>
#include <stdlib.h>

enum { AGENTS_MAX = 20, SCAN_STEP = 2000, FIELD_DNS_NAMES = 10 };

struct probe {
	uint64_t dns_hash; /* first, for holding_key_compare */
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
	uint64_t seq;     /* of the last entry that the pass has read */
	struct probe *at; /* the probes with one parent begin here... */
	size_t n_at;
	bool has_one_agent; /* ...and that parent has one agent */
	Pb__Clashes *out;
};

/* NULL: the request replaces or removes the entry. */
static Pb__Entry *stored_entry(const struct search *s, struct span blob, struct arena *arena)
{
	Pb__Entry *entry = message_unpack(&pb__entry__descriptor, blob, arena);

	return entry == NULL || strings_sorted_have(s->replaced.items, s->replaced.n, entry->id) ? NULL : entry;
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

static enum code pause_if_due(struct call *call)
{
	if (task_slice_is_over())
		task_yield_slice();
	return task_cancelled() ? err_set(call->err, CODE_CANCELLED, "context canceled") : CODE_OK;
}

/* --- DNS names --- */

static uint64_t hash_name(struct span name)
{
	uint64_t sum = 0;

	for (size_t i = 0; i < name.len; i++)
		sum = sum_add(sum, &(uint8_t){ (uint8_t)tolower(name.data[i]) }, 1);
	return sum;
}

/* `probe` is any of those with the hash of the other entry's name. */
static void compare_names(struct search *s, struct probe *probe, const Pb__Entry *other)
{
	uint64_t hash = probe->dns_hash;

	while (probe > s->probes && probe[-1].dns_hash == hash)
		probe--;
	for (; other != NULL && probe < s->probes + s->n && probe->dns_hash == hash; probe++)
		if (probe->dns_clash == NULL && probe->entry->n_dns_names > 0 &&
		    strcasecmp(probe->entry->dns_names[0], other->dns_names[0]) == 0)
			add_clash(s, probe, PB__CLASH__KIND__DNS_NAME, other);
}

static enum code compare_stored_name(const struct entry_row *row, void *ctx, struct err *err __attribute__((unused)))
{
	struct span rest = row->blob, name;
	struct search *s = ctx;
	struct probe *probe;

	s->seq = row->seq;
	if (message_next(&rest, FIELD_DNS_NAMES, &name) &&
	    (probe = bsearch(&(uint64_t){ hash_name(name) }, s->probes, s->n, sizeof *probe, holding_key_compare)) !=
		    NULL) {
		OWN_STRUCT(arena) arena = arena_new();

		compare_names(s, probe, stored_entry(s, row->blob, arena));
	}
	return CODE_OK;
}

static enum code find_name_clashes(struct search *s)
{
	qsort(s->probes, s->n, sizeof *s->probes, holding_key_compare);
	for (uint64_t before = UINT64_MAX; s->probes[s->n - 1].dns_hash != 0 && s->seq != before;) {
		OWN_STRUCT(view) view = NULL;

		before = s->seq;
		TRY(pause_if_due(s->call));
		TRY(call_view(s->call, &view));
		TRY(view_entries(view, NULL, before, SCAN_STEP, compare_stored_name, s, s->call->err));
	}
	for (size_t i = 0; i < s->n; i++)
		if (s->probes[i].dns_hash != 0)
			compare_names(s, &s->probes[i], s->probes[i].entry);
	return CODE_OK;
}

/* --- hints --- */

/* Both lists are sorted. */
static bool has_all_selectors(const Pb__Entry *entry, const Pb__Entry *of)
{
	size_t found = 0;

	for (size_t i = 0; i < entry->n_selectors && found < of->n_selectors; i++)
		found += selector_compare(entry->selectors[i], of->selectors[found]) == 0;
	return found == of->n_selectors;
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

static enum code compare_stored_hint(struct span blob, uint32_t, void *ctx, struct err *err __attribute__((unused)))
{
	struct entry_peek peek;

	if (entry_peek(blob, &peek) && peek.hint.len > 0) {
		OWN_STRUCT(arena) arena = arena_new();
		Pb__Entry *other = stored_entry(ctx, blob, arena);

		if (other != NULL) {
			selectors_sort(other->selectors, other->n_selectors);
			compare_hints(ctx, other);
		}
	}
	return CODE_OK;
}

/* The walk from the parent itself finds the clashes before there is an agent. */
static enum code compare_at_parent(struct search *s)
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
	for (size_t i = 0; i < starts.n; i++) {
		view_close(TAKE(view));
		TRY(pause_if_due(call));
		TRY(call_view(call, &view));
		TRY(view_authorized_blobs(view, starts.items[i], call_now_s(call), compare_stored_hint, s, call->err));
	}
	for (size_t i = 0; i < s->n_at; i++)
		compare_hints(s, s->at[i].entry);
	return CODE_OK;
}

static int by_parent(const void *a, const void *b)
{
	return strcmp(((const struct probe *)a)->parent_id, ((const struct probe *)b)->parent_id);
}

static enum code find_hint_clashes(struct search *s)
{
	qsort(s->probes, s->n, sizeof *s->probes, by_parent);
	for (s->at = s->probes; s->at < s->probes + s->n; s->at += s->n_at) {
		bool has_hint = false;

		for (s->n_at = 0; s->at + s->n_at < s->probes + s->n && by_parent(s->at, s->at + s->n_at) == 0;
		     s->n_at++)
			has_hint |= s->at[s->n_at].entry->hint[0] != '\0';
		if (has_hint && !parent_is_server(s->at->parent_id) &&
		    strstr(s->at->parent_id, "/spire/exchange/") == NULL)
			TRY(compare_at_parent(s));
	}
	return CODE_OK;
}

/* An entry keeps the age of the stored one. A new entry is the newest. */
static enum code add_probe(struct search *s, struct view *view, Pb__Entry *entry)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *name = entry->n_dns_names > 0 ? entry->dns_names[0] : "";
	Pb__Entry *stored;

	if (entry->spiffe_id == NULL || entry->parent_id == NULL)
		return err_set(s->call->err, CODE_INVALID_ARGUMENT, "an entry needs a SPIFFE ID and a parent ID");
	entry->created_at =
		view_entry(view, entry->id, arena, &stored, NULL) == CODE_OK ? stored->created_at : INT64_MAX;
	selectors_sort(entry->selectors, entry->n_selectors);
	s->probes[s->n] = (struct probe){ hash_name((struct span){ (const uint8_t *)name, strlen(name) }),
					  (uint32_t)s->n, entry, spiffe_id_text(entry->parent_id, s->call->arena) };
	s->n++;
	return CODE_OK;
}

enum code cluster_find_clashes(struct call *call, const void *request, void *reply)
{
	const Pb__FindClashesRequest *in = request;
	struct search s = { call, { in->removed, strings_sort_unique(in->removed, in->n_removed) }, .out = reply };
	OWN_STRUCT(view) view = NULL;

	if (in->n_entries == 0 || in->n_entries > PB__CLASH_LIMIT__ENTRIES_MAX)
		return err_set(call->err, CODE_INVALID_ARGUMENT, "send between 1 and %d entries",
			       PB__CLASH_LIMIT__ENTRIES_MAX);
	s.probes = arena_alloc(call->arena, in->n_entries * sizeof *s.probes);
	TRY(call_view(call, &view));
	for (size_t i = 0; i < in->n_entries; i++)
		TRY(add_probe(&s, view, in->entries[i]));
	view_close(TAKE(view));
	TRY(find_name_clashes(&s));
	return find_hint_clashes(&s);
}
