/* SPDX-License-Identifier: Apache-2.0 */
/* A plan needs the entries of its set, and the other entries that are similar to those of its files. The server finds
 * both. If it cannot, all entries are read page by page, and only those are kept. The reads are no snapshot. That is
 * safe, because each write names the content that it expects. */
#include "cmd/changes/apply_plan.h"

#include "base/clock.h"
#include "base/gotime.h"
#include "base/string_list.h"
#include "bundle/bundle_facts.h"
#include "cli/client.h"
#include "cli/listing.h"
#include "cmd/changes/plan_order.h"
#include "cmd/changes/withdrawal.h"
#include "cmd/explain/federation_warnings.h"
#include "cmd/find.h"
#include "grpc/metadata.h"
#include "store/codec.h"
#include "store/entry_set.h"
#include "store/object.h"

#include "bundle.pb-c.h"
#include "entry.pb-c.h"
#include "trustdomain.pb-c.h"

#include <stdlib.h>
#include <string.h>

/* list->ctx is the name of the objects. */
static enum code confirmed_read(struct list_reader *list, struct arena *arena, struct err *err)
{
	const char *what = list->ctx;
	struct cli *cli = list->cli;
	enum code rc;

	cli->said_stale = true; /* the error below replaces the warning */
	rc = cli_call_in(cli, arena, list->rpc, err);
	if (rc != CODE_OK)
		return err_wrap(err, rc, "cannot list the %s", what);
	if (client_trailer(cli->client, TRAILER_STALE) != NULL)
		return err_set(err, CODE_UNAVAILABLE,
			       "the server has no contact with the leader, so its %s may be outdated. Check `" NAME
			       " status`, or use another node",
			       what);
	return CODE_OK;
}

static const char *place_text(struct desired_place place, struct arena *arena)
{
	return arena_printf(arena, "%s:%zu", place.file, place.line);
}

static bool same_content(Pb__ObjectKind kind, const void *a, const void *b, struct arena *scratch)
{
	return object_digests_equal(object_digest(object_value(kind, a, scratch), scratch),
				    object_digest(object_value(kind, b, scratch), scratch));
}

static struct plan_step step_of(Pb__ObjectKind kind, const char *name, const void *before, const void *after,
				struct arena *arena)
{
	return (struct plan_step){ kind, name, object_value(kind, before, arena), object_value(kind, after, arena) };
}

/* --- entries --- */

/* What the server has for an entry of the files. */
struct match {
	bool exists;
	const Pb__Entry *differing; /* the stored entry, unless it is equal */
};

/* A stored entry that the files do not name. */
struct extra_entry {
	const Pb__Entry *entry;
	bool owned, pruned;
	const struct desired_entry *similar; /* or NULL */
};

struct comparison {
	const struct desired *desired;
	const struct apply_rules *rules;
	struct plan *plan;
	struct prune_count *count;
	int64_t now_s;
	struct match *matches;        /* one for each desired entry */
	struct similar_index similar; /* of the desired entries; built on first use */
	struct extra_entry **extras;  /* only those that are in the set or similar */
	size_t n_extras;
	struct strings paths; /* of the desired entries, sorted; only for pruning */
};

static const struct desired_entry *similar_in_files(struct comparison *c, const Pb__Entry *entry)
{
	if (c->similar.n < c->desired->n_entries) {
		for (size_t i = 0; i < c->desired->n_entries; i++)
			similar_add(&c->similar, c->desired->entries[i].entry, &c->desired->entries[i], c->plan->arena);
		similar_sort(&c->similar);
	}
	return similar_find(&c->similar, entry, 0);
}

