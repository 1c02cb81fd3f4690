/* SPDX-License-Identifier: Apache-2.0 */
#include "api/agents/holder_query.h"

#include "api/call/ask_members.h"
#include "api/call/cached.h"
#include "api/call/member_calls.h"
#include "base/clock.h"
#include "base/cond.h"
#include "proto/holding_key.h"
#include "proto/pb.h"
#include "proto/pb_wire.h"
#include "server/holder_table.h"
#include "server/server.h"
#include "store/codec.h"
#include "store/role.h"

#include <stdlib.h>
#include <sys/param.h>

enum { ASK_MS = 3000, UNHEARD_MS = 2000 };

enum code keyed_entries_add(const struct entry_row *row, void *ctx, struct err *err __attribute__((unused)))
{
	struct keyed_entries *all = ctx;
	const struct keyed_entry entry = { holding_key(row->spiffe_id, row->id), arena_strdup(all->arena, row->id),
					   arena_strdup(all->arena, row->spiffe_id),
					   arena_strdup(all->arena, row->parent_id) };

	ARENA_PUSH(all->arena, all->items, all->n, entry);
	return CODE_OK;
}

enum code keyed_entries_add_blob(struct span blob, uint32_t, void *ctx, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	Pb__Entry *entry;

	TRY(pb_parse(&pb__entry__descriptor, blob, arena, (void **)&entry, err));
	return keyed_entries_add(&(struct entry_row){ .id = entry->id,
						      .spiffe_id = spiffe_id_text(entry->spiffe_id, arena),
						      .parent_id = "" },
				 ctx, err);
}

enum code keyed_entries_read(struct call *call, struct view *view, const char *const *ids, size_t n,
			     struct keyed_entries *out)
{
	if (n > HOLDER_ENTRIES_MAX)
		return err_set(call->err, CODE_INVALID_ARGUMENT, "name at most %d entries", HOLDER_ENTRIES_MAX);
	for (size_t i = 0; i < n; i++) {
		OWN_STRUCT(arena) arena = arena_new();
		struct entry_row row = { .id = ids[i] };
		Pb__Entry *entry;
		enum code rc = view_entry(view, ids[i], arena, &entry, call->err);

		if (rc == CODE_NOT_FOUND)
			continue;
		TRY(rc);
		row.spiffe_id = spiffe_id_text(entry->spiffe_id, arena);
		row.parent_id = spiffe_id_text(entry->parent_id, arena);
		if (roles_see(call->caller->roles, PERMIT_ENTRIES_READ, row.spiffe_id))
			TRY(keyed_entries_add(&row, out, call->err));
	}
	return CODE_OK;
}

void keyed_entries_request(struct keyed_entries *entries, Pb__MemberHoldersRequest *request)
{
	if (entries->n > 1)
		qsort(entries->items, entries->n, sizeof *entries->items, holding_key_compare);
	request->key_mask = UINT64_MAX;
	request->keys = NULL;
	request->n_keys = 0;
	for (size_t i = 0; i < entries->n; i++)
		if (i == 0 || entries->items[i].key != entries->items[i - 1].key)
			ARENA_PUSH(entries->arena, request->keys, request->n_keys, entries->items[i].key);
}

struct own_keys {
	struct buf keys, texts;
	int64_t longest_ttl_s;
};

/* It runs for each entry of an agent, so it decodes no entry. */
static enum code add_own_key(struct span blob, uint32_t, void *ctx, struct err *err)
{
	enum { X509_SVID_TTL = 5 };
	struct own_keys *own = ctx;
	struct pb_wire_field field;
	struct entry_peek peek;
	size_t id_at;

	if (!entry_peek(blob, &peek))
		return err_set(err, CODE_DATA_LOSS, "an entry is damaged");
	own->texts.len = 0;
	buf_puts(&own->texts, "spiffe://");
	buf_append(&own->texts, peek.spiffe_td.data, peek.spiffe_td.len);
	buf_append(&own->texts, peek.spiffe_path.data, peek.spiffe_path.len);
	buf_put(&own->texts, 0);
	id_at = own->texts.len;
	buf_append(&own->texts, peek.id.data, peek.id.len);
	buf_put(&own->texts, 0);
	buf_append(&own->keys, &(uint64_t){ holding_key((char *)own->texts.data, (char *)own->texts.data + id_at) },
		   sizeof(uint64_t));
	while (blob.len > 0 && pb_wire_next(&blob, &field) && field.number <= X509_SVID_TTL)
		if (field.number == X509_SVID_TTL)
			own->longest_ttl_s = MAX(own->longest_ttl_s, (int32_t)field.varint);
	return CODE_OK;
}

