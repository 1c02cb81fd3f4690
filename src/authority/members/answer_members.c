/* SPDX-License-Identifier: Apache-2.0 */
/* Requests come on the raft loop and go to our own loop as messages; what may wait, for
 * a signature or for the rotation, is a task there. Members trust each other, but what one sends is checked as if it came from a client: a
 * mistake of one must not be signed by another. Only an authority that is in use signs: a tainted one is in nobody's
 * keyring. */
#include "authority/members/answer_members.h"

#include "authority/compose.h"
#include "authority/node_report.h"
#include "authority/sign.h"
#include "authority/sign_stall.h"
#include "base/cond.h"
#include "base/id.h"
#include "base/list.h"
#include "base/offload.h"
#include "base/reason.h"
#include "base/task.h"
#include "ca/name.h"
#include "peer.pb-c.h"
#include "proto/pb.h"
#include "raft/link/link.h"
#include "server/admin_ids.h"
#include "store/expiry.h"
#include "store/role.h"

#include <pthread.h>
#include <stdlib.h>
#include <string.h>

enum {
	OPEN_MAX = 256, /* requests at a time; more are refused, and the next member is asked */
	TTL_MAX_S = INT32_MAX,
	NAMES_MAX = 1000,
	ASK_MS = 60 * 1000,
};

struct deputy {
	struct server *server;
	struct loop *loop;
	pthread_mutex_t lock;
	bool closed;
	unsigned open; /* requests under way */
};

struct job {
	struct message message;
	struct deputy *deputy;
	struct link_request *request;
};

static void finish(struct job *job, enum code rc, struct span body, const struct err *err)
{
	struct deputy *deputy = job->deputy;

	link_answer(job->request, rc, body, err);
	free(job);
	pthread_mutex_lock(&deputy->lock);
	deputy->open--;
	pthread_mutex_unlock(&deputy->lock);
}

/* --- signing --- */

static enum code check_ttl(int64_t ttl_s, struct err *err)
{
	if (ttl_s <= 0 || ttl_s > TTL_MAX_S)
		return err_set(err, CODE_INVALID_ARGUMENT, "invalid TTL: %lld s", (long long)ttl_s);
	return CODE_OK;
}

static enum code check_id(const struct server *server, const char *text, struct arena *arena, struct err *err)
{
	struct spiffe_id id;

	if (id_parse(text, arena, &id, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "invalid SPIFFE ID");
	if (strcmp(id.td, server->td) != 0)
		return err_set(err, CODE_INVALID_ARGUMENT, "'%s' is not in this trust domain", text);
	return CODE_OK;
}

static enum code read_x509(const struct server *server, const Pb__SignRequest__X509 *in, struct arena *arena,
			   struct x509_request *out, struct err *err)
{
	struct name name;

	*out = (struct x509_request){
		.kind = in->kind[0] == '\0' ? NULL : in->kind,
		.spiffe_id = in->spiffe_id,
		.spki = pb_span(in->spki),
		.subject = pb_span(in->subject),
		.dns_names = in->dns_names,
		.n_dns_names = in->n_dns_names,
		.ttl_s = in->ttl_s,
		.now_s = replica_now_ms(server->replica) / 1000,
		.unique_id = in->unique_id,
		.not_before_least_s = in->not_before_least,
		.composing = compose_x509(server->config),
	};
	TRY(check_id(server, in->spiffe_id, arena, err));
	TRY(check_ttl(in->ttl_s, err));
	TRY(key_check_pkix(out->spki, err));
	if (in->n_dns_names > NAMES_MAX)
		return err_set(err, CODE_INVALID_ARGUMENT, "more than %d DNS names", NAMES_MAX);
	return out->subject.len == 0 ? CODE_OK : name_parse(out->subject, arena, &name, err);
}

static void answer_x509(const struct x509_authority *signer, const struct x509_svid *svid, struct arena *arena,
			Pb__SignAnswer *out)
{
	out->cert = (ProtobufCBinaryData){ svid->cert.len, (uint8_t *)svid->cert.data };
	out->above = arena_alloc(arena, (signer->n_upstream + 1) * sizeof *out->above);
	for (; out->n_above < signer->n_upstream; out->n_above++)
		out->above[out->n_above] = (ProtobufCBinaryData){ signer->upstream[out->n_above].len,
								  (uint8_t *)signer->upstream[out->n_above].data };
	out->serial = arena_strdup(arena, svid->serial);
	out->not_before = svid->not_before_s;
	out->not_after = svid->not_after_s;
}

static enum code sign_any_x509(const struct server *server, const struct keyring *keyring, const Pb__SignRequest *in,
			       struct arena *arena, Pb__SignAnswer *out, struct err *err)
{
	struct x509_request request;
	struct x509_svid svid;

