/* SPDX-License-Identifier: Apache-2.0 */
/* JWT-SVIDs: one is given out again for half of its life, and to its end if no server signs another. */
#include "agent/sync/inside.h"

#include "agent/attest/caller_log.h"
#include "agent/cache/kept.h"
#include "base/clock.h"
#include "base/string_list.h"
#include "base/sum.h"
#include "base/task.h"
#include "ca/crypto.h"
#include "proto/pb.h"
#include "svid.pb-c.h"

#include <inttypes.h>

enum { HANDOVER_RETRIES = 10 };

static void key_of(const struct record *record, const struct strings *audiences, struct arena *arena, uint8_t out[EVP_MAX_MD_SIZE])
{
	const char **sorted = arena_memdup(arena, audiences->items, audiences->n * sizeof *sorted);
	OWN_BUF text = { 0 };

	strings_sort(sorted, audiences->n);
	buf_printf(&text, "%s %s %" PRId64 " %" PRId64 "%c", record->id, record->spiffe_id, record->revision, record->created_at, 0);
	for (size_t i = 0; i < audiences->n; i++)
		buf_append(&text, sorted[i], strlen(sorted[i]) + 1);
	digest_of(DIGEST_SHA256, text.data, text.len, out);
}

static Pb__JWTSVID *copy_of(const struct jwt *jwt, struct arena *arena)
{
	Pb__JWTSVID *svid = pb_new(&pb__jwtsvid__descriptor, arena);

	svid->token = arena_strdup(arena, jwt->token);
	svid->issued_at = jwt->issued_at_s;
	svid->expires_at = jwt->not_after_s;
	return svid;
}

static enum code ask(struct agent *agent, const char *entry_id, const struct strings *audiences, struct arena *arena, Pb__JWTSVID **out, struct err *err)
{
	static const struct method method = { API "svid.v1.SVID/NewJWTSVID", &pb__new_jwtsvidresponse__descriptor,
					      CALL_TIMEOUT_MS, CALL_URGENT };
	Pb__NewJWTSVIDRequest request = PB__NEW_JWTSVIDREQUEST__INIT;
	Pb__NewJWTSVIDResponse *answer;
	const struct record *record;
	enum code rc;

	request.entry_id = entry_id;
	request.audience = audiences->items;
	request.n_audience = audiences->n;
	rc = uplink_call(agent->uplink, &method, &request, arena, &answer, err);
	/* The agent's SVID may just be being replaced. Otherwise a sync finds the cause. */
	for (int n = 0; rc == CODE_PERMISSION_DENIED && err->reason > 0; n++) {
		if (n >= (is_superseded(agent, rc, err) && !agent->is_failing ? HANDOVER_RETRIES : 1))
			break;
		sync_soon(agent);
		await_sync(agent, agent->syncs_begun + 1, CALL_TIMEOUT_MS);
		rc = uplink_call(agent->uplink, &method, &request, arena, &answer, err);
	}
	if (rc != CODE_OK)
		return err_wrap(err, rc, "failed to fetch JWT SVID");
	if (answer->svid != NULL)
		TRY(await_jwt_key(agent, answer->svid->token, err));
	record = cache_find(agent->cache, entry_id);
	if (answer->svid == NULL || answer->svid->expires_at <= clock_wall_s() || record == NULL || !record_has_id(record, answer->svid->id))
		return err_set(err, CODE_UNAVAILABLE,
			       "the new JWT-SVID has already expired according to this machine's clock, or its entry "
			       "has changed");
	*out = answer->svid;
	return CODE_OK;
}

/* `key` is that of the cache: another call may fetch the same token while this one waits for its turn. */
static enum code ask_in_turn(struct agent *agent, const char *entry_id, const struct strings *audiences,
			     const uint8_t *key, struct arena *arena, Pb__JWTSVID **out, struct err *err)
{
	const struct jwt *held;
	enum code rc;

	if (turns_take(&agent->jwt_turns, clock_mono_ms() + SIGN_TIMEOUT_MS) != CODE_OK)
		return err_set(err, CODE_UNAVAILABLE, "timed out waiting for earlier requests to the server");
	held = cache_jwt(agent->cache, key);
	if (held != NULL && clock_wall_s() < held->renew_at_s) {
		*out = copy_of(held, arena);
		turns_give(&agent->jwt_turns);
		return CODE_OK;
	}
	rc = ask(agent, entry_id, audiences, arena, out, err);
	turns_give_after_request(&agent->jwt_turns);
	return rc;
}

static void keep(struct agent *agent, const char *entry_id, const uint8_t *key, const Pb__JWTSVID *svid)
{
	Pb__KeptJwt jwt = PB__KEPT_JWT__INIT;

	if (!jwt_may_be_cached(agent, svid->token))
		return;
	jwt.entry_sum = sum_add(0, entry_id, strlen(entry_id));
	jwt.key = pb_bytes((struct span){ key, JWT_KEY_LEN });
	jwt.token = svid->token;
	jwt.issued_at = svid->issued_at;
	jwt.not_after = svid->expires_at;
	jwt.renew_at = renewal_time_s(agent, svid->issued_at, svid->expires_at);
	cache_put_jwt(agent->cache, &jwt);
	kept_flush(agent->cache);
}

enum code agent_jwt(struct agent *agent, const char *entry_id, const struct strings *audiences, int64_t renew_until_ms,
		    struct arena *arena, Pb__JWTSVID **out, struct err *err)
{
	const struct record *record = cache_find(agent->cache, entry_id);
	bool once = record != NULL && record->has_jti;
	uint8_t key[EVP_MAX_MD_SIZE];
	const struct jwt *held;
	int64_t limit_ms;
	enum code rc;

	if (record == NULL)
		return err_set(err, CODE_NOT_FOUND, "the entry no longer exists");
	key_of(record, audiences, arena, key);
	held = cache_jwt(agent->cache, key);
	if (held != NULL &&
	    (clock_wall_s() < held->renew_at_s || agent->is_failing || clock_mono_ms() >= renew_until_ms)) {
		*out = copy_of(held, arena);
		return CODE_OK;
	}
	limit_ms = task_limit(held != NULL ? renew_until_ms : INT64_MAX);
	rc = ask_in_turn(agent, entry_id, audiences, key, arena, out, err);
	task_limit(limit_ms);
	if (rc == CODE_OK && !once)
		keep(agent, entry_id, key, *out);
	held = cache_jwt(agent->cache, key);
	if (rc == CODE_OK || rc == CODE_PERMISSION_DENIED || rc == CODE_NOT_FOUND || held == NULL)
		return rc;
	log_for_caller(LOG_WARN, task_owner(), "Unable to renew JWT; returning cached copy", MANAGER,
		       KV("entry_id", entry_id), KV("error", err->text));
	*out = copy_of(held, arena);
	return CODE_OK;
}
