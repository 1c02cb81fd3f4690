/* SPDX-License-Identifier: Apache-2.0 */
/* A connection has one client certificate, so its cache is always about the same SPIFFE ID. */
#include "api/call/cached.h"

#include "registrar/provisional.h"
#include "server/server.h"
#include "store/read_cache.h"

static struct agent_cache **cache_of(struct call *call)
{
	return call->conn != NULL ? &call->conn->agent_cache : NULL;
}

enum code call_agent_view(struct call *call, struct view **out)
{
	TRY(call_view(call, out));
	if (call->conn == NULL || call->caller->as != WHO_AGENT)
		return CODE_OK;
	return cache_agent_parents(*out, cache_of(call), call->caller->id, call->err);
}

enum code call_agent_record(struct call *call, struct view **view, struct agent_record *out, struct err *err)
{
	if (call->caller->id == NULL)
		return err_set(err, CODE_NOT_FOUND, "agent not found");
	return cached_agent(call->api->reader, view, cache_of(call), call->caller->id, call->arena, out, err);
}

enum code call_authorized_entry(struct call *call, struct view **view, const char *id, Pb__Entry **out)
{
	enum code rc = cached_authorized_entry(call->api->reader, view, cache_of(call), call->caller->id, id,
					       call_agent_now_s(call), call->arena, out, call->err);

	if (rc == CODE_NOT_FOUND && (*out = provisional_find(*view, call->caller->id, id, call->arena)) != NULL)
		return CODE_OK;
	return rc;
}

enum code call_read_authorized_entry(struct call *call, struct view *view, const char *id, struct arena *arena,
				     Pb__Entry **out)
{
	if ((*out = provisional_find(view, call->caller->id, id, arena)) != NULL)
		return CODE_OK;
	return view_authorized_entry(view, call->caller->id, id, call_agent_now_s(call), arena, out, call->err);
}

enum code call_authorized_blobs(struct call *call, struct view *view, blob_fn *each, void *ctx)
{
	TRY(view_authorized_blobs(view, call->caller->id, call_agent_now_s(call), each, ctx, call->err));
	return provisional_blobs(view, call->caller->id, each, ctx, call->err);
}