static void compare_stored(struct comparison *c, const Pb__Entry *entry, struct list_reader *list)
{
	bool owned = set_entry_name(c->plan->set, entry->id) != NULL;
	const struct desired_entry *wanted = owned ? desired_find(c->desired, entry->id) : NULL;
	struct arena *arena = c->plan->arena;
	struct extra_entry extra;

	if (owned && strings_sorted_have(c->paths.items, c->paths.n, entry->spiffe_id->path))
		c->count->any_remains = true;
	if (wanted != NULL) {
		struct match *match = &c->matches[wanted - c->desired->entries];

		c->count->stored += !match->exists; /* a listing can have an entry twice */
		*match = (struct match){ .exists = true };
		if (!same_content(PB__OBJECT_KIND__ENTRY, entry, wanted->entry, list->scratch))
			match->differing = message_copy(entry, arena);
		return;
	}
	extra = (struct extra_entry){ NULL, owned, owned && c->rules->prune, similar_in_files(c, entry) };
	if (!owned && extra.similar == NULL)
		return;
	extra.entry = message_copy(entry, arena);
	listing_keep(list, arena_memdup(arena, &extra, sizeof extra));
}

/* Whether the plan gives the entry a new SPIFFE ID, parent or selectors, which no other entry may have. */
static bool takes_new_place(const struct comparison *c, const struct desired_entry *wanted)
{
	const struct match *match = &c->matches[wanted - c->desired->entries];

	if (!match->exists)
		return !entry_has_expired(wanted->entry, c->now_s);
	return match->differing != NULL && !entries_are_similar(match->differing, wanted->entry);
}

static enum code compare_list(struct cli *cli, struct comparison *c, struct rpc rpc, struct err *err)
{
	struct list_reader list = { cli, rpc, "Comparing with the server", confirmed_read, "entries" };
	Pb__ListEntriesResponse *page;

	list.rpc.reply = &page;
	while (listing_next(&list, err))
		compare_stored(c, page->entries[list.index], &list);
	TRY(listing_end(&list));
	c->extras = (struct extra_entry **)list.kept;
	c->n_extras = list.n_kept;
	for (size_t i = 0; i < c->n_extras; i++)
		c->count->stored += c->extras[i]->owned;
	return CODE_OK;
}

static int by_path(const void *a, const void *b)
{
	return strcmp((*(Pb__Entry *const *)a)->spiffe_id->path, (*(Pb__Entry *const *)b)->spiffe_id->path);
}

/* A query costs as much as its SPIFFE ID has entries, so entries with one SPIFFE ID share a query. */
static void add_similar_queries(const struct comparison *c, Pb__FindEntriesRequest *request, struct arena *arena)
{
	const Pb__Entry **sorted = arena_alloc(arena, c->desired->n_entries * sizeof *sorted);
	Pb__ListEntriesRequest__Filter *filter = NULL;
	size_t n = c->desired->n_entries;

	for (size_t i = 0; i < n; i++)
		sorted[i] = c->desired->entries[i].entry;
	qsort(sorted, n, sizeof *sorted, by_path);
	for (size_t i = 0; i < n; i++) {
		if (i > 0 && by_path(&sorted[i - 1], &sorted[i]) == 0) {
			filter->by_parent_id = NULL;
			continue;
		}
		filter = find_add_entry_query(request, arena)->filter;
		filter->by_spiffe_id = sorted[i]->spiffe_id;
		filter->by_parent_id = sorted[i]->parent_id;
	}
}

static enum code find_entries(struct cli *cli, struct comparison *c, struct err *err)
{
	Pb__FindEntriesRequest request = PB__FIND_ENTRIES_REQUEST__INIT;
	OWN_STRUCT(arena) arena = arena_new();

	find_add_entry_query(&request, arena)->id_prefix = set_entry_id(c->plan->set, "", arena);
	add_similar_queries(c, &request, arena);
	return compare_list(cli, c, RPC(FindEntries, &request, NULL), err);
}

static enum code read_entries(struct cli *cli, struct comparison *c, struct err *err)
{
	Pb__ListEntriesRequest all = PB__LIST_ENTRIES_REQUEST__INIT;

	for (size_t i = 0; i < c->desired->n_entries && c->rules->prune; i++)
		ARENA_PUSH(c->plan->arena, c->paths.items, c->paths.n, c->desired->entries[i].entry->spiffe_id->path);
	c->paths.n = strings_sort_unique(c->paths.items, c->paths.n);
	if (c->desired->n_entries < FIND_MAX) {
		enum code rc = find_entries(cli, c, err);

		if (!find_is_refused(rc))
			return rc;
		memset(c->matches, 0, c->desired->n_entries * sizeof *c->matches);
		*c->count = (struct prune_count){ 0 };
	}
	return compare_list(cli, c, RPC(ListEntries, &all, NULL), err);
}

