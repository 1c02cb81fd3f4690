/* SPDX-License-Identifier: Apache-2.0 */
/* Cluster.ListAuthorities, Cluster.BeginRotation and Cluster.RetireAuthorities. The CLI drives a rotation
 * (cmd/ca/rotate.c), and these calls keep no state but the rotation's record. */
#include "api/call/ask_members.h"
#include "api/handlers/svc.h"
#include "authority/inventory.h"
#include "authority/members/answer_members.h"
#include "authority/node_report.h"
#include "authority/rotation_record.h"
#include "base/clock.h"
#include "base/cond.h"
#include "proto/pb.h"
#include "store/record.h"

#include "peer.pb-c.h"

enum { ASK_MS = 1500, IDS_MAX = 4096 };

static enum code read_inventory(struct call *call, Pb__Authorities *out)
{
	OWN_STRUCT(view) view = NULL;

	TRY(call_view(call, &view));
	return inventory_read(call->server, view, call->arena, out, call->err);
}

/* --- ListAuthorities --- */

static enum code found_entry(const struct entry_row *row __attribute__((unused)), void *found,
			     struct err *err __attribute__((unused)))
{
	*(protobuf_c_boolean *)found = true;
	return CODE_OK;
}

static enum code find_downstream(struct call *call, Pb__Authorities *out)
{
	const struct entry_filter filter = { .downstream = true };
	OWN_STRUCT(view) view = NULL;

	TRY(call_view(call, &view));
	return view_entries(view, &filter, 0, 1, found_entry, &out->has_downstream, call->err);
}

static enum code list_revoked(struct call *call, Pb__Authorities *out)
{
	OWN_STRUCT(view) view = NULL;
	Pb__Revocations *all;

	TRY(call_view(call, &view));
	TRY(view_record(view, RECORD_OF_REVOCATIONS, &pb__revocations__descriptor, call->arena, &all, call->err));
	for (size_t i = 0; i < all->n_authorities; i++)
		ARENA_PUSH(call->arena, out->revoked_keys, out->n_revoked_keys, all->authorities[i]->key_digest);
	return CODE_OK;
}

static Pb__AuthorityNode *report_of(struct call *call, const struct replica_member *member,
				    const struct member_answer *answer)
{
	Pb__AuthorityNode *node;

	if (member->self)
		return node_report(call->server, call->arena);
	if (answer->reply != NULL)
		return answer->reply;
	node = pb_new(&pb__authority_node__descriptor, call->arena);
	if (!member->up)
		node->error = "it is unreachable";
	else if (answer->code == CODE_DEADLINE_EXCEEDED)
		node->error = "timed out";
	else if (answer->code != CODE_PERMISSION_DENIED)
		node->error = answer->error[0] != '\0' ? answer->error : "it did not answer";
	return node;
}

static enum code add_reports(struct call *call, Pb__Authorities *out)
{
	Pb__AuthorityRequest message = PB__AUTHORITY_REQUEST__INIT;
	const struct member_request request = { REPLICA_AUTHORITY, &message, &pb__authority_node__descriptor,
						.deadline_ms = clock_sooner(call->deadline_ms, ASK_MS) };
	struct replica_member *members;
	size_t n = replica_members(call->server->replica, call->arena, &members);
	struct member_answer *answers = arena_zalloc(call->arena, (n + 1) * sizeof *answers);

	message.op = DEPUTY_OP_REPORT;
	for (size_t i = 0; i < n; i++)
		answers[i].member = members[i].up && !members[i].self ? members[i].id : 0;
	TRY(ask_members(call, &request, answers, n, call->arena));
	out->nodes = arena_alloc(call->arena, (n + 1) * sizeof *out->nodes);
	for (size_t i = 0; i < n; i++) {
		Pb__AuthorityNode *node = report_of(call, &members[i], &answers[i]);

		node->name = call->server->config->cluster.enabled ? members[i].name : "";
		out->nodes[out->n_nodes++] = node;
	}
	return CODE_OK;
}

