/* SPDX-License-Identifier: Apache-2.0 */
#include "agent/serve/identities.h"

#include "agent/serve/rate_limit.h"
#include "agent/serve/selectors_log.h"
#include "agent/serve/usage.h"
#include "base/clock.h"
#include "base/parallel.h"
#include "base/sum.h"
#include "proto/pb_wire.h"

#include <stdlib.h>

enum { JWT_CALL_BYTES = 6 << 10 }; /* a deeper stack, and the stream to the server */
enum { JWT_COPIES = 4 };           /* of the audiences, while a request is on its way to the server and back */
enum { JWT_RENEWALS_MS = 1000 };   /* how long one call waits for the renewals of all its cached tokens */
enum { JWT_TASK_BYTES = 8 << 10 }; /* the stack of a further task */

enum code rpc_attest(struct rpc_call *call, bool needs_identity, struct arena *arena, struct err *err)
{
	struct record **records;

	TRY(agent_check_known(call->agent, err));
	TRY(rpc_reserve(call, arena_used(arena), err));
	TRY(attestation_of_caller(call, err));
	TRY(rate_limit_check(call, err));
	TRY(rpc_reserve(call, arena_used(arena), err));
	if (needs_identity &&
	    cache_match_unexpired(call->agent->cache, call->attestation->selectors, arena, &records) == 0) {
		agent_ask_server(call->agent);
		TRY(rpc_reserve(call, arena_used(arena), err));
	}
	return agent_check_known(call->agent, err); /* it may have been banned meanwhile */
}

enum code no_identity(const struct rpc_call *call, const struct workload_attestation *attestation, struct arena *arena,
		      struct err *err)
{
	struct logged_selectors logged;

	TRY(attestation_refuse(attestation, err));
	logged = selectors_for_log(call->agent->config->agent, attestation->selectors, arena);
	RPC_LOG(LOG_ERROR, call, "No identity issued", KV_BOOL("registered", false), KV_SELECTORS("selectors", logged));
	return err_set(err, CODE_PERMISSION_DENIED, "no identity issued");
}

enum code check_bundles_complete(const struct rpc_call *call, const struct identities *ids, struct err *err)
{
	const struct bundle *first = call->agent->cache->bundles;

	if (ids->n > 0 || first == NULL || first->next == NULL)
		return CODE_OK;
	return attestation_check_complete(call->attestation, err);
}

size_t rpc_rank(const struct rpc_call *call)
{
	return caller_state(call->grpc.conn->account)->n_calls;
}

/* Compares places in an array of records. */
static int by_hint_and_age(const void *left, const void *right, void *cutoff)
{
	const struct record *a = **(struct record * *const *)left, *b = **(struct record * *const *)right;

	return strcmp(a->hint, b->hint) ?: entry_hint_compare(record_place(a), record_place(b), *(uint64_t *)cutoff);
}

/* Replaces the other records with NULL. */
static void keep_one_for_each_hint(struct record **records, size_t n, uint64_t cutoff, struct arena *arena)
{
	struct record ***places = arena_alloc(arena, n * sizeof *places);
	size_t n_hints = 0;

	for (size_t i = 0; i < n; i++)
		if (records[i]->hint[0] != '\0')
			places[n_hints++] = &records[i];
	if (n_hints > 1)
		qsort_r(places, n_hints, sizeof *places, by_hint_and_age, &cutoff);
	for (size_t i = n_hints; i > 1; i--)
		if (strcmp((*places[i - 1])->hint, (*places[i - 2])->hint) == 0)
			*places[i - 1] = NULL;
}

static bool any_federates(struct record *const *records, size_t n, const char *name)
{
	for (size_t i = 0; i < n; i++)
		if (texts_have(records[i]->federates_with, name))
			return true;
	return false;
}

void identities_of(struct agent *agent, const char *selectors, unsigned how, struct arena *arena, struct identities *out)
{
	struct bundle *own = cache_bundle(agent->cache, agent->config->trust_domain);
	struct record **all;
	size_t n = cache_match_unexpired(agent->cache, selectors, arena, &all), n_bundles = 0;

	for (const struct bundle *bundle = agent->cache->bundles; bundle != NULL; bundle = bundle->next)
		n_bundles++;
	*out = (struct identities){ .records = arena_alloc(arena, n * sizeof *all), .bundles = arena_alloc(arena, n_bundles * sizeof own) };
	if (own == NULL)
		return;
	out->bundles[out->n_bundles++] = own;
	for (struct bundle *bundle = agent->cache->bundles; bundle != NULL; bundle = bundle->next)
		if (bundle != own && (bundle->has_valid_ca || (how & FOR_JWT)) &&
		    any_federates(all, n, bundle->message->trust_domain))
			out->bundles[out->n_bundles++] = bundle;
	if (how & ONE_A_HINT)
		keep_one_for_each_hint(all, n, agent->cache->order_cutoff, arena);
	for (size_t i = 0; i < n; i++)
		if (all[i] != NULL && !((how & NOT_PRIVILEGED) && all[i]->is_privileged))
			out->records[out->n++] = all[i];
}

enum code identities_with_svids(struct agent *agent, struct identities *ids, bool *wait, struct err *err)
{
	size_t entitled = ids->n;

