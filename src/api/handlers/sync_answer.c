/* SPDX-License-Identifier: Apache-2.0 */
#include "api/handlers/sync_answer.h"

#include "api/call/cached.h"
#include "api/handlers/page.h"
#include "base/limits.h"
#include "base/memory.h"
#include "proto/mask.h"
#include "proto/pb_wire.h"
#include "registrar/provisional.h"
#include "server/server.h"
#include "store/revision_cache.h"
#include "store/topics.h"

#include <pthread.h>
#include <stdlib.h>

enum code sync_damaged(struct err *err)
{
	return err_set(err, CODE_INTERNAL, "an entry in the state database is corrupt");
}

/* --- making one --- */

struct making {
	struct sync_answer *answer;
	size_t n;
};

static void add_page(struct sync_answer *answer)
{
	if (answer->n_pages > 0)
		pb_wire_put_number(&answer->pages[answer->n_pages - 1], SYNC_FIELD_MORE, true);
	answer->pages = xrealloc(answer->pages, (answer->n_pages + 1) * sizeof *answer->pages);
	answer->pages[answer->n_pages++] = (struct buf){ 0 };
}

/* OUT_OF_RANGE: the entries do not fit into one message. */
static enum code add_entry(struct span blob, uint32_t, void *ctx, struct err *err)
{
	struct making *making = ctx;
	struct sync_answer *answer = making->answer;

	if (!mask_embed(&answer->pages[0], SYNC_FIELD_ENTRIES, blob, answer->set))
		return sync_damaged(err);
	answer->has_revisions = ++making->n > SYNC_PAGE || answer->pages[0].len > PAGE_BYTES_MAX;
	return answer->has_revisions ? CODE_OUT_OF_RANGE : CODE_OK;
}

static void add_revision(struct span field, void *ctx)
{
	struct making *making = ctx;
	struct sync_answer *answer = making->answer;

	if (making->n++ == answer->n_pages * SYNC_PAGE)
		add_page(answer);
	buf_append(&answer->pages[answer->n_pages - 1], field.data, field.len);
}

static enum code add_provisional(struct span blob, uint32_t, void *ctx, struct err *err)
{
	OWN_BUF field = { 0 };

	if (!revision_put(&field, blob))
		return sync_damaged(err);
	add_revision(buf_span(&field), ctx);
	return CODE_OK;
}

/* One that is to be kept gets its topics. */
static enum code fill(struct call *call, struct view *view, bool may_keep, struct sync_answer *answer)
{
	const char *id = call->caller->id;
	struct making making = { answer };
	enum code rc = CODE_OK;
	size_t n_known;

	add_page(answer);
	TRY(view_count_cached_revisions(view, id, call_agent_now_s(call), &n_known, call->err));
	answer->has_revisions = n_known > SYNC_PAGE;
	if (!answer->has_revisions)
		rc = call_authorized_blobs(call, view, add_entry, &making);
	if (answer->has_revisions) {
		answer->pages[0].len = making.n = 0;
		rc = view_authorized_revisions(view, id, call_agent_now_s(call), add_revision, &making, call->err)
			     ?: provisional_blobs(view, id, add_provisional, &making, call->err);
	}
	TRY(rc);
	answer->period = view_period(view);
	return may_keep ? view_authorized_topics(view, id, call_agent_now_s(call), &answer->topics, call->err)
			: CODE_OK;
}

/* --- keeping it --- */

static atomic_size_t kept_bytes; /* on all loops */
static size_t kept_max;

static void set_kept_max(void)
{
	uint64_t part = memory_allowed() / LIMIT_SYNCS_KEPT_PART;

	kept_max = part < LIMIT_SYNCS_KEPT ? (size_t)part : LIMIT_SYNCS_KEPT;
}

/* An agent that watches for changes syncs only after one. An agent with many connections must not fill the cache. */
static bool is_worth_keeping(const struct call_conn *conn)
{
	return conn->watch == NULL && account_used(conn->grpc.account, RESOURCE_CONNECTIONS) <= LIMIT_NEWS_CALLER;
}

/* Returns the size that remains. */
static size_t shrink(struct buf *buf)
{
	if (buf->len > 0 && buf->len < buf->cap) {
		buf->data = xrealloc(buf->data, buf->len);
		buf->cap = buf->len;
	}
	return buf->cap;
}

static void keep(struct call_conn *conn, struct sync_answer *answer)
{
	static pthread_once_t once = PTHREAD_ONCE_INIT;
	size_t bytes = sizeof *answer + shrink(&answer->topics);

	pthread_once(&once, set_kept_max);
	for (size_t i = 0; i < answer->n_pages; i++)
		bytes += sizeof answer->pages[i] + shrink(&answer->pages[i]);
	if (atomic_fetch_add(&kept_bytes, bytes) + bytes > kept_max) {
		atomic_fetch_sub(&kept_bytes, bytes);
		return;
	}
	answer->kept_bytes = bytes;
	answer->refs++;
	conn->synced = answer;
}

void sync_answer_unref(struct sync_answer *answer)
{
	if (answer == NULL || --answer->refs > 0)
		return;
	atomic_fetch_sub(&kept_bytes, answer->kept_bytes);
	for (size_t i = 0; i < answer->n_pages; i++)
		buf_done(&answer->pages[i]);
	buf_done(&answer->topics);
	free(answer->pages);
	free(answer);
}

enum code sync_answer_of(struct call *call, uint32_t set, struct sync_answer **out)
{
	struct call_conn *conn = call->caller->as == WHO_AGENT ? call->conn : NULL;
	OWN_STRUCT(sync_answer) answer = NULL;
	OWN_STRUCT(view) view = NULL;

	if (conn != NULL && conn->synced != NULL) {
		if (conn->synced->set == set && topics_untouched(&conn->synced->topics, conn->synced->moment) &&
		    period_is_current(conn->synced->period, call->api->reader)) {
			conn->synced->refs++;
			*out = conn->synced;
			return CODE_OK;
		}
		sync_answer_unref(TAKE(conn->synced));
	}
	answer = xmemdup(&(struct sync_answer){ .refs = 1, .set = set, .moment = topics_now() }, sizeof *answer);
	TRY(call_agent_view(call, &view));
	if (fill(call, view, conn != NULL && is_worth_keeping(conn), answer) != CODE_OK)
		return err_wrap(call->err, CODE_INTERNAL, "failed to fetch entries");
	if (conn != NULL && answer->topics.len > 0)
		keep(conn, answer);
	*out = TAKE(answer);
	return CODE_OK;
}
