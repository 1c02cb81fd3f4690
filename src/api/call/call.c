/* SPDX-License-Identifier: Apache-2.0 */
/* What a handler does through its call: read the state, confirm a read with the leader (ReadIndex), propose commands,
 * and exchange messages. Every wait ends by the call's deadline. */
#include "api/call/call.h"

#include "api/call/author.h"
#include "api/call/first_writes.h"
#include "api/call/limit.h"
#include "availability/availability.h"
#include "base/clock.h"
#include "base/cond.h"
#include "base/limits.h"
#include "base/reason.h"
#include "base/span_text.h"
#include "base/task.h"
#include "base/urgency.h"
#include "grpc/metadata.h"
#include "proto/pb.h"
#include "raft/replica.h"
#include "server/server.h"
#include "store/expect.h"
#include "store/role.h"
#include "store/store.h"

#include <assert.h>
#include <inttypes.h>
#include <openssl/sha.h>
#include <stdlib.h>
#include <string.h>

enum {
	REQUEST_ID_MIN = 16,
	REQUEST_ID_MAX = 64,
	REQUEST_KEEP_MAX_S = 12 * 3600,
	REQUEST_LATE_MS = 60 * 1000, /* allows for a slow proposal and for clock skew */
	HOLD_SMALL = 16 << 10,
};

/* --- the state --- */

int64_t call_now_s(const struct call *call)
{
	return replica_now_ms(call->server->replica) / 1000;
}

int64_t call_agent_now_s(const struct call *call)
{
	return call->caller->as == WHO_AGENT ? 0 : call_now_s(call);
}

enum code call_view(struct call *call, struct view **out)
{
	return view_open(call->api->reader, out, call->err);
}

enum code call_roots(struct call *call, const struct span **roots, size_t *n)
{
	OWN_STRUCT(view) view = NULL;
	Pb__Bundle *bundle;
	struct span *all;

	TRY(call_view(call, &view));
	TRY(view_bundle(view, call->server->td, call->arena, &bundle, call->err));
	*n = bundle->n_x509_authorities;
	all = arena_alloc(call->arena, *n * sizeof *all);
	for (size_t i = 0; i < *n; i++)
		all[i] = (struct span){ bundle->x509_authorities[i]->asn1.data, bundle->x509_authorities[i]->asn1.len };
	*roots = all;
	return CODE_OK;
}

/* The client can say for how many seconds it may retry. The request ID is then kept that long instead of a day. */
static enum code keep_request(struct call *call, Pb__Command *command)
{
	const char *text = call_metadata(call, METADATA_REQUEST_KEEP);
	int64_t median_ms, steady_ms;
	char *end;
	long keep_s;

	if (text == NULL)
		return CODE_OK;
	keep_s = strtol(text, &end, 10);
	if (*end != '\0' || end == text || keep_s < 1 || keep_s > REQUEST_KEEP_MAX_S)
		return err_set(call->err, CODE_INVALID_ARGUMENT,
			       "'" METADATA_REQUEST_KEEP "' must be 1 to %d seconds, not '%s'", REQUEST_KEEP_MAX_S,
			       text);
	/* The leader's timestamp comes from one of these two clocks, not from this node's wall clock (V13). */
	median_ms = replica_median_ms(call->server->replica);
	steady_ms = replica_steady_ms(call->server->replica);
	command->request_until_ms = (median_ms > steady_ms ? median_ms : steady_ms) + REQUEST_LATE_MS;
	command->request_kept_ms = command->request_until_ms + keep_s * 1000;
	return CODE_OK;
}

/* Requests of two methods can have the same bytes, and a handler cannot use another method's outcome. The digest is
 * stored, and a retry may reach a member of another release. So the oldest commands hash only the bytes. */
static uint8_t *digest_request(struct call *call, const Pb__Command *command)
{
	uint8_t *digest = SHA256(call->request.data, call->request.len, arena_alloc(call->arena, SHA256_DIGEST_LENGTH));
	OWN_BUF both = { 0 };

	if (call->caller->roles == NULL && command->kind_case != PB__COMMAND__KIND_COMPARE_AND_SET &&
	    command->kind_case < PB__COMMAND__KIND_ROLE_SET)
		return digest;
	buf_append(&both, digest, SHA256_DIGEST_LENGTH);
	buf_append(&both, call->route->path, strlen(call->route->path));
	return SHA256(both.data, both.len, digest);
}

