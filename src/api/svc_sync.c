/* SPDX-License-Identifier: Apache-2.0 */
/* News.Sync: renews an agent's SVID, sends the entries and bundles that the agent lacks, and signs its X509-SVIDs
 * (spire-api.md 4.8). The handlers of SPIRE's RPCs do the work, through dispatch_part.
 *
 * The agent names what it holds by hashes of the content, so the result is right at any node, also after a restore.
 * That comparison reads all the agent's entries. So a connection also remembers its last complete response, and the
 * next call there needs only the recent changes (store/recent_changes.h).
 *
 * The order of the parts matters:
 * 1. The renewal changes the agent's record, which would make an earlier mark stale.
 * 2. The mark is taken before the state is read, so a change is either in the response or makes the mark stale.
 * 3. Signing comes last, so that no SVID is older than the entry that arrives with it. */
#include "api/svc_sync.h"

#include "api/attest/attest.h"
#include "api/call/cached.h"
#include "api/contact.h"
#include "api/dispatch.h"
#include "api/handlers/convert.h"
#include "api/handlers/news.h"
#include "api/handlers/svc.h"
#include "api/handlers/sync_answer.h"
#include "api/order_cutoff.h"
#include "api/route.h"
#include "base/clock.h"
#include "base/fault.h"
#include "base/limits.h"
#include "base/rand.h"
#include "base/task.h"
#include "bundle.pb-c.h"
#include "ca/crypto.h"
#include "ca/der.h"
#include "news.pb-c.h"
#include "proto/entry_fields.h"
#include "proto/pb_wire.h"
#include "registrar/provisional.h"
#include "server/server.h"
#include "store/read_cache.h"
#include "store/recent_changes.h"
#include "store/topics.h"

#include <search.h>
#include <stdlib.h>
#include <string.h>

enum { HASH_LEN = 16 };
enum { RESPONSE_ITEMS = 1 };                                /* a field of AgentSyncResponse */
enum item_field { ITEM_HASH = 1, ITEM_ENTRY, ITEM_BUNDLE, ITEM_NUMBER }; /* the fields of its Item */

struct last_sync {
	uint8_t digest[HASH_LEN];
	struct sync_point *point;
};

/* The comparison of what the agent holds with what it should hold. */
struct diff {
	struct call *call;
	const Pb__AgentSyncRequest *request;
	const uint8_t **held; /* sorted pointers into the request's hashes */
	bool *is_current;     /* by position in the request */
	size_t n_held;
	struct buf hashes; /* of everything that the agent should hold */
	struct buf items;  /* encoded fields of the response */
	size_t items_max;
	bool more;
	void *domain_tree;  /* the federated trust domains of the entries, for tsearch */
	struct buf domains; /* the same, as an array of strings in the arena */
	struct buf scratch;
	uint64_t moment;        /* topics_now, from before the first read */
	struct last_sync *last; /* for the connection, if the response is complete; may be NULL */
	bool has_provisional;   /* no recent change names such an entry */
};

void last_sync_free(struct last_sync *last)
{
	if (last != NULL)
		free(last->point);
	free(last);
}

static void keep_key(void *key __attribute__((unused)))
{
}

static void diff_done(struct diff *diff)
{
	tdestroy(diff->domain_tree, keep_key);
	buf_done(&diff->hashes);
	buf_done(&diff->items);
	buf_done(&diff->domains);
	buf_done(&diff->scratch);
	last_sync_free(diff->last);
}

/* --- hashes --- */

static int compare_hashes(const void *a, const void *b)
{
	return memcmp(*(const uint8_t *const *)a, *(const uint8_t *const *)b, HASH_LEN);
}

static enum code index_held(struct diff *diff)
{
	const ProtobufCBinaryData *hashes = &diff->request->hashes;
	struct call *call = diff->call;

	diff->n_held = hashes->len / HASH_LEN;
	TRY(call_hold(call, diff->n_held * (sizeof *diff->held + sizeof *diff->is_current)));
	diff->held = arena_alloc(call->arena, diff->n_held * sizeof *diff->held);
	diff->is_current = arena_zalloc(call->arena, diff->n_held * sizeof *diff->is_current);
	for (size_t i = 0; i < diff->n_held; i++)
		diff->held[i] = hashes->data + i * HASH_LEN;
	if (diff->n_held > 0)
		qsort(diff->held, diff->n_held, sizeof *diff->held, compare_hashes);
	return CODE_OK;
}

