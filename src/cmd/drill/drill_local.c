/* SPDX-License-Identifier: Apache-2.0 */
/* The local server, which the kinds stop, kill and replace signal: the process that listens on the first socket. */
#include "cmd/drill/drill_inside.h"

#include "base/clock.h"
#include "base/file.h"
#include "base/gotime.h"
#include "cli/interrupt.h"
#include "cli/terminal.h"

#include <errno.h>
#include <signal.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

enum { CA_WAIT_S = 20 };

bool drill_needs_local_server(const struct drill *drill)
{
	enum drill_kind kind = drill->report.kind;

	return kind == DRILL_STOP || kind == DRILL_KILL || kind == DRILL_REPLACE;
}

static enum code call_local(struct drill *drill, struct rpc rpc, struct err *err)
{
	const struct client_options options = { .unix_path = drill->socket };
	OWN_STRUCT(client) client = NULL;

	TRY(client_open(&options, &client, err));
	client_timeout(client, CALL_MS);
	return client_rpc(client, rpc, drill->arena, err);
}

enum code drill_local_status(struct drill *drill, Pb__ClusterStatus **out, struct err *err)
{
	Pb__ClusterStatusRequest request = PB__CLUSTER_STATUS_REQUEST__INIT;

	return call_local(drill, RPC(Status, &request, out), err);
}

/* Returns 0 or an errno value. */
static int read_peer(const char *path, struct ucred *peer)
{
	struct sockaddr_un at = { .sun_family = AF_UNIX };
	socklen_t len = sizeof *peer;
	int fd, error = 0;

	if (strlen(path) >= sizeof at.sun_path)
		return ENAMETOOLONG;
	memcpy(at.sun_path, path, strlen(path) + 1);
	fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
	if (fd < 0)
		return errno;
	if (connect(fd, (const struct sockaddr *)&at, sizeof at) != 0 ||
	    getsockopt(fd, SOL_SOCKET, SO_PEERCRED, peer, &len) != 0)
		error = errno;
	close(fd);
	return error;
}

/* Whether this is the server process below a monitor that has PID 1. */
static bool is_child_of_first_process(pid_t pid, struct arena *arena)
{
	struct span status;

	return file_read(arena_printf(arena, "/proc/%d/status", (int)pid), arena, &status, NULL) == CODE_OK &&
	       strstr((const char *)status.data, "Name:\t" NAME "-server\n") != NULL &&
	       strstr((const char *)status.data, "\nPPid:\t1\n") != NULL;
}

enum code drill_local_pid(const struct drill *drill, pid_t *out, struct err *err)
{
	const char *kind = drill_kind_name(drill->report.kind);
	struct ucred peer = { 0 };
	int error = read_peer(drill->socket, &peer);

	if (error == EACCES)
		return err_set(err, CODE_PERMISSION_DENIED,
			       "-kind %s signals the local server, but you may not open its socket %s; "
			       "run the drill as root or as the server's user",
			       kind, drill->socket);
	if (error != 0)
		return err_set(err, CODE_UNAVAILABLE,
			       "-kind %s must run on a voter's machine, but no server listens at %s (%s); "
			       "run the drill on a voter, pass its socket in -socketPath, or use -kind step-down",
			       kind, drill->socket, strerror(error));
	/* The kernel reports 0 for a process outside our PID namespace, and kill(0) would signal our process group.
	 * PID 1 cannot be killed from inside its namespace, and its exit would end the drill too. */
	if (is_child_of_first_process(peer.pid, drill->arena))
		peer.pid = 1;
	if (peer.pid <= 1)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "the server at %s %s, so the drill cannot signal it; "
			       "run the drill on the container's host, or use -kind step-down",
			       drill->socket, peer.pid == 1 ? "is PID 1" : "runs in another PID namespace");
	*out = peer.pid;
	return CODE_OK;
}

/* The PID is read first, so a server that takes over the socket in between is never signaled unchecked. */
enum code drill_find_local_server(struct drill *drill, pid_t *pid, Pb__ClusterStatus **status, struct err *err)
{
	const char *kind = drill_kind_name(drill->report.kind);
	enum code rc;

	TRY(drill_local_pid(drill, pid, err));
	rc = drill_local_status(drill, status, err);
	if (rc != CODE_OK)
		return err_wrap(err, rc, "-kind %s needs a member on this machine; pass its socket in -socketPath",
				kind);
	if (!drill_is_member(drill, *status))
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "the local server at %s is not a member of the cluster at %s; "
			       "run -kind %s on a member's machine, and pass the member's socket in -socketPath",
			       drill_describe(drill, drill->socket, *status),
			       drill_describe(drill, drill->cluster_address, drill->cluster), kind);
	if (!drill_find_member(*status, (*status)->node)->voter)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "the local server %s at %s is not a voter and cannot lead; "
			       "run -kind %s on a voter's machine",
			       (*status)->node, drill->socket, kind);
	if (kill(*pid, 0) != 0)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "cannot signal process %d at %s: %s; run the drill as root or as the server's user",
			       (int)*pid, drill->socket, strerror(errno));
	return CODE_OK;
}

