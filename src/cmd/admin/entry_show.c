/* SPDX-License-Identifier: Apache-2.0 */
/* entry show, entry count: the same filter. */
#include "cli/cli.h"
#include "cli/listing.h"
#include "cli/terminal.h"
#include "cmd/admin/entry_past.h"
#include "cmd/admin/print_records.h"
#include "cmd/admin/record_tables.h"
#include "cmd/commands.h"
#include "cmd/input/convert.h"
#include "proto/pb.h"
#include "store/codec.h"

#include "base/gotext.h"
#include "entry.pb-c.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

struct filter_options {
	struct cli_flags cli;
	const char *entry_id; /* of show */
	struct history_point at; /* of show */
	const char *parent_id, *spiffe_id, *hint, *match_selectors, *match_federates_with;
	struct strings selectors, federates_with;
	bool downstream;
};

#define FILTER_FLAGS                                                                                                   \
	FLAG_ID(struct filter_options, parent_id, "parentID", FORM_PARENT, "Filter by parent ID"),                     \
		FLAG_ID(struct filter_options, spiffe_id, "spiffeID", FORM_ID, "Filter by SPIFFE ID"),                 \
		FLAG_STRINGS(struct filter_options, selectors, "selector",                                             \
			     "Filter by selector, as type:value (repeatable)"),                                        \
		FLAG_STRING(struct filter_options, match_selectors, "matchSelectorsOn", "superset",                    \
			    "Match mode for -selector: exact, any, superset or subset"),                               \
		FLAG_STRINGS(struct filter_options, federates_with, "federatesWith",                                   \
			     "Filter by federated trust domain (repeatable)"),                                         \
		FLAG_STRING(struct filter_options, match_federates_with, "matchFederatesWithOn", "superset",           \
			    "Match mode for -federatesWith: exact, any, superset or subset"),                          \
		FLAG_BOOL(struct filter_options, downstream, "downstream", "Include only downstream entries"),         \
		FLAG_STRING(struct filter_options, hint, "hint", "", "Filter by hint")

static enum code parse_match(const char *word, struct arena *arena, int *out, struct err *err)
{
	if (convert_match(word, out))
		return CODE_OK;
	return err_set(err, CODE_INVALID_ARGUMENT, "match behavior %s unknown", go_quoted(arena, word));
}

static enum code parse_id(const char *text, const char *what, struct arena *arena, Pb__SPIFFEID **out, struct err *err)
{
	if (text[0] != '\0' && convert_id(text, arena, out, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "error parsing %s %s", what, go_quoted(arena, text));
	return CODE_OK;
}

static enum code filter_by_selectors(const struct filter_options *o, struct arena *arena, Pb__SelectorMatch **out,
				     struct err *err)
{
	Pb__SelectorMatch *by = pb_new(&pb__selector_match__descriptor, arena);
	int match;

