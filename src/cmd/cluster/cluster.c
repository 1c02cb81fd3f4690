/* SPDX-License-Identifier: Apache-2.0 */
/* `cluster ...`: what an operator asks of the cluster and orders it (peers.md "Commands"). The exit code
 * tells a refusal (1: nothing changed) from what may have happened (2). */
#include "api/status/strays.h"
#include "base/clock.h"
#include "base/reason.h"
#include "base/string_list.h"
#include "cli/interrupt.h"
#include "cli/print.h"
#include "cli/reach.h"
#include "cli/terminal.h"
#include "cmd/ca/authorities.h"
#include "cmd/cluster/cluster_print.h"
#include "cmd/cluster/cluster_stranded.h"
#include "cmd/commands.h"

#include "base/gotext.h"
#include "base/gotime.h"
#include "cluster.pb-c.h"
#include "localauthority.pb-c.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum { EXIT_UNKNOWN_OUTCOME = 2 };

/* A change that was asked for and of which no refusal has come may have been made. */
static enum code change(struct cli *cli, struct rpc rpc, struct err *err)
{
	enum code rc;

	interrupt_prints("\nInterrupted. The cluster drops the request, unless the change has begun. Check with `" NAME
			 " cluster status`.\n");
	rc = BUSY("Waiting for the voters to confirm; `" NAME " status` shows which is slow", cli_call(cli, rpc, err));
	interrupt_prints(NULL);
	if (rc == CODE_OK || !cli->sent)
		return rc;
	if (rc == CODE_DEADLINE_EXCEEDED || rc == CODE_CANCELLED || rc == CODE_UNKNOWN ||
	    (rc == CODE_UNAVAILABLE && cli->lost)) {
		cli->exit_code = EXIT_UNKNOWN_OUTCOME;
		/* With that reason, the server's own text says what is still unknown. */
		return err_set(err, rc, "%s\n%sCheck with `" NAME " cluster status`", err->text,
			       err->reason == REASON_IN_DOUBT
				       ? ""
				       : "The change may still have been applied (outcome unknown). ");
	}
	return rc;
}

/* --- token --- */

struct token_options {
	struct cli_flags cli;
	int64_t ttl_ns, uses;
	bool signer, spare;
};

static enum code run_token(struct cli *cli, const void *options, struct err *err)
{
	const struct token_options *o = options;
	Pb__ClusterTokenRequest request = PB__CLUSTER_TOKEN_REQUEST__INIT;
	Pb__ClusterTokenAnswer *answer;

	if (o->ttl_ns < GO_SECOND)
		return err_set(err, CODE_INVALID_ARGUMENT, "-ttl must be at least 1s");
	if (o->uses < 1 || o->uses > UINT16_MAX)
		return err_set(err, CODE_INVALID_ARGUMENT, "-uses must be between 1 and %d", UINT16_MAX);
	request.ttl_s = o->ttl_ns / GO_SECOND;
	request.uses = (uint32_t)o->uses;
	request.signer = o->signer;
	request.spare = o->spare;
	TRY(cli_call(cli, RPC(Token, &request, &answer), err));
	if (cli_json(cli)) {
		print_object(stdout, J_STR("token", answer->token), J_NUM("expires_at", answer->expires_at));
		return CODE_OK;
	}
	printf("Token: %s\n", answer->token);
	if (!flags_are_spires())
		terminal_say("\nRun this command as root on %s:\n\n    " NAME " join %s",
			     o->uses == 1 ? "the new node" : "each new node", printable(answer->token));
	return CODE_OK;
}

static const struct flag token_flags[] = {
	CLI_FLAGS(struct token_options),
	FLAG_DURATION(struct token_options, ttl_ns, "ttl", 600 * GO_SECOND, "How long the cluster token is valid"),
	FLAG_INT(struct token_options, uses, "uses", 1, "Number of nodes that can join with the token"),
	FLAG_BOOL(struct token_options, signer, "signer",
		  "Join the node as a signer, a member that serves agents but never votes"),
	FLAG_BOOL(struct token_options, spare, "spare",
		  "Join the node as a spare, a non-voting member that serves agents and can replace a voter"),
	FLAG_END,
};
const struct cli_command cmd_cluster_token = { { "cluster token", token_flags },
					       sizeof(struct token_options),
					       run_token };

/* --- remove, leave --- */

