/* SPDX-License-Identifier: Apache-2.0 */
/* Reading agents and join tokens. */
#include "store/agent_name.h"
#include "store/agent_terms.h"
#include "store/reader.h"
#include "store/record.h"
#include "store/role.h"

#include <string.h>
#include <sys/param.h>

enum code view_agent_validity(struct view *view, int64_t ttl_s, struct agent_validity *out, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	Pb__RestoreRecord *restore;

	TRY(view_record(view, RECORD_OF_RESTORE, &pb__restore_record__descriptor, arena, &restore, err));
	*out = (struct agent_validity){ restore->restored_at, ttl_s };
	return CODE_OK;
}

int64_t agent_return_until(const struct agent_record *agent, int64_t max_absence_s)
{
	if (max_absence_s == 0 || agent->can_reattest || agent_is_banned(agent) ||
	    strncmp(agent->agent_version, RETURNING_AGENT, strlen(RETURNING_AGENT)) != 0)
		return 0;
	return MAX(agent->not_after, agent->new_not_after) + max_absence_s;
}

int64_t agent_valid_until(const struct agent_record *agent, const struct agent_validity *validity)
{
	int64_t until_s = MAX(agent->not_after, agent->new_serial[0] != '\0' ? agent->new_not_after : 0);
	int64_t lifetime_s = agent->not_before > 0 ? agent->not_after - agent->not_before : 0;

	if (!agent->brought_back || agent_is_banned(agent))
		return until_s;
	/* The agent may have renewed just before the restore, at a server with a longer agent_ttl. */
	return MAX(until_s, validity->restored_s + MAX(validity->ttl_s, lifetime_s));
}

enum code view_agent(struct view *view, const char *id, struct arena *arena, struct agent_record *out, struct err *err)
{
	OWN_QUERY q = { 0 };
	bool row;

	TRY(query_first(view->db, SQL_AGENT_GET, CELLS(TEXT(id)), &q, &row, err));
	if (!row)
		return err_set(err, CODE_NOT_FOUND, "agent not found");
	agent_read(&q, arena, out);
	return CODE_OK;
}

static enum code selectors_read(struct view *view, uint64_t agent, struct query *q, struct span *list, struct err *err)
{
	bool row;

	TRY(query_first(view->db, SQL_AGENT_SELECTORS_GET, CELLS(INT(agent)), q, &row, err));
	*list = row ? column_blob(q, 1) : (struct span){ 0 };
	return CODE_OK;
}

enum code view_agent_selectors(struct view *view, const char *id, struct arena *arena, Pb__Selector ***out, size_t *n,
			       struct err *err)
{
	OWN_QUERY agent = { 0 }, q = { 0 };
	const Pb__SelectorMatch *message;
	struct span list;
	bool row;

	TRY(query_first(view->db, SQL_AGENT_GET, CELLS(TEXT(id)), &agent, &row, err));
	if (!row)
		return err_set(err, CODE_NOT_FOUND, "agent not found");
	TRY(selectors_read(view, (uint64_t)column_int(&agent, 1), &q, &list, err));
	message = message_unpack(&pb__selector_match__descriptor, list, arena);
	if (message == NULL)
		return err_set(err, CODE_DATA_LOSS, "selectors of '%s' in '%s' are damaged", id, view->db->path);
	*out = message->selectors;
	*n = message->n_selectors;
	return CODE_OK;
}

static bool fits(const struct agent_filter *filter, const struct agent_record *agent)
{
	const char *type = filter->attestation_type;

	if (!roles_see(filter->roles, PERMIT_AGENTS_READ, agent->id))
		return false;
	if (type != NULL && type[0] != '\0' && strcmp(type, agent->attestation_type) != 0)
		return false;
	if (filter->banned >= 0 && (filter->banned != 0) != (agent->serial[0] == '\0'))
		return false;
	if (filter->can_reattest >= 0 && (filter->can_reattest != 0) != agent->can_reattest)
		return false;
	if (filter->expires_before == 0)
		return true;
	return (filter->validity != NULL ? agent_valid_until(agent, filter->validity) : agent->not_after) <
	       filter->expires_before;
}

static enum code fits_selectors(struct view *view, const struct agent_filter *filter, const struct selector_set *set,
				const struct agent_record *agent, bool *out, struct err *err)
{
	OWN_QUERY q = { 0 };
	struct span list;

	*out = true;
	if (filter->selectors == NULL && filter->name == NULL)
		return CODE_OK;
	TRY(selectors_read(view, agent->seq, &q, &list, err));
	*out = filter->selectors == NULL || selectors_match(list, SELECTOR_LIST, set, (int)filter->selectors->match);
	if (*out && filter->name != NULL) {
		OWN_STRUCT(arena) arena = arena_new();
		const Pb__SelectorMatch *all = message_unpack(&pb__selector_match__descriptor, list, arena);

		*out = all != NULL &&
		       strcmp(agent_name_of(agent->id, all->selectors, all->n_selectors), filter->name) == 0;
	}
	return CODE_OK;
}