	if (in->what_case == PB__SIGN_REQUEST__WHAT_X509) {
		TRY(read_x509(server, in->x509, arena, &request, err));
		TRY(x509_issue(keyring->x509, &request, arena, &svid, err));
	} else {
		struct x509_composing composing = compose_x509(server->config);
		struct span spki = pb_span(in->downstream->spki);

		TRY(check_ttl(in->downstream->ttl_s, err));
		TRY(key_check_pkix(spki, err));
		TRY(x509_issue_downstream(keyring->x509, server->td, spki, in->downstream->ttl_s,
					  replica_now_ms(server->replica) / 1000, &composing, arena, &svid, err));
	}
	answer_x509(keyring->x509, &svid, arena, out);
	return CODE_OK;
}

static enum code sign_any_jwt(const struct server *server, const struct keyring *keyring,
			      const Pb__SignRequest__JWT *in, struct arena *arena, Pb__SignAnswer *out, struct err *err)
{
	struct jwt_request request = {
		.spiffe_id = in->spiffe_id,
		.audience = in->audience,
		.n_audience = in->n_audience,
		.issuer = in->issuer,
		.jti = in->jti,
		.ttl_s = in->ttl_s,
		.now_s = replica_now_ms(server->replica) / 1000,
	};
	struct jwt_svid svid;

	TRY(check_id(server, in->spiffe_id, arena, err));
	TRY(check_ttl(in->ttl_s, err));
	compose_jwt(server->config, &request);
	TRY(jwt_issue(keyring->jwt, &request, arena, &svid, err));
	node_report_jwt_signed(keyring->jwt->kid, svid.expires_at_s);
	out->token = svid.token;
	out->not_before = svid.issued_at_s;
	out->not_after = svid.expires_at_s;
	return CODE_OK;
}

static void list_composers(const struct config *config, struct arena *arena, Pb__SignAnswer *out)
{
	out->lists_composers = true;
	out->composers = arena_alloc(arena, (config->n_plugins + 1) * sizeof *out->composers);
	for (const struct composer *composer = config->composers; composer != NULL; composer = composer->next)
		out->composers[out->n_composers++] = composer->declared->name;
}

enum code deputy_sign(const struct server *server, struct span body, struct arena *arena, struct buf *answer,
		      struct err *err)
{
	OWN_STRUCT(keyring) keyring = NULL;
	Pb__SignAnswer out = PB__SIGN_ANSWER__INIT;
	Pb__SignRequest *in;
	enum authority_kind kind;
	bool needs_plugin;
	enum code rc;

