/* SPDX-License-Identifier: Apache-2.0 */
/* Cluster.Isolate. Every member first checks for itself that it can bear the drill, and only then does any begin. */
#include "api/auth/auth.h"
#include "api/call/ask_members.h"
#include "api/call/author.h"
#include "api/call/member_calls.h"
#include "api/handlers/svc.h"
#include "api/status/cluster_decode.h"
#include "api/status/cluster_status.h"
#include "authority/sign.h"
#include "availability/availability.h"
#include "base/clock.h"
#include "base/cond.h"
#include "base/fault.h"
#include "base/string_list.h"
#include "drill.pb-c.h"
#include "proto/pb.h"
#include "raft/isolation.h"
#include "server/server.h"

#include <inttypes.h>
#include <sys/param.h>

enum { CHECK_MS = 5000, BUDGET_PARTS = 10 };

/* --- each member --- */

static enum code check_cluster(struct call *call)
{
	Pb__ClusterStatus status = PB__CLUSTER_STATUS__INIT;

	TRY(cluster_known_status(call, &status));
	if (cluster_health_of(&status) != CLUSTER_HEALTHY || status.survives < 1)
		return err_set(call->err, CODE_FAILED_PRECONDITION,
			       "the drill needs a healthy cluster of three or more voters; see `" NAME " status`");
	return CODE_OK;
}

static bool signs_alone(const struct server *server)
{
	OWN_STRUCT(keyring) keyring = keyring_current(server->keyring);

	return keyring != NULL && sign_may_use(server, keyring, AUTHORITY_X509) &&
	       (server->config->disable_jwt_svids || sign_may_use(server, keyring, AUTHORITY_JWT));
}

/* The rule is about the budget that is left, so no series of drills can use it up. */
static enum code check_member(struct call *call, uint32_t seconds)
{
	const struct server *server = call->server;
	int64_t budget_s = availability_budget_left_s(server->availability);

	if (seconds < ISOLATION_MIN_S || seconds > ISOLATION_MAX_S)
		return err_set(call->err, CODE_INVALID_ARGUMENT, "the duration must be %d to %d seconds",
			       ISOLATION_MIN_S, ISOLATION_MAX_S);
	if (isolation_get(server->replica, NULL))
		return err_set(call->err, CODE_FAILED_PRECONDITION, "another drill is running; see `" NAME " status`");
	TRY(check_cluster(call));
	if (budget_s < BUDGET_PARTS * (int64_t)seconds)
		return err_set(call->err, CODE_FAILED_PRECONDITION,
			       "it can sign for only %" PRId64 " s without a leader, and a drill may use a tenth of "
			       "that; shorten -duration, or raise max_staleness",
			       budget_s);
	if (!signs_alone(server))
		return err_set(call->err, CODE_FAILED_PRECONDITION,
			       "other members still sign for it; wait until `" NAME " ca list` shows its CA as active");
	return CODE_OK;
}

static enum code take_part(struct call *call, const Pb__MemberIsolateRequest *in, Pb__Isolation *out)
{
	const struct strings *fail_closed = &call->server->config->cluster.fail_closed;

	if (!in->begins)
		TRY(check_member(call, in->seconds));
	else if (in->seconds > ISOLATION_MAX_S ||
		 !isolation_begin(call->server->replica, in->member, in->seconds, in->author))
		return err_set(call->err, CODE_FAILED_PRECONDITION, "another drill is running");
	out->fail_closed = (const char **)fail_closed->items;
	out->n_fail_closed = fail_closed->n;
	return CODE_OK;
}

enum code isolation_answer(struct call *call, const void *request, struct buf *out)
{
	Pb__Isolation answer = PB__ISOLATION__INIT;

	TRY(take_part(call, request, &answer));
	pb_encode(&answer, out);
	return CODE_OK;
}

/* --- the member that has received the call --- */

