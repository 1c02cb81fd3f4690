/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/console/listing.h"

#include "cmd/console/join_tokens.h"
#include "cmd/console/sources.h"

#include "agent.pb-c.h"
#include "entry.pb-c.h"

#include <stdlib.h>

enum { PAGE_SIZE = 500, INTERVAL_MS = 1000, TIMEOUT_MS = 8000, REST = 10 };

#define SPIRE "/spire.api.server."
static const struct rpc entries_rpc = { SPIRE "entry.v1.Entry/ListEntries", &pb__list_entries_response__descriptor };
static const struct rpc agents_rpc = { SPIRE "agent.v1.Agent/ListAgents", &pb__list_agents_response__descriptor };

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
	struct listing *listing;
	struct buf texts; /* of the next row */
	uint32_t n_texts;
	struct buf page_token;
};

static void builder_done(struct builder *builder)
{
	buf_done(&builder->texts);
	buf_done(&builder->page_token);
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
	struct listing *listing = builder->listing;

	row->texts = arena_memdup(builder->arena, builder->texts.data, builder->texts.len);
	row->n_texts = builder->n_texts;
	row->has_join_token =
		memmem(builder->texts.data, builder->texts.len, JOIN_TOKEN_PATH, strlen(JOIN_TOKEN_PATH)) != NULL;
	builder->texts.len = builder->n_texts = 0;
	listing->rows = arena_grow(builder->arena, listing->rows, listing->n, sizeof *listing->rows);
	listing->rows[listing->n++] = row;
	return row;
}

/* The entry that `agent token -name` or `token generate -spiffeID` creates. */
static bool names_an_agent(const struct row *row)
{
	static const char type[] = "spiffe_id:";
	const char *selector = row_text(row, ROW_FIXED_TEXTS);

	return row->n_selectors == 1 && strncmp(selector, type, strlen(type)) == 0 &&
	       strcmp(selector + strlen(type), row_text(row, ENTRY_PARENT_ID)) == 0;
}

static void add_entry(struct builder *builder, const Pb__Entry *entry)
{
	struct listing *listing = builder->listing;
	struct row *row;

	add_id(builder, entry->spiffe_id);
	add_id(builder, entry->parent_id);
	add_text(builder, entry->id);
	add_text(builder, entry->hint);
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
	row->is_alias = entry->parent_id != NULL && strcmp(entry->parent_id->path, "/spire/server") == 0;
	if (names_an_agent(row)) {
		row->is_alias = true;
		listing->names = arena_grow(builder->arena, listing->names, listing->n_names, sizeof *listing->names);
		listing->names[listing->n_names++] = row;
	}
}

static void add_agent(struct builder *builder, const Pb__Agent *agent)
{
	add_id(builder, agent->id);
	add_text(builder, agent->attestation_type);
	add_text(builder, agent->x509svid_serial_number);
	add_text(builder, agent->agent_version);
	add_selectors(builder, agent->selectors, agent->n_selectors);
	add_row(builder, &(struct row){ .expires_at = agent->x509svid_expires_at,
					.n_selectors = (uint32_t)agent->n_selectors,
					.banned = agent->banned,
					.can_reattest = agent->can_reattest });
}

/* --- fetching --- */

/* Adds the page at builder->page_token, and returns the next page's token. */
typedef enum code page_fn(struct cli *cli, struct builder *builder, const char **next_token, struct err *err);

static enum code fetch_entry_page(struct cli *cli, struct builder *builder, const char **next_token, struct err *err)
{
	Pb__ListEntriesRequest request = PB__LIST_ENTRIES_REQUEST__INIT;
	Pb__ListEntriesResponse *page;

	request.page_size = PAGE_SIZE;
	request.page_token = buf_text(&builder->page_token);
	TRY(cli_call(cli, &entries_rpc, &request, &page, err));
	for (size_t i = 0; i < page->n_entries; i++)
		add_entry(builder, page->entries[i]);
	*next_token = page->next_page_token;
	return CODE_OK;
}