struct remove_options {
	struct cli_flags cli;
	bool revoke, yes;
	int64_t renew_ns;
};

static void print_removed(const struct cli *cli, const Pb__ClusterRemoved *removed)
{
	if (cli_json(cli))
		cluster_print_removed(stdout, removed, 0);
	else
		printf("Removed %s; %" PRIu32 " %s left, survives %" PRIu32 " %s\n", removed->name, removed->voters,
		       cli_plural(removed->voters, "voter", "voters"), removed->survives,
		       cli_plural(removed->survives, "failure", "failures"));
}

/* The one name behind the words; `optional`: none is fine. */
static enum code one_name(const struct cli *cli, const char *verb, bool optional, const char **name, struct err *err)
{
	*name = "";
	if (cli->rest.argc == 0 && !optional)
		return err_set(err, CODE_INVALID_ARGUMENT, "usage: " NAME " cluster %s NAME", verb);
	if (cli->rest.argc == 1)
		*name = cli->rest.argv[0];
	return CODE_OK;
}

/* A rotation, another client, or an attempt whose reply was lost may have taken the step already. */
static bool is_step_done(struct cli *cli, const char *id, bool revoke)
{
	const Pb__Authorities *all;
	struct err ignored = { 0 };

	if (authorities_collect(cli, &all, &ignored) != CODE_OK)
		return false;
	for (size_t i = 0; i < all->n_authorities; i++)
		if (strcmp(all->authorities[i]->id, id) == 0)
			return (!revoke && all->authorities[i]->tainted) || all->authorities[i]->expires_at <= all->now;
	return true;
}

/* One of the four calls by which an authority is ended. */
static enum code end_authority(struct cli *cli, const Pb__StrayAuthority *stray, bool revoke, struct err *err)
{
	static const struct rpc rpcs[2][2] = {
		{ RPC_METHOD(TaintJWTAuthority), RPC_METHOD(TaintX509Authority) },
		{ RPC_METHOD(RevokeJWTAuthority), RPC_METHOD(RevokeX509Authority) },
	};
	Pb__TaintX509AuthorityRequest request = PB__TAINT_X509_AUTHORITY_REQUEST__INIT; /* all four encode alike */
	bool x509 = strcmp(stray->kind, "x509") == 0;
	enum code rc;

	request.authority_id = stray->authority_id;
	rc = cli_call(cli, rpc_with(rpcs[revoke][x509], &request, NULL), err);
	/* After a refusal, the server's state is current. After a timeout, it may be stale. */
	if (rc == CODE_OK ||
	    (rc != CODE_UNAVAILABLE && rc != CODE_DEADLINE_EXCEEDED && is_step_done(cli, stray->authority_id, revoke)))
		return CODE_OK;
	return err_wrap(err, rc, "could not %s %s authority %s (run the same command again to finish)",
			revoke ? "revoke" : "taint", x509 ? "X.509" : "JWT", stray->authority_id);
}

/* Takes the step for each authority, whatever becomes of the others. Drops those that fail from the list, and sets
 * `err` to the last failure. */
static void end_each(struct cli *cli, Pb__StrayAuthority **strays, size_t *n, bool revoke, struct err *err)
{
	struct err why = { 0 };
	size_t n_done = 0;

	for (size_t i = 0; i < *n; i++)
		if ((!revoke && strays[i]->tainted) || end_authority(cli, strays[i], revoke, &why) == CODE_OK)
			strays[n_done++] = strays[i];
		else
			*err = why;
	*n = n_done;
}

