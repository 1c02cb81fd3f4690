/* SPDX-License-Identifier: Apache-2.0 */
#include "api/checks/checker.h"

#include "api/agents/svc_contacts.h"
#include "base/id.h"
#include "base/owner.h"
#include "base/string_list.h"
#include "base/task.h"
#include "cli/guess.h"
#include "server/server.h"
#include "store/agent_name.h"
#include "store/entry_set.h"

#include <search.h>
#include <stdlib.h>
#include <string.h>

enum {
	AGENTS_MAX = 200,
	CONTACT_CALLS_MAX = 20, /* for single agents, before all contacts are fetched */
	ALIASES_MAX = 2000,     /* candidates for a suggestion, of each kind */
	NEIGHBORS_MAX = 200,    /* most entries in the folder of a mistyped parent may be no aliases */
	GUESSES_MAX = 1000000,  /* comparisons for all suggestions together */
	SELECTORS_TEXT_MAX = 2000,
};

/* --- the cache --- */

struct slot {
	const char *key;
	void *value;
};

static int by_key(const void *a, const void *b)
{
	return strcmp(((const struct slot *)a)->key, ((const struct slot *)b)->key);
}

void **checker_slot(struct checker *checker, const char *format, ...)
{
	OWN_BUF key = { 0 };
	struct slot wanted = { 0 }, **found;
	va_list args;

	va_start(args, format);
	buf_vprintf(&key, format, args);
	va_end(args);
	wanted.key = buf_text(&key);
	found = tfind(&wanted, &checker->cache, by_key);
	if (found == NULL) {
		wanted.key = arena_strdup(checker->arena, wanted.key);
		found = tsearch(arena_memdup(checker->arena, &wanted, sizeof wanted), &checker->cache, by_key);
	}
	if (found == NULL)
		out_of_memory(0);
	return &(*found)->value;
}

struct checker checker_new(struct call *call, struct arena *arena)
{
	return (struct checker){ call, arena, call->caller->roles, call->server->td };
}

static void leave_to_arena(void *)
{
}

void checker_done(struct checker *checker)
{
	tdestroy(TAKE(checker->cache), leave_to_arena);
}

void checker_reset(struct checker *checker, struct arena *arena)
{
	checker_done(checker);
	checker->arena = arena;
	checker->steps = NULL;
}

enum code pause_if_due(struct call *call)
{
	task_yield_slice();
	return task_cancelled() ? err_set(call->err, CODE_CANCELLED, "context canceled") : CODE_OK;
}

/* --- entries --- */

struct entry_reader {
	struct arena *arena;
	struct stored_entries *out;
};

static enum code add_entry(const struct entry_row *row, void *ctx, struct err *err)
{
	const struct entry_reader *reader = ctx;
	Pb__Entry *entry;

	TRY(pb_parse(&pb__entry__descriptor, row->blob, reader->arena, (void **)&entry, err));
	selectors_sort(entry->selectors, entry->n_selectors);
	ARENA_PUSH(reader->arena, reader->out->items, reader->out->n, ((struct stored_entry){ entry, row->seq }));
	return CODE_OK;
}

enum code checker_entries(struct checker *checker, struct entry_filter filter, uint64_t after, size_t max,
			  struct arena *arena, struct stored_entries *out)
{
	struct call *call = checker->call;
	OWN_STRUCT(view) view = NULL;

	*out = (struct stored_entries){ 0 };
	filter.roles = checker->roles;
	filter.may_yield = true;
	TRY(pause_if_due(call));
	TRY(call_view(call, &view));
	return view_entries(view, &filter, after, max, add_entry, &(struct entry_reader){ arena, out }, call->err);
}

enum code checker_is_parent(struct checker *checker, const Pb__Entry *entry, bool *out)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *id = spiffe_id_text(entry->spiffe_id, arena);
	struct stored_entries children;

	TRY(checker_entries(checker, (struct entry_filter){ .parent_id = id }, 0, 1, arena, &children));
	*out = children.n > 0 || strings_sorted_have(checker->planned_parents.items, checker->planned_parents.n, id);
	return CODE_OK;
}

/* --- agents --- */

struct agent_reader {
	struct checker *checker;
	struct agent_validity validity;
	struct agent_group working, absent;
};

static struct known_agent agent_of(const struct agent_reader *reader, const struct agent_record *record)
{
	struct arena *arena = reader->checker->arena;

