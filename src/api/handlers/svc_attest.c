/* SPDX-License-Identifier: Apache-2.0 */
/* Agent, as agents see it: attestation, renewal, status (spire-api.md 4.1, section 7). An attestation that succeeds is
 * one command: it takes the token, writes the record and its selectors, or nothing of it (availability.md V5). */
#include "agent.pb-c.h"
#include "api/attest/repeat.h"
#include "api/attest/return.h"
#include "api/auth/leaderless_svid.h"
#include "api/auth/replay.h"
#include "api/call/cached.h"
#include "api/handlers/convert.h"
#include "api/handlers/news.h"
#include "api/handlers/svc.h"
#include "authority/sign_stall.h"
#include "availability/availability.h"
#include "base/fault.h"
#include "base/gotext.h"
#include "base/id.h"
#include "base/job.h"
#include "base/metric.h"
#include "base/reason.h"
#include "base/utf8.h"
#include "ca/csr.h"
#include "ca/x509.h"
#include "config/oidc.h"
#include "server/server.h"
#include "store/store.h"

#include <stdlib.h>
#include <string.h>

enum { CLOCK_OFF_MS = 60 * 1000 };

#define ATTESTED_BEFORE                                                                                                \
	"nodeattestor(%s): this instance has already attested, and may attest only once; if its agent has lost its "   \
	"key or cannot return, run `" NAME " agent evict -spiffeID %s`; if another process took this ID, ban the "     \
	"agent instead; if machines share this ID, correct the issuer's path"

/* Not valid before `least_s`. */
static enum code agent_svid(struct call *call, const char *agent_id, ProtobufCBinaryData csr_der, int64_t least_s,
			    uint16_t tag, struct signed_x509 *svid)
{
	OWN_STRUCT(keyring) keyring = NULL;
	struct x509_request request = { .kind = "agent", .spiffe_id = agent_id, .ttl_s = call->server->config->agent_ttl_s, .now_s = call_now_s(call),
					.not_before_least_s = least_s };
	struct csr csr;
	enum code rc;

	if (csr_parse(csr_der.data, csr_der.len, call->arena, &csr, call->err) != CODE_OK)
		return err_wrap(call->err, CODE_INVALID_ARGUMENT, "failed to parse CSR");
	request.serial_tag = tag;
	request.spki = csr.spki; /* all else is ignored, the signature too: 5.5 */
	keyring = sign_own(call->server, AUTHORITY_X509);
	rc = sign_x509(call->server, keyring, &request, call_sign_until_ms(call), call->arena, svid, call->err);
	if (rc == CODE_OK)
		return CODE_OK;
	if (rc == CODE_INTERNAL && least_s > request.now_s + request.ttl_s) /* another server can help */
		return err_set(call->err, CODE_UNAVAILABLE,
			       "by this server's clock, the agent's SVID starts more than agent_ttl in the future; "
			       "check the clocks of all servers");
	return call_sign_failed(call, "failed to sign X509 SVID");
}

static void svid_command(const struct x509_svid *svid, Pb__AgentSvid *out)
{
	pb__agent_svid__init(out);
	out->serial = svid->serial;
	out->not_before = svid->not_before_s;
	out->not_after = svid->not_after_s;
}

static enum code write_renewal(struct call *call, const struct agent_record *record, const char *presented,
			       const Pb__AgentSvid *svid)
{
	Pb__AgentRenew renew = PB__AGENT_RENEW__INIT;
	Pb__Command command = PB__COMMAND__INIT;
	Pb__Outcome *outcome;

	renew.id = record->id;
	renew.agent_version = return_agent_version(call, record);
	renew.presented = presented;
	renew.presented_is_bound =
		call->caller->as == WHO_AGENT && call->caller->peer != NULL && call->caller->peer->bound;
	renew.svid = (Pb__AgentSvid *)svid;
	command.kind_case = PB__COMMAND__KIND_AGENT_RENEW;
	command.agent_renew = &renew;
	return call_propose(call, &command, &outcome);
}

/* --- AttestAgent --- */

static enum code check_params(struct call *call, const Pb__AttestAgentRequest *request)
{
	const Pb__AttestAgentRequest__Params *params =
		request->step_case == PB__ATTEST_AGENT_REQUEST__STEP_PARAMS ? request->params : NULL;
	const char *missing = params == NULL			     ? "params"
			      : params->data == NULL		     ? "attestation data"
			      : params->params == NULL		     ? "X509-SVID parameters"
			      : params->params->csr.len == 0	     ? "CSR"
			      : params->data->type[0] == '\0'	     ? "attestation data type"
			      : params->data->payload.len == 0	     ? "attestation data payload"
								     : NULL;

