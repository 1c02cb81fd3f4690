/* SPDX-License-Identifier: Apache-2.0 */
/* The agent's own SVID. The SVID from a renewal or a return is stored before its first use, which makes the server
 * forget the previous key. An attestation invalidates the previous SVID at once, so its result is used first. */
#include "agent/sync/inside.h"

#include "agent.pb-c.h"
#include "agent/cache/kept.h"
#include "base/clock.h"
#include "base/id.h"
#include "base/rand.h"
#include "base/reason.h"
#include "base/span_text.h"
#include "base/sum.h"
#include "base/task.h"
#include "ca/x509.h"
#include "grpc/metadata.h"
#include "proto/pb.h"

#include <openssl/err.h>
#include <sys/param.h>

enum { REREAD_MS = 250, REREADS = 12 };
enum { SWITCH_WITHIN_MS = 5 * 60 * 1000, SWITCH_AFTER_MAX_MS = 15 * 60 * 1000, SPREADS_IN_A_RETURN = 40 };

enum origin { LOADED, ATTESTED, RENEWED, RETURNED };

static enum code set_svid(struct agent *agent, const struct span *chain, size_t n, bool can_reattest,
			  enum origin origin, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_STRUCT(identity) identity = NULL;
	struct node_svid own = { .n_chain = n, .can_reattest = can_reattest };
	struct x509_facts facts;
	struct spiffe_id id;

	TRY(x509_read(chain[0], arena, &facts, err));
	TRY(id_parse(facts.uri != NULL ? facts.uri : "", arena, &id, err));
	TRY(id_check_member(&id, agent->config->trust_domain, err));
	for (size_t i = 0; i < agent->keys.n && identity == NULL; i++)
		if (identity_new(agent->keys.entries[i].key, chain, n, &identity, NULL) == CODE_OK)
			own.key_id = arena_strdup(arena, agent->keys.entries[i].id);
	ERR_clear_error();
	if (identity == NULL)
		return err_set(err, CODE_INTERNAL, "the KeyManager has no private key for the agent's SVID");
	own.spiffe_id = id.text;
	own.not_before_s = facts.not_before_s;
	own.not_after_s = facts.not_after_s;
	own.renew_at_s = renewal_time_s(agent, facts.not_before_s, facts.not_after_s);
	own.chain = arena_alloc(arena, n * sizeof *own.chain);
	for (size_t i = 0; i < n; i++)
		own.chain[i] = (struct span){ arena_memdup(arena, chain[i].data, chain[i].len), chain[i].len };
	if (origin == RENEWED || origin == RETURNED)
		TRY(persist_svid(agent, &own, origin == RETURNED, err));
	agent->has_fresh_key = origin == RETURNED && !same_text(own.key_id, agent->own.key_id);
	agent->has_tried_return &= origin != RENEWED;
	key_table_find(&agent->keys, own.key_id)->known = false; /* it is spent */
	own.arena = TAKE(arena);
	arena_free(agent->own.arena);
	agent->own = own;
	former_keys_add_current(agent);
	warn_if_too_short(agent, own.spiffe_id, NULL, own.not_after_s - own.not_before_s);
	agent->renews_alone = false;
	uplink_set_next_identity(agent->uplink, identity);
	channel_set_expiry(uplink_channel(agent->uplink), own.not_after_s);
	channel_set_expiry(uplink_channel(agent->stranger), own.not_after_s);
	return CODE_OK;
}

bool own_svid_switch(struct agent *agent)
{
	agent->switch_due_ms = 0;
	return uplink_switch_identity(agent->uplink);
}

enum code own_svid_set(struct agent *agent, const struct span *chain, size_t n, bool can_reattest, struct err *err)
{
	TRY(set_svid(agent, chain, n, can_reattest, LOADED, err));
	own_svid_switch(agent);
	return CODE_OK;
}