	return (struct known_agent){ arena_strdup(arena, record->id), arena_strdup(arena, record->attestation_type),
				     agent_is_banned(record), agent_valid_until(record, &reader->validity) };
}

static enum code begin_agents(struct agent_reader *reader, struct view **view)
{
	struct call *call = reader->checker->call;

	TRY(call_view(call, view));
	return view_agent_validity(*view, call->server->config->agent_ttl_s, &reader->validity, call->err);
}

enum code checker_agent(struct checker *checker, const char *id, const struct known_agent **out)
{
	struct agent_reader reader = { checker };
	OWN_STRUCT(arena) scratch = arena_new();
	struct err *err = checker->call->err;
	OWN_STRUCT(view) view = NULL;
	struct agent_record record;
	struct known_agent agent;
	enum code rc;

	*out = NULL;
	if (!roles_see(checker->roles, PERMIT_AGENTS_READ, id))
		return CODE_OK;
	TRY(begin_agents(&reader, &view));
	rc = view_agent(view, id, scratch, &record, err);
	if (rc != CODE_OK)
		return rc == CODE_NOT_FOUND ? CODE_OK : rc;
	agent = agent_of(&reader, &record);
	TRY(view_agent_selectors(view, id, checker->arena, &agent.selectors.items, &agent.selectors.n, err));
	selectors_sort(agent.selectors.items, agent.selectors.n);
	*out = arena_memdup(checker->arena, &agent, sizeof agent);
	return CODE_OK;
}

/* OUT_OF_RANGE stops the listing. */
static enum code add_agent(const struct agent_record *record, void *ctx, struct err *)
{
	struct agent_reader *reader = ctx;
	bool works = !agent_is_banned(record) &&
		     agent_valid_until(record, &reader->validity) > call_now_s(reader->checker->call);
	struct agent_group *group = works ? &reader->working : &reader->absent;

	if (works && group->n == AGENTS_MAX)
		return CODE_OUT_OF_RANGE;
	if (works || group->n == 0)
		ARENA_PUSH(reader->checker->arena, group->items, group->n, agent_of(reader, record));
	return CODE_OK;
}

enum code checker_matching_agents(struct checker *checker, const Pb__Entry *node_entry, struct agent_group *out)
{
	struct agent_reader reader = { checker };
	Pb__SelectorMatch match;
	struct agent_filter filter = agents_of_node_entry(node_entry, &match);
	OWN_STRUCT(view) view = NULL;
	enum code rc = CODE_OK;

	filter.roles = checker->roles;
	filter.may_yield = true;
	TRY(begin_agents(&reader, &view));
	if (caller_may(checker->roles, PERMIT_AGENTS_READ) && node_entry->n_selectors > 0)
		rc = view_agents(view, &filter, 0, 0, add_agent, &reader, checker->call->err);
	reader.working.has_more = rc == CODE_OUT_OF_RANGE;
	*out = reader.working.n > 0 ? reader.working : reader.absent;
	return rc == CODE_OUT_OF_RANGE ? CODE_OK : rc;
}

enum code checker_contacts(struct checker *checker, const char *agent_id, const Pb__AgentContacts **out)
{
	Pb__AgentContactsRequest request = PB__AGENT_CONTACTS_REQUEST__INIT;
	void **known = checker->all_contacts == NULL ? checker_slot(checker, "contacts %s", agent_id) : NULL;
	Pb__AgentContacts *found;

	*out = known != NULL ? *known : checker->all_contacts;
	if (known == NULL || *known != NULL)
		return CODE_OK;
	request.id = checker->n_contact_calls++ < CONTACT_CALLS_MAX ? agent_id : "";
	request.skip = checker->silent.items;
	request.n_skip = checker->silent.n;
	TRY(contacts_read(checker->call, &request, &found));
	checker->silent = (struct strings){ found->silent, found->n_silent };
	if (request.id[0] == '\0')
		checker->all_contacts = found;
	*out = *known = found;
	return CODE_OK;
}

/* --- suggestions --- */

struct alias_reader {
	struct checker *checker;
	struct strings paths;
};

static void add_path(struct alias_reader *reader, const char *path)
{
	struct arena *arena = reader->checker->arena;

	ARENA_PUSH(arena, reader->paths.items, reader->paths.n, arena_strdup(arena, path));
}