	if (missing != NULL) {
		err_set(call->err, CODE_INVALID_ARGUMENT, "missing %s", missing);
		return err_wrap(call->err, CODE_INVALID_ARGUMENT, "malformed param");
	}
	return CODE_OK;
}

/* Other codes are verdicts on the agent, and say nothing about the attestor. */
static enum code report_result(const struct attestor *attestor, enum code rc, const struct err *err)
{
	if (!task_cancelled() && (rc == CODE_OK || rc == CODE_UNAVAILABLE || rc == CODE_INTERNAL || rc == CODE_UNKNOWN))
		job_report(PROBLEM_ATTESTATION_FAILING, attestor->type, rc, err->text);
	return rc;
}

static enum code run_attestor(struct call *call, const Pb__AttestationData *data, struct attested *out)
{
	const struct span payload = { data->payload.data, data->payload.len };

	*out = (struct attested){ .type = data->type };
	if (strcmp(data->type, "join_token") == 0)
		return attest_token(call, payload, out);
	for (const struct attestor *attestor = call->server->config->attestors; attestor != NULL; attestor = attestor->next)
		if (strcmp(data->type, attestor->type) == 0 && attestor->is_off)
			return err_set(call->err, CODE_UNAVAILABLE,
				       "node attestor \"%s\" is off on this server; `" NAME " status` has the cause",
				       data->type);
		else if (strcmp(data->type, attestor->type) == 0)
			return report_result(attestor, attestor->attest(attestor, call, payload, out), call->err);
	return err_set(call->err, CODE_FAILED_PRECONDITION,
		       "error getting node attestor: could not find node attestor type \"%s\"", data->type);
}

static enum code check_namespace(struct call *call, const struct attested *who)
{
	const char *prefix = arena_printf(call->arena, "/spire/agent/%s/", who->type);

	if (!call->server->config->refuses_nonconforming_ids || strncmp(who->id.path, prefix, strlen(prefix)) == 0)
		return CODE_OK;
	return err_set(call->err, CODE_PERMISSION_DENIED,
		       "failed to attest: the agent ID %s is not below %s, and allow_nonconforming_agent_ids is false",
		       who->id.text, prefix);
}

static enum code read_record(struct call *call, const char *id, struct agent_record *out)
{
	OWN_STRUCT(view) view = NULL;

	TRY(call_view(call, &view));
	return view_agent(view, id, call->arena, out, NULL);
}

static bool may_have_record(struct call *call, const char *id)
{
	return read_record(call, id, &(struct agent_record){ 0 }) != CODE_NOT_FOUND;
}

/* Agents that have SVIDs to lose go first. Many of them renew by attesting again: only the attestor tells them from new ones. */
static enum code give_way_if_new(struct call *call, const struct attested *who)
{
	if (!call_is_in_crowd(call) || may_have_record(call, who->id.text))
		return CODE_OK;
	TRY(call_give_way(call));
	/* An attestor that trusts on first use has looked before the wait. */
	if (!who->can_reattest && !who->by_token && may_have_record(call, who->id.text))
		return err_set(call->err, CODE_UNAVAILABLE,
			       "failed to attest: agent '%s' attested in another call while this call waited",
			       who->id.text);
	return CODE_OK;
}

/* What is refused at once is refused before anything is signed; the command checks it again. */
static enum code check_agent(struct call *call, struct attested *who)
{
	OWN_STRUCT(view) view = NULL;
	struct agent_record record;
	enum code rc;

	if (strcmp(who->id.text, call->server->server_id) == 0)
		return err_set(call->err, CODE_INTERNAL, "agent ID cannot collide with the server ID");
	if (strncmp(who->id.path, EXCHANGE_PARENT, strlen(EXCHANGE_PARENT)) == 0)
		return err_set(call->err, CODE_PERMISSION_DENIED,
			       "failed to attest: IDs below " EXCHANGE_PARENT " are reserved for the token exchange");
	TRY(call_view(call, &view));
	do {
		rc = view_agent(view, who->id.text, call->arena, &record, call->err);
		who->was_new = rc == CODE_NOT_FOUND;
		if (who->was_new)
			return CODE_OK;
		if (rc != CODE_OK)
			return err_wrap(call->err, CODE_INTERNAL, "failed to fetch agent");
		if (record.serial[0] == '\0')
			rc = err_set(call->err, CODE_PERMISSION_DENIED, "failed to attest: agent is banned");
		else if (who->must_be_new)
			rc = err_set(call->err, CODE_PERMISSION_DENIED, ATTESTED_BEFORE, who->type, who->id.text);
	} while (rc == CODE_PERMISSION_DENIED && call_look_again(call, &view, &rc));
	return rc;
}