void holders_receive(struct call *call, struct span holdings)
{
	const struct config *config = call->server->config;
	struct own_keys own = { .longest_ttl_s = MAX(config->ca_ttl_s, config->default_x509_svid_ttl_s) };
	OWN_STRUCT(view) view = NULL;

	if (call_agent_view(call, &view) == CODE_OK &&
	    call_authorized_blobs(call, view, add_own_key, &own) == CODE_OK) {
		struct agent_rights rights = { (void *)own.keys.data, own.keys.len / sizeof(uint64_t),
					       own.longest_ttl_s };

		if (rights.n_keys > 1)
			qsort(own.keys.data, rights.n_keys, sizeof(uint64_t), holding_key_compare);
		holders_take_report(call->caller->id, holdings, &rights);
	}
	buf_done(&own.keys);
	buf_done(&own.texts);
}

static Pb__MemberHolders *search(struct call *call, const Pb__MemberHoldersRequest *request)
{
	return holders_search(request, (clock_mono_ms() - call->server->started_ms) / 1000, call->arena);
}

enum code holders_answer(struct call *call, const void *request, struct buf *out)
{
	pb_encode(search(call, request), out);
	return CODE_OK;
}

enum code holders_ask(struct call *call, const Pb__MemberHoldersRequest *request, struct holder_answers *out)
{
	const struct member_request question = { REPLICA_HOLDERS, request, &pb__member_holders__descriptor,
						 .deadline_ms = clock_sooner(call->deadline_ms, ASK_MS) };
	Pb__Coverage *coverage = pb_new(&pb__coverage__descriptor, call->arena);
	struct replica_member *members;
	size_t n = replica_members(call->server->replica, call->arena, &members);
	struct member_answer *answers = arena_zalloc(call->arena, n * sizeof *answers);

	for (size_t i = 0; i < n; i++)
		if (!members[i].self && members[i].up && clock_mono_ms() - members[i].heard_ms <= UNHEARD_MS)
			answers[i].member = members[i].id;
	TRY(ask_members(call, &question, answers, n, call->arena));
	*out = (struct holder_answers){ .coverage = coverage };
	coverage->now = clock_wall_s();
	for (size_t i = 0; i < n; i++) {
		const Pb__MemberHolders *answer = members[i].self ? search(call, request) : answers[i].reply;

		if (answer == NULL || answer->n_reporting != request->n_agents ||
		    (request->sums && answer->n_sums != request->n_keys)) {
			ARENA_PUSH(call->arena, coverage->silent, coverage->n_silent, members[i].name);
			continue;
		}
		ARENA_PUSH(call->arena, out->items, out->n, answer);
		coverage->since = MAX(coverage->since, coverage->now - answer->uptime_s);
		coverage->overflowed |= answer->overflowed;
	}
	return CODE_OK;
}

int compare_serials(ProtobufCBinaryData a, ProtobufCBinaryData b)
{
	return a.len != b.len || a.len == 0 ? (a.len > b.len) - (a.len < b.len) : memcmp(a.data, b.data, a.len);
}

static int by_holder(const void *left, const void *right)
{
	const struct holder_row *a = left, *b = right;

	return strcmp(a->holder->id, b->holder->id) ?: holding_key_compare(&a->holding->key, &b->holding->key)
	       ?: compare_serials(b->holding->serial, a->holding->serial)
	       ?: (a->holding->signed_at < b->holding->signed_at) - (a->holding->signed_at > b->holding->signed_at);
}

/* A page stops at the first bucket that any member has left out. */
struct holder_page holders_merge(const struct holder_answers *answers, uint32_t from_bucket, struct arena *arena)
{
	struct holder_page page = { 0 };
	uint32_t end = UINT32_MAX;

	for (size_t i = 0; i < answers->n; i++)
		if (answers->items[i]->next_bucket > from_bucket)
			end = page.next = MIN(end, answers->items[i]->next_bucket);
	for (size_t i = 0; i < answers->n; i++)
		for (size_t k = 0; k < answers->items[i]->n_holders; k++) {
			const Pb__MemberHolder *holder = answers->items[i]->holders[k];

			for (size_t row = 0; row < holder->n_holdings && holder->bucket < end; row++)
				ARENA_PUSH(arena, page.rows, page.n,
					   ((struct holder_row){ holder, holder->holdings[row] }));
		}
	if (page.n > 1)
		qsort(page.rows, page.n, sizeof *page.rows, by_holder);
	return page;
}

size_t holder_rows_at(const struct holder_page *page, size_t from)
{
	size_t to = from + 1;

	while (to < page->n && strcmp(page->rows[to].holder->id, page->rows[from].holder->id) == 0)
		to++;
	return to - from;
}

const char *usage_state(const char *problem, uint32_t workloads, int64_t fetched_s, int64_t since_s, bool is_watched)
{
	if (problem[0] != '\0')
		return "failing";
	if (workloads > 0 || (fetched_s != 0 && fetched_s >= since_s))
		return USAGE_IN_USE;
	return is_watched ? "unused" : "unknown";
}