static enum code fetch_agent_page(struct cli *cli, struct builder *builder, const char **next_token, struct err *err)
{
	Pb__ListAgentsRequest request = PB__LIST_AGENTS_REQUEST__INIT;
	Pb__ListAgentsResponse *page;

	request.page_size = PAGE_SIZE;
	request.page_token = buf_text(&builder->page_token);
	TRY(cli_call(cli, &agents_rpc, &request, &page, err));
	for (size_t i = 0; i < page->n_agents; i++)
		add_agent(builder, page->agents[i]);
	*next_token = page->next_page_token;
	return CODE_OK;
}

static int compare_texts(const void *a, const void *b, size_t index)
{
	return strcmp(row_text(*(const struct row *const *)a, index), row_text(*(const struct row *const *)b, index));
}

static int by_spiffe_id(const void *a, const void *b)
{
	int order = compare_texts(a, b, ENTRY_SPIFFE_ID);

	return order != 0 ? order : compare_texts(a, b, ENTRY_ID);
}

static int by_parent_id(const void *a, const void *b)
{
	return compare_texts(a, b, ENTRY_PARENT_ID);
}

static enum code fetch_listing(struct session *session, enum source_part part, page_fn *fetch_page,
			       const struct feed_copy *last, struct feed_copy *next, struct err *err)
{
	struct listing *listing = arena_zalloc(next->arena, sizeof *listing);
	__attribute__((cleanup(builder_done))) struct builder builder = { next->arena, listing };
	bool changed;

	TRY(source_check_changes(session, part, last, next, &changed, err));
	if (!changed)
		return CODE_OK;
	do {
		OWN_STRUCT(arena) replies = arena_new();
		const char *token;
		enum code rc;

		session->cli.replies = replies;
		rc = fetch_page(&session->cli, &builder, &token, err);
		session->cli.replies = NULL;
		TRY(rc);
		builder.page_token.len = 0;
		buf_puts(&builder.page_token, token);
	} while (builder.page_token.len > 0);
	if (listing->n > 0)
		qsort(listing->rows, listing->n, sizeof *listing->rows, by_spiffe_id);
	if (listing->n_names > 0)
		qsort(listing->names, listing->n_names, sizeof *listing->names, by_parent_id);
	next->data = listing;
	return CODE_OK;
}

static enum code fetch_entries(struct session *session, const struct feed_copy *last, struct feed_copy *next,
			       struct err *err)
{
	return fetch_listing(session, SOURCE_ENTRIES, fetch_entry_page, last, next, err);
}

static enum code fetch_agents(struct session *session, const struct feed_copy *last, struct feed_copy *next,
			      struct err *err)
{
	return fetch_listing(session, SOURCE_AGENTS, fetch_agent_page, last, next, err);
}

const struct feed_source entries_source = { fetch_entries, INTERVAL_MS, TIMEOUT_MS, REST, PERMIT_ENTRIES_READ };
const struct feed_source agents_source = { fetch_agents, INTERVAL_MS, TIMEOUT_MS, REST, PERMIT_AGENTS_READ };

/* --- lookups --- */

/* All agents have the same trust domain, so their paths have the order of their IDs. */
static int has_path(const void *path, const void *element)
{
	const struct row *row = *(const struct row *const *)element;

	return strcmp(path, strchrnul(row->texts + strlen("spiffe://"), '/'));
}

bool listing_has_agent(const struct listing *agents, const char *path)
{
	return agents != NULL && agents->n > 0 &&
	       bsearch(path, agents->rows, agents->n, sizeof *agents->rows, has_path) != NULL;
}

static int has_parent_id(const void *id, const void *element)
{
	return strcmp(id, row_text(*(const struct row *const *)element, ENTRY_PARENT_ID));
}

const char *listing_agent_name(const struct listing *entries, const char *agent_id)
{
	const struct row **found;

	if (entries == NULL || entries->n_names == 0)
		return NULL;
	found = bsearch(agent_id, entries->names, entries->n_names, sizeof *entries->names, has_parent_id);
	return found != NULL ? (*found)->texts : NULL;
}
