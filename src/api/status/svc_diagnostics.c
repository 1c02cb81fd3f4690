/* SPDX-License-Identifier: Apache-2.0 */
/* Cluster.Diagnostics: the node that is asked adds the answers of the other members to its own. Nothing here needs a
 * leader. */
#include "api/status/diagnostics.h"

#include "api/call/ask_members.h"
#include "api/call/member_calls.h"
#include "api/handlers/svc.h"
#include "api/status/diagnostics_inside.h"
#include "base/clock.h"
#include "base/cond.h"
#include "base/fault.h"
#include "raft/link/link.h"

#include <string.h>

enum {
	FACTS_MS = 4000, /* a member waits 2 s for its disk */
	FILES_MS = 10 * 1000,
	REPLY_MS = 200,        /* of the call's time are kept for the reply */
	FACTS_MAX = 256 << 10, /* of one member, so that those of all members fit into a message */
};

enum code diagnostics_answer(struct call *call, const void *request, struct buf *out)
{
	const Pb__DiagnosticsRequest *in = request;

	pb_encode(diagnostics_report(call, in->files), out);
	if (out->len > LINK_BODY_MAX)
		return err_set(call->err, CODE_RESOURCE_EXHAUSTED, "the report is larger than %d bytes", LINK_BODY_MAX);
	return CODE_OK;
}

static Pb__MemberDiagnostics *report_of(struct call *call, const struct member_answer *answer)
{
	Pb__MemberDiagnostics *report = answer->reply;

	if (report != NULL && report->facts != NULL)
		return report;
	report = pb_new(&pb__member_diagnostics__descriptor, call->arena);
	report->failure = answer->code == CODE_PERMISSION_DENIED ? "denied" : "unreachable";
	report->error = answer->code == CODE_DEADLINE_EXCEEDED ? "it did not answer in time"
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