/* With `switch_due_ms` other than 0, the current connection stays in use until then. */
static enum code take_svid(struct agent *agent, const Pb__X509SVID *svid, bool can_reattest, enum origin origin,
			   int64_t switch_due_ms, struct arena *arena, struct err *err)
{
	size_t n = svid == NULL ? 0 : svid->n_cert_chain;
	struct span *chain = arena_alloc(arena, n * sizeof *chain);

	if (n == 0)
		return err_set(err, CODE_INTERNAL, "the server's response contains no SVID");
	for (size_t i = 0; i < n; i++)
		chain[i] = pb_span(svid->cert_chain[i]);
	TRY(set_svid(agent, chain, n, can_reattest, origin, err));
	agent->switch_due_ms = switch_due_ms;
	if (switch_due_ms == 0)
		own_svid_switch(agent);
	for (size_t i = 0; i < n; i++)
		if (is_tainted(agent, chain[i])) /* a server below has not moved on yet */
			agent->own.renew_at_s = 0;
	return origin == ATTESTED ? persist_svid(agent, &agent->own, false, err) : CODE_OK;
}

static EVP_PKEY *current_key(const struct agent *agent)
{
	return key_table_find(&agent->keys, agent->own.key_id)->key;
}

/* `pair` NULL selects a new key. */
static enum code new_request(struct agent *agent, EVP_PKEY *pair, struct arena *arena, Pb__AgentX509SVIDParams **out,
			     struct err *err)
{
	OWN_BUF csr = { 0 };

	if (pair == NULL)
		TRY(svid_key_next(agent, &pair, err));
	TRY(request_for_pair(pair, &csr, err));
	*out = pb_new(&pb__agent_x509_svidparams__descriptor, arena);
	(*out)->csr = (ProtobufCBinaryData){ csr.len, arena_memdup(arena, csr.data, csr.len) };
	return CODE_OK;
}

/* --- attesting --- */

struct attesting {
	struct attestation attestation; /* first */
	struct agent *agent;
	struct uplink_stream *stream;
	EVP_PKEY *key; /* of the new SVID; NULL: `begin` selects a new one */
	Pb__Bundle *bundle;
	Pb__Bundle *cached; /* a copy of the cached bundle, if a token's pins have replaced it */
	const Pb__AttestAgentResponse__Result *result;
	bool has_spent_token; /* so only a return can succeed */
	bool is_return;
	uint64_t payload_sum; /* 0: the attestor has produced no payload */
};

/* The pins of an enrollment token replace the bootstrap bundle, and a cached bundle that verifies no server. */
static enum code apply_pins(struct attesting *a, struct err *err)
{
	const struct enrollment_token *token = a->attestation.enrollment;
	struct agent *agent = a->agent;
	OWN_BUF cached = { 0 };

	if (token == NULL && !agent->has_cached_bundle && agent->config->agent->needs_enrollment_token)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "cannot verify the servers: set trust_bundle_path, or use a token from `" NAME
			       " agent token`");
	if (token == NULL)
		return CODE_OK;
	if (agent->has_cached_bundle) {
		enum code rc = uplink_connect(agent->stranger, err);

		if (rc == CODE_OK || err->reason != REASON_UNVERIFIED)
			return rc;
		pb_encode(agent->trusted, &cached);
		TRY(pb_parse(&pb__bundle__descriptor, buf_span(&cached), a->attestation.arena, (void **)&a->cached,
			     err));
	}
	return trust_pinned_roots(agent, token, err);
}

/* A repeat after a restart needs the key. A new agent spends no token on an SVID that it cannot store. */
static enum code store_pending_key(struct agent *agent, struct err *err)
{
	if (agent->config->agent->keys_path == NULL)
		return CODE_OK;
	if (agent->own.arena == NULL)
		return data_dir_probe(agent, err);
	if (!agent->own.can_reattest && agent->persist.since_ms == 0)
		data_dir_probe(agent, &(struct err){ 0 });
	return CODE_OK;
}

/* The bundle comes first: once a token is spent nothing may fail any more. */
static enum code begin(struct attesting *a, struct span payload, Pb__AttestAgentRequest *request, struct err *err)
{
	static const struct method attest = { API "agent.v1.Agent/AttestAgent", NULL, SIGN_TIMEOUT_MS, CALL_ONCE };
	struct arena *arena = a->attestation.arena;
	struct agent *agent = a->agent;