/* Leaves the search empty if no index applies. */
static enum code choose_terms(struct view *view, const struct agent_filter *filter, const struct selector_set *set,
			      struct arena *arena, struct term_search *out, struct err *err)
{
	if (filter->name != NULL) {
		term_search_add(out, term_of(TERM_AGENT_NAME, filter->name), arena);
		return CODE_OK;
	}
	for (size_t i = 0; i < set->n; i++)
		term_search_add(out, term_of(TERM_AGENT_SELECTOR, selector_text(set->items[i], arena)), arena);
	if (set->n == 0 || filter->selectors->match == PB__SELECTOR_MATCH__MATCH_BEHAVIOR__MATCH_ANY ||
	    filter->selectors->match == PB__SELECTOR_MATCH__MATCH_BEHAVIOR__MATCH_SUBSET)
		return CODE_OK;
	return term_search_keep_rarest(view->db, out, err);
}

/* Moves the query to the next agent after `seq` that has a term of the search, or without terms to the next agent. */
static enum code next_agent(struct query *q, struct term_search *search, int64_t seq, bool *row, struct err *err)
{
	int64_t next;

	if (search->n > 0) {
		TRY(term_search_next(q->db, search, seq, &next, err));
		*row = false;
		if (next == 0)
			return CODE_OK;
		if (next > seq + 1) {
			query_reset(q);
			query_int(q, 1, next - 1);
		}
	}
	return query_step(q, row, err);
}

enum code view_agents(struct view *view, const struct agent_filter *filter, uint64_t after, size_t limit,
		      agent_fn *each, void *ctx, struct err *err)
{
	static const struct agent_filter all = AGENT_FILTER_ALL;
	struct agent_record agent = { .seq = MIN(after, INT64_MAX - 1) };
	OWN_STRUCT(arena) arena = arena_new();
	OWN_QUERY q = { 0 };
	struct term_search search = { 0 };
	struct selector_set set = { 0 };
	bool row, good;
	enum sql sql;
	size_t n = 0;

	if (filter == NULL)
		filter = &all;
	if (filter->selectors != NULL) {
		if (filter->selectors->n_selectors == 0)
			return err_set(err, CODE_INTERNAL, "cannot list by empty selectors set");
		TRY(match_prepare(filter->selectors, "", arena, &set, err));
	}
	TRY(choose_terms(view, filter, &set, arena, &search, err));
	sql = filter->banned > 0 && search.n == 0 ? SQL_AGENT_BANNED : SQL_AGENT_ALL;
	for (size_t n_read = 0; limit == 0 || n < limit; n_read++) {
		if (filter->may_yield && n_read > 0 && n_read % ROWS_BEFORE_YIELD == 0) {
			query_done(&q);
			TRY(view_yield(view, err));
		}
		if (q.statement == NULL) {
			TRY(query_open(view->db, sql, &q, err));
			query_int(&q, 1, (int64_t)agent.seq);
		}
		TRY(next_agent(&q, &search, (int64_t)agent.seq, &row, err));
		if (!row)
			break;
		agent_read(&q, NULL, &agent);
		if (!fits(filter, &agent))
			continue;
		TRY(fits_selectors(view, filter, &set, &agent, &good, err));
		if (!good)
			continue;
		TRY(each(&agent, ctx, err));
		n++;
	}
	return CODE_OK;
}

static enum code count_one(const struct agent_record *agent __attribute__((unused)), void *ctx,
			   struct err *err __attribute__((unused)))
{
	++*(uint64_t *)ctx;
	return CODE_OK;
}

static bool filters_nothing(const struct agent_filter *f)
{
	return f == NULL || ((f->attestation_type == NULL || f->attestation_type[0] == '\0') && f->selectors == NULL &&
			     f->banned < 0 && f->can_reattest < 0 && f->expires_before == 0 && f->name == NULL &&
			     roles_see_all(f->roles));
}

enum code view_agent_count(struct view *view, const struct agent_filter *filter, uint64_t *out, struct err *err)
{
	uint64_t n = 0;

	if (filters_nothing(filter))
		n = (uint64_t)column_int(&view->meta, 2);
	else
		TRY(view_agents(view, filter, 0, 0, count_one, &n, err));
	*out = n;
	return CODE_OK;
}

enum code view_reattestable(struct view *view, int64_t now_s, uint64_t *n, int64_t *end_s, struct err *err)
{
	OWN_QUERY q = { 0 };
	bool row;

	TRY(query_first(view->db, SQL_AGENT_REATTESTABLE, CELLS(INT(now_s)), &q, &row, err));
	*n = (uint64_t)column_int(&q, 0);
	*end_s = column_int(&q, 1);
	return CODE_OK;
}

enum code view_token(struct view *view, const char *token, int64_t *expires_at, struct err *err)
{
	uint8_t hash[32];
	OWN_QUERY q = { 0 };
	bool row;

	store_token_hash(token, hash);
	TRY(query_open(view->db, SQL_TOKEN_GET, &q, err));
	query_blob(&q, 1, hash, sizeof hash);
	TRY(query_step(&q, &row, err));
	if (!row)
		return err_set(err, CODE_NOT_FOUND, "join token does not exist or has already been used");
	*expires_at = column_int(&q, 1);
	return CODE_OK;
}

enum code view_token_count(struct view *view, int64_t now_s, uint64_t *out, struct err *err)
{
	OWN_QUERY q = { 0 };
	bool row;

	TRY(query_first(view->db, SQL_TOKEN_COUNT, CELLS(INT(now_s)), &q, &row, err));
	*out = (uint64_t)column_int(&q, 0);
	return CODE_OK;
}
