/* SPDX-License-Identifier: Apache-2.0 */
/* Cluster.Holders: merges the members' rows, and turns their keys back into entries. */
#include "api/agents/holder_query.h"
#include "api/handlers/svc.h"
#include "authority/inventory.h"
#include "base/string_list.h"
#include "base/task.h"
#include "ca/serial.h"
#include "proto/holding_key.h"
#include "proto/pb.h"
#include "server/holder_table.h"
#include "server/server.h"
#include "store/agent_name.h"
#include "store/role.h"

#include <stdlib.h>
#include <sys/param.h>

enum { EXPECTED_MAX = 1000, ABSENT_MAX = 20 };

struct query {
	struct call *call;
	const Pb__HoldersRequest *in;
	Pb__MemberHoldersRequest question;
	struct keyed_entries entries; /* that the request names, sorted */
	struct revoked_svids revoked;
	Pb__Holders *out;
};

/* --- the question --- */

/* Entries lose their parent only with the last entry that has its ID. */
static enum code add_dependents(struct query *q, struct view *view)
{
	struct keyed_entries *all = &q->entries;

	for (size_t i = 0; i < all->n && all->n < HOLDER_ENTRIES_MAX; i++) {
		const struct entry_filter children = { .parent_id = all->items[i].spiffe_id,
						       .roles = q->call->caller->roles };
		size_t before = all->n, removed = 0;
		uint64_t stored;

		TRY(view_entries(view, &children, 0, HOLDER_ENTRIES_MAX - all->n, keyed_entries_add, all,
				 q->call->err));
		if (all->n == before)
			continue;
		for (size_t k = 0; k <= i; k++)
			removed += strcmp(all->items[k].spiffe_id, children.parent_id) == 0;
		TRY(view_entry_count(view, &(struct entry_filter){ .spiffe_id = children.parent_id }, &stored,
				     q->call->err));
		if (removed != stored)
			all->n = before;
	}
	return CODE_OK;
}

static enum code add_expected_agents(struct query *q, struct view *view)
{
	struct strings parents = { 0 }, found;
	struct call *call = q->call;

	if (q->in->agent_id[0] != '\0') {
		if (roles_see(call->caller->roles, PERMIT_AGENTS_READ, q->in->agent_id))
			ARENA_PUSH(call->arena, q->question.agents, q->question.n_agents, q->in->agent_id);
		return CODE_OK;
	}
	for (size_t i = 0; i < q->entries.n; i++)
		ARENA_PUSH(call->arena, parents.items, parents.n, q->entries.items[i].parent_id);
	if (parents.n > 0)
		parents.n = strings_sort_unique(parents.items, parents.n);
	for (size_t i = 0; i < parents.n && MAX(q->question.n_agents, i) < EXPECTED_MAX; i++) {
		TRY(view_yield(view, call->err));
		TRY(view_agents_of_parent(view, parents.items[i], call_now_s(call), call->server->config->agent_ttl_s,
					  EXPECTED_MAX, call->arena, &found, call->err));
		for (size_t k = 0; k < found.n; k++)
			ARENA_PUSH(call->arena, q->question.agents, q->question.n_agents, found.items[k]);
	}
	q->question.n_agents = strings_sort_unique(q->question.agents, q->question.n_agents);
	return CODE_OK;
}

static void ask_for_key(struct query *q, uint64_t key, uint64_t mask)
{
	q->question.keys = arena_memdup(q->call->arena, &(uint64_t){ key & mask }, sizeof key);
	q->question.n_keys = 1;
	q->question.key_mask = mask;
}

static enum code prepare(struct query *q)
{
	const Pb__HoldersRequest *in = q->in;
	struct call *call = q->call;
	OWN_STRUCT(view) view = NULL;

	TRY(call_view(call, &view));
	TRY(inventory_read_revoked(call->server, view, call->arena, &q->revoked, call->err));
	TRY(keyed_entries_read(call, view, in->entry_ids, in->n_entry_ids, &q->entries));
	for (size_t i = 0; i < q->entries.n && in->page == 0; i++)
		ARENA_PUSH(call->arena, q->out->paths, q->out->n_paths,
			   path_in_trust_domain(q->entries.items[i].spiffe_id, call->server->td) ?: "");
	if (in->with_dependents)
		TRY(add_dependents(q, view));
	if (in->n_entry_ids == 0 && in->spiffe_id[0] != '\0')
		TRY(view_entries(view, &(struct entry_filter){ .spiffe_id = in->spiffe_id }, 0, HOLDER_ENTRIES_MAX,
				 keyed_entries_add, &q->entries, call->err));
	keyed_entries_request(&q->entries, &q->question);
	if (in->n_entry_ids == 0 && in->spiffe_id[0] != '\0')
		ask_for_key(q, holding_key(in->spiffe_id, ""), HOLDING_ID_BITS);
	else if (in->n_entry_ids > 0 && q->entries.n == 0)
		ask_for_key(q, 0, UINT64_MAX);
	q->question.id = in->agent_id;
	q->question.from_bucket = in->page;
	return in->page == 0 ? add_expected_agents(q, view) : CODE_OK;
}