/* Whoever has an SVID of theirs gets another one in between. */
static enum code end_authorities(struct cli *cli, const Pb__ClusterRemoved *removed, bool keeps_cas, int64_t renew_ns,
				 size_t *n_revoked, struct err *err)
{
	Pb__StrayAuthority **ended = arena_alloc(cli->arena, (removed->n_authorities + 1) * sizeof *ended);
	Pb__StrayAuthority **kept = arena_alloc(cli->arena, (removed->n_authorities + 1) * sizeof *kept);
	size_t n = 0, n_kept = 0;

	for (size_t i = 0; i < removed->n_authorities; i++) {
		Pb__StrayAuthority *stray = removed->authorities[i];

		if (!stray_is_revocable(stray))
			kept[n_kept++] = stray;
		else if (!keeps_cas || strcmp(stray->kind, "x509") != 0)
			ended[n++] = stray;
		else
			err_set(err, CODE_FAILED_PRECONDITION,
				"%s is removed, but its CA is still trusted, because a revocation may lock out "
				"agents that are not connected\nWhen they have connected, or if the keys were "
				"stolen, run the commands that `" NAME " status -all` prints",
				removed->name);
	}
	interrupt_defer();
	end_each(cli, ended, &n, false, err);
	terminal_busy(arena_printf(cli->arena, "Waiting %" PRId64 " s for agents to renew their SVIDs",
				   renew_ns / GO_SECOND));
	interrupt_sleep(n > 0 ? renew_ns / 1000000 : 0);
	terminal_idle();
	if (interrupted())
		return err_set(err, CODE_CANCELLED,
			       "interrupted: the authorities of %s are tainted but not yet revoked; run the same "
			       "command again to finish",
			       removed->name);
	end_each(cli, ended, &n, true, err);
	*n_revoked = n;
	if (!cli_json(cli))
		printf("Revoked %zu %s of %s\n", n, cli_plural(n, "authority", "authorities"), removed->name);
	fflush(stdout);
	cluster_print_strays_note(stderr, kept, n_kept);
	return n + n_kept == removed->n_authorities ? CODE_OK : err->code;
}

/* For a node that has removed itself. */
static enum code check_keys_deleted(const struct cli *cli, const Pb__ClusterRemoved *removed, struct err *err)
{
	if (!removed->keys_deleted)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "%s has left, but could not delete its keys, which are still trusted; disable its "
			       "service, and run `" NAME " cluster remove %s` on a remaining member to revoke them",
			       removed->name, removed->name);
	if (!cli_json(cli))
		terminal_say("The node has deleted its CA keys and JWT keys. Now disable its service.");
	return CODE_OK;
}

/* A node that has removed itself cannot revoke anything. It refuses further calls, so the next server answers. */
static bool ask_another_member(struct cli *cli, const Pb__ClusterRemoveRequest *request, Pb__ClusterRemoved **removed)
{
	Pb__ClusterRemoved *again;

	if (!reach_by_tcp(cli->reach) || reach_server(cli->reach, 1) == NULL)
		return false;
	client_close(TAKE(cli->client));
	if (cli_call(cli, RPC(Remove, request, &again), &(struct err){ 0 }) != CODE_OK || again->is_self)
		return false;
	*removed = again;
	return true;
}

static enum code run_remove(struct cli *cli, const void *options, struct err *err)
{
	const struct remove_options *o = options;
	Pb__ClusterRemoveRequest request = PB__CLUSTER_REMOVE_REQUEST__INIT;
	struct removal removal = { .force = o->revoke, .yes = o->yes };
	Pb__ClusterRemoved *removed;
	size_t n_revoked = 0;
	enum code rc;

	TRY(one_name(cli, "remove", false, &removal.name, err));
	TRY(stranded_agents_warn(cli, &removal, err));
	request.name = removal.name;
	request.id = removal.id;
	TRY(change(cli, RPC(Remove, &request, &removed), err));
	if (!cli_json(cli))
		print_removed(cli, removed);
	if (!removed->is_self || ask_another_member(cli, &request, &removed))
		rc = end_authorities(cli, removed, removal.keeps_cas, o->renew_ns, &n_revoked, err);
	else if (o->revoke)
		rc = err_set(err, CODE_FAILED_PRECONDITION,
			     "%s cannot revoke its own authorities: run the same command on another member",
			     request.name);
	else
		rc = check_keys_deleted(cli, removed, err);
	if (cli_json(cli))
		cluster_print_removed(stdout, removed, n_revoked);
	return rc;
}

/* Fails before the question about agents. The server checks the name again, unless it runs version 0.6.0. */
static enum code check_own_name(struct cli *cli, const char *name, struct err *err)
{
	const Pb__ClusterStatusRequest request = PB__CLUSTER_STATUS_REQUEST__INIT;
	Pb__ClusterStatus *status;

	TRY(cli_call(cli, RPC(Status, &request, &status), err));
	if (strcmp(status->node, name) == 0)
		return CODE_OK;
	return err_set(err, CODE_INVALID_ARGUMENT,
		       "this command would remove %s, and not %s; nothing was changed. Run `" NAME
		       " cluster remove %s`",
		       status->node, go_quoted(cli->arena, name), shell_word(cli->arena, name));
}