const Pb__CallerRight *call_right(struct call *call)
{
	Pb__CallerRight *right = pb_new(&pb__caller_right__descriptor, call->arena);
	const struct caller *caller = call->caller;

	right->caller = caller->id ?: "";
	if (caller->roles != NULL)
		right->right = PB__COMMAND__RIGHT__ROLE;
	else if (same_text(caller->via, "login"))
		right->right = PB__COMMAND__RIGHT__VALID_LOGIN;
	else if (same_text(caller->via, "entries"))
		right->right = caller->as == WHO_ADMIN ? PB__COMMAND__RIGHT__ADMIN_ENTRY
						       : PB__COMMAND__RIGHT__DOWNSTREAM_ENTRY;
	return right;
}

/* Adds the caller, its right, and the request ID that makes a retry idempotent (availability.md V14). */
static enum code stamp_command(struct call *call, Pb__Command *command)
{
	const struct caller *caller = call->caller;
	const char *id = call_metadata(call, METADATA_REQUEST_ID);

	command->format = 1;
	command->unguarded_because = "a client asks for exactly this write";
	command->item = call->items++;
	command_set_right(command, call_right(call));
	if (caller->roles != NULL) {
		command->admin_ids = (const char **)caller->roles->admin_ids;
		command->n_admin_ids = caller->roles->n_admin_ids;
	}
	if (id == NULL || (caller->as & (WHO_ADMIN | WHO_LOCAL | WHO_ROLE)) == 0)
		return CODE_OK;
	if (strlen(id) < REQUEST_ID_MIN || strlen(id) > REQUEST_ID_MAX)
		return err_set(call->err, CODE_INVALID_ARGUMENT, "'" METADATA_REQUEST_ID "' must have %d to %d bytes",
			       REQUEST_ID_MIN, REQUEST_ID_MAX);
	command->request_id = (ProtobufCBinaryData){ strlen(id), (uint8_t *)id };
	if (call->request_digest == NULL)
		call->request_digest = digest_request(call, command);
	command->request_digest = (ProtobufCBinaryData){ SHA256_DIGEST_LENGTH, call->request_digest };
	return keep_request(call, command);
}

static void report_revision(struct call *call, uint64_t revision)
{
	const char *shown = header_find(call->trailers, TRAILER_REVISION);

	if (revision > 0 && (shown == NULL || strtoull(shown, NULL, 10) < revision))
		call_trailer(call, TRAILER_REVISION, arena_printf(call->arena, "%" PRIu64, revision));
}

/* --- the leader --- */

/* V7: waits at most 10 s, and until 1 s before the deadline. A short deadline is split in half. */
static int64_t wait_until_ms(const struct call *call)
{
	int64_t now_ms = clock_mono_ms(), left_ms;

	if (call->deadline_ms == INT64_MAX)
		return now_ms + LIMIT_WAIT_LEADER_MS;
	left_ms = call->deadline_ms - now_ms;
	left_ms = left_ms > 2000 ? left_ms - 1000 : left_ms / 2;
	return now_ms + (left_ms < LIMIT_WAIT_LEADER_MS ? left_ms : LIMIT_WAIT_LEADER_MS);
}

static enum code ask_leader(struct call *call)
{
	struct availability *state = call->server->availability;
	int64_t boot_ms = clock_boot_ms(), wall_ms = clock_wall_ms();
	struct replica_view view;
	enum code rc;

	if (call->unconfirmed || availability_is_leaderless(state))
		return availability_no_leader(call->server, call->err);
	rc = replica_barrier(call->server->replica, wait_until_ms(call), call->err);
	if (rc == CODE_CANCELLED)
		return rc;
	replica_view(call->server->replica, &view);
	if (rc != CODE_OK)
		return view.hears_leader ? rc : availability_no_leader(call->server, call->err);
	availability_fresh(state, boot_ms, wall_ms);
	report_revision(call, view.applied);
	return CODE_OK;
}

enum code call_confirm(struct call *call, bool *newer)
{
	enum code rc;

	if (newer != NULL)
		*newer = false;
	if (call->confirmed || has_no_cluster(call->server->availability))
		return CODE_OK;
	rc = ask_leader(call);
	call->confirmed = rc == CODE_OK;
	call->unconfirmed = !call->confirmed;
	if (newer != NULL)
		*newer = call->confirmed;
	return rc;
}

bool call_look_again(struct call *call, struct view **view, enum code *rc)
{
	struct err no = *call->err;
	enum code confirmed;
	bool newer;

	if (!call->confirmed && !call->unconfirmed && !has_no_cluster(call->server->availability))
		view_close(TAKE(*view));
	confirmed = call_confirm(call, &newer);
	if (newer)
		confirmed = call_view(call, view);
	if (confirmed != CODE_OK)
		*rc = confirmed;
	else if (!newer)
		*call->err = no;
	return newer && confirmed == CODE_OK;
}