/* Adds the members' fail_closed paths to `out`. */
static enum code ask_all(struct call *call, const Pb__MemberIsolateRequest *message, Pb__Isolation *out)
{
	int64_t within_ms = message->begins ? ISOLATION_DELAY_MS : CHECK_MS;
	const struct member_request request = { REPLICA_ISOLATE, message, &pb__isolation__descriptor,
						.deadline_ms = clock_sooner(call->deadline_ms, within_ms) };
	struct replica_member *members;
	size_t n = replica_members(call->server->replica, call->arena, &members);
	struct member_answer *answers = arena_zalloc(call->arena, n * sizeof *answers);
	Pb__Isolation own = PB__ISOLATION__INIT;

	if (take_part(call, message, &own) != CODE_OK)
		return err_wrap(call->err, call->err->code, "member '%s' cannot take part",
				call->server->config->cluster.name);
	for (size_t i = 0; i < n; i++)
		answers[i].member = members[i].self ? 0 : members[i].id;
	TRY(ask_members(call, &request, answers, n, call->arena));
	for (size_t i = 0; i < n; i++) {
		const Pb__Isolation *answer = members[i].self ? &own : answers[i].reply;

		if (answer == NULL)
			return err_set(call->err, CODE_FAILED_PRECONDITION, "member '%s' cannot take part: %s",
				       members[i].name, answers[i].error);
		for (size_t k = 0; k < answer->n_fail_closed; k++)
			ARENA_PUSH(call->arena, out->fail_closed, out->n_fail_closed, answer->fail_closed[k]);
	}
	out->n_fail_closed = strings_sort_unique(out->fail_closed, out->n_fail_closed);
	return CODE_OK;
}

static enum code begin(struct call *call, Pb__MemberIsolateRequest *message, Pb__Isolation *out)
{
	int64_t asked_ms = clock_mono_ms();
	Pb__Author *author;
	enum code rc;

	TRY(auth_again(call));
	TRY(call_author(call, 1, &author));
	message->author = author != NULL ? author->by : "";
	message->begins = true;
	rc = ask_all(call, message, out);
	if (rc != CODE_OK) { /* the members that have begun end when this one connects */
		isolation_end(call->server->replica, "a member has not begun it");
		return rc;
	}
	if (fault_at("isolate.respond"))
		return err_set(call->err, CODE_DEADLINE_EXCEEDED, "fault injected");
	out->begins_in_ms = (uint32_t)MAX(asked_ms + ISOLATION_DELAY_MS - clock_mono_ms(), 0);
	CALL_AUDIT_ADD(call, KV_TIME("ends_at", (clock_wall_ms() + out->begins_in_ms) / 1000 + message->seconds));
	return CODE_OK;
}

enum code cluster_isolate(struct call *call, const void *request, void *reply)
{
	static const char *const actions[] = { "check", "begin", "end" };
	Pb__MemberIsolateRequest message = PB__MEMBER_ISOLATE_REQUEST__INIT;
	const Pb__IsolateRequest *in = request;
	Pb__Isolation *out = reply;
	struct replica_view view;

	if ((unsigned)in->action > PB__ISOLATE_REQUEST__ACTION__END)
		return err_set(call->err, CODE_INVALID_ARGUMENT, "unknown action");
	CALL_AUDIT_ADD(call, KV("action", actions[in->action]));
	if (!call->server->config->cluster.enabled)
		return err_set(call->err, CODE_FAILED_PRECONDITION, "a single server has no members to isolate");
	if (in->action == PB__ISOLATE_REQUEST__ACTION__END) {
		isolation_end(call->server->replica, "an administrator has canceled it");
		return CODE_OK;
	}
	message.seconds = in->seconds;
	TRY(ask_all(call, &message, out));
	TRY(call_confirm(call, NULL));
	replica_view(call->server->replica, &view);
	if (!in->all) {
		const struct replica_member *leader = replica_member(call->server->replica, view.leader, call->arena);

		if (leader == NULL)
			return err_set(call->err, CODE_UNAVAILABLE, "the leader has just changed; try again");
		message.member = leader->id;
		out->member = leader->name;
	}
	CALL_AUDIT_ADD(call, KV("isolates", in->all ? "all members" : out->member));
	return in->action == PB__ISOLATE_REQUEST__ACTION__BEGIN ? begin(call, &message, out) : CODE_OK;
}
