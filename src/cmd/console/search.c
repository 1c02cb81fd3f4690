/* SPDX-License-Identifier: Apache-2.0 */
/* Searches the listings, and returns one page of the matches. */
#include "base/clock.h"
#include "base/json_writer.h"
#include "cmd/agent_contacts.h"
#include "cmd/console/join_tokens.h"
#include "cmd/console/listing.h"
#include "cmd/console/queries.h"

#include <stdlib.h>

enum { PAGE_ROWS = 50, WORDS_MAX = 16, STARTING_MS = 2000 };

struct search {
	const char *words[WORDS_MAX];
	size_t n_words;
	const char *filter, *id; /* "": none */
	size_t offset;
};

static void read_search(const char *query, struct arena *arena, struct search *out)
{
	char *text = arena_strdup(arena, query_parameter(query, "q", arena)), *rest = NULL;

	*out = (struct search){ .filter = query_parameter(query, "filter", arena),
				.id = query_parameter(query, "id", arena) };
	out->offset = strtoul(query_parameter(query, "offset", arena), NULL, 10);
	for (char *word = strtok_r(text, " \t", &rest); word != NULL && out->n_words < WORDS_MAX;
	     word = strtok_r(NULL, " \t", &rest))
		out->words[out->n_words++] = word;
}

static bool row_has_word(const struct row *row, const char *word)
{
	const char *text = row->texts;

	for (size_t i = 0; i < row->n_texts; i++, text = row_next_text(text))
		if (strcasestr(text, word) != NULL)
			return true;
	return false;
}

/* Whether the first copy is worth waiting for. */
static bool is_starting(const struct feed_reading *reading)
{
	return reading->copy == NULL && reading->failure.code == CODE_OK && reading->busy_ms < STARTING_MS;
}

static bool is_on_page(const struct search *search, size_t index)
{
	return index >= search->offset && index - search->offset < PAGE_ROWS;
}

/* Returns the text after the array's last one. */
static const char *put_texts(struct buf *out, const char *key, const char *text, size_t n)
{
	json_write(out, J_BEGIN_ARRAY(key));
	for (size_t i = 0; i < n; i++, text = row_next_text(text))
		json_write(out, J_STR(NULL, text));
	json_write(out, J_END_ARRAY);
	return text;
}

/* `rows` is NULL while the listing is not available. */
static void put_page(struct buf *out, const struct feed_reading *reading, const struct search *search, size_t matches,
		     struct buf *rows)
{
	const struct listing *listing = feed_data(reading);

	json_write(out, J_BEGIN_OBJECT(NULL));
	feed_put_state(out, reading);
	if (rows != NULL)
		json_write(out, J_OBJECT("data", J_NUM("total", listing->n), J_NUM("matches", matches),
					 J_NUM("offset", search->offset), J_NUM("page_size", PAGE_ROWS),
					 J_ARRAY("rows", J_FROM(rows))));
	json_write(out, J_END_OBJECT);
}

/* --- entries --- */

static bool is_attested(const void *agents, const char *path)
{
	return listing_has_agent(agents, path);
}

/* The search also uses the result, so that it cannot confirm a guessed token. */
static struct row without_tokens(const struct row *row, const struct listing *agents, struct buf *texts)
{
	const char *text = row->texts;
	struct row visible = *row;

	if (!row->has_join_token)
		return visible;
	texts->len = 0;
	for (size_t i = 0; i < row->n_texts; i++, text = row_next_text(text)) {
		join_tokens_hide(texts, text, is_attested, agents);
		buf_put(texts, '\0');
	}
	visible.texts = (const char *)texts->data;
	return visible;
}

static size_t count_federated(const struct row *row)
{
	return row->n_texts - ROW_FIXED_TEXTS - row->n_selectors - row->n_dns_names;
}

static bool entry_passes(const struct row *row, const char *filter)
{
	return filter[0] == '\0' || (strcmp(filter, "workload") == 0 && !row->is_alias) ||
	       (strcmp(filter, "alias") == 0 && row->is_alias) || (strcmp(filter, "admin") == 0 && row->admin) ||
	       (strcmp(filter, "downstream") == 0 && row->downstream) ||
	       (strcmp(filter, "federated") == 0 && count_federated(row) > 0);
}

static bool entry_matches(const struct row *row, const struct search *search)
{
	if (search->id[0] != '\0')
		return strcmp(row_text(row, ENTRY_ID), search->id) == 0;
	for (size_t i = 0; i < search->n_words; i++)
		if (!row_has_word(row, search->words[i]))
			return false;
	return entry_passes(row, search->filter);
}

static void put_entry(struct buf *out, const struct row *row)
{
	const char *text;

	json_write(out, J_BEGIN_OBJECT(NULL), J_STR("id", row_text(row, ENTRY_ID)),
		   J_STR("spiffe_id", row_text(row, ENTRY_SPIFFE_ID)),
		   J_STR("parent_id", row_text(row, ENTRY_PARENT_ID)), J_STR("hint", row_text(row, ENTRY_HINT)),
		   J_NUM("expires_at", row->expires_at), J_NUM("created_at", row->created_at),
		   J_NUM("revision", row->revision), J_NUM("x509_ttl_s", row->x509_ttl_s),
		   J_NUM("jwt_ttl_s", row->jwt_ttl_s), J_BOOL("admin", row->admin),
		   J_BOOL("downstream", row->downstream), J_BOOL("store_svid", row->store_svid),
		   J_BOOL("alias", row->is_alias));
	text = put_texts(out, "selectors", row_text(row, ROW_FIXED_TEXTS), row->n_selectors);
	text = put_texts(out, "dns_names", text, row->n_dns_names);
	put_texts(out, "federates_with", text, count_federated(row));
	json_write(out, J_END_OBJECT);
}

