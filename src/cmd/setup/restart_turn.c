/* SPDX-License-Identifier: Apache-2.0 */
/* Nodes take turns through the restart lock (daemon/restart_lock.h). */
#include "cmd/setup/restart_turn.h"

#include "api/status/cluster_decode.h"
#include "base/clock.h"
#include "base/rand.h"
#include "cli/cli.h"
#include "cli/client.h"
#include "cli/interrupt.h"
#include "daemon/control.h"
#include "setup/waiter.h"

#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum {
	DEAD_MS = 60 * 1000,   /* a member that is down for so long is not merely restarting */
	SILENT_MS = 30 * 1000, /* for the local server, which may have just lost its leader */
	CALL_MS = 10 * 1000,
	OLDEST_MINOR = 6, /* 0.6.0 is the oldest release that can run beside this one */
	JITTER_MS = 200,  /* keeps two nodes from asking for the lock in step */
};

/* What the local server says about the cluster. */
struct snapshot {
	bool single;
	const Pb__ClusterStatus *status; /* NULL: a single server, or no answer */
	const Pb__ClusterMember *self;
	const char *error;   /* why there is no answer */
	const char *summary; /* each member's name, state and version */
};

/* --- the cluster --- */

/* The service has its own /tmp. The usual paths help if socket_path is what the new configuration changes. */
static enum code connect_to_service(const struct restart_turn *turn, pid_t pid, struct arena *arena,
				    struct client **out, struct err *err)
{
	const char *const paths[] = { turn->socket, CLI_SERVICE_SOCKET, CLI_SOCKET_PATH };
	struct client_options options = { .plain_path = true, .connect_timeout_ms = CALL_MS };

	for (size_t i = 0; i < sizeof paths / sizeof paths[0]; i++) {
		if (paths[i] == NULL)
			continue;
		options.unix_path = arena_printf(arena, "/proc/%d/root%s", (int)pid, paths[i]);
		options.is_default_path = i > 0;
		if (access(options.unix_path, F_OK) == 0)
			return client_open(&options, out, err);
	}
	return err_set(err, CODE_UNAVAILABLE, "the server has not opened its socket");
}

static enum code call_service(const struct restart_turn *turn, pid_t pid, struct rpc rpc, struct arena *arena,
			      struct err *err)
{
	OWN_STRUCT(client) client = NULL;

	TRY(connect_to_service(turn, pid, arena, &client, err));
	client_timeout(client, CALL_MS);
	return client_rpc(client, rpc, arena, err);
}

static bool is_up(const Pb__ClusterMember *member)
{
	return member_state_of(member) == STATE_UP;
}

static void summarize(struct snapshot *now, struct arena *arena)
{
	OWN_BUF summary = { 0 };

	for (size_t i = 0; i < now->status->n_members; i++) {
		const Pb__ClusterMember *member = now->status->members[i];

		if (member_state_of(member) == STATE_REMOVED)
			continue;
		if (strcmp(member->name, now->status->node) == 0)
			now->self = member;
		buf_printf(&summary, "%s %s %s\n", member->name, member->state, member->version);
	}
	now->summary = arena_strdup(arena, buf_text(&summary));
}

static struct snapshot take_snapshot(const struct restart_turn *turn, pid_t pid, struct arena *arena)
{
	const Pb__ClusterStatusRequest request = PB__CLUSTER_STATUS_REQUEST__INIT;
	struct snapshot now = { .summary = "", .error = "this node is not a member" };
	struct err err = { 0 };
	Pb__ClusterStatus *status;
	enum code rc = call_service(turn, pid, RPC(Status, &request, &status), arena, &err);

	if (rc != CODE_OK) {
		now.single = rc == CODE_FAILED_PRECONDITION;
		now.error = arena_strdup(arena, printable(err.text));
		return now;
	}
	now.status = status;
	summarize(&now, arena);
	return now;
}

/* --- waiting for this node's turn --- */

static enum code send_control(enum control_command command, struct arena *arena, struct err *err)
{
	const char *reply;

	return control_call(&(struct control_request){ command, "", -1 }, arena, &reply, err);
}

void restart_give_up_turn(struct arena *arena)
{
	struct err ignored;

	send_control(CONTROL_UNLOCK, arena, &ignored);
}

/* The reservation behind the lock. It protects the quorum, but may let several members restart at once. */
static enum code reserve_stop(const struct restart_turn *turn, pid_t pid, struct arena *arena, struct err *err)
{
	Pb__ClusterWaitRequest request = PB__CLUSTER_WAIT_REQUEST__INIT;

	request.may_stop = true;
	return call_service(turn, pid, RPC(Wait, &request, NULL), arena, err);
}

/* Returns why this node must wait, or NULL. */
static const char *take_turn(const struct restart_turn *turn, const struct snapshot *now, pid_t pid,
			     struct arena *arena)
{
	struct err err = { 0 };
	enum code rc = send_control(CONTROL_LOCK, arena, &err);

	if (rc == CODE_UNIMPLEMENTED) /* this node, or a member of release 0.6.0, has no control socket */
		rc = reserve_stop(turn, pid, arena, &err);
	if (rc != CODE_OK) {
		interrupt_sleep((int64_t)(rand_unit() * JITTER_MS));
		return arena_strdup(arena, err.text);
	}
	/* A member that has stopped since `now` was not asked for the lock. */
	if (strcmp(take_snapshot(turn, pid, arena).summary, now->summary) == 0)
		return NULL;
	restart_give_up_turn(arena);
	return "the state of a member has changed";
}