static bool confirm_held(struct diff *diff, const uint8_t *hash)
{
	const uint8_t **found = NULL;

	if (diff->n_held > 0)
		found = bsearch(&hash, diff->held, diff->n_held, sizeof *diff->held, compare_hashes);
	if (found != NULL)
		diff->is_current[(*found - diff->request->hashes.data) / HASH_LEN] = true;
	return found != NULL;
}

/* A response has at least one item, however large, so that each call makes progress. */
static void put_item(struct diff *diff, enum item_field field, struct span content, uint32_t number,
		     const uint8_t *hash)
{
	diff->more |= diff->items.len > 0 && diff->items.len + content.len > diff->items_max;
	if (diff->more)
		return;
	diff->scratch.len = 0;
	pb_wire_put_bytes(&diff->scratch, ITEM_HASH, hash, HASH_LEN);
	pb_wire_put_bytes(&diff->scratch, field, content.data, content.len);
	pb_wire_put_number(&diff->scratch, ITEM_NUMBER, number);
	pb_wire_put_bytes(&diff->items, RESPONSE_ITEMS, diff->scratch.data, diff->scratch.len);
}

static void hash_item(enum item_field field, struct span content, uint8_t out[EVP_MAX_MD_SIZE])
{
	digest_of(DIGEST_SHA256, content.data, content.len, out);
	out[0] ^= field; /* an entry never has the hash of a bundle */
}

static void add_item(struct diff *diff, enum item_field field, struct span content, uint32_t number)
{
	uint8_t hash[EVP_MAX_MD_SIZE];

	hash_item(field, content, hash);
	buf_append(&diff->hashes, hash, HASH_LEN);
	if (diff->request->digest.len == 0 && !confirm_held(diff, hash))
		put_item(diff, field, content, number, hash);
}

/* --- entries --- */

static int compare_names(const void *a, const void *b)
{
	return strcmp(a, b);
}

static void note_domain(struct diff *diff, struct span name)
{
	const char *copy;

	diff->scratch.len = 0;
	buf_append(&diff->scratch, name.data, name.len);
	if (tfind(buf_text(&diff->scratch), &diff->domain_tree, compare_names) != NULL ||
	    strcmp(buf_text(&diff->scratch), diff->call->server->td) == 0)
		return;
	copy = arena_strdup(diff->call->arena, buf_text(&diff->scratch));
	if (tsearch(copy, &diff->domain_tree, compare_names) == NULL)
		out_of_memory(0);
	buf_append(&diff->domains, &copy, sizeof copy);
}

static enum code add_entry(struct span blob, uint32_t number, void *ctx, struct err *err)
{
	struct pb_wire_field field;

	((struct diff *)ctx)->has_provisional |= number == 0;
	for (struct span rest = blob; rest.len > 0;) {
		if (!pb_wire_next(&rest, &field))
			return sync_damaged(err);
		if (field.number == ENTRY_FEDERATES_WITH)
			note_domain(ctx, field.bytes);
	}
	add_item(ctx, ITEM_ENTRY, blob, number);
	return CODE_OK;
}

static enum code add_entries(struct diff *diff)
{
	struct call *call = diff->call;
	OWN_STRUCT(view) view = NULL;

	TRY(call_agent_view(call, &view));
	cache_listed_entries(view, 4 * diff->request->n_keys); /* caching four entries costs less than one lookup */
	if (call_authorized_blobs(call, view, add_entry, diff) != CODE_OK)
		return err_wrap(call->err, CODE_INTERNAL, "failed to fetch entries");
	if (!diff->request->accepts_delta || diff->has_provisional || call->caller->as != WHO_AGENT)
		return CODE_OK;
	diff->last = xcalloc(1, sizeof *diff->last);
	return sync_point_new(view, call->caller->id, diff->moment, &diff->last->point, call->err);
}

/* --- bundles --- */

static enum code read_own_bundle(struct call *call, struct buf *out)
{
	const Pb__GetBundleRequest request = PB__GET_BUNDLE_REQUEST__INIT;

	return dispatch_part(call, route_of(bundle_get_own), bundle_get_own, &request, NULL, out);
}

static enum code add_federated_bundle(struct diff *diff, const char *name)
{
	Pb__GetFederatedBundleRequest request = PB__GET_FEDERATED_BUNDLE_REQUEST__INIT;
	OWN_BUF bundle = { 0 };
	enum code rc;

	request.trust_domain = name;
	rc = dispatch_part(diff->call, route_of(bundle_get_federated), bundle_get_federated, &request, NULL, &bundle);
	if (rc == CODE_OK)
		add_item(diff, ITEM_BUNDLE, buf_span(&bundle), 0);
	return rc == CODE_NOT_FOUND ? CODE_OK : rc;
}