	TRY(apply_pins(a, err));
	if (!agent->has_cached_bundle) {
		TRY(fetch_own_bundle(agent->stranger, arena, &a->bundle, err));
		trust_bundle(agent, a->bundle);
	}
	request->step_case = PB__ATTEST_AGENT_REQUEST__STEP_PARAMS;
	request->params = pb_new(&pb__attest_agent_request__params__descriptor, arena);
	request->params->data = pb_new(&pb__attestation_data__descriptor, arena);
	request->params->data->type = agent->attestor.name;
	request->params->data->payload = pb_bytes(payload);
	if (a->key == NULL) {
		TRY(svid_key_next(agent, &a->key, err));
		if (!a->has_spent_token)
			TRY(store_pending_key(agent, err));
	}
	TRY(new_request(agent, a->key, arena, &request->params->params, err));
	return uplink_open(agent->stranger, &attest, &a->stream, err);
}

static enum code exchange(struct attestation *attestation, struct span bytes, struct span *challenge, struct err *err)
{
	struct attesting *a = (struct attesting *)attestation;
	Pb__AttestAgentRequest request = PB__ATTEST_AGENT_REQUEST__INIT;
	Pb__AttestAgentResponse *answer;

	if (a->stream == NULL) {
		a->payload_sum = sum_add(0, bytes.data, bytes.len);
		TRY(begin(a, bytes, &request, err));
	} else {
		request.step_case = PB__ATTEST_AGENT_REQUEST__STEP_CHALLENGE_RESPONSE;
		request.challenge_response = pb_bytes(bytes);
	}
	uplink_send(a->stream, &request);
	if (uplink_recv(a->stream, &pb__attest_agent_response__descriptor, attestation->arena, &answer, err) != CODE_OK)
		return err_wrap(err, err->code, "failed to receive attestation response");
	*challenge = answer->step_case == PB__ATTEST_AGENT_RESPONSE__STEP_CHALLENGE ? pb_span(answer->challenge) : (struct span){ 0 };
	a->result = answer->step_case == PB__ATTEST_AGENT_RESPONSE__STEP_RESULT ? answer->result : NULL;
	return CODE_OK;
}

/* The attestor does not see the challenges for a repeat and for a return (api/attest/repeat.h and return.h). */
static enum code say(struct attestation *attestation, struct span bytes, struct span *challenge, struct err *err)
{
	struct attesting *a = (struct attesting *)attestation;
	const struct x509_attributes attributes = { .subject = x509_default_subject };
	OWN_BUF proof = { 0 };
	const char *uri;

	TRY(exchange(attestation, bytes, challenge, err));
	uri = challenge->len > 0 ? span_text(*challenge, attestation->arena) : NULL;
	a->is_return = text_after(uri, RETURN_CHALLENGE) != NULL;
	if (text_after(uri, REPEAT_CHALLENGE) != NULL)
		TRY(x509_write_csr(a->key, uri, &attributes, &proof, err));
	else if (a->is_return)
		TRY(former_keys_prove(a->agent, uri, a->key, &proof, err));
	else
		return CODE_OK;
	return exchange(attestation, buf_span(&proof), challenge, err);
}

/* A `say` that contacts no server. */
static enum code note_payload(struct attestation *attestation, struct span bytes, struct span *challenge,
			      struct err *err __attribute__((unused)))
{
	((struct attesting *)attestation)->payload_sum = sum_add(0, bytes.data, bytes.len);
	*challenge = (struct span){ 0 };
	return CODE_OK;
}

/* A server may have rejected credentials that another program is replacing. If they change, the agent tries again. */
static bool credentials_change_soon(struct agent *agent, uint64_t payload_sum)
{
	for (int i = 0; i < REREADS && task_sleep(REREAD_MS) == CODE_OK; i++) {
		OWN_STRUCT(arena) arena = arena_new();
		struct attesting a = { .attestation = { note_payload, arena, .is_repeat = true } };
		struct err ignored;

		agent->attestor.attest(&agent->attestor, &a.attestation, &ignored);
		if (a.payload_sum != payload_sum)
			return true;
	}
	return task_cancelled();
}