	TRY(pb_parse(&pb__sign_request__descriptor, body, arena, (void **)&in, err));
	if (in->what_case == PB__SIGN_REQUEST__WHAT__NOT_SET)
		return err_set(err, CODE_UNIMPLEMENTED, "this version does not support the type of signing request");
	kind = in->what_case == PB__SIGN_REQUEST__WHAT_JWT ? AUTHORITY_JWT : AUTHORITY_X509;
	keyring = sign_own(server, kind);
	if (keyring == NULL || !sign_may_use(server, keyring, kind))
		return err_set(err, CODE_FAILED_PRECONDITION, "the member has no usable authority");
	if (sign_is_stalled(kind))
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "the member's KeyManager or CredentialComposer is not responding");
	needs_plugin = sign_needs_plugin(server, keyring, kind);
	if (needs_plugin)
		sign_stall_begin(kind);
	rc = kind == AUTHORITY_JWT ? sign_any_jwt(server, keyring, in->jwt, arena, &out, err)
				   : sign_any_x509(server, keyring, in, arena, &out, err);
	TRY(needs_plugin ? sign_stall_end(kind, rc, err) : rc);
	list_composers(server->config, arena, &out);
	pb_encode(&out, answer);
	return CODE_OK;
}

static enum code has_admin_entry_or_role(const struct server *server, const char *id, bool *admin, struct err *err)
{
	struct reader *reader;
	struct view *view;
	bool downstream;
	enum code rc;

	TRY(replica_reader(server->replica, &reader, err));
	rc = view_open(reader, &view, err);
	if (rc == CODE_OK) {
		rc = view_stored_rights(view, id, admin, &downstream, err);
		if (rc == CODE_OK && !*admin)
			rc = view_is_role_member(view, id, admin, err);
		view_close(view);
	}
	reader_close(reader);
	return rc;
}

struct admin_query {
	const struct server *server;
	const char *id;
	bool admin;
	struct err *err;
	enum code code;
};

/* On a worker thread: opening a reader blocks on a frozen file system. */
static void query_admin(void *ctx)
{
	struct admin_query *query = ctx;

	query->code = has_admin_entry_or_role(query->server, query->id, &query->admin, query->err);
}

/* Whether `member` is a signer whose `permissions` (CONFIG_SIGNER_*) are not among those of cluster { signer_permissions }. */
static bool signer_lacks(const struct server *server, uint64_t member, unsigned permissions)
{
	OWN_STRUCT(arena) arena = arena_new();
	const struct replica_member *known = replica_member(server->replica, member, arena);

	/* An unknown or removed member has no permissions. */
	return known == NULL || (known->signer && (permissions & ~server->config->cluster.signer_permissions) != 0);
}

/* What a signer signs itself gives nobody an admin's rights (api/auth/signers.h), so we sign none of that for it. */
static enum code check_for_signer(const struct server *server, const struct link_request *request, struct arena *arena, struct err *err)
{
	Pb__SignRequest *in;
	struct admin_query query = { .server = server, .err = err };
	bool admin;

	if (!signer_lacks(server, request->from, CONFIG_SIGNER_ENTRIES))
		return CODE_OK;
	TRY(pb_parse(&pb__sign_request__descriptor, request->body, arena, (void **)&in, err));
	if (in->what_case != PB__SIGN_REQUEST__WHAT_X509)
		return CODE_OK;
	query.id = in->x509->spiffe_id;
	offload_wait(query_admin, &query);
	TRY(query.code);
	admin = query.admin;
	if (!admin && !admin_ids_have(server, in->x509->spiffe_id))
		return CODE_OK;
	return err_set(err, CODE_PERMISSION_DENIED,
		       "'%s' is an admin ID, and the requesting node is a signer; signers cannot issue admin SVIDs",
		       in->x509->spiffe_id);
}

static void run_sign(void *arg)
{
	struct job *job = arg;
	OWN_STRUCT(arena) arena = arena_new();
	OWN_BUF answer = { 0 };
	struct err err = { 0 };
	enum code rc = check_for_signer(job->deputy->server, job->request, arena, &err);

	task_limit(job->request->deadline_ms);
	if (rc == CODE_OK)
		rc = deputy_sign(job->deputy->server, job->request->body, arena, &answer, &err);
	finish(job, rc, (struct span){ answer.data, answer.len }, &err);
}

static void spawn(struct job *job, const char *name, void (*run)(void *arg))
{
	struct err err = { 0 };

	if (task_spawn(job->deputy->loop, name, run, job) == NULL)
		finish(job, err_set(&err, CODE_RESOURCE_EXHAUSTED, "the member has too many requests in progress"),
		       (struct span){ 0 }, &err);
}

