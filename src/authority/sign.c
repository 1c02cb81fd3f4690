/* SPDX-License-Identifier: Apache-2.0 */
/* Own or other: who signs. A member is asked only if it has said itself, a second ago, that it has an authority that
 * may be used; the one that signed last comes first. What it refuses for reasons of the request is the answer; for all
 * else the next one is asked, until the time is over or the local authority may be used. Members also sign while a
 * plugin of this node does not answer, or its KeyManager fails (sign_stall.h). */
#include "authority/sign.h"

#include "authority/compose.h"
#include "authority/node_report.h"
#include "authority/sign_stall.h"
#include "authority/signer_trust.h"
#include "availability/availability.h"
#include "base/clock.h"
#include "base/cond.h"
#include "base/gotime.h"
#include "base/limits.h"
#include "base/metric.h"
#include "base/task.h"
#include "peer.pb-c.h"
#include "proto/pb.h"

#include <assert.h>
#include <stdio.h>
#include <string.h>

enum { TRY_MS = 3000, RETRY_MS = 100, PATIENT_MS = 60 * 1000 };

/* When every member's plugin is slow, asking around only adds to the delay. Until this time the node waits for its own
 * plugin instead. */
static _Atomic int64_t patient_until_ms;

bool sign_may_use(const struct server *server, const struct keyring *keyring, enum authority_kind kind)
{
	int64_t now_s = replica_median_ms(server->replica) / 1000;

	if (kind == AUTHORITY_X509)
		return keyring->x509 != NULL && keyring->x509->not_after_s > now_s &&
		       keyring->x509->not_before_s <= now_s + BEGINS_SOON_S;
	return keyring->jwt != NULL && keyring->jwt->not_after_s > now_s;
}

enum code sign_check_begun(const struct server *server, struct err *err)
{
	OWN_STRUCT(keyring) keyring = keyring_current(server->keyring);
	int64_t now_s = replica_median_ms(server->replica) / 1000;
	char begins[GO_TIME_MAX];

	if (keyring == NULL)
		return CODE_OK;
	if (keyring->x509 != NULL && keyring->x509->not_before_s > now_s + BEGINS_SOON_S)
		return err_set(err, CODE_UNAVAILABLE,
			       "the X.509 CA is not valid until %s because the clock was ahead when it was created; "
			       "the server is replacing it",
			       go_time_rfc3339(keyring->x509->not_before_s, begins));
	if (keyring->server_not_before_s > now_s)
		return err_set(err, CODE_UNAVAILABLE,
			       "the server's certificate is not valid until %s because the clock was ahead when it was "
			       "created; the server is replacing it",
			       go_time_rfc3339(keyring->server_not_before_s, begins));
	return CODE_OK;
}

struct keyring *sign_own(const struct server *server, enum authority_kind kind)
{
	OWN_STRUCT(keyring) keyring = keyring_current(server->keyring);

	if (keyring == NULL || has_no_cluster(server->availability))
		return TAKE(keyring);
	if (sign_may_use(server, keyring, kind) && signer_is_trusted(server->signer_trust, keyring, kind))
		return TAKE(keyring);
	return NULL;
}

static const struct key *key_of(const struct keyring *keyring, enum authority_kind kind)
{
	if (kind == AUTHORITY_X509)
		return keyring != NULL && keyring->x509 != NULL ? keyring->x509->key : NULL;
	return keyring != NULL && keyring->jwt != NULL ? keyring->jwt->key : NULL;
}

bool sign_waits(const struct keyring *keyring, enum authority_kind kind)
{
	return keyring == NULL || (key_of(keyring, kind) != NULL && key_waits(key_of(keyring, kind)));
}

static bool uses_key_process(const struct keyring *keyring, enum authority_kind kind)
{
	return key_of(keyring, kind) != NULL && key_is_in_key_process(key_of(keyring, kind));
}

enum code sign_check_key_process(const struct server *server, enum authority_kind kind, struct err *err)
{
	OWN_STRUCT(keyring) keyring = keyring_current(server->keyring);

	return uses_key_process(keyring, kind) ? key_check(key_of(keyring, kind), err) : CODE_OK;
}

bool sign_needs_plugin(const struct server *server, const struct keyring *keyring, enum authority_kind kind)
{
	return keyring != NULL && (server->config->composers != NULL || sign_waits(keyring, kind));
}