/* The files of an attestor may be missing, empty or incomplete for a moment. That must not make the agent exit. */
static bool credentials_may_follow(const struct attesting *a, const struct err *why)
{
	struct agent *agent = a->agent;
	bool is_first = agent->own.arena == NULL;

	if (a->payload_sum == 0) /* a join token serves only a first attestation */
		return (strcmp(agent->attestor.name, "join_token") != 0 || (is_first && agent->attestor.reads_files)) &&
		       may_wait_for_file(agent);
	if (!is_first || !agent->attestor.reads_files || a->stream == NULL)
		return false;
	log_warn("The server rejected the agent's credentials; checking whether their files are still being written",
		 ATTESTOR, KV("error", why->text));
	return credentials_change_soon(agent, a->payload_sum);
}

static enum code attest_once(struct attesting *a, const struct node_attestor *attestor, struct err *err)
{
	struct arena *arena = a->attestation.arena;
	struct agent *agent = a->agent;
	enum code rc;

	a->attestation.is_repeat = !agent->own.can_reattest && svid_key_pending(agent) != NULL;
	rc = attestor->attest(attestor, &a->attestation, err);
	a->is_return &= agent->own.arena != NULL;
	if (a->result != NULL) {
		agent->has_cached_bundle = true;
		rc = take_svid(agent, a->result->svid, a->result->reattestable, a->is_return ? RETURNED : ATTESTED, 0,
			       arena, err);
		uplink_finish(a->stream);
	} else if (rc == CODE_OK) {
		rc = err_set(err, CODE_INTERNAL, "the server sent a challenge that NodeAttestor \"%s\" cannot answer",
			     agent->attestor.name);
	}
	if (a->result == NULL && a->cached != NULL) { /* a token that fails must not cost the agent its bundle */
		trust_bundle(agent, a->cached);
		agent->has_cached_bundle = true;
	}
	if (a->stream != NULL)
		uplink_close(a->stream);
	channel_disconnect(uplink_channel(agent->stranger), CHANNEL_RECONNECT);
	if (a->payload_sum != 0)
		agent->file_wait_until_ms = 0;
	if (a->result == NULL && is_final(rc) && credentials_may_follow(a, err))
		return err_because(err, CODE_UNAVAILABLE, 0, "%s", arena_strdup(arena, err->text));
	return rc;
}

/* An agent that cannot store a new key returns with its current one, so that it can return again after a restart. */
static enum code attest(struct agent *agent, const struct node_attestor *attestor, bool has_spent_token,
			struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct attesting first = { .attestation = { say, arena }, .agent = agent, .has_spent_token = has_spent_token };
	struct attesting second = first;
	enum code rc = attest_once(&first, attestor, err);

	if (rc == CODE_OK || !first.is_return || err->reason != REASON_FILE_ACCESS)
		return rc;
	second.key = current_key(agent);
	return attest_once(&second, attestor, err);
}

enum code own_svid_attest(struct agent *agent, struct err *err)
{
	return attest(agent, &agent->attestor, false, err);
}

/* NULL: the agent has no SVID from a join token, or is to attest in another way now. */
static const char *spent_token(const struct agent *agent, struct arena *arena)
{
	const char *prefix = arena_printf(arena, "spiffe://%s/spire/agent/join_token/", agent->config->trust_domain);
	const char *token = text_after(agent->own.spiffe_id, prefix);

	return token != NULL && strcmp(agent->attestor.name, "join_token") == 0 ? arena_strdup(arena, token) : NULL;
}

enum code own_svid_attest_or_return(struct agent *agent, struct err *err)
{
	const struct config_agent *config = agent->config->agent;
	OWN_STRUCT(arena) arena = arena_new();
	const struct node_attestor spent = node_attestor_of_token(spent_token(agent, arena));
	struct err refusal = { 0 };
	enum code rc;