	TRY(parse_match(o->match_selectors, arena, &match, err));
	by->match = (Pb__SelectorMatch__MatchBehavior)match;
	if (convert_selectors(&o->selectors, arena, &by->selectors, &by->n_selectors, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "error parsing selectors");
	*out = by;
	return CODE_OK;
}

static enum code filter_by_federates_with(const struct filter_options *o, struct arena *arena,
					  Pb__FederatesWithMatch **out, struct err *err)
{
	Pb__FederatesWithMatch *by = pb_new(&pb__federates_with_match__descriptor, arena);
	int match;

	TRY(parse_match(o->match_federates_with, arena, &match, err));
	by->match = (Pb__FederatesWithMatch__MatchBehavior)match;
	by->trust_domains = o->federates_with.items;
	by->n_trust_domains = o->federates_with.n;
	*out = by;
	return CODE_OK;
}

/* -downstream is sent always: the server takes false for no filter. */
static enum code make_filter(const struct filter_options *o, struct arena *arena,
			     Pb__ListEntriesRequest__Filter *filter, struct err *err)
{
	pb__list_entries_request__filter__init(filter);
	TRY(parse_id(o->parent_id, "parent ID", arena, &filter->by_parent_id, err));
	TRY(parse_id(o->spiffe_id, "SPIFFE ID", arena, &filter->by_spiffe_id, err));
	if (o->selectors.n > 0)
		TRY(filter_by_selectors(o, arena, &filter->by_selectors, err));
	filter->by_downstream = convert_bool(o->downstream, arena);
	if (o->federates_with.n > 0)
		TRY(filter_by_federates_with(o, arena, &filter->by_federates_with, err));
	if (o->hint[0] != '\0') {
		filter->by_hint = pb_new(&pb__string_value__descriptor, arena);
		filter->by_hint->value = o->hint;
	}
	return CODE_OK;
}

static int compare_ids(const Pb__SPIFFEID *a, const Pb__SPIFFEID *b)
{
	int c;

	if (a == NULL || b == NULL)
		return (a != NULL) - (b != NULL);
	c = strcmp(a->trust_domain, b->trust_domain);
	return c != 0 ? c : strcmp(a->path, b->path);
}

#define COMPARE(a, b) (((a) > (b)) - ((a) < (b)))

/* SPIFFE ID, parent, lifetimes, number of selectors, the selectors themselves. */
static int by_content(const void *left, const void *right)
{
	const Pb__Entry *a = *(Pb__Entry *const *)left, *b = *(Pb__Entry *const *)right;
	int c = compare_ids(a->spiffe_id, b->spiffe_id);

	if (c == 0)
		c = compare_ids(a->parent_id, b->parent_id);
	if (c == 0)
		c = COMPARE(a->x509_svid_ttl, b->x509_svid_ttl);
	if (c == 0)
		c = COMPARE(a->jwt_svid_ttl, b->jwt_svid_ttl);
	if (c == 0)
		c = COMPARE(a->n_selectors, b->n_selectors);
	for (size_t i = 0; c == 0 && i < a->n_selectors; i++)
		c = selector_compare(a->selectors[i], b->selectors[i]);
	return c;
}

static void sort_entries(Pb__ListEntriesResponse *list)
{
	for (size_t i = 0; i < list->n_entries; i++)
		selectors_sort(list->entries[i]->selectors, list->entries[i]->n_selectors);
	if (list->n_entries > 0)
		qsort(list->entries, list->n_entries, sizeof(Pb__Entry *), by_content);
}

static enum code fetch_all(struct cli *cli, const struct filter_options *o, Pb__ListEntriesResponse *all,
			   struct err *err)
{
	Pb__ListEntriesRequest request = PB__LIST_ENTRIES_REQUEST__INIT;
	Pb__ListEntriesRequest__Filter filter;
	Pb__ListEntriesResponse *listed;
	enum code rc;

	TRY(make_filter(o, cli->arena, &filter, err));
	request.filter = &filter;
	rc = listing_read(cli, RPC(ListEntries, &request, &listed), err);
	if (rc != CODE_OK)
		return err_wrap(err, rc, "error fetching entries");
	*all = *listed;
	return CODE_OK;
}

static enum code fetch_one(struct cli *cli, const char *id, Pb__ListEntriesResponse *all, struct err *err)
{
	Pb__GetEntryRequest request = PB__GET_ENTRY_REQUEST__INIT;
	Pb__Entry *entry;
	enum code rc;

	request.id = id;
	rc = cli_call(cli, RPC(GetEntry, &request, &entry), err);
	if (rc != CODE_OK)
		return err_wrap(err, rc, "error fetching entry ID %s", id);
	all->entries = arena_memdup(cli->arena, &entry, sizeof entry);
	all->n_entries = 1;
	return CODE_OK;
}

/* Reads the history last, so that its records also cover the changes that were made during the listing. */
static enum code fetch_past(struct cli *cli, const struct filter_options *o, Pb__ListEntriesResponse *all,
			    struct err *err)
{
	Pb__ListEntriesRequest__Filter filter = PB__LIST_ENTRIES_REQUEST__FILTER__INIT;
	struct history_position position;
	enum code rc;