void query_entries(const struct console *console, const char *query, struct buf *out)
{
	OWN_READING entries = { 0 }, agents = { 0 };
	OWN_STRUCT(arena) arena = arena_new();
	OWN_BUF rows = { 0 }, texts = { 0 };
	const struct listing *listing;
	struct search search;
	size_t matches = 0;

	read_search(query, arena, &search);
	feed_read(console->entries, &entries);
	feed_read(console->agents, &agents);
	/* Without the agents, every token would be hidden for a moment. */
	listing = is_starting(&agents) ? NULL : feed_data(&entries);
	for (size_t i = 0; listing != NULL && i < listing->n; i++) {
		struct row row = without_tokens(listing->rows[i], feed_data(&agents), &texts);

		if (entry_matches(&row, &search) && is_on_page(&search, matches++))
			put_entry(&rows, &row);
	}
	put_page(out, &entries, &search, matches, listing != NULL ? &rows : NULL);
}

/* --- agents --- */

struct agent {
	const struct row *row;
	const char *name;                /* NULL: none */
	const Pb__AgentContact *contact; /* NULL: none */
	const char *state;
};

static const char *agent_state(const struct agent *agent, const Pb__AgentContacts *contacts, int64_t now_s)
{
	if (agent->row->banned)
		return "banned";
	if (agent->row->expires_at <= now_s)
		return "expired";
	if (agent->contact != NULL && agent->contact->connected)
		return "connected";
	/* The agent may be connected to a member that has not answered. */
	return contacts == NULL || contacts->n_silent > 0 ? "unknown" : "disconnected";
}

static bool agent_has_word(const struct agent *agent, const char *word)
{
	const Pb__AgentContact *contact = agent->contact;

	return row_has_word(agent->row, word) || (agent->name != NULL && strcasestr(agent->name, word) != NULL) ||
	       (contact != NULL &&
		(strcasestr(contact->address, word) != NULL || strcasestr(contact->node, word) != NULL));
}

static bool agent_matches(const struct agent *agent, const struct search *search)
{
	if (search->id[0] != '\0')
		return strcmp(row_text(agent->row, AGENT_ID), search->id) == 0;
	for (size_t i = 0; i < search->n_words; i++)
		if (!agent_has_word(agent, search->words[i]))
			return false;
	return search->filter[0] == '\0' || strcmp(search->filter, agent->state) == 0;
}

static int by_name(const void *a, const void *b)
{
	const struct agent *left = a, *right = b;
	int order = strcmp(left->name != NULL ? left->name : left->row->texts,
			   right->name != NULL ? right->name : right->row->texts);

	return order != 0 ? order : strcmp(left->row->texts, right->row->texts);
}

static void put_agent(struct buf *out, const struct agent *agent)
{
	const struct row *row = agent->row;

	json_write(out, J_BEGIN_OBJECT(NULL), J_STR("id", row_text(row, AGENT_ID)), J_OPT("name", agent->name),
		   J_STR("state", agent->state), J_STR("attestor", row_text(row, AGENT_ATTESTOR)),
		   J_STR("serial", row_text(row, AGENT_SERIAL)), J_STR("version", row_text(row, AGENT_VERSION)),
		   J_NUM("expires_at", row->expires_at), J_BOOL("can_reattest", row->can_reattest));
	if (agent->contact != NULL)
		json_write(out, J_STR("node", agent->contact->node), J_STR("address", agent->contact->address),
			   J_NUM("last_call_ms", agent->contact->last_call_ms));
	put_texts(out, "selectors", row_text(row, ROW_FIXED_TEXTS), row->n_selectors);
	json_write(out, J_END_OBJECT);
}

void query_agents(const struct console *console, const char *query, struct buf *out)
{
	OWN_READING agents = { 0 }, entries = { 0 }, contacts = { 0 };
	OWN_STRUCT(arena) arena = arena_new();
	const Pb__AgentContacts *known;
	int64_t now_s = clock_wall_s();
	const struct listing *listing;
	OWN_BUF rows = { 0 };
	struct search search;
	struct agent *found;
	size_t n = 0;

	read_search(query, arena, &search);
	feed_read(console->agents, &agents);
	feed_read(console->entries, &entries);
	feed_read(console->contacts, &contacts);
	/* Without the contacts, every state would be unknown for a moment. */
	listing = is_starting(&contacts) ? NULL : feed_data(&agents);
	known = contacts.failure.code == CODE_OK ? feed_data(&contacts) : NULL;
	found = arena_alloc(arena, (listing != NULL ? listing->n : 0) * sizeof *found);
	for (size_t i = 0; listing != NULL && i < listing->n; i++) {
		const char *id = row_text(listing->rows[i], AGENT_ID);

		found[n] = (struct agent){ listing->rows[i], listing_agent_name(feed_data(&entries), id),
					   agent_contacts_find(known, id) };
		found[n].state = agent_state(&found[n], known, now_s);
		n += agent_matches(&found[n], &search);
	}
	qsort(found, n, sizeof *found, by_name);
	for (size_t i = search.offset; i < n && is_on_page(&search, i); i++)
		put_agent(&rows, &found[i]);
	put_page(out, &agents, &search, n, listing != NULL ? &rows : NULL);
}