enum code cluster_list_authorities(struct call *call, const void *request, void *reply)
{
	const Pb__ListAuthoritiesRequest *in = request;

	if (in->linearizable)
		TRY(call_confirm(call, NULL));
	TRY(read_inventory(call, reply));
	if (in->find_downstream)
		TRY(find_downstream(call, reply));
	if (in->list_revoked)
		TRY(list_revoked(call, reply));
	return add_reports(call, reply);
}

/* --- BeginRotation --- */

static bool is_requested(const Pb__BeginRotationRequest *in, const Pb__Authority *a)
{
	if (!(a->jwt ? in->jwt : in->x509) || a->state == PB__AUTHORITY__STATE__UPSTREAM)
		return false;
	return a->state != PB__AUTHORITY__STATE__FOREIGN || in->foreign;
}

/* The record is empty if the last rotation is finished. */
static enum code read_unfinished(struct call *call, Pb__Authorities *all, Pb__RotationRecord **record)
{
	OWN_STRUCT(view) view = NULL;

	TRY(call_view(call, &view));
	TRY(inventory_read(call->server, view, call->arena, all, call->err));
	if (all->rotation_began_at != 0)
		return rotation_record_read(view, call->arena, record, call->err);
	*record = pb_new(&pb__rotation_record__descriptor, call->arena);
	return CODE_OK;
}

enum code cluster_begin_rotation(struct call *call, const void *request, void *reply __attribute__((unused)))
{
	const Pb__BeginRotationRequest *in = request;
	Pb__Command *command = call_command(call, PB__COMMAND__KIND_JOURNAL_SET);
	Pb__RotationRecord record = PB__ROTATION_RECORD__INIT, *unfinished;
	Pb__Authorities all = PB__AUTHORITIES__INIT;
	int64_t expires_at = 0;
	Pb__Outcome *outcome;

	if (!in->x509 && !in->jwt)
		return err_set(call->err, CODE_INVALID_ARGUMENT, "a rotation needs at least one kind of authority");
	CALL_AUDIT_ADD(call, KV_BOOL("x509", in->x509), KV_BOOL("jwt", in->jwt), KV_BOOL("foreign", in->foreign));
	TRY(call_confirm(call, NULL));
	TRY(read_unfinished(call, &all, &unfinished));
	record.began_at = all.now;
	record.emergency = in->emergency || unfinished->emergency;
	record.x509 = in->x509 || all.rotation_has_x509;
	record.jwt = in->jwt || all.rotation_has_jwt;
	record.ids = arena_alloc(call->arena, (all.n_authorities + 1) * sizeof *record.ids);
	for (size_t i = 0; i < all.n_authorities; i++) {
		const Pb__Authority *a = all.authorities[i];

		if (!is_requested(in, a) && !rotation_record_has(unfinished, a->id))
			continue;
		record.ids[record.n_ids++] = a->id;
		expires_at = a->expires_at > expires_at ? a->expires_at : expires_at;
	}
	command->rotation = !in->jwt ? "x509" : !in->x509 ? "jwt" : "x509+jwt";
	command->journal_set = rotation_record_write(&record, expires_at > all.now ? expires_at : all.now, call->arena);
	TRY(call_propose(call, command, &outcome));
	CALL_LOG(call, LOG_INFO, "CA rotation began", KV_NUM("authorities", (int64_t)record.n_ids));
	return CODE_OK;
}

/* --- RetireAuthorities --- */

static bool is_named(const Pb__RetireAuthoritiesRequest *in, const Pb__Authority *a)
{
	return strings_have(&(struct strings){ in->ids, in->n_ids }, a->id);
}