static void deliver_sign(struct message *message)
{
	spawn(LIST_ITEM(message, struct job, message), "signing for a member", run_sign);
}

/* --- authorities by hand --- */

static void state_to_proto(const struct authority_state *from, Pb__AuthorityAnswer__State *to)
{
	pb__authority_answer__state__init(to);
	to->authority_id = from->authority_id;
	to->upstream_id = from->upstream_id;
	to->expires_at = from->expires_at_s;
	to->status = (uint32_t)from->status;
}

static enum code carry_out(struct job *job, struct arena *arena, struct buf *answer, struct err *err)
{
	Pb__AuthorityAnswer out = PB__AUTHORITY_ANSWER__INIT;
	Pb__AuthorityAnswer__State current, next;
	struct authority_answer got;
	struct replica_view view;
	Pb__AuthorityRequest *in;

	TRY(pb_parse(&pb__authority_request__descriptor, job->request->body, arena, (void **)&in, err));
	if (in->op == DEPUTY_OP_REPORT) {
		pb_encode(node_report(job->deputy->server, arena), answer);
		return CODE_OK;
	}
	if (in->op != AUTHORITY_STATE && signer_lacks(job->deputy->server, job->request->from, CONFIG_SIGNER_AUTHORITIES))
		return err_set(
			err, CODE_PERMISSION_DENIED,
			"the requesting node is a signer and can change only its own authorities; run the command on a "
			"voter, or set cluster { signer_permissions = [\"authorities\"] } on all nodes");
	if (in->op > AUTHORITY_REVOKE_ABOVE)
		return err_set(err, CODE_UNIMPLEMENTED,
			       "this version does not support the requested authority operation");
	TRY(rotation_ask(job->deputy->server->rotation, in->jwt ? AUTHORITY_JWT : AUTHORITY_X509,
			 (enum authority_op)in->op, in->authority_id, in->right, job->request->deadline_ms, &got, err));
	state_to_proto(&got.current, &current);
	state_to_proto(&got.next, &next);
	out.current = &current;
	out.next = &next;
	replica_view(job->deputy->server->replica, &view);
	out.revision = view.applied;
	pb_encode(&out, answer);
	return CODE_OK;
}

static void run_authority(void *arg)
{
	struct job *job = arg;
	OWN_STRUCT(arena) arena = arena_new();
	OWN_BUF answer = { 0 };
	struct err err = { 0 };
	enum code rc = carry_out(job, arena, &answer, &err);

	finish(job, rc, (struct span){ answer.data, answer.len }, &err);
}

static void deliver_authority(struct message *message)
{
	spawn(LIST_ITEM(message, struct job, message), "authority operation", run_authority);
}

/* --- requests: on the raft loop --- */

static void take(struct deputy *deputy, struct link_request *request, void (*deliver)(struct message *message))
{
	struct err err = { 0 };
	struct job *job;
	enum code rc;

	pthread_mutex_lock(&deputy->lock);
	rc = deputy->closed ? err_set(&err, CODE_UNAVAILABLE, "the member is shutting down")
	     : deputy->open >= OPEN_MAX
		     ? err_set(&err, CODE_RESOURCE_EXHAUSTED, "the member has too many requests in progress")
		     : CODE_OK;
	if (rc == CODE_OK) {
		job = xcalloc(1, sizeof *job);
		*job = (struct job){ .message = { .deliver = deliver }, .deputy = deputy, .request = request };
		deputy->open++;
		loop_post(deputy->loop, &job->message); /* under the lock: not after the loop has been told to stop */
	}
	pthread_mutex_unlock(&deputy->lock);
	if (rc != CODE_OK)
		link_answer(request, rc, (struct span){ 0 }, &err);
}

static void take_sign(void *ctx, struct link_request *request)
{
	take(ctx, request, deliver_sign);
}

static void take_authority(void *ctx, struct link_request *request)
{
	take(ctx, request, deliver_authority);
}