static const char *conflict_text(const struct comparison *c, const Pb__Entry *similar)
{
	struct arena *arena = c->plan->arena;
	const char *set = set_of_id(similar->id, arena), *remedy = "Pass -adopt to replace it";

	if (set != NULL && strcmp(set, c->plan->set) == 0)
		remedy = "If you renamed the entry, pass -prune or -adopt";
	else if (set != NULL)
		remedy = arena_printf(arena, "Pass -adopt to take it from the set '%s'", set);
	return arena_printf(arena, "entry '%s' has the same SPIFFE ID, parent and selectors. %s", similar->id, remedy);
}

/* Whether the files only give the set's only entry a new name and SPIFFE ID. Its workloads then keep an identity. */
static bool is_only_entry_renamed(const struct comparison *c, const Pb__Entry *stored)
{
	Pb__Entry renamed = *stored;

	if (c->count->stored != 1 || c->desired->n_entries != 1)
		return false;
	renamed.spiffe_id = c->desired->entries[0].entry->spiffe_id;
	return entries_are_similar(&renamed, c->desired->entries[0].entry);
}

static void plan_kept_entry(struct plan *plan, const Pb__Entry *entry)
{
	struct plan_step step = step_of(PB__OBJECT_KIND__ENTRY, entry->id, entry, NULL, plan->arena);

	step.state = STEP_KEPT;
	step.problem = arena_printf(plan->arena, "it is not in the files, and still issues %s. -prune deletes it",
				    spiffe_id_text(entry->spiffe_id, plan->arena));
	plan_add(plan, step);
}

/* Adds the deletions, and sets conflicts[i] to an entry that is in the way of the desired entry i. */
static void plan_extra_entries(struct comparison *c, const Pb__Entry **conflicts)
{
	for (size_t i = 0; i < c->n_extras; i++) {
		const struct extra_entry *s = c->extras[i];
		bool in_the_way = s->similar != NULL && takes_new_place(c, s->similar);

		if (s->pruned || (in_the_way && c->rules->adopt))
			plan_add(c->plan,
				 step_of(PB__OBJECT_KIND__ENTRY, s->entry->id, s->entry, NULL, c->plan->arena));
		else if (in_the_way)
			conflicts[s->similar - c->desired->entries] = s->entry;
		else if (s->owned)
			plan_kept_entry(c->plan, s->entry);
		c->count->pruned += s->pruned && !in_the_way;
		c->count->any_remains |= s->pruned && is_only_entry_renamed(c, s->entry);
	}
}

static void plan_entries(struct comparison *c)
{
	struct arena *arena = c->plan->arena;
	const Pb__Entry **conflicts = arena_zalloc(arena, c->desired->n_entries * sizeof *conflicts);
	char when[GO_TIME_MAX];

	plan_extra_entries(c, conflicts);
	for (size_t i = 0; i < c->desired->n_entries; i++) {
		const struct desired_entry *wanted = &c->desired->entries[i];
		const struct match *match = &c->matches[i];
		struct plan_step step;

		if (match->exists && match->differing == NULL) {
			c->plan->unchanged++;
			continue;
		}
		step = step_of(PB__OBJECT_KIND__ENTRY, wanted->entry->id, match->differing, wanted->entry, arena);
		step.place = place_text(wanted->place, arena);
		if (conflicts[i] != NULL) {
			plan_set_problem(&step, PB__WRITE_PROBLEM__CAUSE__SIMILAR, conflicts[i]->id,
					 conflict_text(c, conflicts[i]));
		} else if (!match->exists && entry_has_expired(wanted->entry, c->now_s)) {
			/* The server would delete it again. */
			step.state = STEP_SKIPPED;
			step.problem = arena_printf(arena, "it expired at %s",
						    go_time_rfc3339(wanted->entry->expires_at, when));
		}
		plan_add(c->plan, step);
	}
}

