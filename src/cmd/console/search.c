/* SPDX-License-Identifier: Apache-2.0 */
/* Searches the listings, and returns one page of the matches. */
#include "base/clock.h"
#include "base/json_writer.h"
#include "cmd/agent_contacts.h"
#include "cmd/console/entry_checks.h"
#include "cmd/console/join_tokens.h"
#include "cmd/console/queries.h"

#include <stdlib.h>

enum { PAGE_ROWS = 50, FOLDERS_SHOWN = 24, WORDS_MAX = 16, STARTING_MS = 2000, PREFETCH_ROWS = 8 };

struct search {
	const char *words[WORDS_MAX];
	size_t n_words;
	const char *filter, *id, *path; /* "": none */
	size_t offset, folder_offset;
};

static void read_search(const char *query, struct arena *arena, struct search *out)
{
	char *text = arena_strdup(arena, query_parameter(query, "q", arena)), *rest = NULL;

	*out = (struct search){ .filter = query_parameter(query, "filter", arena),
				.id = query_parameter(query, "id", arena),
				.path = query_parameter(query, "path", arena) };
	out->offset = strtoul(query_parameter(query, "offset", arena), NULL, 10);
	out->folder_offset = strtoul(query_parameter(query, "folder_offset", arena), NULL, 10);
	for (char *word = strtok_r(text, " \t", &rest); word != NULL && out->n_words < WORDS_MAX;
	     word = strtok_r(NULL, " \t", &rest))
		out->words[out->n_words++] = word;
}