int64_t call_sign_until_ms(struct call *call)
{
	if (call->sign_until_ms == 0)
		call->sign_until_ms = clock_sooner(call->deadline_ms, LIMIT_WAIT_LEADER_MS);
	return call->sign_until_ms;
}

enum code call_sign_failed(struct call *call, const char *what)
{
	if (call->err->code == CODE_CANCELLED ||
	    (call->err->code == CODE_UNAVAILABLE && call->err->reason != REASON_KEY_STORE))
		return call->err->code;
	return err_wrap(call->err, CODE_INTERNAL, "%s", what); /* as in SPIRE */
}

Pb__Command *call_command(struct call *call, Pb__Command__KindCase kind)
{
	Pb__Command *command = pb_new(&pb__command__descriptor, call->arena);

	command->kind_case = kind;
	return command;
}

enum code call_may_propose(struct call *call)
{
	return availability_is_leaderless(call->server->availability) ? availability_no_leader(call->server, call->err)
								      : CODE_OK;
}

static enum code propose_now(struct call *call, Pb__Command **commands, size_t n, Pb__Outcome **outs)
{
	enum code rc;

	for (size_t i = 0; i < n; i++) /* after the wait for a turn, because a stamp expires */
		TRY(stamp_command(call, commands[i]));
	TRY(call_may_propose(call));
	rc = propose_all(call->server->replica, commands, n, call->deadline_ms, call->arena, outs, call->err);
	if (rc != CODE_OK && call->err->reason == REASON_NO_LEADER && !has_no_cluster(call->server->availability))
		return availability_no_leader(call->server, call->err); /* explains why there is none */
	for (size_t i = 0; rc == CODE_OK && i < n; i++)
		report_revision(call, outs[i]->revision);
	return rc;
}

unsigned call_conn_urgency(const struct call_conn *conn)
{
	return conn->caller.id != NULL ? urgency_of_expiry(conn->caller.not_after_s) : conn->is_urgent;
}

/* The log is applied in order. So bulk writes and a fleet's writes wait here, where a ban can pass them. */
static enum code propose_in_turn(struct call *call, Pb__Command **commands, size_t n, Pb__Outcome **outs)
{
	struct turns *turns = limiters_write_turns(call->server->limiters, n, call->request.len);
	Pb__Command__KindCase kind = commands[0]->kind_case;
	enum code rc = task_cancelled()                       ? CODE_CANCELLED
		       : clock_mono_ms() >= call->deadline_ms ? CODE_DEADLINE_EXCEEDED
							      : CODE_OK;

	if (turns == NULL && call->conn != NULL &&
	    ((call->route->who & WHO_AGENT) || kind == PB__COMMAND__KIND_AGENT_ATTEST)) {
		/* Each call of an agent waits for the activation of its new SVID. */
		bool is_urgent = kind == PB__COMMAND__KIND_AGENT_ACTIVATE || call_conn_urgency(call->conn) > 0;

		TRY(call_may_propose(call)); /* writes whose outcome is unknown may hold all turns */
		turns = limiters_agent_turns(call->server->limiters, is_urgent);
	}
	if (rc == CODE_OK && turns == NULL)
		return propose_now(call, commands, n, outs);
	rc = rc ?: turns_take(turns, call->deadline_ms);
	if (rc != CODE_OK)
		return err_set(call->err, rc == CODE_CANCELLED ? rc : CODE_UNAVAILABLE,
			       "%s while the change was still queued: nothing was changed",
			       rc == CODE_CANCELLED ? "the call was canceled" : "the deadline passed");
	rc = propose_now(call, commands, n, outs);
	turns_give(turns);
	return rc;
}

static void await_batch(const struct call *call, Pb__Command__KindCase kind)
{
	int64_t now_ms = clock_mono_ms(), delay_ms;

	if (kind != PB__COMMAND__KIND_AGENT_RENEW && kind != PB__COMMAND__KIND_AGENT_ACTIVATE)
		return;
	delay_ms = first_writes_batch_delay_ms(call->api->crowded_until_ms - now_ms, clock_wall_ms());
	if (delay_ms > 0 && now_ms + 2 * delay_ms < call->deadline_ms)
		task_sleep(delay_ms); /* propose_in_turn reports a cancellation */
}

static enum code propose_counted(struct call *call, Pb__Command **commands, size_t n, Pb__Outcome **outs)
{
	struct first_writes *writes = call->conn != NULL ? call->api->first_writes : NULL;
	struct first_write write;
	enum code rc;

	if (writes != NULL) {
		await_batch(call, commands[0]->kind_case);
		first_writes_begin(writes, &write, &call->conn->accepted_ms, clock_mono_ms());
	}
	rc = propose_in_turn(call, commands, n, outs);
	if (writes != NULL)
		first_writes_end(writes, &write, rc == CODE_OK, clock_mono_ms());
	return rc;
}