	*wait = false;
	ids->n = 0;
	for (size_t i = 0; i < entitled; i++)
		if (agent_use_svid(agent, ids->records[i], ids->rank + i, wait) != NULL)
			ids->records[ids->n++] = ids->records[i];
	if (entitled > 0 && ids->n == 0 && !*wait)
		return err_set(
			err, CODE_UNAVAILABLE,
			"the agent has no valid X509-SVID for this caller and cannot get one from a server right now");
	return CODE_OK;
}

uint64_t identities_sum(const struct identities *ids)
{
	uint64_t sum = 0;

	for (size_t i = 0; i < ids->n; i++)
		sum = sum_add(sum, &ids->records[i]->svid->number, sizeof(uint64_t));
	for (size_t i = 0; i < ids->n_bundles; i++)
		sum = sum_add(sum, &ids->bundles[i]->x509_sum, sizeof(uint64_t));
	return sum;
}

struct jwt_fetches {
	struct rpc_call *call;
	const struct strings *audiences;
	struct arena *arena;
	Pb__Entry **next_entry;
	Pb__JWTSVID **next_svid;
	int64_t renew_until_ms;
	size_t reserved;
};

static enum code fetch_next_jwt(void *ctx, struct err *err)
{
	struct jwt_fetches *f = ctx;
	const char *id = (*f->next_entry++)->id;
	Pb__JWTSVID **svid = f->next_svid++;

	TRY(rpc_reserve(f->call, arena_used(f->arena) + f->reserved, err));
	if (agent_jwt(f->call->agent, id, f->audiences, f->renew_until_ms, f->arena, svid, err) == CODE_OK)
		return CODE_OK;
	if (!task_cancelled())
		RPC_LOG(LOG_ERROR, f->call, "Could not fetch JWT-SVID", KV("entry_id", id), KV("error", err->text));
	return err_wrap(err, CODE_UNAVAILABLE, "could not fetch JWT-SVID");
}

enum code identities_jwts(struct rpc_call *call, const struct identities *ids, const char *spiffe_id, const struct strings *audiences,
			  struct arena *arena, Pb__JWTSVID ***out, size_t *n, struct err *err)
{
	Pb__Entry **entries = arena_alloc(arena, ids->n * sizeof *entries);
	struct jwt_fetches fetches = { call, audiences, arena, entries };
	size_t in_flight = JWT_CALL_BYTES;
	size_t width = (size_t)2 * PARALLEL_MAX / (1 + (size_t)account_used(&call->socket->total, RESOURCE_CALLS));

	for (size_t i = 0; i < audiences->n; i++)
		in_flight += JWT_COPIES * (strlen(audiences->items[i]) + sizeof(char *));
	*n = 0;
	*out = fetches.next_svid = arena_alloc(arena, ids->n * sizeof **out);
	for (size_t i = 0; i < ids->n; i++)
		if (spiffe_id[0] == '\0' || strcmp(spiffe_id, ids->records[i]->spiffe_id) == 0)
			entries[(*n)++] = record_entry(ids->records[i], arena);
	width = *n < width ? *n : width;
	if (width < 2 || rpc_reserve(call, arena_used(arena) + width * (in_flight + JWT_TASK_BYTES), err) != CODE_OK)
		width = 1; /* on a busy socket, or near the quota, further tasks would take the memory of calls */
	fetches.reserved = width * in_flight + (width - 1) * JWT_TASK_BYTES;
	fetches.renew_until_ms = clock_mono_ms() + JWT_RENEWALS_MS;
	TRY(parallel_run(*n, width, fetch_next_jwt, &fetches, err));
	for (size_t i = 0; i < *n; i++) {
		struct record *now = cache_find(call->agent->cache, entries[i]->id);

		if (now == NULL || !record_is_of(now, entries[i]))
			return err_set(err, CODE_UNAVAILABLE,
				       "could not fetch JWT-SVID: the entry changed during the request");
		cache_note_fetch(call->agent->cache, now, clock_wall_s());
		usage_changed(call->agent);
		(*out)[i]->id = entries[i]->spiffe_id;
		(*out)[i]->hint = entries[i]->hint;
		log_debug("Fetched JWT SVID", RPC_ABOUT(call), KV("spiffe_id", now->spiffe_id), KV_BOOL("registered", true));
	}
	return *n > 0 ? CODE_OK
		      : no_identity(call, call->subject != NULL ? call->subject : call->attestation, arena, err);
}

enum code push_bundles(struct rpc_call *call, struct bundle *const *bundles, size_t n, unsigned number, bool jwt,
		       struct err *err)
{
	OWN_BUF message = { 0 };
	uint64_t sum = 0;

	for (size_t i = 0; i < n; i++)
		sum = sum_add(sum, jwt ? &bundles[i]->jwt_sum : &bundles[i]->x509_sum, sizeof sum);
	if (!rpc_has_changed(call, sum))
		return CODE_OK;
	for (size_t i = 0; i < n; i++) {
		struct span value = jwt ? bundle_jwks(bundles[i]) : bundles[i]->roots;
		OWN_BUF item = { 0 };

		pb_wire_put_text(&item, 1, bundles[i]->id);
		pb_wire_put_bytes(&item, 2, value.data, value.len);
		pb_wire_put_bytes(&message, number, item.data, item.len);
	}
	return rpc_send_raw(call, &message, err);
}