static int by_type_and_value(const void *a, const void *b)
{
	const Pb__Selector *x = *(Pb__Selector *const *)a, *y = *(Pb__Selector *const *)b;
	int order = strcmp(x->type, y->type);

	return order != 0 ? order : strcmp(x->value, y->value);
}

/* So that an alias can mean one node. */
static void add_own_id(struct call *call, struct attested *who)
{
	Pb__Selector *own = pb_new(&pb__selector__descriptor, call->arena), **all;

	if (!call->server->config->agent_id_as_selector)
		return;
	own->type = "spiffe_id";
	own->value = who->id.text;
	all = arena_alloc(call->arena, (who->n_selectors + 1) * sizeof *all);
	if (who->n_selectors > 0)
		memcpy(all, who->selectors, who->n_selectors * sizeof *all);
	all[who->n_selectors++] = own;
	who->selectors = all;
}

static enum code write_record(struct call *call, struct attested *who, const struct x509_svid *svid)
{
	Pb__AgentAttest attest = PB__AGENT_ATTEST__INIT;
	Pb__AgentSvid written;
	Pb__Command command = PB__COMMAND__INIT;
	struct agent_record previous;
	bool has_previous =
		!who->was_new && !who->can_reattest && read_record(call, who->id.text, &previous) == CODE_OK;
	Pb__Outcome *outcome;
	size_t kept = 0;
	enum code rc;

	add_own_id(call, who);
	if (who->n_selectors > 0)
		qsort(who->selectors, who->n_selectors, sizeof *who->selectors, by_type_and_value);
	for (size_t i = 0; i < who->n_selectors; i++)
		if (kept == 0 || by_type_and_value(&who->selectors[kept - 1], &who->selectors[i]) != 0)
			who->selectors[kept++] = who->selectors[i];
	svid_command(svid, &written);
	attest.id = who->id.text;
	attest.attestation_type = who->type;
	attest.svid = &written;
	attest.can_reattest = who->can_reattest;
	attest.agent_version = who->can_reattest ? "" : return_agent_version(call, has_previous ? &previous : NULL);
	/* An external plugin may trust on first use, and a late command must not replace a later attempt's record. */
	attest.must_be_new = who->must_be_new || (who->was_new && !who->can_reattest && !who->by_token);
	attest.n_selectors = kept;
	attest.selectors = who->selectors;
	if (who->by_token)
		attest.token_hash = (ProtobufCBinaryData){ sizeof who->token_hash, who->token_hash };
	command.kind_case = PB__COMMAND__KIND_AGENT_ATTEST;
	command.agent_attest = &attest;
	rc = call_propose(call, &command, &outcome);
	if (rc != CODE_PERMISSION_DENIED || !attest.must_be_new)
		return rc;
	TRY(check_agent(call, who)); /* the stored refusal names neither a ban nor a remedy */
	return err_set(call->err, CODE_UNAVAILABLE, RECORD_CHANGED);
}

/* What a clock that jumps spoils is no fault of the token's: by it the authority has expired, say. */
static bool has_jumped(const struct call *call)
{
	struct replica *replica = call->server->replica;

	return llabs(replica_now_ms(replica) - replica_steady_ms(replica)) > CLOCK_OFF_MS;
}

/* The attestation fails after its token was found good: the token is spent, as in SPIRE, unless a retry can help. */
static enum code spend_token(struct call *call, const struct attested *who, enum code rc)
{
	Pb__AgentAttest attest = PB__AGENT_ATTEST__INIT;
	Pb__Command command = PB__COMMAND__INIT;
	Pb__Outcome *outcome;
	struct err why = *call->err;

	if (!who->by_token || rc == CODE_CANCELLED || rc == CODE_UNAVAILABLE ||
	    (rc == CODE_INTERNAL && has_jumped(call)))
		return rc;
	attest.id = who->id.text;
	attest.token_hash = (ProtobufCBinaryData){ sizeof who->token_hash, (uint8_t *)who->token_hash };
	command.kind_case = PB__COMMAND__KIND_AGENT_ATTEST;
	command.agent_attest = &attest;
	if (call_propose(call, &command, &outcome) == CODE_OK)
		*call->err = why;
	else
		rc = call->err->code; /* "join token expired", or no leader */
	return rc;
}

