/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/console/listing.h"

#include "cli/listing.h"
#include "cmd/agent_names.h"
#include "cmd/console/join_tokens.h"
#include "cmd/console/sources.h"

#include "agent.pb-c.h"
#include "entry.pb-c.h"

#include <stdlib.h>

enum { INTERVAL_MS = 1000, TIMEOUT_MS = 8000, REST = 10 };

const char *row_text(const struct row *row, size_t index)
{
	const char *text = row->texts;

	while (index-- > 0)
		text = row_next_text(text);
	return text;
}

/* --- rows --- */

struct builder {
	struct arena *arena;
	struct buf texts; /* of the next row */
	uint32_t n_texts;
};

static void builder_done(struct builder *builder)
{
	buf_done(&builder->texts);
}

static void add_text(struct builder *builder, const char *text)
{
	buf_append(&builder->texts, text, strlen(text) + 1);
	builder->n_texts++;
}

static void add_id(struct builder *builder, const Pb__SPIFFEID *id)
{
	buf_puts(&builder->texts, "spiffe://");
	buf_puts(&builder->texts, id != NULL ? id->trust_domain : "");
	add_text(builder, id != NULL ? id->path : "");
}

static void add_selectors(struct builder *builder, Pb__Selector *const *selectors, size_t n)
{
	for (size_t i = 0; i < n; i++) {
		buf_puts(&builder->texts, selectors[i]->type);
		buf_put(&builder->texts, ':');
		add_text(builder, selectors[i]->value);
	}
}

static struct row *add_row(struct builder *builder, const struct row *fields)
{
	struct row *row = arena_memdup(builder->arena, fields, sizeof *fields);

	row->texts = arena_memdup(builder->arena, builder->texts.data, builder->texts.len);
	row->n_texts = builder->n_texts;
	row->has_join_token =
		memmem(builder->texts.data, builder->texts.len, JOIN_TOKEN_PATH, strlen(JOIN_TOKEN_PATH)) != NULL;
	builder->texts.len = builder->n_texts = 0;
	return row;
}

static struct row *add_entry(struct builder *builder, const Pb__Entry *entry)
{
	struct row *row;

	add_id(builder, entry->spiffe_id);
	add_id(builder, entry->parent_id);
	add_text(builder, entry->id);
	add_text(builder, entry->hint);
	add_text(builder, agent_name_in_alias(entry) ?: "");
	add_selectors(builder, entry->selectors, entry->n_selectors);
	for (size_t i = 0; i < entry->n_dns_names; i++)
		add_text(builder, entry->dns_names[i]);
	for (size_t i = 0; i < entry->n_federates_with; i++)
		add_text(builder, entry->federates_with[i]);
	row = add_row(builder, &(struct row){ .expires_at = entry->expires_at,
					      .created_at = entry->created_at,
					      .revision = entry->revision_number,
					      .x509_ttl_s = entry->x509_svid_ttl,
					      .jwt_ttl_s = entry->jwt_svid_ttl,
					      .n_selectors = (uint32_t)entry->n_selectors,
					      .n_dns_names = (uint32_t)entry->n_dns_names,
					      .admin = entry->admin,
					      .downstream = entry->downstream,
					      .store_svid = entry->store_svid });
	row->is_alias = entry_is_for_nodes(entry);
	row->is_token_alias = entry_is_token_alias(entry);
	row->is_alias |= row->is_token_alias;
	row->folder_len = (uint16_t)(strrchr(row->texts, '/') + 1 - row->texts);
	return row;
}

static struct row *add_agent(struct builder *builder, const Pb__Agent *agent)
{
	add_id(builder, agent->id);
	add_text(builder, agent->attestation_type);
	add_text(builder, agent->x509svid_serial_number);
	add_text(builder, agent->agent_version);
	add_text(builder, agent_name_in_selectors(agent));
	add_selectors(builder, agent->selectors, agent->n_selectors);
	return add_row(builder, &(struct row){ .expires_at = agent->x509svid_expires_at,
					       .n_selectors = (uint32_t)agent->n_selectors,
					       .banned = agent->banned,
					       .can_reattest = agent->can_reattest });
}

/* --- fetching --- */

static int compare_texts(const void *a, const void *b, size_t index)
{
	return strcmp(row_text(*(const struct row *const *)a, index), row_text(*(const struct row *const *)b, index));
}

