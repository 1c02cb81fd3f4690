/* SPDX-License-Identifier: Apache-2.0 */
/* An entry with a record after the position had the `before` of the first such record. Any other entry is unchanged. */
#include "cmd/admin/entry_past.h"

#include "base/string_list.h"
#include "cli/terminal.h"
#include "cmd/history_client.h"
#include "cmd/history_net.h"
#include "store/codec.h"
#include "store/store.h"

#include <string.h>

enum code entry_past_position(struct cli *cli, const struct history_point *at, struct history_position *out,
			      struct err *err)
{
	const Pb__HistoryStatus *status;

	TRY(history_fetch_status(cli, &status, err));
	TRY(history_point_resolve(cli, at, PERIOD_END, status, out, err));
	return history_check_complete(status, *out, cli->arena, err);
}

/* The filter of ListEntries, which the server has already validated. */
struct matcher {
	const Pb__ListEntriesRequest__Filter *filter;
	struct selector_set selectors;
	struct string_set trust_domains;
};

static struct matcher matcher_of(const Pb__ListEntriesRequest__Filter *filter, struct arena *arena)
{
	const Pb__FederatesWithMatch *federates = filter->by_federates_with;
	const Pb__SelectorMatch *selectors = filter->by_selectors;
	struct matcher m = { filter };

	if (selectors != NULL)
		m.selectors.n = selectors_set(selectors->selectors, selectors->n_selectors, arena, &m.selectors.items);
	if (federates == NULL)
		return m;
	m.trust_domains.items = arena_alloc(arena, federates->n_trust_domains * sizeof *m.trust_domains.items);
	for (size_t i = 0; i < federates->n_trust_domains; i++) {
		const char *name = federates->trust_domains[i];

		name += strncmp(name, "spiffe://", strlen("spiffe://")) == 0 ? strlen("spiffe://") : 0;
		m.trust_domains.items[i] = arena_strndup(arena, name, strcspn(name, "/"));
	}
	m.trust_domains.n = strings_sort_unique(m.trust_domains.items, federates->n_trust_domains);
	return m;
}

static bool id_matches(const Pb__SPIFFEID *wanted, const Pb__SPIFFEID *id)
{
	return wanted == NULL || (id != NULL && strcmp(id->trust_domain, wanted->trust_domain) == 0 &&
				  strcmp(id->path, wanted->path) == 0);
}

static bool matches(const struct matcher *m, const Pb__Entry *entry, struct arena *arena)
{
	const Pb__ListEntriesRequest__Filter *filter = m->filter;
	struct span blob = { 0 };

	if (!id_matches(filter->by_spiffe_id, entry->spiffe_id) || !id_matches(filter->by_parent_id, entry->parent_id))
		return false;
	if (filter->by_downstream != NULL && filter->by_downstream->value && !entry->downstream)
		return false;
	if (filter->by_hint != NULL && strcmp(filter->by_hint->value, entry->hint) != 0)
		return false;
	if (filter->by_selectors != NULL || filter->by_federates_with != NULL)
		blob = message_pack_arena(entry, arena);
	if (filter->by_selectors != NULL &&
	    !selectors_match(blob, ENTRY_SELECTORS, &m->selectors, (int)filter->by_selectors->match))
		return false;
	return filter->by_federates_with == NULL ||
	       strings_match(blob, ENTRY_FEDERATES_WITH, &m->trust_domains, (int)filter->by_federates_with->match);
}

enum code entry_past_rewind(struct cli *cli, struct history_position position,
			    const Pb__ListEntriesRequest__Filter *filter, const char *entry_id,
			    Pb__ListEntriesResponse *list, struct err *err)
{
	Pb__HistoryFilter wanted = PB__HISTORY_FILTER__INIT;
	struct matcher matcher = matcher_of(filter, cli->arena);
	struct object_histories changed;
	Pb__HistoryRecords *records;
	size_t n = 0, omitted = 0;
	Pb__Entry **past;

	wanted.name = entry_id;
	TRY(history_fetch_since(cli, position, &wanted, &records, err));
	changed = history_by_object(records, cli->arena);
	past = arena_alloc(cli->arena, (list->n_entries + changed.n) * sizeof *past);
	for (size_t i = 0; i < list->n_entries; i++) {
		if (is_registrar_entry(list->entries[i]->id))
			omitted++;
		else if (history_of_object(&changed, PB__OBJECT_KIND__ENTRY, list->entries[i]->id) == NULL)
			past[n++] = list->entries[i];
	}
	for (size_t i = 0; i < changed.n; i++) {
		const Pb__ObjectValue *before = changed.items[i].first->before;

		if (before != NULL && before->entry != NULL && !is_registrar_entry(before->entry->id) &&
		    matches(&matcher, before->entry, cli->arena))
			past[n++] = before->entry;
	}
	list->entries = past;
	list->n_entries = n;
	if (omitted > 0)
		terminal_say(
			"Note: the history does not record the Kubernetes registrar's entries, so they are omitted "
			"(%zu now)",
			omitted);
	return CODE_OK;
}