static enum code send_result(struct call *call, const struct attested *who, const struct signed_x509 *svid)
{
	Pb__AttestAgentResponse out = PB__ATTEST_AGENT_RESPONSE__INIT;
	Pb__AttestAgentResponse__Result result = PB__ATTEST_AGENT_RESPONSE__RESULT__INIT;

	if (fault_at("attest.respond"))
		return err_set(call->err, CODE_UNAVAILABLE, "injected fault: the response was lost");
	result.svid = svid_to_proto(call, svid, who->id.td, who->id.path);
	result.reattestable = who->can_reattest;
	out.step_case = PB__ATTEST_AGENT_RESPONSE__STEP_RESULT;
	out.result = &result;
	if (call_send(call, &out) != CODE_OK)
		return err_wrap(call->err, CODE_INTERNAL, "failed to send response over stream");
	CALL_LOG(call, LOG_INFO, "Agent attestation request completed", KV("address", call->caller->address),
		 KV("agent_id", who->id.text), KV("node_attestor_type", who->type));
	return CODE_OK;
}

static enum code await_rate_limit(struct call *call, const Pb__AttestAgentRequest *request, bool *has_token)
{
	const Pb__AttestationData *data =
		request->step_case == PB__ATTEST_AGENT_REQUEST__STEP_PARAMS ? request->params->data : NULL;

	if (data == NULL)
		return call_limit_attestation(call, (struct span){ 0 }, NULL, has_token);
	return call_limit_attestation(call, (struct span){ data->payload.data, data->payload.len },
				      strcmp(data->type, "join_token") == 0 ? attest_token_is_unknown : NULL,
				      has_token);
}

/* No entry could name such a selector, and no response could show it unchanged. */
static enum code check_selectors(struct call *call, const struct attested *who)
{
	for (size_t i = 0; i < who->n_selectors; i++) {
		const char *text =
			arena_printf(call->arena, "%s:%s", who->selectors[i]->type, who->selectors[i]->value);

		if (!utf8_valid(text, strlen(text)))
			return err_set(call->err, CODE_INVALID_ARGUMENT,
				       "failed to attest: the selector %s of agent '%s' is not valid UTF-8",
				       go_quoted(call->arena, text), who->id.text);
	}
	return CODE_OK;
}

/* All steps before the agent's record is written. */
static enum code verify_and_sign(struct call *call, const Pb__AttestAgentRequest *request, struct attested *who,
				 struct signed_x509 *svid)
{
	enum code rc;

	TRY(check_params(call, request));
	CALL_AUDIT_ADD(call, KV("node_attestor_type", request->params->data->type));
	TRY(call_may_propose(call)); /* before anything is consumed */
	TRY(run_attestor(call, request->params->data, who));
	CALL_AUDIT_ADD(call, KV("agent_id", who->id.text));
	TRY(check_namespace(call, who));
	TRY(check_selectors(call, who));
	TRY(give_way_if_new(call, who));
	rc = check_agent(call, who);
	if (rc == CODE_OK)
		rc = agent_svid(call, who->id.text, request->params->params->csr, 0, 0, svid);
	return rc == CODE_OK ? rc : spend_token(call, who, rc);
}

/* `presented` is the record's SVID whose key the caller has. */
static enum code renew_by_key(struct call *call, const struct agent_record *record, const char *presented,
			      ProtobufCBinaryData csr, struct attested *who, struct signed_x509 *svid)
{
	Pb__AgentSvid written;

	TRY(id_parse(record->id, call->arena, &who->id, call->err));
	/* Only a later SVID is adopted if an abandoned repeat commits after this one (auth_late.c). */
	TRY(agent_svid(call, record->id, csr, record->not_before + 1, 0, svid));
	svid_command(&svid->svid, &written);
	return write_renewal(call, record, presented, &written);
}

/* A repeat takes no token of LIMITER_ATTEST, because its first attempt has taken one. */
static enum code renew_lost_svid(struct call *call, struct repeat *repeat, ProtobufCBinaryData csr,
				 struct attested *who, struct signed_x509 *svid)
{
	const struct agent_record *record = &repeat->record;

	CALL_AUDIT_ADD(call, KV("repeated_for", record->id));
	TRY(repeat_verify(call, repeat));
	CALL_LOG(call, LOG_INFO, "Agent repeated its attestation with the same key", KV("agent_id", record->id));
	return renew_by_key(call, record, record->serial, csr, who, svid);
}