static bool is_too_old(const char *version)
{
	return strncmp(version, "0.", 2) == 0 && strtol(version + 2, NULL, 10) < OLDEST_MINOR;
}

enum code restart_check_versions(const Pb__ClusterStatus *status, const char *installed, struct err *err)
{
	OWN_BUF old = { 0 };

	for (size_t i = 0; i < status->n_members; i++) {
		const Pb__ClusterMember *member = status->members[i];

		/* By its name, because the oldest servers send no number. */
		if (strcmp(member->state, cluster_state_names[STATE_REMOVED]) == 0)
			continue;
		if (strcmp(member->name, status->node) == 0 && strcmp(member->version, installed) == 0)
			return CODE_OK;
		if (is_too_old(member->version))
			buf_printf(&old, "%s%s (%s)", old.len > 0 ? ", " : "", printable(member->name),
				   printable(member->version));
	}
	if (old.len == 0)
		return CODE_OK;
	return err_set(
		err, CODE_FAILED_PRECONDITION,
		"version %s cannot run beside a member older than 0.%d.0: %s. First upgrade all members to 0.%d.0, "
		"or stop all members and upgrade them together. If such a member will not return, remove it "
		"(docs/operate/upgrade.md)",
		installed, OLDEST_MINOR, buf_text(&old), OLDEST_MINOR);
}

enum code restart_check_members(const Pb__ClusterStatus *status, int64_t unchanged_ms, struct arena *arena,
				const char **wait, struct err *err)
{
	bool is_voter = false, lacks_voter = false, may_return = false;
	const char *text;
	OWN_BUF down = { 0 };

	for (size_t i = 0; i < status->n_members; i++) {
		const Pb__ClusterMember *member = status->members[i];

		if (member_state_of(member) == STATE_REMOVED)
			continue;
		/* This node's own state is no obstacle, because the restart may be meant to repair it. */
		if (strcmp(member->name, status->node) == 0) {
			is_voter = member->voter;
		} else if (!is_up(member)) {
			buf_printf(&down, "%s%s", down.len > 0 ? ", " : "", printable(member->name));
			lacks_voter |= member->voter;
			may_return |= member->last_contact_ms < DEAD_MS && unchanged_ms < DEAD_MS;
		}
	}
	text = arena_printf(arena, "not all cluster members are up: %s", buf_text(&down));
	*wait = may_return ? text : NULL;
	if (may_return || !is_voter || !lacks_voter || status->survives > 0)
		return CODE_OK;
	return err_set(err, CODE_FAILED_PRECONDITION, "%s; %s", text,
		       status->quorum ? "restarting this node would cause quorum loss"
				      : "this node has no quorum (`systemctl restart " NAME "` makes no checks)");
}

struct progress {
	const char *summary; /* of the last snapshot */
	int64_t changed_ms;  /* when it last differed from the one before */
	int64_t began_ms;
};

/* Sets *wait to the reason for waiting, or to NULL if this node may restart now. Fails if waiting is useless. */
static enum code decide(const struct restart_turn *turn, struct progress *progress, struct arena *arena,
			const char **wait, struct err *err)
{
	struct unit_state state;
	struct snapshot now;
	int64_t now_ms;

	TRY(unit_state(turn->unit, &state, err));
	now = take_snapshot(turn, state.pid, arena);
	now_ms = clock_mono_ms();
	*wait = NULL;
	if (now.single)
		return CODE_OK;
	/* A member that has never answered is down since the wait began, whatever the other members do meanwhile. */
	for (size_t i = 0; now.self != NULL && i < now.status->n_members; i++)
		if (now.status->members[i]->last_contact_ms < 0)
			now.status->members[i]->last_contact_ms = now_ms - progress->began_ms;
	if (strcmp(now.summary, progress->summary) != 0)
		*progress = (struct progress){ arena_strdup(turn->unit->setup->arena, now.summary), now_ms,
					       progress->began_ms };
	if (now.self == NULL) {
		*wait = arena_printf(arena, "cannot get the cluster status: %s", now.error);
		if (now_ms - progress->changed_ms < SILENT_MS)
			return CODE_OK;
		return err_set(err, CODE_UNAVAILABLE, "%s (`systemctl restart " NAME "` makes no checks)", *wait);
	}
	TRY(restart_check_versions(now.status, turn->version, err));
	TRY(restart_check_members(now.status, now_ms - progress->changed_ms, arena, wait, err));
	if (*wait == NULL)
		*wait = take_turn(turn, &now, state.pid, arena);
	return CODE_OK;
}

enum code restart_await_turn(const struct restart_turn *turn, struct err *err)
{
	struct progress progress = { .summary = "", .changed_ms = clock_mono_ms(), .began_ms = clock_mono_ms() };
	WAITER(waiter, "a safe time to restart", turn->timeout_ms);

	for (;;) {
		OWN_STRUCT(arena) arena = arena_new();
		const char *wait;

		TRY(decide(turn, &progress, arena, &wait, err));
		if (wait == NULL)
			return CODE_OK;
		TRY(waiter_pause(&waiter, wait, err));
	}
}

const char *restart_why_not_up(const struct restart_turn *turn, pid_t pid, struct arena *arena)
{
	struct snapshot now = take_snapshot(turn, pid, arena);

	if (now.single)
		return NULL;
	if (now.self == NULL)
		return now.error;
	if (!now.status->quorum)
		return "this node has no contact with a leader";
	return is_up(now.self) ? NULL : arena_printf(arena, "this node is %s", printable(now.self->state));
}