struct deputy *deputy_open(struct server *server)
{
	struct deputy *deputy = xcalloc(1, sizeof *deputy);

	deputy->server = server;
	pthread_mutex_init(&deputy->lock, NULL);
	deputy->loop = loop_new("deputy");
	loop_start(deputy->loop);
	replica_serve(server->replica, REPLICA_SIGN, take_sign, deputy);
	replica_serve(server->replica, REPLICA_AUTHORITY, take_authority, deputy);
	return deputy;
}

void deputy_close(struct deputy *deputy)
{
	if (deputy == NULL || deputy->closed)
		return;
	pthread_mutex_lock(&deputy->lock);
	deputy->closed = true;
	pthread_mutex_unlock(&deputy->lock);
	loop_stop(deputy->loop);
	loop_join(deputy->loop);
	loop_free(deputy->loop);
}

void deputy_free(struct deputy *deputy)
{
	if (deputy == NULL)
		return;
	pthread_mutex_destroy(&deputy->lock);
	free(deputy);
}

/* --- asking --- */

static enum code member_named(struct server *server, const char *name, struct arena *arena, uint64_t *id, bool *self,
			      struct err *err)
{
	struct replica_member *members;
	size_t n = replica_members(server->replica, arena, &members);

	for (size_t i = 0; i < n; i++)
		if (strcmp(members[i].name, name) == 0) {
			*id = members[i].id;
			*self = members[i].self;
			return CODE_OK;
		}
	return err_set(err, CODE_NOT_FOUND, "no member is named '%s'", name);
}

static enum code state_from_proto(const Pb__AuthorityAnswer__State *from, struct authority_state *to, struct err *err)
{
	if (from == NULL || strlen(from->authority_id) >= sizeof to->authority_id ||
	    strlen(from->upstream_id) >= sizeof to->upstream_id)
		return err_set(err, CODE_INTERNAL, "the member sent an invalid response");
	strcpy(to->authority_id, from->authority_id);
	strcpy(to->upstream_id, from->upstream_id);
	to->expires_at_s = from->expires_at;
	to->status = (enum slot_status)from->status;
	return CODE_OK;
}

enum code deputy_ask(struct server *server, const char *node, enum authority_kind kind, enum authority_op op,
		     const char *authority_id, const Pb__CallerRight *right, int64_t deadline_ms,
		     struct authority_answer *out, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	Pb__AuthorityRequest request = PB__AUTHORITY_REQUEST__INIT;
	Pb__AuthorityAnswer *answer;
	OWN_BUF body = { 0 };
	struct span bytes;
	bool self = true;
	uint64_t id = 0;
	enum code rc;

	if (node[0] != '\0')
		TRY(member_named(server, node, arena, &id, &self, err));
	if (self)
		return rotation_ask(server->rotation, kind, op, authority_id, right, deadline_ms, out, err);
	request.jwt = kind == AUTHORITY_JWT;
	request.op = (uint32_t)op;
	request.authority_id = authority_id;
	request.right = (Pb__CallerRight *)right;
	pb_encode(&request, &body);
	rc = replica_ask(server->replica, id, REPLICA_AUTHORITY, buf_span(&body), clock_sooner(deadline_ms, ASK_MS),
			 arena, &bytes, err);
	if (rc == CODE_DEADLINE_EXCEEDED && op != AUTHORITY_STATE)
		return err_because(err, rc, REASON_IN_DOUBT,
				   "member '%s' did not answer in time; " AUTHORITY_OUTCOME_UNKNOWN, node);
	TRY(rc);
	TRY(pb_parse(&pb__authority_answer__descriptor, bytes, arena, (void **)&answer, err));
	TRY(replica_await(server->replica, answer->revision, clock_sooner(deadline_ms, ASK_MS),
			  err)); /* who asks reads what is done */
	TRY(state_from_proto(answer->current, &out->current, err));
	return state_from_proto(answer->next, &out->next, err);
}