/* --- the others --- */

static const struct replica_signing *signing_of(const struct replica_member *member, enum authority_kind kind)
{
	return kind == AUTHORITY_X509 ? &member->x509 : &member->jwt;
}

bool sign_reaches(const struct replica_member *member, enum authority_kind kind, int64_t now_ms)
{
	return !member->self && signing_of(member, kind)->signs && member->heard_ms > 0 &&
	       now_ms - member->heard_ms < SIGN_REACH_MS;
}

enum code sign_check_jwt(const struct server *server, struct err *err)
{
	if (server->config->disable_jwt_svids)
		return err_set(err, CODE_UNIMPLEMENTED, "JWT functionality is disabled");
	return CODE_OK;
}

static bool is_stalled_without_help(const struct server *server, enum authority_kind kind)
{
	return sign_stall_ms(kind) >= SIGN_STALL_UNREADY_MS &&
	       (sign_stall_is_unaided(kind) || !sign_by_others(server, kind));
}

enum code sign_check_plugins(const struct server *server, struct err *err)
{
	for (enum authority_kind kind = AUTHORITY_X509; kind <= AUTHORITY_JWT; kind++) {
		int seconds = (int)(sign_stall_ms(kind) / 1000);
		struct err cause;

		if (!is_stalled_without_help(server, kind))
			continue;
		TRY(sign_check_key_process(server, kind, err));
		if (sign_stall_error(kind, &cause) != CODE_OK)
			return err_set(err, CODE_UNAVAILABLE,
				       "the KeyManager has been failing for %d s, and no other member can sign: %s",
				       seconds, cause.text);
		return err_set(err, CODE_UNAVAILABLE,
			       "the KeyManager or a CredentialComposer has not responded for %d s, and no other member "
			       "can sign",
			       seconds);
	}
	return CODE_OK;
}

/* Closing the port sends clients to the other members. If this node has a leader and no member signs, they all fail
 * alike, as with one cloud account. Closed ports would then only stop entry syncs and administration too. */
static bool others_may_do_better(const struct server *server)
{
	struct replica_view view;

	replica_view(server->replica, &view);
	for (enum authority_kind kind = AUTHORITY_X509; kind <= AUTHORITY_JWT; kind++)
		if (is_stalled_without_help(server, kind) && (!view.hears_leader || sign_by_others(server, kind)))
			return true;
	return false;
}

bool sign_is_ready(const struct server *server)
{
	enum authority_kind last = server->config->disable_jwt_svids ? AUTHORITY_X509 : AUTHORITY_JWT;
	OWN_STRUCT(keyring) keyring = keyring_current(server->keyring);
	OWN_STRUCT(arena) arena = arena_new();
	struct replica_member *members = NULL;
	size_t n = 0;

	if (keyring == NULL || keyring->server_key == NULL ||
	    keyring->server_not_after_s <= replica_now_ms(server->replica) / 1000 ||
	    sign_check_begun(server, NULL) != CODE_OK || others_may_do_better(server))
		return false;
	if (!sign_may_use(server, keyring, AUTHORITY_X509) || !sign_may_use(server, keyring, last))
		n = replica_members(server->replica, arena, &members);
	for (enum authority_kind kind = AUTHORITY_X509; kind <= last; kind++) {
		bool can = sign_may_use(server, keyring, kind);

		for (size_t i = 0; !can && i < n; i++)
			can = sign_reaches(&members[i], kind, clock_mono_ms());
		if (!can)
			return false;
	}
	return true;
}

bool sign_by_others(const struct server *server, enum authority_kind kind)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct replica_member *members;
	size_t n = has_no_cluster(server->availability) ? 0 : replica_members(server->replica, arena, &members);

	for (size_t i = 0; i < n; i++)
		if (sign_reaches(&members[i], kind, clock_mono_ms()))
			return true;
	return false;
}

/* The members that may sign, the one that did last first. */
static size_t signers(struct server *server, enum authority_kind kind, struct arena *arena, struct replica_member **out)
{
	uint64_t last = atomic_load_explicit(&server->last_signer, memory_order_relaxed);
	size_t all = replica_members(server->replica, arena, out), n = 0;

	for (size_t i = 0; i < all; i++) {
		struct replica_member member = (*out)[i];

		if (!member.up || !sign_reaches(&member, kind, clock_mono_ms()))
			continue;
		(*out)[n] = member;
		if (member.id == last) {
			(*out)[n] = (*out)[0];
			(*out)[0] = member;
		}
		n++;
	}
	return n;
}