/* The attestation has failed with `rc`, which is the result unless the caller proves a return. */
static enum code renew_returning(struct call *call, enum code rc, ProtobufCBinaryData csr, struct attested *who,
				 struct signed_x509 *svid)
{
	struct returning returning;

	TRY(return_verify(call, who, pb_span(csr), &returning));
	if (returning.serial == NULL)
		return rc;
	CALL_AUDIT_ADD(call, KV("returned_as", returning.record.id));
	rc = renew_by_key(call, &returning.record, returning.serial, csr, who, svid);
	if (rc == CODE_PERMISSION_DENIED && call->err->reason > 0) /* the next attempt reads the current record */
		return err_because(call->err, CODE_UNAVAILABLE, 0, RECORD_CHANGED);
	TRY(rc);
	CALL_LOG(call, LOG_INFO, "Agent returned with a key that its record names", KV("agent_id", who->id.text),
		 KV_TIME("recorded_expiry", returning.record.not_after));
	return CODE_OK;
}

/* `rc` is the result of verify_and_sign. A first attempt can commit before or after the attestor's check. */
static enum code write_or_repeat(struct call *call, enum code rc, ProtobufCBinaryData csr, struct attested *who,
				 struct signed_x509 *svid)
{
	struct repeat repeat;

	if (rc == CODE_OK && !who->by_token && !who->was_new && repeat_find(call, who, pb_span(csr), &repeat))
		return renew_lost_svid(call, &repeat, csr, who, svid);
	if (rc == CODE_OK)
		rc = write_record(call, who, &svid->svid);
	if (rc == CODE_OK || rc == CODE_CANCELLED)
		return rc;
	if (repeat_find(call, who, pb_span(csr), &repeat))
		return renew_lost_svid(call, &repeat, csr, who, svid);
	return renew_returning(call, rc, csr, who, svid);
}

enum code agent_attest(struct call *call)
{
	Pb__AttestAgentRequest *request;
	struct attested who = { 0 };
	struct signed_x509 svid = { 0 };
	bool has_token;
	enum code rc;

	if (call_recv(call, &pb__attest_agent_request__descriptor, (void **)&request) != CODE_OK)
		return err_wrap(call->err, CODE_INVALID_ARGUMENT, "failed to receive request from stream");
	if (request == NULL)
		return err_set(call->err, CODE_INVALID_ARGUMENT, "failed to receive request from stream: EOF");
	/* not before: who says nothing takes no place in the queue of its address */
	TRY(await_rate_limit(call, request, &has_token));
	rc = verify_and_sign(call, request, &who, &svid);
	if (rc != CODE_OK && has_token)
		call_refund_attestation(call);
	if (who.type == NULL) /* no attestor has run, and the request may be malformed */
		return rc;
	TRY(write_or_repeat(call, rc, request->params->params->csr, &who, &svid));
	return send_result(call, &who, &svid);
}

/* --- RenewAgent, PostStatus --- */

/* *record: as the state has it. */
static enum code check_renewal(struct call *call, const Pb__RenewAgentRequest *req, struct agent_record *record)
{
	OWN_STRUCT(view) view = NULL;
	enum code rc;

	do {
		rc = call_agent_record(call, &view, record, call->err);
		if (rc == CODE_OK && record->can_reattest) { /* before the CSR is looked at */
			rc = err_set(call->err, CODE_PERMISSION_DENIED, "agent must reattest instead of renew");
			call->err->reason = PB__PERMISSION_DENIED_DETAILS__REASON__AGENT_MUST_REATTEST;
		}
		if (rc != CODE_OK && rc != CODE_NOT_FOUND && rc != CODE_PERMISSION_DENIED)
			return err_wrap(call->err, CODE_INTERNAL, "failed to fetch agent");
	} while (rc != CODE_OK && call_look_again(call, &view, &rc));
	TRY(rc);
	if (req->params == NULL)
		return err_set(call->err, CODE_INVALID_ARGUMENT, "params cannot be nil");
	if (req->params->csr.len == 0)
		return err_set(call->err, CODE_INVALID_ARGUMENT, "missing CSR");
	return CODE_OK;
}

/* V4: without a leader only what cannot wait for one. Agents try again, at other nodes too. */
static enum code check_due(struct call *call)
{
	const struct caller *caller = call->caller;
	int64_t life_s = caller->not_after_s - caller->not_before_s, left_s = caller->not_after_s - call_now_s(call);
	OWN_STRUCT(keyring) keyring = sign_own(call->server, AUTHORITY_X509);