static enum code run_leave(struct cli *cli, const void *options, struct err *err)
{
	Pb__ClusterLeaveRequest request = PB__CLUSTER_LEAVE_REQUEST__INIT;
	struct removal removal = { .yes = ((const struct remove_options *)options)->yes };
	Pb__ClusterRemoved *removed;

	if (cli->rest.argc > 0) {
		request.name = cli->rest.argv[0];
		TRY(check_own_name(cli, request.name, err));
	}
	TRY(stranded_agents_warn(cli, &removal, err));
	TRY(change(cli, RPC(Leave, &request, &removed), err));
	print_removed(cli, removed);
	return check_keys_deleted(cli, removed, err);
}

static const struct flag name_flags[] = { CLI_FLAGS(struct remove_options), FLAG_END };
static const struct flag member_flags[] = { CLI_CHANGE_FLAGS(struct remove_options), FLAG_END };
#define YES_FLAG FLAG_BOOL(struct remove_options, yes, "yes", "Do not ask for confirmation if agents may be cut off")
static const struct flag leave_flags[] = { CLI_CHANGE_FLAGS(struct remove_options), YES_FLAG, FLAG_END };
static const struct flag remove_flags[] = {
	CLI_CHANGE_FLAGS(struct remove_options),
	YES_FLAG,
	FLAG_BOOL(struct remove_options, revoke, "revoke",
		  "After a theft: revoke the member's CAs even if that may lock out agents that are not connected"),
	FLAG_DURATION(struct remove_options, renew_ns, "renewIn", 30 * GO_SECOND,
		      "How long to wait between tainting and revoking, so that agents can renew"),
	FLAG_END,
};
const struct cli_command cmd_cluster_remove = { { "cluster remove", remove_flags, "NAME" },
						sizeof(struct remove_options),
						run_remove };
const struct cli_command cmd_cluster_leave = {
	{ "cluster leave", leave_flags, "[NAME]" }, sizeof(struct remove_options), run_leave, .scope = SCOPE_NODE
};

/* --- promote, demote --- */

static enum code run_promote(struct cli *cli, const void *options __attribute__((unused)), struct err *err)
{
	Pb__ClusterPromoteRequest request = PB__CLUSTER_PROMOTE_REQUEST__INIT;
	Pb__ClusterMember *member;

	TRY(one_name(cli, "promote", false, &request.name, err));
	TRY(change(cli, RPC(Promote, &request, &member), err));
	cluster_print_member(stdout, member, cli_json(cli));
	return CODE_OK;
}

static enum code run_demote(struct cli *cli, const void *options __attribute__((unused)), struct err *err)
{
	Pb__ClusterDemoteRequest request = PB__CLUSTER_DEMOTE_REQUEST__INIT;
	Pb__ClusterMember *member;

	TRY(one_name(cli, "demote", false, &request.name, err));
	TRY(change(cli, RPC(Demote, &request, &member), err));
	cluster_print_member(stdout, member, cli_json(cli));
	return CODE_OK;
}

const struct cli_command cmd_cluster_promote = { { "cluster promote", member_flags, "NAME" },
						 sizeof(struct remove_options),
						 run_promote };
const struct cli_command cmd_cluster_demote = { { "cluster demote", member_flags, "NAME" },
						sizeof(struct remove_options),
						run_demote };

/* --- replace, autopilot --- */

static enum code run_replace(struct cli *cli, const void *options __attribute__((unused)), struct err *err)
{
	Pb__ClusterReplaceRequest request = PB__CLUSTER_REPLACE_REQUEST__INIT;
	Pb__ClusterReplaced *done;

	if (cli->rest.argc == 0)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "usage: " NAME " cluster replace OLD [NEW] (OLD is a voter, NEW is a spare)");
	request.name = cli->rest.argv[0];
	request.successor = cli->rest.argc == 2 ? cli->rest.argv[1] : "";
	TRY(change(cli, RPC(Replace, &request, &done), err));
	if (cli_json(cli))
		print_object(stdout, J_STR("replaced", done->name), J_STR("successor", done->successor),
			     J_NUM("voters", done->voters), J_NUM("survives", done->survives));
	else
		printf("Replaced %s with %s; %s is now a spare; %" PRIu32 " voters, survives %" PRIu32 " %s\n",
		       done->name, done->successor, done->name, done->voters, done->survives,
		       cli_plural(done->survives, "failure", "failures"));
	return CODE_OK;
}