/* It would be refused by any other member too. */
static bool is_final(enum code rc)
{
	return rc == CODE_INVALID_ARGUMENT || rc == CODE_INTERNAL || rc == CODE_CANCELLED;
}

/* A member must not sign without one of this node's CredentialComposers. */
static enum code check_composers(const struct server *server, const Pb__SignAnswer *answer, struct err *err)
{
	const struct strings applied = { .items = answer->composers, .n = answer->n_composers };

	for (const struct composer *composer = server->config->composers; composer != NULL; composer = composer->next)
		if (!strings_have(&applied, composer->declared->name))
			return err_set(err, CODE_PERMISSION_DENIED,
				       "the member did not report applying CredentialComposer \"%s\"",
				       composer->declared->name);
	return CODE_OK;
}

static enum code ask_one(struct server *server, const struct replica_member *member, struct span body,
			 int64_t latest_ms, struct arena *arena, Pb__SignAnswer **out, struct err *err)
{
	struct span answer;

	TRY(replica_ask(server->replica, member->id, REPLICA_SIGN, body, clock_sooner(latest_ms, TRY_MS), arena, &answer, err));
	if (pb_parse(&pb__sign_answer__descriptor, answer, arena, (void **)out, err) != CODE_OK)
		return err_set(err, CODE_UNAVAILABLE, "the member sent an invalid response");
	atomic_store_explicit(&server->last_signer, member->id, memory_order_relaxed);
	return CODE_OK;
}

/* *own: this node's authority may be used by now, nobody has been asked in vain. */
static enum code ask_members(struct server *server, enum authority_kind kind, const Pb__SignRequest *request,
			     int64_t deadline_ms, struct arena *arena, Pb__SignAnswer **out, struct keyring **own,
			     struct err *err)
{
	int64_t latest_ms = clock_sooner(deadline_ms, LIMIT_WAIT_LEADER_MS);
	OWN_BUF body = { 0 }, why = { 0 };
	bool denied = false;
	size_t n_lacking = 0;

	pb_encode(request, &body);
	do {
		struct replica_member *members;
		size_t n = signers(server, kind, arena, &members);

		why.len = 0;
		for (size_t i = 0; i < n; i++) {
			Pb__SignAnswer *answer = NULL;
			enum code rc = ask_one(server, &members[i], buf_span(&body), latest_ms, arena, &answer, err);

			if (rc == CODE_OK) {
				rc = check_composers(server, answer, err);
				n_lacking += rc != CODE_OK;
				sign_stall_set_unaided(kind, n_lacking == n);
			}
			if (rc == CODE_OK)
				*out = answer;
			if (rc == CODE_OK || is_final(rc))
				return rc;
			/* Another member may have other signer_permissions, so this round continues. A further round
			 * would get the same denials, and use up the time that the rest of the caller's batch needs. */
			denied |= rc == CODE_PERMISSION_DENIED;
			buf_printf(&why, "%s%s: %s", why.len == 0 ? ": " : ", ", members[i].name, err->text);
		}
		*own = sign_own(server, kind);
		if (*own != NULL)
			return CODE_OK;
	} while (!denied && clock_mono_ms() + RETRY_MS < latest_ms && task_sleep(RETRY_MS) == CODE_OK);
	return err_set(err, CODE_UNAVAILABLE,
		       "this node's authority has not propagated to agents yet or is unusable, and no other member is "
		       "available to sign%s",
		       buf_text(&why));
}

/* How long it took, or that it failed for no fault of the request. */
struct sign_site {
	const char *kind;
	struct metric_timer seconds;
	struct metric_counter failures;
};

/* A CredentialComposer chooses the code with which it denies a request, and a plain error of a Go plugin is UNKNOWN.
 * A composer that denies every request shows as the problem composer_failing. */
static bool is_service_failure(enum code rc)
{
	return rc == CODE_UNAVAILABLE || rc == CODE_DEADLINE_EXCEEDED || rc == CODE_RESOURCE_EXHAUSTED ||
	       rc == CODE_INTERNAL;
}