static enum code add_alias(const struct entry_row *row, void *ctx, struct err *)
{
	static const char alias_selector[] = "\n\tspiffe_id"; /* the encoded type */
	const char *parent = id_path_of(row->parent_id);
	struct alias_reader *reader = ctx;
	bool is_alias = strcmp(parent, "/spire/server") == 0 ||
			(strncmp(parent, JOIN_TOKEN_PATH, strlen(JOIN_TOKEN_PATH)) == 0 &&
			 memmem(row->blob.data, row->blob.len, alias_selector, strlen(alias_selector)) != NULL);

	if (is_alias && roles_see(reader->checker->roles, PERMIT_ENTRIES_READ, row->spiffe_id))
		add_path(reader, id_path_of(row->spiffe_id));
	return CODE_OK;
}

/* The aliases in a folder, or with "" the node entries and the planned aliases. After a failure, some are missing. */
static const struct strings *aliases_in(struct checker *checker, const char *folder)
{
	const struct entry_filter nodes = { .parent_id = id_of_server(checker->td, checker->arena) };
	void **known = checker_slot(checker, "aliases %s", folder);
	struct alias_reader reader = { checker };
	OWN_STRUCT(view) view = NULL;

	if (*known != NULL)
		return *known;
	task_yield_slice();
	if (call_view(checker->call, &view) != CODE_OK)
		folder = NULL;
	else if (folder[0] == '\0')
		view_entries(view, &nodes, 0, ALIASES_MAX, add_alias, &reader, NULL);
	else
		view_entries_below(view, id_join(checker->td, folder, checker->arena),
				   strcmp(folder, AGENT_NAME_PREFIX) == 0 ? ALIASES_MAX : NEIGHBORS_MAX, add_alias,
				   &reader, NULL);
	for (size_t i = 0; folder != NULL && folder[0] == '\0' && i < checker->plan.n; i++)
		if (entry_is_for_nodes(checker->plan.entries[i]) || entry_is_token_alias(checker->plan.entries[i]))
			add_path(&reader, checker->plan.entries[i]->spiffe_id->path);
	return *known = arena_memdup(checker->arena, &reader.paths, sizeof reader.paths);
}

/* Compares the last segments, because all names of agents begin alike. */
const char *checker_similar_parent(struct checker *checker, const char *path)
{
	const char *name = basename(path), *best = NULL;
	const char *folders[] = { "", AGENT_NAME_PREFIX, arena_strndup(checker->arena, path, (size_t)(name - path)) };
	size_t best_distance = SIZE_MAX;

	for (size_t k = 0; k < sizeof folders / sizeof *folders && checker->n_guesses < GUESSES_MAX; k++) {
		const struct strings *paths = aliases_in(checker, folders[k]);

		checker->n_guesses += paths->n + NEIGHBORS_MAX;
		for (size_t i = 0; i < paths->n; i++) {
			struct guess guess = { name };

			guess_offer(&guess, basename(paths->items[i]));
			if (guess.best[0] == '\0' || guess.distance > best_distance ||
			    strcmp(paths->items[i], path) == 0)
				continue;
			if (guess.distance < best_distance)
				best = paths->items[i];
			else if (best != NULL && strcmp(best, paths->items[i]) != 0)
				best = NULL;
			best_distance = guess.distance;
		}
	}
	return checker->n_guesses < GUESSES_MAX ? best : NULL;
}

/* --- selectors --- */

static int by_selector(const void *a, const void *b)
{
	return selector_compare(*(Pb__Selector *const *)a, *(Pb__Selector *const *)b);
}

bool selectors_have(struct selector_set set, const Pb__Selector *wanted)
{
	return set.n > 0 && bsearch(&wanted, set.items, set.n, sizeof *set.items, by_selector) != NULL;
}

bool selectors_have_all(struct selector_set set, struct selector_set wanted)
{
	for (size_t i = 0; i < wanted.n; i++)
		if (!selectors_have(set, wanted.items[i]))
			return false;
	return true;
}

const char *selectors_text(struct selector_set set, struct arena *arena)
{
	OWN_BUF text = { 0 };
	size_t n = 0;

	for (; n < set.n && text.len < SELECTORS_TEXT_MAX; n++)
		buf_printf(&text, "%s%s:%s", n > 0 ? ", " : "", set.items[n]->type, set.items[n]->value);
	if (n < set.n)
		buf_printf(&text, " and %zu more", set.n - n);
	return arena_strdup(arena, buf_text(&text));
}
