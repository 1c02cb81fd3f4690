/* SPDX-License-Identifier: Apache-2.0 */
/* Cluster.Diagnostics: the node that is asked adds the answers of the other members to its own. Nothing here needs a
 * leader.
 *
 * Members do not answer a signer. A signer runs at a less trusted site. It has the replicated state, but not the other
 * members' logs and configurations, and it must not learn which of them is weakly protected. */
#include "api/cluster/diagnostics.h"

#include "api/cluster/ask_members.h"
#include "api/cluster/diagnostics_inside.h"
#include "api/handlers/svc.h"
#include "base/clock.h"
#include "base/cond.h"
#include "base/fault.h"
#include "base/task.h"
#include "raft/link/link.h"

#include <pthread.h>
#include <string.h>

enum {
	FACTS_MS = 4000, /* a member waits 2 s for its disk */
	FILES_MS = 10 * 1000,
	REPLY_MS = 200,        /* of the call's time are kept for the reply */
	FACTS_MAX = 256 << 10, /* of one member, so that those of all members fit into a message */
	PEER_REQUESTS_MAX = 8,
};

/* --- answering other members --- */

static struct {
	pthread_mutex_t lock;
	struct api_loop *api; /* NULL: requests are refused */
	unsigned in_progress;
} service = { .lock = PTHREAD_MUTEX_INITIALIZER };

static void finish(struct link_request *request, enum code rc, struct span body, const struct err *err)
{
	link_answer(request, rc, body, err);
	pthread_mutex_lock(&service.lock);
	service.in_progress--;
	pthread_mutex_unlock(&service.lock);
}

static enum code answer(struct call *call, const struct link_request *request, struct buf *out)
{
	const struct replica_member *from = replica_member(call->server->replica, request->from, call->arena);
	Pb__DiagnosticsRequest *in;

	if (from == NULL || from->signer)
		return err_set(call->err, CODE_PERMISSION_DENIED, "members do not report to a signer");
	TRY(pb_parse(&pb__diagnostics_request__descriptor, request->body, call->arena, (void **)&in, call->err));
	pb_encode(diagnostics_report(call, in->files), out);
	if (out->len > LINK_BODY_MAX)
		return err_set(call->err, CODE_RESOURCE_EXHAUSTED, "the report is larger than %d bytes", LINK_BODY_MAX);
	return CODE_OK;
}

static void run_request(void *arg)
{
	struct link_request *request = arg;
	struct api_loop *api = request->owner;
	OWN_STRUCT(arena) arena = arena_new();
	struct caller member = { .as = WHO_OPERATOR, .via = "", .address = "" };
	struct call call = { api->server,      api,
			     .arena = arena,   .caller = &member,
			     .request_id = "", .deadline_ms = request->deadline_ms };
	OWN_BUF out = { 0 };
	enum code rc = answer(&call, request, &out);

	finish(request, rc, rc == CODE_OK ? buf_span(&out) : (struct span){ 0 }, call.err);
}

static void deliver(struct message *message)
{
	struct link_request *request = LIST_ITEM(message, struct link_request, message);
	struct err err = { 0 };

	if (task_spawn(loop_self(), "report diagnostics", run_request, request) == NULL)
		finish(request, err_set(&err, CODE_RESOURCE_EXHAUSTED, "the member has too many tasks"),
		       (struct span){ 0 }, &err);
}

/* On the Raft loop. */
static void take_request(void *ctx __attribute__((unused)), struct link_request *request)
{
	struct err err = { 0 };
	enum code rc = CODE_OK;

	pthread_mutex_lock(&service.lock);
	if (service.api == NULL) {
		rc = err_set(&err, CODE_UNAVAILABLE, "the member is shutting down");
	} else if (service.in_progress >= PEER_REQUESTS_MAX) {
		rc = err_set(&err, CODE_RESOURCE_EXHAUSTED, "the member is busy with earlier requests for diagnostics");
	} else {
		service.in_progress++;
		request->owner = service.api;
		request->message.deliver = deliver;
		loop_post(service.api->loop, &request->message); /* under the lock, so before the loop stops */
	}
	pthread_mutex_unlock(&service.lock);
	if (rc != CODE_OK)
		link_answer(request, rc, (struct span){ 0 }, &err);
}

static void set_loop(struct api_loop *api)
{
	pthread_mutex_lock(&service.lock);
	service.api = api;
	pthread_mutex_unlock(&service.lock);
}

void diagnostics_serve(struct api_loop *api)
{
	if (!api->server->config->cluster.enabled)
		return;
	set_loop(api);
	replica_serve(api->server->replica, REPLICA_DIAGNOSTICS, take_request, NULL);
}

void diagnostics_unserve(void)
{
	set_loop(NULL);
}

/* --- the call --- */

static Pb__MemberDiagnostics *report_of(struct call *call, const struct member_answer *answer)
{
	Pb__MemberDiagnostics *report = answer->reply;

	if (report != NULL && report->facts != NULL)
		return report;
	report = pb_new(&pb__member_diagnostics__descriptor, call->arena);
	report->failure = answer->code == CODE_UNIMPLEMENTED       ? "unsupported"
			  : answer->code == CODE_PERMISSION_DENIED ? "denied"
								   : "unreachable";
	report->error = answer->code == CODE_DEADLINE_EXCEEDED ? "it did not answer in time"
			: answer->code == CODE_UNIMPLEMENTED   ? "it runs an older version"
			: answer->code == CODE_OK              ? "its answer is empty"
							       : answer->error;
	return report;
}

static bool is_wanted(const Pb__DiagnosticsRequest *in, const struct replica_member *member)
{
	return !in->files || (in->member[0] == '\0' ? member->self : strcmp(in->member, member->name) == 0);
}

enum code cluster_diagnostics(struct call *call, const void *request, void *reply)
{
	const Pb__DiagnosticsRequest *in = request;
	int64_t wait_ms = fault_number("diagnostics.ask_ms", in->files ? FILES_MS : FACTS_MS);
	const struct member_request question = { REPLICA_DIAGNOSTICS, in, &pb__member_diagnostics__descriptor,
						 .reply_max = in->files ? 0 : FACTS_MAX,
						 .deadline_ms = clock_sooner(call->deadline_ms - REPLY_MS, wait_ms) };
	struct replica_member *members;
	size_t n = replica_members(call->server->replica, call->arena, &members);
	struct member_answer *answers = arena_alloc(call->arena, n * sizeof *answers);
	Pb__Diagnostics *out = reply;

	CALL_AUDIT_ADD(call, KV_BOOL("files", in->files), KV("member", in->member[0] != '\0' ? in->member : NULL));
	for (size_t i = 0; i < n; i++) {
		answers[i] = (struct member_answer){ .code = CODE_UNAVAILABLE, .error = "it is not connected" };
		if (is_wanted(in, &members[i]) && !members[i].self && members[i].up)
			answers[i].member = members[i].id;
	}
	TRY(ask_members(call, &question, answers, n, call->arena));
	out->members = arena_alloc(call->arena, n * sizeof(Pb__MemberDiagnostics *));
	for (size_t i = 0; i < n; i++) {
		Pb__MemberDiagnostics *report;

		if (!is_wanted(in, &members[i]))
			continue;
		report = members[i].self ? diagnostics_report(call, in->files) : report_of(call, &answers[i]);
		report->name = call->server->config->cluster.enabled ? members[i].name : "";
		out->members[out->n_members++] = report;
	}
	if (out->n_members == 0)
		return err_set(call->err, CODE_NOT_FOUND, "the cluster has no member named '%s'", in->member);
	return CODE_OK;
}
