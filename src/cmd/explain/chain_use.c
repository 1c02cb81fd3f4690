/* SPDX-License-Identifier: Apache-2.0 */
/* The steps about what reaches the workload: clashes with other entries, lifetimes, and the entry's use. SPIRE
 * lacks these calls, so a failure only leaves the steps out. */
#include "authorities.pb-c.h"
#include "authority/slots.h"
#include "base/clock.h"
#include "base/duration_text.h"
#include "cmd/explain/chain_steps.h"
#include "cmd/holders.h"
#include "cmd/input/entry_set.h"
#include "entry_checks.pb-c.h"

#include <sys/param.h>

#define NEW_ENTRY "If this workload needs its own entry, run `" NAME " entry create`"

enum { CLASHES_MS = 5000, USAGE_MAX = 5000, REMOVED_MAX = 10000, ROUNDING_S = 1 };
enum { USUAL_TTL_S = 3600 }; /* is not worth a call that asks all members */

/* A new entry may have no ID yet. */
static void **clash_slot(struct lookups *lookups, const Pb__Entry *entry)
{
	OWN_BUF key = { 0 };

	buf_printf(&key, "clashes %s %s %s", entry->id, entry->spiffe_id->path, entry->parent_id->path);
	return lookup_slot(lookups, buf_text(&key));
}

static struct explain_step describe_clash(const Pb__Entry *entry, const Pb__Clash *clash, struct arena *arena)
{
	const char *other = clash->other_path[0] == '\0'
				    ? "an entry outside your paths"
				    : arena_printf(arena, "%s (entry %s)", clash->other_path, clash->other_entry_id);
	struct explain_step step = { clash->kind == PB__CLASH__KIND__HIDDEN ? LINK_BROKEN : LINK_NOTE, EXPLAIN_WORKLOAD,
				     "" };

	if (clash->kind == PB__CLASH__KIND__DNS_NAME) {
		step.label = "same DNS name";
		step.finding = arena_printf(
			arena,
			"%s has the same first DNS name, %s, so servers such as nginx and PostgreSQL cannot "
			"distinguish the two",
			other, entry->n_dns_names > 0 ? entry->dns_names[0] : "");
		step.remedy = "Change -dns of one of them with `" NAME " entry edit`";
		return step;
	}
	step.label = "same hint";
	step.finding = arena_printf(arena, "%s has the same hint, and a workload that matches both gets only %s", other,
				    clash->kind == PB__CLASH__KIND__HIDES ? "this older entry" : "that older entry");
	step.remedy = "Change -hint of one of them with `" NAME " entry edit`";
	return step;
}

static void ask_for_clashes(struct lookups *lookups, Pb__Entry **entries, size_t n)
{
	Pb__FindClashesRequest request = PB__FIND_CLASHES_REQUEST__INIT;
	struct arena *arena = lookups->cli->arena;
	int64_t began_ms = clock_mono_ms();
	const Pb__Clashes *found;

	request.entries = entries;
	request.n_entries = n;
	request.removed = lookups->replaced.items;
	request.n_removed = MIN(lookups->replaced.n, REMOVED_MAX);
	if (flags_are_spires() || lookups->clashes_ms >= CLASHES_MS || lookups->failure.code != CODE_OK ||
	    lookups_check_budget(lookups, &(struct err){ 0 }) != CODE_OK ||
	    cli_call(lookups->cli, RPC(FindClashes, &request, &found), &(struct err){ 0 }) != CODE_OK) {
		lookups->clashes_ms = CLASHES_MS;
		return;
	}
	lookups->clashes_ms += clock_mono_ms() - began_ms;
	for (size_t i = 0; i < found->n_clashes && found->clashes[i]->index < n; i++) {
		const Pb__Entry *entry = entries[found->clashes[i]->index];
		void **slot = clash_slot(lookups, entry);
		struct explain_chain *list = *slot = *slot ?: arena_zalloc(arena, sizeof *list);

		ARENA_PUSH(arena, list->steps, list->n_steps, describe_clash(entry, found->clashes[i], arena));
	}
}