/* --- the state --- */

static void conclude(struct diff *diff, Pb__AgentSyncResponse *out)
{
	struct arena *arena = diff->call->arena;
	const ProtobufCBinaryData *given = &diff->request->digest;
	uint8_t *digest = arena_alloc(arena, EVP_MAX_MD_SIZE);

	digest_of(DIGEST_SHA256, diff->hashes.data, diff->hashes.len, digest);
	out->more = diff->more || (given->len > 0 && !span_is(pb_span(*given), digest, HASH_LEN));
	if (!out->more)
		out->digest = (ProtobufCBinaryData){ HASH_LEN, digest };
	for (size_t i = 0; i < diff->n_held; i++) {
		if (diff->is_current[i])
			continue;
		ARENA_PUSH(arena, out->outdated, out->n_outdated, (uint32_t)i);
	}
}

/* The local bundle comes first, so that a taint or a revocation is in the first response of a large sync. */
static enum code compare_all(struct diff *diff, struct span own_bundle, Pb__AgentSyncResponse *out)
{
	TRY(index_held(diff));
	add_item(diff, ITEM_BUNDLE, own_bundle, 0);
	TRY(add_entries(diff));
	for (size_t i = 0; i < diff->domains.len / sizeof(char *); i++) {
		task_yield_slice();
		TRY(add_federated_bundle(diff, ((const char **)diff->domains.data)[i]));
	}
	conclude(diff, out);
	return CODE_OK;
}

static enum code add_changed_entry(struct span blob, uint32_t number, void *ctx, struct err *)
{
	uint8_t hash[EVP_MAX_MD_SIZE];
	struct diff *diff = ctx;

	diff->has_provisional |= number == 0;
	hash_item(ITEM_ENTRY, blob, hash);
	put_item(diff, ITEM_ENTRY, blob, number, hash);
	return CODE_OK;
}

/* The digest of the new state would need all entries, so a random value takes its place. */
static enum code list_changes(struct diff *diff, Pb__AgentSyncResponse *out)
{
	struct entry_changes changes = { add_changed_entry, diff };
	struct call *call = diff->call;
	OWN_STRUCT(view) view = NULL;
	bool is_known;

	TRY(call_agent_view(call, &view));
	TRY(sync_point_advance(view, call->caller->id, diff->last->point, call->arena, &changes, &is_known, call->err));
	TRY(provisional_blobs(view, call->caller->id, add_changed_entry, diff, call->err));
	out->more = !is_known || diff->more || diff->has_provisional;
	if (out->more) {
		diff->items.len = 0;
		return CODE_OK;
	}
	if (diff->items.len > 0 || changes.removed.n > 0)
		rand_bytes(diff->last->digest, HASH_LEN);
	out->is_delta = true;
	out->removed = changes.removed.items;
	out->n_removed = changes.removed.n;
	out->digest = (ProtobufCBinaryData){ HASH_LEN, arena_memdup(call->arena, diff->last->digest, HASH_LEN) };
	return CODE_OK;
}

static bool continues(const Pb__AgentSyncRequest *request, const struct call_conn *conn)
{
	return request->accepts_delta && conn != NULL && conn->last_sync != NULL &&
	       span_is(pb_span(request->digest), conn->last_sync->digest, HASH_LEN);
}

static enum code compare_state(struct diff *diff, Pb__AgentSyncResponse *out)
{
	struct call *call = diff->call;
	OWN_BUF own = { 0 };

	out->news = news_describe(call);
	diff->moment = topics_now();
	TRY(read_own_bundle(call, &own));
	diff->last = continues(diff->request, call->conn) ? TAKE(call->conn->last_sync) : NULL;
	TRY(diff->last != NULL ? list_changes(diff, out) : compare_all(diff, buf_span(&own), out));
	if (diff->request->digest.len == 0 || !out->more)
		call->bundle_sequence = bundle_sequence_of(buf_span(&own));
	TRY(call_hold(call, diff->items.len));
	buf_append(call_reply_raw(call), diff->items.data, diff->items.len);
	if (diff->last != NULL && !out->more && call->conn != NULL) {
		memcpy(diff->last->digest, out->digest.data, HASH_LEN);
		last_sync_free(call->conn->last_sync);
		call->conn->last_sync = TAKE(diff->last);
		out->offers_delta = true;
	}
	return CODE_OK;
}

static enum code add_state(struct call *call, const Pb__AgentSyncRequest *request, Pb__AgentSyncResponse *out)
{
	struct diff diff = { .call = call,
			     .request = request,
			     .items_max = (size_t)fault_number("sync.response_bytes", LIMIT_SYNC_RESPONSE) };
	enum code rc = compare_state(&diff, out);