static bool row_has_word(const struct row *row, const char *word)
{
	const char *text = row->texts;

	for (size_t i = 0; i < row->n_texts; i++, text = row_next_text(text))
		if (text[0] != '\0' && strcasestr(text, word) != NULL)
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

/* `listing` is NULL while it is not available. `summary` has further members of the page. */
static void put_page(struct buf *out, const struct feed_reading *reading, const struct listing *listing,
		     const struct search *search, size_t matches, struct buf *rows, struct buf *summary)
{
	json_write(out, J_BEGIN_OBJECT(NULL));
	feed_put_state(out, reading);
	if (listing != NULL)
		json_write(out, J_OBJECT("data", J_NUM("total", listing->n), J_NUM("matches", matches),
					 J_NUM("offset", search->offset), J_NUM("page_size", PAGE_ROWS),
					 J_ARRAY("rows", J_FROM(rows)), J_FROM(summary)));
	json_write(out, J_END_OBJECT);
}

/* Both rows may be NULL. */
static const char *name_of_agent(const struct row *agent, const struct row *alias)
{
	const char *own = agent != NULL ? row_text(agent, AGENT_OWN_NAME) : "";

	return own[0] == '\0' && alias != NULL ? row_text(alias, ENTRY_AGENT_NAME) : own;
}

/* --- entries --- */

static bool is_attested(const void *agents, const char *path)
{
	return listing_find_agent(agents, path) != NULL;
}

void console_hide_tokens(const struct console *console, struct buf *text)
{
	OWN_READING agents = { 0 };
	OWN_BUF original = *text;

	*text = (struct buf){ 0 };
	if (strstr(buf_text(&original), JOIN_TOKEN_PATH) != NULL) /* otherwise the agents need no listing */
		feed_read(console->agents, &agents);
	join_tokens_hide(text, buf_text(&original), is_attested, feed_data(&agents));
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
	visible.texts = buf_text(texts);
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

static bool is_mistake(const struct entry_problem *problem)
{
	return problem != NULL && !problem_is(problem, "unknown");
}

static bool entry_matches(const struct row *row, const struct entry_problem *problem, const struct search *search)
{
	if (search->id[0] != '\0')
		return strcmp(row_text(row, ENTRY_ID), search->id) == 0;
	if (search->path[0] != '\0' && strncmp(id_path_of(row->texts), search->path, strlen(search->path)) != 0)
		return false;
	for (size_t i = 0; i < search->n_words; i++)
		if (!row_has_word(row, search->words[i]))
			return false;
	if (strcmp(search->filter, "unchecked") == 0)
		return problem != NULL && !is_mistake(problem);
	return strcmp(search->filter, "problem") == 0 ? is_mistake(problem) : entry_passes(row, search->filter);
}

static void put_problem(struct buf *out, const struct entry_problem *problem)
{
	if (problem != NULL)
		json_write(out, J_OBJECT("problem", J_STR("link", problem->link), J_STR("label", problem->label),
					 J_STR("finding", problem->finding), J_STR("remedy", problem->remedy)));
}

static void put_entry_fields(struct buf *out, const struct row *row)
{
	const char *text;

	json_write(out, J_STR("id", row_text(row, ENTRY_ID)), J_STR("spiffe_id", row_text(row, ENTRY_SPIFFE_ID)),
		   J_STR("parent_id", row_text(row, ENTRY_PARENT_ID)), J_STR("hint", row_text(row, ENTRY_HINT)),
		   J_NUM("expires_at", row->expires_at), J_NUM("created_at", row->created_at),
		   J_NUM("revision", row->revision), J_NUM("x509_ttl_s", row->x509_ttl_s),
		   J_NUM("jwt_ttl_s", row->jwt_ttl_s), J_BOOL("admin", row->admin),
		   J_BOOL("downstream", row->downstream), J_BOOL("store_svid", row->store_svid),
		   J_BOOL("alias", row->is_alias));
	text = put_texts(out, "selectors", row_text(row, ROW_FIXED_TEXTS), row->n_selectors);
	text = put_texts(out, "dns_names", text, row->n_dns_names);
	put_texts(out, "federates_with", text, count_federated(row));
}

static void put_checks(struct buf *out, const struct entry_checks *checks)
{
	json_write(out, J_BEGIN_ARRAY("causes"));
	for (size_t i = 0; checks != NULL && i < CAUSES_SHOWN && checks->causes[i] != NULL; i++) {
		const struct entry_problem *cause = checks->causes[i];

		json_write(out, J_BEGIN_OBJECT(NULL), J_STR("id", row_text(cause->first, ENTRY_ID)),
			   J_STR("spiffe_id", cause->first->texts), J_NUM("count", cause->count));
		put_problem(out, cause);
		json_write(out, J_END_OBJECT);
	}
	json_write(out, J_END_ARRAY, J_BOOL("checked", checks != NULL));
	if (checks != NULL)
		json_write(out, J_NUM("broken", checks->n_broken), J_NUM("doubtful", checks->n_doubtful),
			   J_NUM("unchecked", checks->n_unchecked));
}

/* The matches in each path directly below the chosen one. The rows of such a path are adjacent. */
struct folders {
	const char *path; /* of the current folder, with `len` bytes */
	size_t len, entries, problems, n;
	size_t offset; /* of the first folder to write */
	struct buf *out;
};

static void end_folder(struct folders *folders)
{
	if (folders->entries > 0 && folders->n++ >= folders->offset && folders->n - folders->offset <= FOLDERS_SHOWN)
		json_write_object(folders->out, J_STRN("path", folders->path, folders->len),
				  J_NUM("entries", folders->entries), J_NUM("problems", folders->problems));
	folders->entries = folders->problems = 0;
}

static void count_in_folder(struct folders *folders, const char *chosen, const char *path, bool has_problem)
{
	if (folders->entries == 0 || strncmp(path, folders->path, folders->len) != 0) {
		const char *slash = strchr(path + strnlen(path, strlen(chosen) ?: 1), '/');

		if (slash == NULL)
			return;
		end_folder(folders);
		folders->path = path;
		folders->len = (size_t)(slash + 1 - path);
	}
	folders->entries++;
	folders->problems += has_problem;
}

/* Prefers the checked listing, which is slightly older, so that the states do not disappear after each change. */
static const struct entry_checks *usable_checks(const struct feed_reading *checked, const struct feed_reading *entries)
{
	bool usable = checked->copy != NULL && entries->copy != NULL && checked->failure.code == CODE_OK &&
		      checked->copy->base->access_version == entries->copy->access_version;

	return usable ? feed_data(checked) : NULL;
}

void query_entries(const struct console *console, const char *query, struct buf *out)
{
	OWN_READING entries = { 0 }, agents = { 0 }, checked = { 0 };
	OWN_BUF rows = { 0 }, texts = { 0 }, summary = { 0 };
	struct folders folders = { .out = &summary };
	OWN_STRUCT(arena) arena = arena_new();
	size_t matches = 0, token_aliases = 0, matching_aliases = 0;
	const struct entry_checks *checks;
	const struct listing *listing;
	struct search search;
	bool lists_aliases;

	read_search(query, arena, &search);
	folders.offset = search.folder_offset;
	lists_aliases = search.n_words > 0 || search.id[0] != '\0' || search.filter[0] != '\0';
	feed_read(console->entries, &entries);
	feed_read(console->agents, &agents);
	feed_read(console->entry_checks, &checked);
	checks = usable_checks(&checked, &entries);
	/* Without the agents, every token would be hidden for a moment. */
	listing = is_starting(&agents) ? NULL : checks != NULL ? checks->entries : feed_data(&entries);
	json_write(&summary, J_BEGIN_ARRAY("folders"));
	for (size_t i = 0; listing != NULL && i < listing->n; i++) {
		const struct entry_problem *problem = checks != NULL ? checks->problems[i] : NULL;
		struct row row = without_tokens(listing->rows[i], feed_data(&agents), &texts);
		bool omitted = row.is_token_alias && !lists_aliases;
		const char *parent;

		/* Sorted rows are scattered in memory, and each row's texts follow it. */
		for (size_t line = 0; line < 4 && i + PREFETCH_ROWS < listing->n; line++)
			__builtin_prefetch((const char *)listing->rows[i + PREFETCH_ROWS] + 64 * line);
		token_aliases += row.is_token_alias;
		if (omitted || !entry_matches(&row, problem, &search))
			continue;
		matching_aliases += row.is_token_alias;
		count_in_folder(&folders, search.path, id_path_of(listing->rows[i]->texts), is_mistake(problem));
		if (!is_on_page(&search, matches++))
			continue;
		parent = row_text(&row, ENTRY_PARENT_ID);
		json_write(
			&rows, J_BEGIN_OBJECT(NULL), J_BOOL("checked", checks != NULL && !row.is_token_alias),
			J_OPT("set", set_of_id(row_text(&row, ENTRY_ID), arena)),
			J_OPT("parent_name", name_of_agent(listing_find_agent(feed_data(&agents), id_path_of(parent)),
							   listing_agent_alias(listing, parent))));
		put_entry_fields(&rows, &row);
		put_problem(&rows, problem);
		json_write(&rows, J_END_OBJECT);
	}
	end_folder(&folders);
	json_write(&summary, J_END_ARRAY, J_NUM("folder_count", folders.n), J_NUM("folder_offset", folders.offset),
		   J_NUM("folder_page_size", FOLDERS_SHOWN), J_NUM("token_aliases", token_aliases),
		   J_NUM("matching_token_aliases", matching_aliases));
	put_checks(&summary, checks);
	put_page(out, &entries, listing, &search, matches, &rows, &summary);
	console_hide_tokens(console, out);
}

/* --- agents --- */

struct agent {
	const struct row *row;
	const char *name, *alias;        /* "": none */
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

static const char *agent_version(const struct agent *agent)
{
	const Pb__AgentFacts *facts = agent->contact != NULL ? agent->contact->facts : NULL;

	return facts != NULL ? facts->version : row_text(agent->row, AGENT_VERSION);
}

static bool agent_has_word(const struct agent *agent, const char *word)
{
	const Pb__AgentContact *contact = agent->contact;

	return row_has_word(agent->row, word) || strcasestr(agent->alias, word) != NULL ||
	       strcasestr(agent_version(agent), word) != NULL ||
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
	if (strcmp(search->filter, "offline") == 0)
		return strcmp(agent->state, "disconnected") == 0 || strcmp(agent->state, "expired") == 0;
	return search->filter[0] == '\0' || strcmp(search->filter, agent->state) == 0;
}

static int by_name(const void *a, const void *b)
{
	const struct agent *left = a, *right = b;
	int order = strcmp(left->name[0] != '\0' ? left->name : left->row->texts,
			   right->name[0] != '\0' ? right->name : right->row->texts);

	return order != 0 ? order : strcmp(left->row->texts, right->row->texts);
}

static void put_agent(struct buf *out, const struct agent *agent)
{
	const struct row *row = agent->row;
	const Pb__AgentFacts *facts = agent->contact != NULL ? agent->contact->facts : NULL;

	json_write(out, J_BEGIN_OBJECT(NULL), J_STR("id", row_text(row, AGENT_ID)), J_OPT("name", agent->name),
		   J_STR("state", agent->state), J_STR("attestor", row_text(row, AGENT_ATTESTOR)),
		   J_STR("serial", row_text(row, AGENT_SERIAL)), J_STR("version", agent_version(agent)),
		   J_OPT("alias", agent->alias), J_NUM("expires_at", row->expires_at),
		   J_BOOL("can_reattest", row->can_reattest));
	if (agent->contact != NULL)
		json_write(out, J_STR("node", agent->contact->node), J_STR("address", agent->contact->address),
			   J_NUM("last_call_ms", agent->contact->last_call_ms));
	if (facts != NULL)
		json_write(out, J_NUM("refused", facts->refused),
			   J_STRINGS("attestors", facts->attestors, facts->n_attestors));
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
	OWN_BUF rows = { 0 }, summary = { 0 };
	struct search search;
	struct agent *found;
	size_t n = 0, unknown = 0, banned = 0;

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
		const struct row *alias = listing_agent_alias(feed_data(&entries), id);

		found[n] = (struct agent){ listing->rows[i], name_of_agent(listing->rows[i], alias),
					   alias != NULL ? alias->texts : "", agent_contacts_find(known, id) };
		found[n].state = agent_state(&found[n], known, now_s);
		unknown += strcmp(found[n].state, "unknown") == 0;
		banned += found[n].row->banned;
		n += agent_matches(&found[n], &search);
	}
	qsort(found, n, sizeof *found, by_name);
	for (size_t i = search.offset; i < n && is_on_page(&search, i); i++)
		put_agent(&rows, &found[i]);
	json_write(&summary, J_NUM("unknown", unknown), J_NUM("banned", banned));
	put_page(out, &agents, listing, &search, n, &rows, &summary);
}