/* --- federation --- */

/* The sorted trust domains that have a federated bundle. */
static enum code read_bundle_names(struct cli *cli, struct strings *out, struct err *err)
{
	Pb__ListFederatedBundlesRequest request = PB__LIST_FEDERATED_BUNDLES_REQUEST__INIT;
	Pb__BundleMask only_name = PB__BUNDLE_MASK__INIT;
	Pb__ListFederatedBundlesResponse *all;
	struct list_reader list = { cli, RPC(ListFederatedBundles, &request, &all), NULL, confirmed_read,
				    "federated bundles" };

	request.output_mask = &only_name;
	TRY(listing_collect(&list, err));
	for (size_t i = 0; i < all->n_bundles; i++)
		ARENA_PUSH(cli->arena, out->items, out->n, all->bundles[i]->trust_domain);
	strings_sort(out->items, out->n);
	return CODE_OK;
}

/* Adds the file's bundle in the place of `stored`, which may be NULL. */
static void plan_first_bundle(struct plan *plan, const struct desired_relationship *wanted, const Pb__Bundle *stored)
{
	const char *td = wanted->relationship->trust_domain, *risk;
	struct plan_step step;

	if (wanted->first_bundle == NULL)
		return;
	step = step_of(PB__OBJECT_KIND__BUNDLE, td, stored, wanted->first_bundle, plan->arena);
	step.place = place_text(wanted->place, plan->arena);
	plan_add(plan, step);
	risk = foreign_ca_risk(td, wanted->first_bundle, plan->arena);
	if (risk != NULL)
		plan_add_risk(plan, risk);
}

static bool creates_relationship(const struct plan *plan, const char *td)
{
	for (const struct plan_step *step = plan->steps + plan->n; step > plan->steps; step--)
		if (step[-1].kind == PB__OBJECT_KIND__RELATIONSHIP && strcmp(step[-1].name, td) == 0)
			return step[-1].before == NULL;
	return false;
}

/* A stored bundle may have been fetched since, so the file's bundle replaces only that of a withdrawn partner. */
static enum code plan_first_bundles(struct cli *cli, const struct desired *desired, struct plan *plan, struct err *err)
{
	Pb__GetFederatedBundleRequest request = PB__GET_FEDERATED_BUNDLE_REQUEST__INIT;
	struct strings names = { 0 };

	TRY(read_bundle_names(cli, &names, err));
	for (size_t i = 0; i < desired->n_relationships; i++) {
		const struct desired_relationship *wanted = &desired->relationships[i];
		Pb__Bundle *stored = NULL;

		request.trust_domain = wanted->relationship->trust_domain;
		if (strings_sorted_have(names.items, names.n, request.trust_domain)) {
			if (!creates_relationship(plan, request.trust_domain))
				continue;
			TRY(cli_call(cli, RPC(GetFederatedBundle, &request, &stored), err));
			if (bundle_has_keys(stored))
				continue;
			plan_add_risk(plan, arena_printf(plan->arena, "This trusts %s again, which was withdrawn.",
							 printable(request.trust_domain)));
		}
		plan_first_bundle(plan, wanted, stored);
	}
	return CODE_OK;
}

static int by_trust_domain(const void *td, const void *item)
{
	return strcmp(td, ((const struct desired_relationship *)item)->relationship->trust_domain);
}

const struct desired_relationship *apply_find_relationship(const struct desired *desired, const char *td)
{
	if (desired->n_relationships == 0)
		return NULL;
	return bsearch(td, desired->relationships, desired->n_relationships, sizeof *desired->relationships,
		       by_trust_domain);
}

/* The API does not list the relationships of the configuration file, so they are never touched. */
static enum code plan_relationships(struct cli *cli, const struct desired *desired, bool prune, struct plan *plan,
				    struct prune_count *count, struct err *err)
{
	const Pb__ObjectKind kind = PB__OBJECT_KIND__RELATIONSHIP;
	Pb__ListFederationRelationshipsRequest request = PB__LIST_FEDERATION_RELATIONSHIPS_REQUEST__INIT;
	Pb__FederationRelationshipMask mask = PB__FEDERATION_RELATIONSHIP_MASK__INIT;
	const void **stored = arena_zalloc(plan->arena, desired->n_relationships * sizeof *stored);
	Pb__ListFederationRelationshipsResponse *all;
	struct list_reader list = { cli, RPC(ListFederationRelationships, &request, &all), NULL, confirmed_read,
				    "federation relationships" };
	Pb__FederationRelationship **listed;