static enum code counted(struct sign_site *site, int64_t begin_us, enum code rc)
{
	const struct metric_label *kind = METRIC_LABELS({ "kind", site->kind });

	if (rc == CODE_OK)
		metric_time(&site->seconds, NAME "_svid_issue_seconds", kind, (double)(clock_mono_us() - begin_us) / 1e6);
	else if (is_service_failure(rc))
		metric_count(&site->failures, NAME "_svid_rotation_failures_total", kind);
	return rc;
}

/* --- here, or there --- */

/* One signature: as it is made here, and as a member is asked for it. */
struct work {
	enum authority_kind kind;
	enum code (*here)(const struct work *work, const struct keyring *keyring, struct arena *arena, struct err *err);
	const struct server *server;
	const void *request;
	void *out;
	Pb__SignRequest ask;
};

static enum code sign_here(const struct work *work, const struct keyring *keyring, struct arena *arena, struct err *err)
{
	if (!sign_needs_plugin(work->server, keyring, work->kind))
		return work->here(work, keyring, arena, err);
	sign_stall_begin(work->kind);
	return sign_stall_end(work->kind, work->here(work, keyring, arena, err), err);
}

/* With a plugin, when a member could sign just as well. */
static enum code try_here(const struct work *work, const struct keyring *keyring, struct arena *arena, struct err *err)
{
	int64_t former_ms = task_limit(clock_mono_ms() + TRY_MS);
	enum code rc = sign_here(work, keyring, arena, err);

	task_limit(former_ms);
	return rc;
}

/* Without a time limit, because no member has been faster. */
static enum code wait_here(const struct work *work, const struct keyring *keyring, struct arena *arena, struct err *err)
{
	int64_t began_ms = clock_mono_ms();

	TRY(sign_here(work, keyring, arena, err));
	if (clock_mono_ms() - began_ms >= SIGN_STALL_MS)
		atomic_store(&patient_until_ms, clock_mono_ms() + PATIENT_MS);
	return CODE_OK;
}

/* *answer: of the member that has signed; NULL: it was this node. A member also signs if the KeyManager fails or a
 * plugin does not answer in time, and at once if the plugin is known to be stalled. */
static enum code sign(struct server *server, const struct work *work, struct keyring *keyring, int64_t deadline_ms,
		      struct arena *arena, Pb__SignAnswer **answer, struct err *err)
{
	OWN_STRUCT(keyring) own = NULL;
	enum code rc = CODE_UNAVAILABLE;

	*answer = NULL;
	if (has_no_cluster(server->availability))
		return sign_here(work, keyring, arena, err);
	/* The key process almost always answers, and finding a substitute costs as much as the signature. */
	if (uses_key_process(keyring, work->kind) && server->config->composers == NULL && !sign_is_stalled(work->kind))
		rc = try_here(work, keyring, arena, err);
	if (rc != CODE_UNAVAILABLE)
		return rc;
	if (keyring != NULL && !(sign_needs_plugin(server, keyring, work->kind) && sign_by_others(server, work->kind)))
		return sign_here(work, keyring, arena, err);
	if (keyring != NULL && clock_mono_ms() < atomic_load(&patient_until_ms) &&
	    sign_stall_ms(work->kind) < SIGN_STALL_UNREADY_MS)
		rc = wait_here(work, keyring, arena, err);
	else if (keyring != NULL && !sign_is_stalled(work->kind))
		rc = try_here(work, keyring, arena, err);
	if (rc != CODE_UNAVAILABLE && rc != CODE_DEADLINE_EXCEEDED)
		return rc;
	TRY(ask_members(server, work->kind, &work->ask, deadline_ms, arena, answer, &own, err));
	return own == NULL ? CODE_OK : wait_here(work, own, arena, err);
}

/* --- X.509 --- */

static void keep_above(const struct x509_authority *signer, struct arena *arena, struct signed_x509 *out)
{
	out->above = chain_copy(signer->upstream, signer->n_upstream, arena);
	out->n_above = signer->n_upstream;
}

static enum code take_x509(const Pb__SignAnswer *answer, struct arena *arena, struct signed_x509 *out, struct err *err)
{
	struct span *above;