static int by_folder(const void *a, const void *b)
{
	const struct row *left = *(const struct row *const *)a, *right = *(const struct row *const *)b;
	int longer = left->folder_len - right->folder_len;
	int order = memcmp(left->texts, right->texts, (longer > 0 ? right : left)->folder_len) ?: longer;

	return order ?: compare_texts(a, b, ENTRY_SPIFFE_ID) ?: compare_texts(a, b, ENTRY_ID);
}

static int by_named_agent(const void *a, const void *b)
{
	int64_t left = (*(const struct row *const *)a)->created_at, right = (*(const struct row *const *)b)->created_at;

	return compare_texts(a, b, ROW_FIXED_TEXTS) ?: (left > right) - (left < right);
}

static enum code fetch_listing(struct session *session, enum source_part part, const struct feed_copy *last,
			       struct feed_copy *next, struct err *err)
{
	struct listing *listing = arena_zalloc(next->arena, sizeof *listing);
	__attribute__((cleanup(builder_done))) struct builder builder = { next->arena };
	Pb__ListEntriesRequest all_entries = PB__LIST_ENTRIES_REQUEST__INIT;
	Pb__ListAgentsRequest all_agents = PB__LIST_AGENTS_REQUEST__INIT;
	Pb__ListEntriesResponse *entries;
	Pb__ListAgentsResponse *agents;
	struct list_reader list = { &session->cli, part == SOURCE_ENTRIES ? RPC(ListEntries, &all_entries, &entries)
									  : RPC(ListAgents, &all_agents, &agents) };
	bool changed;

	TRY(source_check_changes(session, part, last, next, &changed, err));
	if (!changed)
		return CODE_OK;
	while (listing_next(&list, err))
		listing_keep(&list, part == SOURCE_ENTRIES ? add_entry(&builder, entries->entries[list.index])
							   : add_agent(&builder, agents->agents[list.index]));
	TRY(listing_end(&list));
	listing->rows = (const struct row **)list.kept;
	listing->n = list.n_kept;
	for (size_t i = 0; i < listing->n; i++) {
		if (row_text(listing->rows[i], ENTRY_AGENT_NAME)[0] == '\0')
			continue;
		ARENA_PUSH(next->arena, listing->names, listing->n_names, listing->rows[i]);
	}
	if (listing->n > 0)
		qsort(listing->rows, listing->n, sizeof *listing->rows, by_folder);
	if (listing->n_names > 0)
		qsort(listing->names, listing->n_names, sizeof *listing->names, by_named_agent);
	next->data = listing;
	return CODE_OK;
}

static enum code fetch_entries(struct session *session, const struct feed_copy *last, struct feed_copy *next,
			       struct err *err)
{
	return fetch_listing(session, SOURCE_ENTRIES, last, next, err);
}

static enum code fetch_agents(struct session *session, const struct feed_copy *last, struct feed_copy *next,
			      struct err *err)
{
	return fetch_listing(session, SOURCE_AGENTS, last, next, err);
}

const struct feed_source entries_source = { fetch_entries, INTERVAL_MS, TIMEOUT_MS, REST, PERMIT_ENTRIES_READ };
const struct feed_source agents_source = { fetch_agents, INTERVAL_MS, TIMEOUT_MS, REST, PERMIT_AGENTS_READ };

/* --- lookups --- */

/* All agents have the same trust domain, so their paths have the order of their IDs. */
static int has_path(const void *path, const void *element)
{
	const struct row *row = *(const struct row *const *)element;

	return strcmp(path, id_path_of(row->texts));
}

const struct row *listing_find_agent(const struct listing *agents, const char *path)
{
	const struct row **found = NULL;

	if (agents != NULL && agents->n > 0)
		found = bsearch(path, agents->rows, agents->n, sizeof *agents->rows, has_path);
	return found != NULL ? *found : NULL;
}

static int names_agent(const void *id, const void *element)
{
	return strcmp(id, row_text(*(const struct row *const *)element, ROW_FIXED_TEXTS) + strlen("spiffe_id:"));
}

const struct row *listing_agent_alias(const struct listing *entries, const char *agent_id)
{
	const struct row **found = NULL;

	if (entries != NULL && entries->n_names > 0)
		found = bsearch(agent_id, entries->names, entries->n_names, sizeof *entries->names, names_agent);
	while (found != NULL && found > entries->names && names_agent(agent_id, found - 1) == 0)
		found--;
	return found != NULL ? *found : NULL;
}