const struct cli_command cmd_cluster_replace = { { "cluster replace", member_flags, "OLD [NEW]" },
						 sizeof(struct remove_options),
						 run_replace };

struct pause_options {
	struct cli_flags cli;
	int64_t for_ns;
};

static enum code set_pause(struct cli *cli, int64_t for_s, struct err *err)
{
	Pb__ClusterPauseAutopilotRequest request = PB__CLUSTER_PAUSE_AUTOPILOT_REQUEST__INIT;
	Pb__ClusterAutopilotPaused *paused;
	char until[GO_TIME_MAX] = "";

	request.for_s = for_s;
	TRY(change(cli, RPC(PauseAutopilot, &request, &paused), err));
	if (paused->until != 0)
		go_time_rfc3339(paused->until, until);
	if (cli_json(cli))
		print_object(stdout, J_BOOL("paused", paused->until != 0), J_STR("until", until));
	else if (paused->until != 0)
		printf("Autopilot paused until %s\n", until);
	else
		printf("Autopilot resumed\n");
	return CODE_OK;
}

static enum code run_pause(struct cli *cli, const void *options, struct err *err)
{
	const struct pause_options *o = options;

	if (o->for_ns < GO_SECOND)
		return err_set(err, CODE_INVALID_ARGUMENT, "-for must be at least 1s");
	return set_pause(cli, o->for_ns / GO_SECOND, err);
}

static enum code run_resume(struct cli *cli, const void *options __attribute__((unused)), struct err *err)
{
	return set_pause(cli, 0, err);
}

static const struct flag pause_flags[] = {
	CLI_FLAGS(struct pause_options),
	FLAG_DURATION(struct pause_options, for_ns, "for", 3600 * GO_SECOND, "How long to pause the autopilot"),
	FLAG_END,
};
const struct cli_command cmd_cluster_pause = { { "cluster autopilot pause", pause_flags },
					       sizeof(struct pause_options),
					       run_pause };
const struct cli_command cmd_cluster_resume = { { "cluster autopilot resume", name_flags },
						sizeof(struct remove_options),
						run_resume };

/* --- transfer --- */

static enum code run_transfer(struct cli *cli, const void *options __attribute__((unused)), struct err *err)
{
	Pb__ClusterTransferRequest request = PB__CLUSTER_TRANSFER_REQUEST__INIT;
	Pb__ClusterTransferred *done;

	TRY(one_name(cli, "transfer", true, &request.name, err));
	TRY(change(cli, RPC(Transfer, &request, &done), err));
	if (cli_json(cli))
		print_object(stdout, J_STR("leader", done->leader), J_NUM("term", done->term),
			     J_NUM("stalled_ms", done->stalled_ms));
	else
		printf("Leader: %s (term %" PRIu64 "), writes stalled %" PRId64 " ms\n", done->leader, done->term,
		       done->stalled_ms);
	return CODE_OK;
}

const struct cli_command cmd_cluster_transfer = { { "cluster transfer", name_flags, "[NAME]" },
						  sizeof(struct remove_options),
						  run_transfer };

/* --- rotate-key --- */

struct rotate_options {
	struct cli_flags cli;
	bool force;
};

static enum code run_rotate(struct cli *cli, const void *options, struct err *err)
{
	Pb__ClusterRotateKeyRequest request = PB__CLUSTER_ROTATE_KEY_REQUEST__INIT;
	Pb__ClusterKeyRotated *rotated;
	struct reach *reach;

	TRY(cli_reach(cli, &reach, err));
	if (reach_server(reach, 1) != NULL)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "-server must list exactly one server: the node whose peer key to rotate");
	request.force = ((const struct rotate_options *)options)->force;
	TRY(change(cli, RPC(RotateKey, &request, &rotated), err));
	if (cli_json(cli)) {
		print_object(stdout, J_STR("node", rotated->name), J_STR("peer_key", rotated->peer_key),
			     J_STR("pending", rotated->pending));
		return CODE_OK;
	}
	printf("Peer key of %s: %s\n", rotated->name, rotated->peer_key);
	if (rotated->pending[0] != '\0')
		fprintf(stderr,
			"Warning: the previous peer key stays valid until %s %s applied the new key; to revoke it now, "
			"run `cluster rotate-key -force`\n",
			rotated->pending, strchr(rotated->pending, ',') == NULL ? "has" : "have");
	return CODE_OK;
}