	if (answer == NULL)
		return CODE_OK; /* signed here */
	if (answer->cert.len == 0 || strlen(answer->serial) >= sizeof out->svid.serial)
		return err_set(err, CODE_UNAVAILABLE, "the signing member sent an invalid response");
	above = arena_alloc(arena, (answer->n_above + 1) * sizeof *above);
	*out = (struct signed_x509){ .above = above, .n_above = answer->n_above };
	for (size_t i = 0; i < answer->n_above; i++)
		above[i] = (struct span){ answer->above[i].data, answer->above[i].len };
	out->svid.cert = (struct span){ answer->cert.data, answer->cert.len };
	snprintf(out->svid.serial, sizeof out->svid.serial, "%s", answer->serial);
	out->svid.not_before_s = answer->not_before;
	out->svid.not_after_s = answer->not_after;
	return CODE_OK;
}

static enum code x509_here(const struct work *work, const struct keyring *keyring, struct arena *arena, struct err *err)
{
	struct signed_x509 *out = work->out;
	struct x509_request request = *(const struct x509_request *)work->request;

	request.composing = compose_x509(work->server->config);
	TRY(x509_issue(keyring == NULL ? NULL : keyring->x509, &request, arena, &out->svid, err));
	assert(keyring != NULL); /* else it has failed */
	keep_above(keyring->x509, arena, out);
	return CODE_OK;
}

static enum code issue_x509(struct server *server, struct keyring *keyring, const struct x509_request *request,
			    int64_t deadline_ms, struct arena *arena, struct signed_x509 *out, struct err *err)
{
	struct work work = { AUTHORITY_X509, x509_here, server, request, out, PB__SIGN_REQUEST__INIT };
	Pb__SignRequest__X509 x509 = PB__SIGN_REQUEST__X509__INIT;
	Pb__SignAnswer *answer;

	x509.kind = request->kind == NULL ? "" : request->kind;
	x509.spiffe_id = request->spiffe_id;
	x509.spki = pb_bytes(request->spki);
	x509.subject = pb_bytes(request->subject);
	x509.dns_names = (const char **)request->dns_names;
	x509.n_dns_names = request->n_dns_names;
	x509.ttl_s = request->ttl_s;
	x509.unique_id = request->unique_id;
	x509.not_before_least = request->not_before_least_s;
	work.ask.what_case = PB__SIGN_REQUEST__WHAT_X509;
	work.ask.x509 = &x509;
	TRY(sign(server, &work, keyring, deadline_ms, arena, &answer, err));
	return take_x509(answer, arena, out, err);
}

static struct sign_site x509_site = { .kind = "x509" };

enum code sign_x509(struct server *server, struct keyring *keyring, const struct x509_request *request,
		    int64_t deadline_ms, struct arena *arena, struct signed_x509 *out, struct err *err)
{
	int64_t begin_us = clock_mono_us();

	return counted(&x509_site, begin_us, issue_x509(server, keyring, request, deadline_ms, arena, out, err));
}

size_t sign_batch_size(const struct server *server, const struct keyring *keyring)
{
	const struct key *key = key_of(keyring, AUTHORITY_X509);

	return key != NULL && key_signs_batches(key) && server->config->composers == NULL ? KEY_BATCH_MAX : 1;
}

struct signed_x509 *sign_x509_many(const struct keyring *keyring, const struct x509_request *requests, size_t n,
				   struct arena *arena)
{
	struct x509_svid *svids = arena_alloc(arena, n * sizeof *svids);
	struct signed_x509 *out = arena_alloc(arena, n * sizeof *out);
	int64_t begin_us = clock_mono_us(), former_ms;
	enum code rc;

	if (sign_is_stalled(AUTHORITY_X509))
		return NULL;
	former_ms = task_limit(clock_mono_ms() + TRY_MS);
	sign_stall_begin(AUTHORITY_X509);
	rc = sign_stall_end(AUTHORITY_X509, x509_issue_many(keyring->x509, requests, n, arena, svids, NULL), NULL);
	task_limit(former_ms);
	if (rc != CODE_OK)
		return NULL;
	keep_above(keyring->x509, arena, &out[0]);
	for (size_t i = 0; i < n; i++) {
		out[i] = (struct signed_x509){ .svid = svids[i], .above = out[0].above, .n_above = out[0].n_above };
		counted(&x509_site, begin_us, CODE_OK);
	}
	return out;
}