static enum code check_retirable(struct call *call, const Pb__Authority *a, bool revoke)
{
	if (!a->replace || !a->revocable)
		return err_set(call->err, CODE_FAILED_PRECONDITION, "authority '%s' is not part of the rotation",
			       a->id);
	if (a->state == PB__AUTHORITY__STATE__ACTIVE || a->state == PB__AUTHORITY__STATE__PREPARED)
		return err_set(call->err, CODE_FAILED_PRECONDITION, "authority '%s' is still active or prepared",
			       a->id);
	if (revoke && !a->tainted)
		return err_set(call->err, CODE_FAILED_PRECONDITION, "authority '%s' is not tainted yet", a->id);
	return CODE_OK;
}

static Pb__Command *retire_command(struct call *call, const Pb__Authority *a, bool revoke)
{
	Pb__Command *command =
		call_command(call, revoke ? PB__COMMAND__KIND_AUTHORITY_REVOKE : PB__COMMAND__KIND_AUTHORITY_TAINT);

	if (revoke) {
		command->authority_revoke = pb_new(&pb__authority_revoke__descriptor, call->arena);
		command->authority_revoke->trust_domain = call->server->td;
		command->authority_revoke->x509_subject_key_id = a->jwt ? "" : a->id;
		command->authority_revoke->jwt_key_id = a->jwt ? a->id : "";
	} else {
		command->authority_taint = pb_new(&pb__authority_taint__descriptor, call->arena);
		command->authority_taint->trust_domain = call->server->td;
		command->authority_taint->x509_subject_key_id = a->jwt ? "" : a->id;
		command->authority_taint->jwt_key_id = a->jwt ? a->id : "";
	}
	return command;
}

/* Another client that continues the same rotation may have been faster. */
static bool is_done_already(const Pb__Outcome *outcome, bool revoke)
{
	return outcome->code == CODE_NOT_FOUND || (!revoke && outcome->code == CODE_INVALID_ARGUMENT);
}

static void log_retired(struct call *call, const Pb__Authority *a, bool revoke)
{
	static const char *const messages[2][2] = {
		{ "X.509 authority tainted successfully", "X.509 authority revoked successfully" },
		{ "JWT authority tainted successfully", "JWT authority revoked successfully" },
	};

	CALL_LOG(call, LOG_INFO, messages[a->jwt][revoke], KV("local_authority_id", a->id));
	CALL_AUDIT_ITEM(call, CODE_OK, "", KV("local_authority_id", a->id), KV_BOOL("revoke", revoke));
}

enum code cluster_retire_authorities(struct call *call, const void *request, void *reply __attribute__((unused)))
{
	const Pb__RetireAuthoritiesRequest *in = request;
	Pb__Authorities all = PB__AUTHORITIES__INIT;
	const Pb__Authority **targets;
	Pb__Command **commands;
	Pb__Outcome **outcomes;
	size_t n = 0;

	if (in->n_ids > IDS_MAX)
		return err_set(call->err, CODE_INVALID_ARGUMENT, "a request can name at most %d authorities", IDS_MAX);
	TRY(call_confirm(call, NULL));
	TRY(read_inventory(call, &all));
	targets = arena_alloc(call->arena, (all.n_authorities + 1) * sizeof *targets);
	commands = arena_alloc(call->arena, (all.n_authorities + 1) * sizeof *commands);
	outcomes = arena_zalloc(call->arena, (all.n_authorities + 1) * sizeof *outcomes);
	for (size_t i = 0; i < all.n_authorities; i++) {
		const Pb__Authority *a = all.authorities[i];

		if (!is_named(in, a) || (a->tainted && !in->revoke))
			continue;
		TRY(check_retirable(call, a, in->revoke));
		targets[n] = a;
		commands[n++] = retire_command(call, a, in->revoke);
	}
	if (n == 0)
		return CODE_OK;
	TRY(call_propose_all(call, commands, n, outcomes));
	for (size_t i = 0; i < n; i++) {
		if (outcomes[i]->code == CODE_OK)
			log_retired(call, targets[i], in->revoke);
		else if (!is_done_already(outcomes[i], in->revoke))
			return err_set(call->err, (enum code)outcomes[i]->code, "%s", outcomes[i]->message);
	}
	return call_await_members(call);
}