static bool may_clash(const Pb__Entry *entry)
{
	return entry != NULL && entry->spiffe_id != NULL && entry->parent_id != NULL &&
	       (entry->hint[0] != '\0' || entry->n_dns_names > 0);
}

void explain_prepare_clashes(struct lookups *lookups, Pb__Entry *const *entries, size_t n)
{
	OWN_STRUCT(arena) arena = arena_new();
	Pb__Entry **named = NULL;
	size_t n_named = 0;

	lookups->has_clashes = true;
	for (size_t i = 0; i < n; i++)
		if (may_clash(entries[i]))
			ARENA_PUSH(arena, named, n_named, entries[i]);
	for (size_t i = 0; i < n_named; i += PB__CLASH_LIMIT__ENTRIES_MAX)
		ask_for_clashes(lookups, named + i, MIN(n_named - i, PB__CLASH_LIMIT__ENTRIES_MAX));
}

const struct explain_chain *explain_clashes(struct lookups *lookups, const Pb__Entry *entry)
{
	static const struct explain_chain none;

	if (!may_clash(entry))
		return &none;
	if (!lookups->has_clashes)
		explain_prepare_clashes(lookups, (Pb__Entry *const *)&entry, 1);
	return *clash_slot(lookups, entry) ?: (const void *)&none;
}

void chain_add_clashes(struct chain *chain, const Pb__Entry *entry)
{
	const struct explain_chain *clashes = explain_clashes(chain->lookups, entry);

	for (size_t i = 0; i < clashes->n_steps && !is_broken(chain); i++) {
		chain->next = clashes->steps[i];
		add(chain, clashes->steps[i].link, clashes->steps[i].finding);
	}
	check_part(chain, EXPLAIN_WORKLOAD, "", NULL);
}

/* The seconds that each SVID of this kind can get, or 0 if that is unknown. */
static int64_t assured_lifetime_s(struct lookups *lookups, bool jwt)
{
	const Pb__ListAuthoritiesRequest request = PB__LIST_AUTHORITIES_REQUEST__INIT;
	const Pb__Authorities *all;

	if (!caller_may(lookups->roles, PERMIT_CLUSTER_READ) ||
	    lookup_call(lookups, RPC(ListAuthorities, &request, &all), &(struct err){ 0 }) != CODE_OK)
		return 0;
	for (size_t i = 0; i < all->n_authorities; i++) {
		const Pb__Authority *a = all->authorities[i];
		const struct slot dates = { .issued_at_s = a->issued_at, .not_after_s = a->expires_at };

		if (a->jwt == jwt && a->state == PB__AUTHORITY__STATE__ACTIVE)
			return a->expires_at - slot_activate_after_s(&dates);
	}
	return 0;
}

const char *explain_lifetime(struct lookups *lookups, const Pb__Entry *entry)
{
	struct arena *arena = lookups->cli->arena;

	for (int jwt = 0; jwt < 2; jwt++) {
		int64_t ttl_s = jwt ? entry->jwt_svid_ttl : entry->x509_svid_ttl;
		int64_t assured_s = ttl_s > USUAL_TTL_S ? assured_lifetime_s(lookups, jwt) : 0;

		if (assured_s > 0 && ttl_s > assured_s)
			return arena_printf(arena,
					    "its %s is %s, but some SVIDs get only %s, because none outlasts its CA. "
					    "Use at most one sixth of ca_ttl, and at most 7 days",
					    jwt ? "-jwtSVIDTTL" : "-x509SVIDTTL", duration_rounded(ttl_s, arena),
					    duration_rounded(assured_s, arena));
	}
	return NULL;
}

static void **use_slot(struct lookups *lookups, const char *entry_id)
{
	return lookup_slot(lookups, arena_printf(lookups->cli->arena, "use %s", entry_id));
}