	if (keyring == NULL) /* others find by the authority who may know such an SVID */
		return err_set(call->err, CODE_UNAVAILABLE,
			       "no leader, and this node's CA has not propagated to agents yet");
	if (sign_is_stalled(AUTHORITY_X509))
		return err_set(call->err, CODE_UNAVAILABLE, "no leader, and a signing plugin is not responding");
	if (left_s * LEADERLESS_SHARE < life_s)
		return CODE_OK;
	availability_no_leader(call->server, call->err);
	return err_wrap(call->err, CODE_UNAVAILABLE,
			"the SVID is not close enough to expiry to be renewed without a leader");
}

enum code agent_renew(struct call *call, const void *request, void *reply)
{
	const Pb__RenewAgentRequest *req = request;
	static struct metric_counter failures;
	bool alone = availability_is_leaderless(call->server->availability);
	struct agent_record record;
	Pb__AgentSvid written;
	struct signed_x509 svid = { 0 };
	struct spiffe_id id;
	enum code rc;

	TRY(call_limit(call, LIMITER_RENEW, 1, "rejecting request due to renew agent rate limiting"));
	if (alone)
		TRY(check_due(call));
	TRY(check_renewal(call, req, &record));
	news_note_renewal(call);
	if (!alone)
		TRY(replay_await(call, &record));
	CALL_AUDIT_ADD(call, KV("csr", audit_sha256(call->arena, req->params->csr.data, req->params->csr.len)));
	CALL_LOG(call, LOG_INFO, "Renewing agent SVID");
	TRY(id_parse(call->caller->id, call->arena, &id, call->err));
	/* alone it is later than what it renews: so others see that they do not know it yet (auth_late.c) */
	TRY(agent_svid(call, id.text, req->params->csr, call->caller->not_before_s + alone,
		       alone ? leaderless_tag(&record) : 0, &svid));
	svid_command(&svid.svid, &written);
	rc = alone ? replay_note_renewal(call, &record, &written)
		   : write_renewal(call, &record, call->caller->serial, &written);
	if (rc != CODE_OK && rc != CODE_CANCELLED && rc != CODE_PERMISSION_DENIED)
		metric_count(&failures, NAME "_svid_rotation_failures_total", METRIC_LABELS({ "kind", "agent" }));
	TRY(rc);
	((Pb__RenewAgentResponse *)reply)->svid = svid_to_proto(call, &svid, id.td, id.path);
	return CODE_OK;
}

enum { AGENT_VERSION_MAX = 255 };

/* Admins read it on their terminals. (The decoder has seen to it that it is UTF-8.) */
static bool prints(const char *text)
{
	uint32_t rune;

	for (size_t size; (size = utf8_next(text, strlen(text), &rune)) > 0; text += size)
		if (!utf8_prints(rune))
			return false;
	return true;
}

static bool has_version(struct call *call, const char *version)
{
	OWN_STRUCT(view) view = NULL;
	struct agent_record record;

	return call_agent_record(call, &view, &record, NULL) == CODE_OK && record.agent_version != NULL &&
	       strcmp(record.agent_version, version) == 0;
}

enum code agent_post_status(struct call *call, const void *request, void *reply __attribute__((unused)))
{
	const Pb__PostStatusRequest *req = request;
	Pb__AgentStatus status = PB__AGENT_STATUS__INIT;
	Pb__Command command = PB__COMMAND__INIT;
	Pb__Outcome *outcome;

	TRY(call_limit(call, LIMITER_POST_STATUS, 1, "rejecting request due to post status rate limiting"));
	CALL_AUDIT_ADD(call, KV("spiffe_id", call->caller->id), KV("agent_version", req->agent_version));
	if (strlen(req->agent_version) > AGENT_VERSION_MAX)
		return err_set(call->err, CODE_INVALID_ARGUMENT, "agent version is too long (max %d characters)", AGENT_VERSION_MAX);
	if (!prints(req->agent_version))
		return err_set(call->err, CODE_INVALID_ARGUMENT, "agent version must not contain control characters");
	if (req->agent_version[0] == '\0')
		return CODE_OK;
	TRY(call_confirm(call, NULL)); /* another node may just have stored a different version */
	if (has_version(call, req->agent_version))
		return CODE_OK;
	status.id = call->caller->id;
	status.agent_version = req->agent_version;
	command.kind_case = PB__COMMAND__KIND_AGENT_STATUS;
	command.agent_status = &status;
	return call_propose(call, &command, &outcome);
}
