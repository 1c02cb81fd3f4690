/* SPDX-License-Identifier: Apache-2.0 */
/* Nodes take turns through the restart lock (daemon/restart_lock.h). If a member lacks the lock, they restart in name
 * order instead, with the same pauses as the script of release 0.2.0. */
#include "cmd/setup/restart_turn.h"

#include "api/cluster/cluster_decode.h"
#include "base/clock.h"
#include "base/rand.h"
#include "cli/cli.h"
#include "cli/client.h"
#include "cli/interrupt.h"
#include "daemon/control.h"
#include "setup/waiter.h"

#include <string.h>
#include <unistd.h>

enum {
	PAUSE_MS = 15 * 1000,  /* a stopping node drains for 5 s, and the others see it as up until then */
	DEAD_MS = 60 * 1000,   /* a member that is down for so long is not merely restarting */
	SILENT_MS = 30 * 1000, /* for the local server, which may have just lost its leader */
	CALL_MS = 10 * 1000,
	JITTER_MS = 200, /* keeps two nodes from asking for the lock in step */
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

static enum code fetch_status(const struct restart_turn *turn, pid_t pid, struct arena *arena, Pb__ClusterStatus **out,
			      struct err *err)
{
	Pb__ClusterStatusRequest request = PB__CLUSTER_STATUS_REQUEST__INIT;
	OWN_STRUCT(client) client = NULL;

	TRY(connect_to_service(turn, pid, arena, &client, err));
	client_timeout(client, CALL_MS);
	return client_rpc(client, RPC(Status, &request, out), arena, err);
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
	struct snapshot now = { .summary = "", .error = "this node is not a member" };
	struct err err = { 0 };
	Pb__ClusterStatus *status;
	enum code rc = fetch_status(turn, pid, arena, &status, &err);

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

/* Without the lock: one pause for each earlier member that may be about to restart. In an upgrade, that is a member
 * with the old version. Returns why this node must wait, or NULL. */
static const char *wait_by_name(const struct restart_turn *turn, const struct snapshot *now, int64_t stable_ms,
				struct arena *arena)
{
	bool is_upgrade = strcmp(now->self->version, turn->version) != 0;
	OWN_BUF earlier = { 0 };
	int64_t pause_ms = 0;

	for (size_t i = 0; i < now->status->n_members; i++) {
		const Pb__ClusterMember *member = now->status->members[i];

		if (!is_up(member) || strcmp(member->name, now->self->name) >= 0 ||
		    (is_upgrade && strcmp(member->version, turn->version) == 0))
			continue;
		buf_printf(&earlier, "%s%s", earlier.len > 0 ? ", " : "", printable(member->name));
		pause_ms += PAUSE_MS;
	}
	if (stable_ms >= pause_ms)
		return NULL;
	return arena_printf(arena, "pausing for %d s in case %s will restart first", (int)(pause_ms / 1000),
			    buf_text(&earlier));
}

/* Returns why this node must wait, or NULL. */
static const char *take_turn(const struct restart_turn *turn, const struct snapshot *now, pid_t pid, int64_t stable_ms,
			     struct arena *arena)
{
	struct err err = { 0 };
	enum code rc = send_control(CONTROL_LOCK, arena, &err);

	if (rc == CODE_UNIMPLEMENTED)
		return wait_by_name(turn, now, stable_ms, arena);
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
	int64_t clear_ms;    /* since when no member has been expected back; 0: one is */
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
		*progress = (struct progress){ arena_strdup(turn->unit->setup->arena, now.summary), now_ms, 0,
					       progress->began_ms };
	if (now.self == NULL) {
		*wait = arena_printf(arena, "cannot get the cluster status: %s", now.error);
		if (now_ms - progress->changed_ms < SILENT_MS)
			return CODE_OK;
		return err_set(err, CODE_UNAVAILABLE, "%s (`systemctl restart " NAME "` makes no checks)", *wait);
	}
	TRY(restart_check_members(now.status, now_ms - progress->changed_ms, arena, wait, err));
	if (*wait != NULL)
		return CODE_OK;
	if (progress->clear_ms == 0)
		progress->clear_ms = now_ms;
	*wait = take_turn(turn, &now, state.pid, now_ms - progress->clear_ms, arena);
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