	TRY(entry_past_position(cli, &o->at, &position, err));
	if (o->entry_id[0] == '\0') {
		TRY(make_filter(o, cli->arena, &filter, err));
		TRY(fetch_all(cli, o, all, err));
	} else if ((rc = fetch_one(cli, o->entry_id, all, err)) != CODE_OK && rc != CODE_NOT_FOUND) {
		return rc;
	}
	TRY(entry_past_rewind(cli, position, &filter, o->entry_id, all, err));
	if (o->entry_id[0] != '\0' && all->n_entries == 0)
		return err_set(err, CODE_NOT_FOUND, "the history has no entry with the ID %s at that time",
			       go_quoted(cli->arena, o->entry_id));
	return CODE_OK;
}

static enum code run_show(struct cli *cli, const void *options, struct err *err)
{
	const struct filter_options *o = options;
	Pb__ListEntriesResponse all = PB__LIST_ENTRIES_RESPONSE__INIT;

	if (o->entry_id[0] != '\0' && (o->parent_id[0] != '\0' || o->spiffe_id[0] != '\0' || o->selectors.n > 0))
		return err_set(err, CODE_INVALID_ARGUMENT, "the -entryID flag can't be combined with others");
	if (o->at.kind != POINT_NONE)
		TRY(BUSY(CLI_WAITING, fetch_past(cli, o, &all, err)));
	else if (o->entry_id[0] != '\0')
		TRY(fetch_one(cli, o->entry_id, &all, err));
	else
		TRY(fetch_all(cli, o, &all, err));
	sort_entries(&all);
	if (cli_json(cli))
		return cli_print_json(&all, err);
	if (cli_table(cli)) {
		print_entry_table(all.entries, all.n_entries);
		return CODE_OK;
	}
	printf("Found %zu %s\n", all.n_entries, cli_plural(all.n_entries, "entry", "entries"));
	for (size_t i = 0; i < all.n_entries; i++)
		print_entry(stdout, all.entries[i]);
	return CODE_OK;
}

static enum code run_count(struct cli *cli, const void *options, struct err *err)
{
	Pb__CountEntriesRequest request = PB__COUNT_ENTRIES_REQUEST__INIT;
	Pb__CountEntriesRequest__Filter filter = PB__COUNT_ENTRIES_REQUEST__FILTER__INIT;
	Pb__ListEntriesRequest__Filter same;
	Pb__CountEntriesResponse *reply;

	TRY(make_filter(options, cli->arena, &same, err));
	mask_merge(&filter, &same, (uint32_t)MASK_ALL);
	request.filter = &filter;
	TRY(cli_call(cli, RPC(CountEntries, &request, &reply), err));
	if (cli_json(cli))
		return cli_print_json(reply, err);
	printf("%d registration %s\n", reply->count, reply->count == 1 ? "entry" : "entries");
	return CODE_OK;
}

static const struct flag show_flags[] = {
	CLI_TABLE_FLAGS(struct filter_options),
	FILTER_FLAGS,
	FLAG_STRING(struct filter_options, entry_id, "entryID", "", "Show only the entry with this ID"),
	{ .name = "at",
	  .type = FLAG_TYPE_VALUE,
	  .offset = offsetof(struct filter_options, at),
	  .set = history_point_set,
	  .help = "Show the entries as they were at this time, or after this change: " HISTORY_POINT_FORMS,
	  .ours = true },
	FLAG_END,
};
static const struct flag count_flags[] = { CLI_FLAGS(struct filter_options), FILTER_FLAGS, FLAG_END };

const struct cli_command cmd_entry_show = { { "entry show", show_flags, "[SPIFFE_ID|ENTRY_ID]",
					      .argument = "spiffeID entryID", .only_reads = true },
					    sizeof(struct filter_options),
					    run_show };
const struct cli_command cmd_entry_count = { { "entry count", count_flags, "[SPIFFE_ID]", .argument = "spiffeID",
					       .only_reads = true },
					     sizeof(struct filter_options),
					     run_count };