void explain_prepare_use(struct lookups *lookups, Pb__Entry *const *entries, size_t n)
{
	Pb__UsageRequest request = PB__USAGE_REQUEST__INIT;
	const Pb__Usage *usage;

	/* Without one member's answer no entry is unused, and each call would wait for that member. */
	if (lookups->lacks_use || lookups->silent.n > 0)
		return;
	for (size_t i = 0; i < MIN(n, USAGE_MAX); i++)
		if (*use_slot(lookups, entries[i]->id) == NULL)
			ARENA_PUSH(lookups->cli->arena, request.entry_ids, request.n_entry_ids, entries[i]->id);
	if (request.n_entry_ids == 0)
		return;
	if (cli_call(lookups->cli, RPC(Usage, &request, &usage), &(struct err){ 0 }) != CODE_OK ||
	    usage->coverage == NULL) {
		lookups->lacks_use = true;
		return;
	}
	lookups->lacks_use = usage->coverage->n_silent > 0;
	lookups->coverage = usage->coverage;
	for (size_t i = 0; i < usage->n_entries; i++)
		*use_slot(lookups, usage->entries[i]->entry_id) = usage->entries[i];
}

/* The state alone is not enough: it covers only a day, and a restart erases earlier fetches. */
bool explain_is_unused(struct lookups *lookups, const Pb__Entry *entry)
{
	const Pb__EntryUsage *use = *use_slot(lookups, entry->id);

	return use != NULL && strcmp(use->state, "unused") == 0 && use->fetched_at == 0 &&
	       lookups->coverage->since <= entry->created_at + ROUNDING_S;
}

const char *explain_edit_remedy(struct lookups *lookups, const Pb__Entry *entry, const char *flags)
{
	struct arena *arena = lookups->cli->arena;
	const char *set = set_of_id(entry->id, arena);

	if (entry_is_generated(entry))
		return "The entry was made for a pod; check the annotation of the workload's pod";
	if (!explain_is_unused(lookups, entry))
		return "The entry may be in use, and a change would take the identity from its workloads. " NEW_ENTRY;
	if (flags == NULL)
		return "The entry may be meant for another workload, so check it before you change it. " NEW_ENTRY;
	if (set != NULL)
		return arena_printf(arena, "If the entry is meant for this workload, correct the files of the set '%s'",
				    set);
	return arena_printf(arena,
			    "If the entry is meant for this workload, run `" NAME " entry edit -entryID %s %s`. "
			    "Every workload with these selectors then gets the identity",
			    entry->id, flags);
}

void chain_prepare_use(struct chain *chain, const Pb__ListEntriesResponse *entries)
{
	struct arena *arena = chain->cli->arena;
	Pb__Entry **probes = arena_alloc(arena, entries->n_entries * sizeof *probes);

	for (size_t i = 0; i < entries->n_entries; i++) {
		probes[i] = arena_memdup(arena, entries->entries[i], sizeof **probes);
		if (chain->n_selectors > 0) { /* the workload may match entries with unrelated selectors */
			probes[i]->selectors = chain->selectors;
			probes[i]->n_selectors = chain->n_selectors;
		}
	}
	explain_prepare_clashes(chain->lookups, probes, entries->n_entries);
	explain_prepare_use(chain->lookups, entries->entries, entries->n_entries);
}

const char *chain_add_use(struct chain *chain, const Pb__Entry *entry)
{
	const Pb__EntryUsage *use = *use_slot(chain->lookups, entry->id);
	const Pb__Coverage *coverage = chain->lookups->coverage;
	struct arena *arena = chain->cli->arena;

	if (use == NULL)
		return NULL;
	if (use->problem[0] != '\0') {
		SAY(chain, LINK_NOTE, "the entry is failing: %s", use->problem);
		LABEL(chain, "the SVID does not reach the application");
	} else if (use->workloads > 0) {
		SAY(chain, LINK_OK, "the entry is in use by %u %s", use->workloads,
		    cli_plural(use->workloads, "workload", "workloads"));
	} else if (strcmp(use->state, "unknown") == 0) {
		SAY(chain, LINK_OK, "the entry's use is unknown, because a member or an agent does not report it");
	} else if (use->fetched_at != 0) {
		SAY(chain, LINK_OK, "the entry is %s; it was last fetched %s", use->state,
		    holders_time(use->fetched_at, coverage, arena));
	} else {
		SAY(chain, LINK_OK, "the entry is %s; the servers began to watch %s", use->state,
		    holders_time(coverage->since, coverage, arena));
	}
	return use->state;
}