/* The state of an SVID also depends on its successors, so the serial number only finds the entries to ask for. Any
 * agent can claim a serial number, so there may be several. */
static enum code narrow_to_serial(struct query *q)
{
	struct keyed_entries claimed = { q->call->arena };
	struct holder_answers answers;
	const char *only_id = NULL;

	q->question.serial = q->in->serial;
	TRY(holders_ask(q->call, &q->question, &answers));
	for (size_t i = 0; i < answers.n; i++)
		for (size_t k = 0; k < answers.items[i]->n_holders; k++) {
			const Pb__MemberHolder *holder = answers.items[i]->holders[k];

			only_id = only_id == NULL || strcmp(only_id, holder->id) == 0 ? holder->id : "";
			for (size_t row = 0; row < holder->n_holdings; row++)
				ARENA_PUSH(claimed.arena, claimed.items, claimed.n,
					   (struct keyed_entry){ holder->holdings[row]->key });
		}
	if (only_id != NULL) {
		q->question.id = only_id;
		q->question.serial.len = 0;
		keyed_entries_request(&claimed, &q->question);
	}
	return CODE_OK;
}

/* --- the answer --- */

static const struct keyed_entry *find_entry(const struct keyed_entries *all, uint64_t key)
{
	return all->n > 0 ? bsearch(&key, all->items, all->n, sizeof *all->items, holding_key_compare) : NULL;
}

/* The fields that all rows of a holder share, and the holder's entries once they are needed. */
struct subject {
	Pb__Holder common;
	struct keyed_entries entries;
	bool has_entries;
};

static void describe_holder(struct query *q, struct view *view, const char *id, Pb__Holder *out)
{
	char *rest = arena_strdup(q->call->arena, id);

	out->via = holder_is_agent(id) ? "agent" : strsep(&rest, " ");
	out->spiffe_id = holder_is_agent(id) ? q->in->spiffe_id : strsep(&rest, " ") ?: "";
	out->id = rest ?: "";
	out->name = (holder_is_agent(id) ? view_agent_name(view, id, q->call->arena) : NULL) ?: out->id;
}

/* *out is NULL unless the holder may have such an entry now. */
static enum code resolve(struct query *q, struct view *view, struct subject *s, uint64_t key,
			 const struct keyed_entry **out)
{
	const struct entry_filter same_id = { .spiffe_id = s->common.spiffe_id };
	bool is_agent = strcmp(s->common.via, "agent") == 0;
	struct call *call = q->call;

	*out = find_entry(&q->entries, key);
	if (*out != NULL &&
	    (!is_agent || view_authorized_entry(view, s->common.id, (*out)->id, call_now_s(call), s->entries.arena,
						&(Pb__Entry *){ 0 }, NULL) == CODE_OK))
		return CODE_OK;
	if (!s->has_entries) {
		TRY(is_agent ? view_authorized_blobs(view, s->common.id, call_now_s(call), keyed_entries_add_blob,
						     &s->entries, call->err)
			     : view_entries(view, &same_id, 0, HOLDER_ENTRIES_MAX, keyed_entries_add, &s->entries,
					    call->err));
		keyed_entries_request(&s->entries, &(Pb__MemberHoldersRequest){ 0 });
	}
	s->has_entries = true;
	*out = find_entry(&s->entries, key);
	return CODE_OK;
}

/* After a lifetime has been shortened, the newest X509-SVID is not the last to expire. */
static bool is_newer(const Pb__Holding *a, const Pb__Holding *b)
{
	if (a->serial.len != b->serial.len)
		return a->serial.len > b->serial.len;
	return a->signed_at != 0 && b->signed_at != 0 ? a->signed_at > b->signed_at : a->expires_at > b->expires_at;
}

/* Of the rows of one entry at one holder, returns a copy of the newest SVID's, with the use that all rows show. */
static Pb__Holding current_of(const struct holder_row *rows, size_t n)
{
	Pb__Holding current = *rows[0].holding;

	for (size_t i = 1; i < n; i++)
		if (compare_serials(rows[i].holding->serial, rows[i - 1].holding->serial) != 0 &&
		    is_newer(rows[i].holding, &current))
			current = *rows[i].holding;
	for (size_t i = 0; i < n; i++) {
		current.workloads = MAX(current.workloads, rows[i].holding->workloads);
		current.fetched_at = MAX(current.fetched_at, rows[i].holding->fetched_at);
		current.problem = current.problem[0] != '\0' ? current.problem : rows[i].holding->problem;
	}
	if (current.workloads > 0) /* the agent delivers a renewal without a new report */
		current.fetched_at = MAX(current.fetched_at, current.signed_at);
	return current;
}