static const struct flag rotate_flags[] = {
	CLI_FLAGS(struct rotate_options),
	FLAG_BOOL(struct rotate_options, force, "force",
		  "Revoke the previous peer key immediately, even if some members do not have the new key yet"),
	FLAG_END,
};
const struct cli_command cmd_cluster_rotate_key = {
	{ "cluster rotate-key", rotate_flags }, sizeof(struct rotate_options), run_rotate, .scope = SCOPE_NODE
};

/* --- wait --- */

enum { WAIT_ASK_MS = 2000, WAIT_PAUSE_MS = 100, WAIT_LAST_MS = 1000 };

struct wait_options {
	struct cli_flags cli;
	int64_t revision, members;
	bool all, leader, may_stop;
};

/* On a terminal, the command uses short calls, because each failure says what is missing. It also waits for a server
 * that has not started yet. */
static enum code wait_until(struct cli *cli, const Pb__ClusterWaitRequest *request, int64_t end_ms, struct err *err)
{
	bool one_call = request->all && request->revision == 0; /* each call would wait for a later revision */
	struct reach *reach;

	TRY(cli_reach(cli, &reach, err));
	if (request->may_stop && reach_by_tcp(reach))
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "-may-stop asks about the node on this machine; use its socket, with -context local");
	one_call |= reach_by_tcp(reach) || terminal_width(stderr) == 0;
	for (int64_t ask_ms = WAIT_ASK_MS;; ask_ms += cli->sent ? WAIT_ASK_MS : 0) {
		int64_t left_ms = end_ms - clock_mono_ms();
		enum code rc;

		reach_set_timeout(reach, one_call || left_ms < 2 * ask_ms ? left_ms : ask_ms);
		rc = cli_call(cli, RPC(Wait, request, NULL), err);
		if ((rc != CODE_UNAVAILABLE && rc != CODE_DEADLINE_EXCEEDED) ||
		    clock_mono_ms() + WAIT_LAST_MS >= end_ms)
			return rc;
		terminal_progress("Waiting: %s", cli->sent ? cli_reason(err) : "cannot connect to the server");
		client_close(TAKE(cli->client));
		interrupt_sleep(WAIT_PAUSE_MS);
	}
}

static enum code run_wait(struct cli *cli, const void *options, struct err *err)
{
	const struct wait_options *o = options;
	Pb__ClusterWaitRequest request = PB__CLUSTER_WAIT_REQUEST__INIT;

	if (o->revision < 0 || o->members < 0 || o->members > UINT16_MAX)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "-revision and -members must not be negative, and -members must be at most 65535");
	if (o->revision == 0 && o->members == 0 && !o->all && !o->leader && !o->may_stop)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "specify what to wait for: -revision, -all, -members, -leader or -may-stop");
	request.revision = (uint64_t)o->revision;
	request.members = (uint32_t)o->members;
	request.all = o->all;
	request.leader = o->leader;
	request.may_stop = o->may_stop;
	TRY(BUSY("Waiting", wait_until(cli, &request, clock_mono_ms() + o->cli.timeout_ns / 1000000, err)));
	if (cli_json(cli))
		print_document(stdout, J_OBJECT(NULL));
	return CODE_OK;
}

static const struct flag wait_flags[] = {
	CLI_FLAGS(struct wait_options),
	FLAG_INT(struct wait_options, revision, "revision", 0, "Wait until the node has applied this revision"),
	FLAG_BOOL(struct wait_options, all, "all",
		  "Wait until every reachable member has applied -revision (default: the node's current revision)"),
	FLAG_INT(struct wait_options, members, "members", 0,
		 "Wait until this many members are up (voters, spares and signers, but not learners)"),
	FLAG_BOOL(struct wait_options, leader, "leader", "Wait until the cluster has a leader"),
	FLAG_BOOL(struct wait_options, may_stop, "may-stop",
		  "Wait until the other voters have confirmed that they keep a quorum if the node stops"),
	FLAG_END,
};
const struct cli_command cmd_cluster_wait = { { "cluster wait", wait_flags }, sizeof(struct wait_options), run_wait };