enum code drill_await_permission(struct drill *drill, struct err *err)
{
	Pb__ClusterWaitRequest request = PB__CLUSTER_WAIT_REQUEST__INIT;

	request.may_stop = true;
	if (call_local(drill, RPC(Wait, &request, NULL), err) != CODE_OK)
		return err_wrap(err, CODE_FAILED_PRECONDITION, "the drill did not signal %s", drill->local);
	return CODE_OK;
}

/* If no other member has an active CA, returns the earliest time at which one will. Otherwise returns 0. */
static int64_t sole_signer_until_s(const Pb__ClusterStatus *status)
{
	int64_t until_s = 0;

	for (size_t i = 0; i < status->n_members; i++) {
		const Pb__ClusterMember *member = status->members[i];

		if (strcmp(member->name, status->node) != 0 && member_state_of(member) != STATE_REMOVED &&
		    member->x509_authority[0] != '\0')
			return 0;
	}
	for (size_t i = 0; i < status->n_waiting_authorities; i++) {
		const Pb__WaitingAuthority *waiting = status->waiting_authorities[i];

		if (waiting->x509 && strcmp(waiting->node, status->node) != 0 &&
		    (until_s == 0 || waiting->ripe_at < until_s))
			until_s = waiting->ripe_at;
	}
	return until_s;
}

/* In a new cluster, only the first node has an active CA. If that node is silent for 5 s, the cluster activates a CA
 * that agents may not know yet (availability.md V8). A restart is usually quicker than that, and a freeze is not. */
static enum code check_other_cas(struct drill *drill, Pb__ClusterStatus *status, struct err *err)
{
	const int64_t deadline_s = clock_wall_s() + CA_WAIT_S;
	char when[GO_TIME_MAX];
	int64_t until_s;

	while ((until_s = sole_signer_until_s(status)) != 0 && until_s < deadline_s && clock_wall_s() < deadline_s) {
		drill_sleep_ms(POLL_MS * 10);
		TRY(drill_local_status(drill, &status, err));
	}
	if (until_s == 0)
		return CODE_OK;
	go_time_utc(until_s, when);
	if (drill->report.kind == DRILL_REPLACE)
		terminal_say("Warning: %s has the only active CA until %s. Freezing it activates another CA early, "
			     "which locks out SPIRE's agents that have not received that CA.",
			     printable(drill->local), when);
	drill_add_note(&drill->report, arena_printf(drill->arena,
						    "%s had the only active CA, so signing paused while %s was down. "
						    "To test signing by the other members, repeat the drill after %s.",
						    drill->local, drill->local, when));
	return CODE_OK;
}

static void note_coverage(struct drill *drill)
{
	static const char *const verbs[] = {
		[DRILL_STOP] = "stopped", [DRILL_KILL] = "killed", [DRILL_REPLACE] = "frozen"
	};

	drill_add_note(&drill->report,
		       arena_printf(drill->arena, "Only %s was %s. To test another voter, run the drill there.",
				    drill->local, verbs[drill->report.kind]));
	if (drill->n == 1 && strcmp(drill->targets[0].name, drill->local) == 0)
		drill_add_note(&drill->report,
			       arena_printf(drill->arena,
					    "The test writes went only to %s, so the write stall includes its restart.",
					    drill->local));
}

enum code drill_check_local_server(struct drill *drill, struct err *err)
{
	Pb__ClusterStatus *status;
	pid_t pid;

	TRY(drill_find_local_server(drill, &pid, &status, err));
	drill->local = status->node;
	if (drill->report.kind == DRILL_REPLACE) {
		TRY(drill_check_spare(status, err));
		TRY(drill_drop_target(drill, drill->local, err));
	}
	note_coverage(drill);
	return BUSY("Waiting for another member's CA", check_other_cas(drill, status, err));
}

/* Waits until a new process serves the socket, and has caught up with the cluster. */
enum code drill_await_restart(struct drill *drill, struct err *err)
{
	int64_t end_ms = clock_mono_ms() + RESTART_MS;

	for (; clock_mono_ms() < end_ms; drill_sleep_ms(POLL_MS * 2)) {
		const Pb__ClusterMember *self;
		Pb__ClusterStatus *status;
		pid_t pid;

		if (interrupted())
			return err_set(err, CODE_CANCELLED, "interrupted");
		if (drill_local_pid(drill, &pid, err) != CODE_OK || pid == drill->signaled ||
		    drill_local_status(drill, &status, err) != CODE_OK || status->leader[0] == '\0')
			continue;
		self = drill_find_member(status, drill->local);
		if (self != NULL && member_state_of(self) == STATE_UP) {
			drill_period_end(&drill->report, NULL, DRILL_DOWN, drill_now_ms(drill));
			return CODE_OK;
		}
	}
	return err_set(err, CODE_UNAVAILABLE,
		       "%s did not return to the cluster within %d s; check that its supervisor restarts it",
		       drill->local, RESTART_MS / 1000);
}
