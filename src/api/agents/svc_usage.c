/* SPDX-License-Identifier: Apache-2.0 */
/* Cluster.Usage. People delete what is called unused, so that state needs evidence. Without any, it is unknown. */
#include "api/agents/holder_query.h"
#include "api/handlers/svc.h"
#include "base/id.h"
#include "base/owner.h"
#include "config/oidc.h"
#include "config/pod_certificates.h"
#include "proto/holding_key.h"
#include "server/server.h"
#include "store/agent_name.h"
#include "store/role.h"

#include <stdlib.h>
#include <sys/param.h>

enum { PAGE_BYTES = 1 << 20 };

struct page {
	struct keyed_entries *entries;
	uint64_t last_seq;
	size_t n_read, bytes;
};

static enum code add_to_page(const struct entry_row *row, void *ctx, struct err *err)
{
	static const char alias_selector[] = "\n\tspiffe_id"; /* the encoded type */
	struct page *page = ctx;

	if (page->bytes > PAGE_BYTES)
		return CODE_OK;
	page->last_seq = row->seq;
	page->n_read++;
	page->bytes += strlen(row->id) + strlen(row->spiffe_id);
	if (strcmp(id_path_of(row->parent_id), "/spire/server") == 0 ||
	    memmem(row->blob.data, row->blob.len, alias_selector, strlen(alias_selector)) != NULL)
		return CODE_OK;
	return keyed_entries_add(row, page->entries, err);
}

static enum code read_entries(struct call *call, const Pb__UsageRequest *in, struct keyed_entries *entries,
			      Pb__Usage *out)
{
	const struct entry_filter visible = { .roles = call->caller->roles, .may_yield = true };
	struct page page = { entries };
	OWN_STRUCT(view) view = NULL;

	TRY(call_view(call, &view));
	if (in->n_entry_ids > 0)
		return keyed_entries_read(call, view, in->entry_ids, in->n_entry_ids, entries);
	TRY(view_entries(view, &visible, in->page, HOLDER_ENTRIES_MAX, add_to_page, &page, call->err));
	out->next_page = page.n_read == HOLDER_ENTRIES_MAX || page.bytes > PAGE_BYTES ? page.last_seq : 0;
	return CODE_OK;
}

static bool has_children(struct call *call, struct view *view, const char *id)
{
	struct keyed_entries children = { call->arena };

	return view_entries(view, &(struct entry_filter){ .parent_id = id }, 0, 1, keyed_entries_add, &children,
			    NULL) != CODE_OK ||
	       children.n > 0;
}

/* The agent may have lost the entry since its report. */
static void add_problem(struct call *call, struct view *view, const Pb__KeySum *sum, Pb__EntryUsage *out)
{
	const char *agent = sum->problem_agent;
	Pb__Entry *entry;

	if (sum->problem[0] != '\0' && out->problem[0] == '\0' &&
	    view_authorized_entry(view, agent, out->entry_id, call_now_s(call), call->arena, &entry, NULL) == CODE_OK)
		out->problem = arena_printf(call->arena, "on %s, %s",
					    view_agent_name(view, agent, call->arena) ?: agent, sum->problem);
}

static Pb__EntryUsage *describe(struct call *call, struct view *view, const struct keyed_entry *entry,
				const struct holder_answers *answers, size_t place, int64_t since_s)
{
	Pb__EntryUsage *out = pb_new(&pb__entry_usage__descriptor, call->arena);
	bool is_watched = strstr(entry->parent_id, EXCHANGE_PARENT) != NULL ||
			  strstr(entry->parent_id, POD_CERTIFICATES_PARENT) != NULL;
	bool is_opaque = answers->coverage->n_silent > 0 || answers->coverage->overflowed;

	out->entry_id = entry->id;
	out->path = path_in_trust_domain(entry->spiffe_id, call->server->td) ?: entry->spiffe_id;
	for (size_t i = 0; i < answers->n; i++) {
		const Pb__KeySum *sum = answers->items[i]->sums[place];

		out->workloads += sum->workloads;
		out->fetched_at = MAX(out->fetched_at, sum->fetched_at);
		is_watched |= sum->is_watched;
		is_opaque |= sum->is_opaque;
		add_problem(call, view, sum, out);
	}
	out->state = usage_state(out->problem, out->workloads, out->fetched_at, since_s, is_watched && !is_opaque);
	if (out->problem[0] == '\0' && out->workloads == 0 && has_children(call, view, entry->spiffe_id))
		out->state = USAGE_IN_USE;
	return out;
}

enum code cluster_usage(struct call *call, const void *request, void *reply)
{
	Pb__MemberHoldersRequest question = PB__MEMBER_HOLDERS_REQUEST__INIT;
	struct keyed_entries entries = { call->arena };
	const Pb__UsageRequest *in = request;
	OWN_STRUCT(view) view = NULL;
	struct holder_answers answers;
	Pb__Usage *out = reply;

	TRY(read_entries(call, in, &entries, out));
	task_yield_slice();
	keyed_entries_request(&entries, &question);
	question.sums = true;
	TRY(holders_ask(call, &question, &answers));
	out->coverage = answers.coverage;
	TRY(call_view(call, &view));
	for (size_t i = 0, place = 0; i < entries.n; i++) {
		TRY(view_yield(view, call->err));
		place += question.keys[place] != entries.items[i].key;
		ARENA_PUSH(call->arena, out->entries, out->n_entries,
			   describe(call, view, &entries.items[i], &answers, place,
				    out->coverage->now - (in->within_s ?: USED_WITHIN_S)));
	}
	return CODE_OK;
}