static void add_svid(struct query *q, Pb__Holder out, Pb__Holding svid, bool is_current)
{
	bool is_at_agent = strcmp(out.via, "agent") == 0, has_entry = out.entry_id[0] != '\0';

	if (!is_current || !has_entry) {
		svid.workloads = 0;
		svid.problem = "";
	}
	if (revoked_svids_have(&q->revoked, pb_span(svid.serial), svid.signed_at))
		out.state = HOLDER_REVOKED;
	else if (is_at_agent && !is_current && svid.serial.len > 0)
		out.state = "replaced";
	else if (is_at_agent && !has_entry)
		out.state = "withdrawn";
	else
		out.state = usage_state(svid.problem, svid.workloads, svid.fetched_at,
					q->out->coverage->now - USED_WITHIN_S, out.counts_workloads);
	out.holding = arena_memdup(q->call->arena, &svid, sizeof svid);
	if (q->in->serial.len == 0 || compare_serials(svid.serial, q->in->serial) == 0)
		ARENA_PUSH(q->call->arena, q->out->holders, q->out->n_holders,
			   arena_memdup(q->call->arena, &out, sizeof out));
}

/* Lists each X509-SVID once, and the JWT-SVIDs only if they last longer than the current one. */
static void add_rows(struct query *q, const Pb__Holder *common, const struct holder_row *rows, size_t n)
{
	const struct roles *roles = q->call->caller->roles;
	const Pb__Holding current = current_of(rows, n);

	if (common->spiffe_id[0] == '\0' ? !roles_see_all(roles)
					 : !roles_see(roles, PERMIT_ENTRIES_READ, common->spiffe_id))
		return;
	add_svid(q, *common, current, true);
	for (size_t i = 0; i < n; i++) {
		const Pb__Holding *row = rows[i].holding;
		bool is_listed = compare_serials(row->serial, current.serial) == 0 ||
				 (i > 0 && compare_serials(row->serial, rows[i - 1].holding->serial) == 0);

		if (!is_listed && (row->serial.len > 0 || row->expires_at > current.expires_at))
			add_svid(q, *common, *row, false);
	}
}

static enum code add_holder(struct query *q, struct holder_row *rows, size_t n)
{
	OWN_STRUCT(arena) scratch = arena_new();
	struct subject s = { PB__HOLDER__INIT, { scratch } };
	OWN_STRUCT(view) view = NULL;

	TRY(call_view(q->call, &view));
	describe_holder(q, view, rows[0].holder->id, &s.common);
	for (size_t i = 0; i < n; i++) {
		s.common.counts_workloads |= rows[i].holder->is_reporting;
		s.common.order_cutoff = s.common.order_cutoff ?: rows[i].holder->order_cutoff;
	}
	for (size_t from = 0, to = 0; from < n; from = to) {
		const struct keyed_entry *entry;
		Pb__Holder holder = s.common;

		while (to < n && rows[to].holding->key == rows[from].holding->key)
			to++;
		TRY(resolve(q, view, &s, rows[from].holding->key, &entry));
		if (entry != NULL) {
			holder.entry_id = arena_strdup(q->call->arena, entry->id);
			holder.spiffe_id = arena_strdup(q->call->arena, entry->spiffe_id);
		}
		add_rows(q, &holder, rows + from, to - from);
	}
	return CODE_OK;
}

static enum code add_absent_agents(struct query *q, const struct holder_answers *answers)
{
	OWN_STRUCT(view) view = NULL;

	TRY(call_view(q->call, &view));
	for (size_t i = 0; i < q->question.n_agents && q->out->n_absent_agents < ABSENT_MAX; i++) {
		const char *id = q->question.agents[i];
		bool reports = false;

		for (size_t k = 0; k < answers->n; k++)
			reports |= answers->items[k]->reporting[i];
		if (!reports)
			ARENA_PUSH(q->call->arena, q->out->absent_agents, q->out->n_absent_agents,
				   view_agent_name(view, id, q->call->arena) ?: id);
	}
	return CODE_OK;
}

enum code cluster_holders(struct call *call, const void *request, void *reply)
{
	struct query q = { call, request, PB__MEMBER_HOLDERS_REQUEST__INIT, { call->arena }, .out = reply };
	struct holder_answers answers;
	struct holder_page page;

	if (q.in->serial.len != 0 && q.in->serial.len != SERIAL_LEN)
		return err_set(call->err, CODE_INVALID_ARGUMENT, "a serial number has %d bytes", SERIAL_LEN);
	if (q.in->spiffe_id[0] != '\0' && !roles_see(call->caller->roles, PERMIT_ENTRIES_READ, q.in->spiffe_id))
		return err_set(call->err, CODE_PERMISSION_DENIED,
			       "the SPIFFE ID is outside the paths of the caller's roles");
	TRY(prepare(&q));
	if (q.in->serial.len > 0)
		TRY(narrow_to_serial(&q));
	TRY(holders_ask(call, &q.question, &answers));
	q.out->coverage = answers.coverage;
	page = holders_merge(&answers, q.in->page, call->arena);
	q.out->next_page = page.next;
	for (size_t from = 0, n; from < page.n; from += n) {
		n = holder_rows_at(&page, from);
		TRY(add_holder(&q, page.rows + from, n));
		if (task_slice_is_over())
			task_yield_slice();
	}
	return add_absent_agents(&q, &answers);
}