static enum code downstream_here(const struct work *work, const struct keyring *keyring, struct arena *arena, struct err *err)
{
	const struct server *server = work->server;
	const Pb__SignRequest__Downstream *request = work->request;
	struct x509_composing composing = compose_x509(server->config);
	struct signed_x509 *out = work->out;

	TRY(x509_issue_downstream(keyring == NULL ? NULL : keyring->x509, server->td,
				  (struct span){ request->spki.data, request->spki.len }, request->ttl_s,
				  replica_now_ms(server->replica) / 1000, &composing, arena, &out->svid, err));
	assert(keyring != NULL);
	keep_above(keyring->x509, arena, out);
	return CODE_OK;
}

static enum code issue_downstream(struct server *server, struct keyring *keyring, struct span spki, int64_t ttl_s,
				  int64_t deadline_ms, struct arena *arena, struct signed_x509 *out, struct err *err)
{
	Pb__SignRequest__Downstream downstream = PB__SIGN_REQUEST__DOWNSTREAM__INIT;
	struct work work = { AUTHORITY_X509, downstream_here, server, &downstream, out, PB__SIGN_REQUEST__INIT };
	Pb__SignAnswer *answer;

	downstream.spki = pb_bytes(spki);
	downstream.ttl_s = ttl_s;
	work.ask.what_case = PB__SIGN_REQUEST__WHAT_DOWNSTREAM;
	work.ask.downstream = &downstream;
	TRY(sign(server, &work, keyring, deadline_ms, arena, &answer, err));
	return take_x509(answer, arena, out, err);
}

enum code sign_downstream(struct server *server, struct keyring *keyring, struct span spki, int64_t ttl_s,
			  int64_t deadline_ms, struct arena *arena, struct signed_x509 *out, struct err *err)
{
	static struct sign_site site = { .kind = "x509_ca" };
	int64_t begin_us = clock_mono_us();

	return counted(&site, begin_us, issue_downstream(server, keyring, spki, ttl_s, deadline_ms, arena, out, err));
}

/* --- JWT --- */

static enum code jwt_here(const struct work *work, const struct keyring *keyring, struct arena *arena, struct err *err)
{
	struct jwt_request request = *(const struct jwt_request *)work->request;
	struct jwt_svid *out = work->out;

	compose_jwt(work->server->config, &request);
	TRY(jwt_issue(keyring == NULL ? NULL : keyring->jwt, &request, arena, out, err));
	assert(keyring != NULL);
	node_report_jwt_signed(keyring->jwt->kid, out->expires_at_s);
	return CODE_OK;
}

static enum code issue_jwt(struct server *server, struct keyring *keyring, const struct jwt_request *request,
			   int64_t deadline_ms, struct arena *arena, struct jwt_svid *out, struct err *err)
{
	struct work work = { AUTHORITY_JWT, jwt_here, server, request, out, PB__SIGN_REQUEST__INIT };
	Pb__SignRequest__JWT jwt = PB__SIGN_REQUEST__JWT__INIT;
	Pb__SignAnswer *answer;

	jwt.spiffe_id = request->spiffe_id;
	jwt.audience = (const char **)request->audience;
	jwt.n_audience = request->n_audience;
	jwt.issuer = request->issuer == NULL ? "" : request->issuer;
	jwt.jti = request->jti;
	jwt.ttl_s = request->ttl_s;
	work.ask.what_case = PB__SIGN_REQUEST__WHAT_JWT;
	work.ask.jwt = &jwt;
	TRY(sign(server, &work, keyring, deadline_ms, arena, &answer, err));
	if (answer != NULL)
		*out = (struct jwt_svid){ answer->token, answer->not_before, answer->not_after };
	return CODE_OK;
}

enum code sign_jwt(struct server *server, struct keyring *keyring, const struct jwt_request *request,
		   int64_t deadline_ms, struct arena *arena, struct jwt_svid *out, struct err *err)
{
	static struct sign_site site = { .kind = "jwt" };
	int64_t begin_us = clock_mono_us();

	return counted(&site, begin_us, issue_jwt(server, keyring, request, deadline_ms, arena, out, err));
}