	diff_done(&diff);
	return rc;
}

/* --- SVIDs --- */

/* A failure here must not keep a deletion or a revocation from the agent, so it goes into the response. */
static Pb__Status *status_of_part(struct call *call, enum code rc)
{
	Pb__Status *status = rc == CODE_OK ? NULL : status_new(call->arena, rc, call->err);

	call->logged = false;
	*call->err = (struct err){ 0 };
	return status;
}

static void renew(struct call *call, const Pb__RenewAgentRequest *request, Pb__AgentSyncResponse *out)
{
	Pb__RenewAgentResponse *reply = pb_new(&pb__renew_agent_response__descriptor, call->arena);
	enum code rc = dispatch_part(call, route_of(agent_renew), agent_renew, request, reply, NULL);

	out->renewal = rc == CODE_OK ? reply : NULL;
	out->renewal_status = status_of_part(call, rc);
}

static enum code sign(struct call *call, const Pb__AgentSyncRequest *request, Pb__AgentSyncResponse *out)
{
	Pb__BatchNewX509SVIDResponse *reply = pb_new(&pb__batch_new_x509_svidresponse__descriptor, call->arena);
	Pb__BatchNewX509SVIDRequest batch = PB__BATCH_NEW_X509_SVIDREQUEST__INIT;
	enum code rc;

	batch.params = arena_alloc(call->arena, request->n_keys * sizeof *batch.params);
	for (; batch.n_params < request->n_keys; batch.n_params++) {
		Pb__NewX509SVIDParams *params = pb_new(&pb__new_x509_svidparams__descriptor, call->arena);

		params->entry_id = request->keys[batch.n_params]->entry_id;
		params->csr = request->keys[batch.n_params]->public_key;
		batch.params[batch.n_params] = params;
	}
	rc = dispatch_part(call, route_of(svid_new_x509), svid_new_x509_for_keys, &batch, reply, NULL);
	out->svids = rc == CODE_OK ? reply : NULL;
	if (request->sign_only)
		return rc;
	out->svids_status = status_of_part(call, rc);
	return CODE_OK;
}

/* --- the call --- */

static bool lacks_attestor(struct call *call)
{
	OWN_STRUCT(view) view = NULL;
	struct agent_record record;

	if (call_agent_record(call, &view, &record, NULL) != CODE_OK || !record.can_reattest)
		return false;
	for (const struct attestor *at = call->server->config->attestors; at != NULL; at = at->next)
		if (strcmp(at->type, record.attestation_type) == 0)
			return false;
	return true;
}

static enum code check_request(const Pb__AgentSyncRequest *request, struct err *err)
{
	if (request->hashes.len % HASH_LEN != 0)
		return err_set(err, CODE_INVALID_ARGUMENT, "the length of the hashes must be a multiple of %d bytes",
			       HASH_LEN);
	if (request->hashes.len > 0 && request->digest.len > 0)
		return err_set(err, CODE_INVALID_ARGUMENT, "the request has both hashes and a digest; send only one");
	if (request->hashes.len / HASH_LEN > LIMIT_SYNC_HASHES)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "the request has more than %d hashes; use SyncAuthorizedEntries", LIMIT_SYNC_HASHES);
	if (request->n_keys > LIMIT_SYNC_KEYS)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "the request has more than %d keys; send them in several calls", LIMIT_SYNC_KEYS);
	return CODE_OK;
}

enum code news_sync(struct call *call, const void *request, void *reply)
{
	const Pb__AgentSyncRequest *req = request;

	TRY(check_request(req, call->err));
	if (req->renewal != NULL)
		renew(call, req->renewal, reply);
	if (req->lacks_cutoff && !task_cancelled())
		TRY(order_cutoff_of(call, req->replaces_agent, &((Pb__AgentSyncResponse *)reply)->order_cutoff));
	if (!req->sign_only && !task_cancelled())
		TRY(add_state(call, req, reply));
	if (req->n_keys > 0 && !task_cancelled())
		TRY(sign(call, req, reply));
	if (task_cancelled())
		return err_set(call->err, CODE_CANCELLED, "context canceled");
	if (req->facts.len > 0) {
		((Pb__AgentSyncResponse *)reply)->clock_ms = clock_wall_ms();
		((Pb__AgentSyncResponse *)reply)->lacks_attestor = lacks_attestor(call);
	}
	pb_encode(reply, call_reply_raw(call)); /* after the items */
	return CODE_OK;
}