enum code call_propose_all(struct call *call, Pb__Command **commands, size_t n, Pb__Outcome **outs)
{
	Pb__Author *author;

	TRY(call_author(call, n, &author));
	for (size_t i = 0; author != NULL && i < n; i++)
		commands[i]->author = author;
	for (size_t done = 0, part; done < n; done += part) {
		enum code rc;

		part = n - done < LIMIT_BATCH_COMMANDS ? n - done : LIMIT_BATCH_COMMANDS;
		rc = propose_counted(call, commands + done, part, outs + done);
		if (rc != CODE_OK && done > 0) {
			err_wrap(call->err, rc,
				 "outcome unknown: the first %zu of %zu changes were processed; for the next %zu", done,
				 n, part);
			call->err->reason = REASON_IN_DOUBT;
		}
		TRY(rc);
	}
	return CODE_OK;
}

enum code call_propose(struct call *call, Pb__Command *command, Pb__Outcome **out)
{
	TRY(call_propose_all(call, &command, 1, out));
	if ((*out)->code != CODE_OK) {
		err_set(call->err, (enum code)(*out)->code, "%s", (*out)->message);
		call->err->reason = (*out)->reason;
	}
	return (enum code)(*out)->code;
}

enum code call_await_members(struct call *call)
{
	struct replica_view view;
	const char *pending;
	enum code rc;

	if (has_no_cluster(call->server->availability))
		return CODE_OK;
	replica_view(call->server->replica, &view); /* this node has applied its own proposals */
	rc = replica_await_all(call->server->replica, view.applied, call->deadline_ms, call->arena, &pending,
			       call->err);
	if (rc != CODE_OK) {
		call->err->reason = REASON_IN_DOUBT; /* the change itself is committed */
		return rc;
	}
	if (pending != NULL)
		call_trailer(call, TRAILER_PENDING, pending);
	return CODE_OK;
}

/* --- memory --- */

enum code call_hold(struct call *call, size_t bytes)
{
	const struct account *account;

	if (call->grpc == NULL)
		return CODE_OK;
	account = call->grpc->conn->account;
	if (bytes > HOLD_SMALL && quota_is_over(account)) {
		quota_refused(quota_kind(account), QUOTA_MEMORY, account->name);
		call->logged = true;
		return err_set(
			call->err, CODE_RESOURCE_EXHAUSTED,
			"this client's calls use too much memory; wait for its other calls to finish, and try again");
	}
	grpc_hold(call->grpc, (ptrdiff_t)bytes);
	return CODE_OK;
}

void call_release(struct call *call, size_t bytes)
{
	if (call->grpc != NULL)
		grpc_hold(call->grpc, -(ptrdiff_t)bytes);
}

/* --- messages --- */

enum code call_recv(struct call *call, const ProtobufCMessageDescriptor *type, void **out)
{
	return call_recv_into(call, type, call->arena, out);
}

enum code call_recv_into(struct call *call, const ProtobufCMessageDescriptor *type, struct arena *arena, void **out)
{
	return call->transport->recv(call, type, arena, out);
}

enum code call_send(struct call *call, const void *message)
{
	OWN_BUF bytes = { 0 };

	pb_encode(message, &bytes);
	return call->transport->send(call, &bytes);
}

enum code call_send_raw(struct call *call, const struct buf *message)
{
	OWN_BUF copy = { 0 };

	buf_append(&copy, message->data, message->len);
	return call->transport->send(call, &copy);
}

struct buf *call_reply_raw(struct call *call)
{
	call->has_raw_reply = true;
	return &call->reply;
}

void call_park(struct call *call, int64_t until_ms)
{
	assert(call->conn->parked == NULL);
	call->conn->parked = call;
	grpc_set_timer(call->grpc, until_ms);
}

void call_unpark(struct call_conn *conn)
{
	if (conn->parked != NULL)
		grpc_resume(TAKE(conn->parked)->grpc); /* if its task is still running, the task replies */
}

const char *call_metadata(struct call *call, const char *name)
{
	return header_find(call->metadata, name);
}

void call_trailer(struct call *call, const char *name, const char *value)
{
	struct header *trailer;

	for (trailer = call->trailers; trailer != NULL && strcmp(trailer->name, name) != 0; trailer = trailer->next)
		;
	if (trailer == NULL) {
		trailer = arena_alloc(call->arena, sizeof *trailer);
		*trailer = (struct header){ call->trailers, arena_strdup(call->arena, name), NULL };
		call->trailers = trailer;
	}
	trailer->value = arena_strdup(call->arena, value);
}