	if (spent.keys == NULL)
		return own_svid_attest(agent, err);
	/* Another token comes first. It may be a leftover that has expired, so its refusal is not the end. */
	if (!agent->wants_return &&
	    (config->join_token_is_pipe || node_has_other_token(config, agent->own.spiffe_id))) {
		rc = own_svid_attest(agent, err);
		if (!is_final(rc))
			return rc;
		refusal = *err;
	}
	rc = attest(agent, &spent, true, err);
	if (is_final(rc) && refusal.code != CODE_OK)
		*err = refusal;
	else if (rc == CODE_INVALID_ARGUMENT)
		err_wrap(err, rc,
			 "the agent cannot return, because it was banned or evicted, another copy has its identity, or "
			 "the servers allow it no absence (max_absence)");
	return rc == CODE_OK ? rc : err->code;
}

/* --- renewing, and the end --- */

/* A leaderless server renews only in the last third of the lifetime. If that server is then lost and revoked, the key
 * is the agent's only proof (availability.md V4). The margin allows for a difference between the clocks. */
static EVP_PKEY *key_to_keep(const struct agent *agent)
{
	const struct node_svid *own = &agent->own;
	bool is_late = 5 * (own->not_after_s - clock_wall_s()) < 2 * (own->not_after_s - own->not_before_s);

	return is_late ? current_key(agent) : NULL;
}

enum code own_svid_request(struct agent *agent, struct arena *arena, Pb__RenewAgentRequest **out, struct err *err)
{
	*out = pb_new(&pb__renew_agent_request__descriptor, arena);
	return new_request(agent, key_to_keep(agent), arena, &(*out)->params, err);
}

/* A fleet that returns together would otherwise make its second handshakes while others wait for their first.
 * The delay grows with the fleet, and takes at most half of the time that the previous SVID has left. */
enum code own_svid_take_later(struct agent *agent, const Pb__RenewAgentResponse *response, struct arena *arena,
			      struct err *err)
{
	int64_t within_ms = (agent->own.not_after_s - clock_wall_s()) * 1000 / 4;
	bool is_urgent = agent->own.renew_at_s == 0 || within_ms <= 0;
	int64_t after_ms = MIN(SPREADS_IN_A_RETURN * (int64_t)agent->reconnect_spread_ms, SWITCH_AFTER_MAX_MS);

	after_ms = MIN(after_ms, within_ms) + (int64_t)((double)MIN(within_ms, SWITCH_WITHIN_MS) * rand_unit());
	return take_svid(agent, response->svid, false, RENEWED, is_urgent ? 0 : clock_mono_ms() + 1 + after_ms, arena,
			 err);
}

enum code own_svid_renew(struct agent *agent, struct err *err)
{
	static const struct method renew = { API "agent.v1.Agent/RenewAgent", &pb__renew_agent_response__descriptor,
					     SIGN_TIMEOUT_MS, CALL_RENEWAL };
	OWN_STRUCT(arena) arena = arena_new();
	Pb__RenewAgentRequest *request;
	Pb__RenewAgentResponse *answer;

	TRY(own_svid_request(agent, arena, &request, err));
	if (uplink_call(agent->uplink, &renew, request, arena, &answer, err) != CODE_OK)
		return err_wrap(err, err->code, "failed to renew agent");
	return take_svid(agent, answer->svid, false, RENEWED, 0, arena, err);
}

/* The answer may be wrong, as from a server with old data. And keeping the SVID grants nothing, because each call is
 * checked against the agent's record. */
void own_svid_deny(struct agent *agent, bool is_withdrawn)
{
	if (is_withdrawn) /* a restore that loses the ban or the eviction must not bring the agent back */
		former_keys_forget(agent);
	kept_delete(agent->cache);
	cache_clear(agent->cache);
	agent->is_denied = !agent->own.can_reattest;
	if (!agent->is_denied) {
		arena_free(agent->own.arena);
		agent->own = (struct node_svid){ 0 };
	}
	persist_later(agent, "Could not store the denial");
}