	mask.bundle_endpoint_url = mask.bundle_endpoint_profile = true;
	request.output_mask = &mask;
	TRY(listing_collect(&list, err));
	listed = all->federation_relationships;
	count->stored = all->n_federation_relationships;
	for (size_t i = 0; i < count->stored; i++) {
		const struct desired_relationship *wanted = apply_find_relationship(desired, listed[i]->trust_domain);

		if (wanted != NULL) {
			stored[wanted - desired->relationships] = listed[i];
			count->any_remains = true;
		} else if (prune) {
			plan_add(plan, step_of(kind, listed[i]->trust_domain, listed[i], NULL, plan->arena));
			count->pruned++;
		}
	}
	for (size_t i = 0; i < desired->n_relationships; i++) {
		const Pb__FederationRelationship *wanted = desired->relationships[i].relationship;
		struct plan_step step = step_of(kind, wanted->trust_domain, stored[i], wanted, plan->arena);

		step.place = place_text(desired->relationships[i].place, plan->arena);
		if (same_content(kind, stored[i], wanted, plan->arena))
			plan->unchanged++;
		else
			plan_add(plan, step);
	}
	return CODE_OK;
}

enum code apply_plan(struct cli *cli, const struct desired *desired, const struct apply_rules *rules, struct plan *plan,
		     struct apply_counts *counts, struct err *err)
{
	struct comparison c = { desired, rules, plan, &counts->entries, clock_wall_s() };
	enum code rc;

	*counts = (struct apply_counts){ 0 };
	c.matches = arena_zalloc(plan->arena, desired->n_entries * sizeof *c.matches);
	rc = read_entries(cli, &c, err);
	/* A caller whose role covers only one kind of object may not list the other. */
	if (rc != CODE_OK && (rc != CODE_PERMISSION_DENIED || desired->n_entries > 0 || rules->prune))
		return rc;
	plan_entries(&c);
	if (desired->n_relationships > 0 || rules->prune_federation) {
		TRY(plan_relationships(cli, desired, rules->prune_federation, plan, &counts->relationships, err));
		TRY(plan_first_bundles(cli, desired, plan, err));
	}
	return withdrawal_plan(cli, plan, err);
}

static const Pb__Entry *pending_entry(const struct plan_step *step)
{
	return step->state == STEP_PENDING ? object_message(PB__OBJECT_KIND__ENTRY, step->after) : NULL;
}

enum code apply_check_bundles(struct cli *cli, const char *own_td, struct plan *plan, struct err *err)
{
	struct plan_step *end = plan->steps + plan->n;
	struct strings known = { 0 };
	bool needed = false;

	for (const struct plan_step *step = plan->steps; step < end; step++)
		needed |= pending_entry(step) != NULL && pending_entry(step)->n_federates_with > 0;
	if (!needed)
		return CODE_OK;
	TRY(read_bundle_names(cli, &known, err));
	for (const struct plan_step *step = plan->steps; step < end; step++)
		if (step->kind == PB__OBJECT_KIND__BUNDLE)
			ARENA_PUSH(cli->arena, known.items, known.n, step->name);
	strings_sort(known.items, known.n);
	for (struct plan_step *step = plan->steps; step < end; step++)
		for (size_t i = 0; pending_entry(step) != NULL && i < step->after->entry->n_federates_with; i++) {
			const char *td = step->after->entry->federates_with[i];

			if (strcmp(td, own_td) != 0 && !strings_sorted_have(known.items, known.n, td))
				plan_set_problem(
					step, PB__WRITE_PROBLEM__CAUSE__NO_BUNDLE, td,
					arena_printf(plan->arena, "it federates with '%s', which has no bundle", td));
		}
	return CODE_OK;
}
