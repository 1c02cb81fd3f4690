/* SPDX-License-Identifier: Apache-2.0 */
/* `drill failover`: takes leadership from its holder again and again while a probe load runs, and says how long writes
 * stalled and whether anything that was acknowledged is missing (peers.md "Commands").
 *
 *   look (quorum? all up?) -> agents attest -> load -> round: take leadership, wait for writes -> ...
 *     -> stop -> compare all nodes -> clean up
 *
 * The nodes: those of -server, or those whose sockets -socketPath lists ("a,b,c"). `stop` and `kill` signal the local
 * server, which listens on the first socket; its supervisor must restart it. `replace` freezes the local server
 * until the autopilot has given its vote to a spare (drill_replace.c). The drill changes nothing unless all
 * nodes and the local server are members of one cluster. */
#include "cmd/drill/drill_inside.h"

#include "base/clock.h"
#include "base/rand.h"
#include "base/string_list.h"
#include "cli/cli.h"
#include "cli/interrupt.h"
#include "cli/reach.h"
#include "cli/terminal.h"
#include "cmd/commands.h"

#include "agent.pb-c.h"
#include "cluster.pb-c.h"
#include "entry.pb-c.h"

#include <assert.h>
#include <errno.h>
#include <inttypes.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <time.h>
#include <unistd.h>

enum {
	RATE_MAX = 1000,
	WARM_UP_MS = 500,
	SETTLE_MS = 300,
	ROUND_MS = 30 * 1000,
	CALL_MS = 12 * 1000,
	PAGE = 1000,
	DELETE_AT_ONCE = 200
};

#define ENTRY "/spire.api.server.entry.v1.Entry/"

void drill_sleep_ms(int64_t ms)
{
	nanosleep(&(struct timespec){ ms / 1000, ms % 1000 * 1000000 }, NULL);
}

/* --- calls --- */

static enum code call_at(struct drill *drill, size_t at, const char *method, const void *request,
			 const ProtobufCMessageDescriptor *type, struct arena *arena, void **out, struct err *err)
{
	enum code rc;

	if (drill->clients[at] == NULL)
		TRY(client_open(&drill->targets[at].options, &drill->clients[at], err));
	client_timeout(drill->clients[at], CALL_MS);
	rc = client_call(drill->clients[at], method, request, type, arena, out, err);
	if (rc != CODE_OK && client_trailer(drill->clients[at], "grpc-status") == NULL) {
		client_close(drill->clients[at]);
		drill->clients[at] = NULL;
	}
	return rc;
}

/* At whichever node is available. */
enum code drill_call_any(struct drill *drill, const char *method, const void *request,
			 const ProtobufCMessageDescriptor *type, void **out, struct err *err)
{
	enum code rc = CODE_UNAVAILABLE;

	for (size_t i = 0; i < drill->n; i++) {
		rc = call_at(drill, i, method, request, type, drill->arena, out, err);
		if (rc != CODE_UNAVAILABLE)
			break;
	}
	return rc;
}

enum code drill_status_of(struct drill *drill, size_t at, Pb__ClusterStatus **out, struct err *err)
{
	Pb__ClusterStatusRequest request = PB__CLUSTER_STATUS_REQUEST__INIT;
	void *answer = NULL;

	TRY(call_at(drill, at, SERVICE "Status", &request, &pb__cluster_status__descriptor, drill->arena, &answer,
		    err));
	*out = answer;
	return CODE_OK;
}

/* --- before --- */

static enum code find_targets(struct drill *drill, struct cli *cli, struct err *err)
{
	char *text, *save = NULL;
	const char *server;
	struct reach *reach;

	TRY(cli_reach(cli, &reach, err));
	text = arena_strdup(drill->arena, reach_socket(reach));
	for (char *path = strtok_r(text, ",", &save); path != NULL; path = strtok_r(NULL, ",", &save)) {
		drill->socket = drill->socket == NULL ? path : drill->socket;
		if (reach_by_tcp(reach))
			continue;
		if (drill->n == DRILL_TARGETS_MAX)
			return err_set(err, CODE_INVALID_ARGUMENT, "a drill can use at most %d nodes",
				       DRILL_TARGETS_MAX);
		drill->targets[drill->n++] = (struct drill_target){ { .unix_path = path }, path };
	}
	for (size_t i = 0; (server = reach_server(reach, i)) != NULL; i++) {
		if (drill->n == DRILL_TARGETS_MAX)
			return err_set(err, CODE_INVALID_ARGUMENT, "a drill can use at most %d nodes",
				       DRILL_TARGETS_MAX);
		drill->targets[drill->n] = (struct drill_target){ *reach_options(reach), server };
		drill->targets[drill->n++].options.tcp = server;
	}
	return drill->socket != NULL ? CODE_OK
				     : err_set(err, CODE_INVALID_ARGUMENT, "-socketPath must list at least one socket");
}

static bool sends_signal(const struct failover_options *o)
{
	return strcmp(o->kind, "stop") == 0 || strcmp(o->kind, "kill") == 0;
}

static bool replaces(const struct failover_options *o)
{
	return strcmp(o->kind, "replace") == 0;
}

static enum code check_options(const struct failover_options *o, struct err *err)
{
	bool ends = sends_signal(o);

	if (!ends && !replaces(o) && strcmp(o->kind, "transfer") != 0 && strcmp(o->kind, "step-down") != 0)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "-kind: expected transfer, step-down, stop, kill or replace, got '%s'", o->kind);
	if (replaces(o) && !o->yes)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "-kind replace freezes the local server in each round until a spare has replaced it; "
			       "pass -yes to confirm");
	if (ends && !o->yes)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "-kind %s terminates the local server in each round, and its supervisor must restart it; "
			       "pass -yes to confirm", o->kind);
	if (o->rounds < 1 || o->rounds > DRILL_ROUNDS_MAX)
		return err_set(err, CODE_INVALID_ARGUMENT, "-rounds: expected 1 to %d", DRILL_ROUNDS_MAX);
	if (o->rate < 1 || o->rate > RATE_MAX)
		return err_set(err, CODE_INVALID_ARGUMENT, "-rate: expected 1 to %d", RATE_MAX);
	return CODE_OK;
}

/* "Missing: 0" is said of the nodes that were named: whoever has named one of three should know. */
static void warn_of_others(const struct drill *drill, const Pb__ClusterStatus *status)
{
	size_t up = 0;

	for (size_t i = 0; i < status->n_members; i++)
		up += strcmp(status->members[i]->state, "up") == 0;
	if (drill->n < up)
		fprintf(stderr,
			"Warning: the drill tests only %zu of %zu members; "
			"list all members in -server or -socketPath, separated by commas\n",
			drill->n, up);
}

const Pb__ClusterMember *drill_find_member(const Pb__ClusterStatus *status, const char *name)
{
	for (size_t i = 0; i < status->n_members; i++)
		if (strcmp(status->members[i]->name, name) == 0 && strcmp(status->members[i]->state, "removed") != 0)
			return status->members[i];
	return NULL;
}

/* Is the server that reported `status` a member of the cluster under test? Clusters that were restored from one
 * snapshot can have the same ID, epoch and member names, so the peer keys are compared too. */
static bool is_member(const struct drill *drill, const Pb__ClusterStatus *status)
{
	const Pb__ClusterMember *self = drill_find_member(status, status->node);
	const Pb__ClusterMember *listed = drill_find_member(drill->cluster, status->node);

	if (strcmp(status->cluster_id, drill->cluster->cluster_id) != 0 || status->epoch != drill->cluster->epoch ||
	    self == NULL || listed == NULL)
		return false;
	/* After `cluster rotate-key`, one of the two may not know the new key yet. */
	return strcmp(self->peer_key, listed->peer_key) == 0 || strcmp(self->former_peer_key, listed->peer_key) == 0 ||
	       strcmp(self->peer_key, listed->former_peer_key) == 0;
}

static const char *describe(const struct drill *drill, const char *address, const Pb__ClusterStatus *status)
{
	return arena_printf(drill->arena, "%s (node \"%s\", cluster %s, epoch %" PRIu64 ")", address, status->node,
			    status->cluster_id, status->epoch);
}

/* No drill on a cluster that could not stand it. */
static enum code check_cluster(struct drill *drill, struct err *err)
{
	Pb__ClusterStatus *status = NULL;

	for (size_t i = 0; i < drill->n; i++) {
		if (drill_status_of(drill, i, &status, err) != CODE_OK)
			return err_set(err, CODE_FAILED_PRECONDITION, "%s: %s", drill->targets[i].label, err->text);
		if (i == 0)
			drill->cluster = status;
		else if (!is_member(drill, status))
			return err_set(err, CODE_FAILED_PRECONDITION,
				       "%s and %s are not members of the same cluster; "
				       "list the members of one cluster in -server or -socketPath",
				       describe(drill, drill->targets[0].label, drill->cluster),
				       describe(drill, drill->targets[i].label, status));
		drill->report.nodes[i] = (struct drill_node){ .name = status->node, .label = drill->targets[i].label };
	}
	drill->report.n_nodes = drill->n;
	assert(status != NULL); /* there is at least one target */
	drill->td = drill->report.td = status->trust_domain;
	if (!status->quorum)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "cannot start the drill: the cluster has no leader; see `" NAME " status`");
	if (status->survives < 1)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "cannot start the drill: the cluster cannot tolerate a failure (voters: %" PRIu32 "); "
			       "the drill needs at least three healthy voters",
			       status->voters);
	drill->report.first = status->leader;
	warn_of_others(drill, status);
	return CODE_OK;
}

/* Where agents reach the node that answers there. */
static enum code api_address(struct drill *drill, size_t at, const char **out, struct err *err)
{
	Pb__ClusterStatus *status;

	*out = drill->targets[at].options.tcp;
	if (*out != NULL)
		return CODE_OK;
	TRY(drill_status_of(drill, at, &status, err));
	for (size_t i = 0; i < status->n_members; i++)
		if (strcmp(status->members[i]->name, status->node) == 0)
			*out = status->members[i]->api_address;
	return *out != NULL ? CODE_OK
			    : err_set(err, CODE_FAILED_PRECONDITION, "the server at %s is not a cluster member",
				      drill->targets[at].label);
}

static enum code join_agents(struct drill *drill, struct err *err)
{
	const char *address;

	for (size_t i = 0; i < drill->n; i++) {
		TRY(api_address(drill, i, &address, err));
		TRY(probe_agent_join(drill->clients[i], address, drill->td, &drill->targets[i].agent, err));
	}
	return CODE_OK;
}

/* --- a round --- */

static bool steps_down(const struct drill *drill)
{
	return strcmp(drill->options->kind, "step-down") == 0;
}

static enum code transfer(struct drill *drill, const char *name, struct drill_round *round, struct err *err)
{
	Pb__ClusterTransferRequest request = PB__CLUSTER_TRANSFER_REQUEST__INIT;
	const Pb__ClusterTransferred *done;
	void *answer = NULL;

	request.name = name;
	request.step_down = name[0] == '\0' && steps_down(drill);
	TRY(drill_call_any(drill, SERVICE "Transfer", &request, &pb__cluster_transferred__descriptor, &answer, err));
	done = answer;
	snprintf(round->to, sizeof round->to, "%s", done->leader);
	round->term = done->term;
	return CODE_OK;
}

/* Who leads, as one of the nodes says that hears somebody; not `but`. */
static enum code wait_leader(struct drill *drill, const char *but, struct drill_round *round, struct err *err)
{
	int64_t end_ms = clock_mono_ms() + ROUND_MS;

	while (clock_mono_ms() < end_ms) {
		for (size_t i = 0; i < drill->n; i++) {
			Pb__ClusterStatus *status;

			if (drill_status_of(drill, i, &status, err) != CODE_OK || status->leader[0] == '\0' ||
			    strcmp(status->leader, but) == 0)
				continue;
			snprintf(round->to, sizeof round->to, "%s", status->leader);
			round->term = status->term;
			return CODE_OK;
		}
		drill_sleep_ms(POLL_MS);
	}
	return err_set(err, CODE_UNAVAILABLE, "no new leader was elected within %d s", ROUND_MS / 1000);
}

enum code drill_own_status(struct drill *drill, Pb__ClusterStatus **out, struct err *err)
{
	const struct client_options options = { .unix_path = drill->socket };
	Pb__ClusterStatusRequest request = PB__CLUSTER_STATUS_REQUEST__INIT;
	OWN_STRUCT(client) client = NULL;
	void *answer = NULL;

	TRY(client_open(&options, &client, err));
	client_timeout(client, CALL_MS);
	TRY(client_call(client, SERVICE "Status", &request, &pb__cluster_status__descriptor, drill->arena, &answer,
			err));
	*out = answer;
	return CODE_OK;
}

/* The process that listens on the socket. */
static enum code own_pid(const char *path, pid_t *out, struct err *err)
{
	struct sockaddr_un at = { .sun_family = AF_UNIX };
	struct ucred who = { 0 };
	socklen_t len = sizeof who;
	int fd, rv;

	if (strlen(path) >= sizeof at.sun_path)
		return err_set(err, CODE_INVALID_ARGUMENT, "socket path '%s' is too long", path);
	memcpy(at.sun_path, path, strlen(path) + 1);
	fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
	if (fd < 0)
		return err_errno(err, CODE_INTERNAL, errno, "socket", path);
	rv = connect(fd, (const struct sockaddr *)&at, sizeof at);
	if (rv == 0)
		rv = getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &who, &len);
	if (rv != 0)
		err_errno(err, CODE_UNAVAILABLE, errno, "connect", path);
	close(fd);
	if (rv != 0)
		return CODE_UNAVAILABLE;
	/* The kernel reports 0 for a process outside our PID namespace, and kill(0) would signal our process group.
	 * PID 1 cannot be killed from inside its namespace. */
	if (who.pid <= 1)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "the server at %s %s, so the drill cannot signal it; "
			       "run the drill on the container's host, or use -kind step-down",
			       path, who.pid == 1 ? "is PID 1" : "runs in another PID namespace");
	*out = who.pid;
	return CODE_OK;
}

/* Finds the process that `stop` and `kill` signal, and checks that the drill may signal it. The PID is read first, so
 * a server that takes over the socket in between is never signalled unchecked. */
enum code drill_find_local_server(struct drill *drill, pid_t *pid, Pb__ClusterStatus **status, struct err *err)
{
	const char *kind = drill->options->kind;
	enum code rc = own_pid(drill->socket, pid, err);

	if (rc == CODE_FAILED_PRECONDITION)
		return rc;
	if (rc != CODE_OK || (rc = drill_own_status(drill, status, err)) != CODE_OK)
		return err_wrap(err, rc, "-kind %s needs a member on this machine; pass its socket in -socketPath",
				kind);
	if (!is_member(drill, *status))
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "the local server at %s is not a member of the cluster at %s; "
			       "run -kind %s on a member's machine, and pass the member's socket in -socketPath",
			       describe(drill, drill->socket, *status),
			       describe(drill, drill->targets[0].label, drill->cluster), kind);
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

static enum code check_local_server(struct drill *drill, struct err *err)
{
	Pb__ClusterStatus *status;
	pid_t pid;

	if (!sends_signal(drill->options) && !replaces(drill->options))
		return CODE_OK;
	TRY(drill_find_local_server(drill, &pid, &status, err));
	if (!replaces(drill->options))
		return CODE_OK;
	TRY(drill_check_spare(status, err));
	return drill_drop_target(drill, status->node, err);
}

void drill_begin_round(struct drill *drill, struct drill_round *round)
{
	drill_load_round(drill->load);
	round->taken_ms = drill_load_age_ms(drill->load);
}

static enum code end_own(struct drill *drill, struct drill_round *round, struct err *err)
{
	bool kills = strcmp(drill->options->kind, "kill") == 0;
	Pb__ClusterStatus *status;

	TRY(drill_find_local_server(drill, &drill->ended, &status, err));
	snprintf(round->from, sizeof round->from, "%s", status->node);
	if (strcmp(status->leader, status->node) != 0) {
		struct drill_round ignored;

		TRY(transfer(drill, status->node, &ignored, err));
		round->from_ms = drill_load_age_ms(drill->load);
		drill_sleep_ms(SETTLE_MS);
		/* The process may have exited meanwhile. */
		TRY(drill_find_local_server(drill, &drill->ended, &status, err));
	}
	terminal_say("Sending %s to process %d (member %s at %s)", kills ? "SIGKILL" : "SIGTERM", (int)drill->ended,
		     status->node, drill->socket);
	drill_begin_round(drill, round);
	if (kill(drill->ended, kills ? SIGKILL : SIGTERM) != 0)
		return err_set(err, CODE_FAILED_PRECONDITION, "cannot signal process %d: %s", (int)drill->ended,
			       strerror(errno));
	return wait_leader(drill, round->from, round, err);
}

static enum code move_leadership(struct drill *drill, struct drill_round *round, struct err *err)
{
	struct drill_round before = { 0 };

	TRY(wait_leader(drill, "", &before, err));
	snprintf(round->from, sizeof round->from, "%s", before.to);
	drill_begin_round(drill, round);
	return transfer(drill, "", round, err);
}

/* Writes go through again, none that waited is left. */
static enum code measure(struct drill *drill, struct drill_round *round, struct err *err)
{
	int64_t end_ms = clock_mono_ms() + ROUND_MS;
	uint64_t writes, before;

	drill_load_slowest_ms(drill->load, &before);
	for (;;) {
		drill_sleep_ms(SETTLE_MS);
		round->stalled_ms = drill_load_slowest_ms(drill->load, &writes);
		if (writes >= before + drill->n)
			return CODE_OK;
		if (clock_mono_ms() > end_ms)
			return err_set(err, CODE_UNAVAILABLE, "writes did not resume within %d s", ROUND_MS / 1000);
	}
}

/* The node that was ended is a member again that has everything. */
static enum code wait_restart(struct drill *drill, const char *name, struct err *err)
{
	int64_t end_ms = clock_mono_ms() + RESTART_MS;

	while (clock_mono_ms() < end_ms) {
		Pb__ClusterStatus *status;
		pid_t pid;

		drill_sleep_ms(POLL_MS * 5);
		if (own_pid(drill->socket, &pid, err) != CODE_OK || pid == drill->ended ||
		    drill_own_status(drill, &status, err) != CODE_OK || status->leader[0] == '\0')
			continue;
		for (size_t i = 0; i < status->n_members; i++)
			if (strcmp(status->members[i]->name, name) == 0 && strcmp(status->members[i]->state, "up") == 0)
				return CODE_OK;
	}
	return err_set(err, CODE_UNAVAILABLE,
		       "%s did not return to the cluster within %d s; check that its supervisor restarts it", name,
		       RESTART_MS / 1000);
}

static enum code do_round(struct drill *drill, struct err *err)
{
	struct drill_round *round = &drill->report.rounds[drill->report.n];
	bool ends = sends_signal(drill->options);

	if (interrupted())
		return err_set(err, CODE_CANCELLED, "interrupted");
	terminal_progress("Round %zu of %" PRId64, (size_t)drill->report.n + 1, drill->options->rounds);
	round->from_ms = drill->report.n > 0 ? round[-1].to_ms : 0;
	if (replaces(drill->options))
		TRY(drill_freeze_own(drill, round, err));
	else
		TRY(ends ? end_own(drill, round, err) : move_leadership(drill, round, err));
	round->to_ms = drill_load_age_ms(drill->load);
	TRY(measure(drill, round, err));
	drill->report.n++;
	if (replaces(drill->options))
		return drill_give_vote_back(drill, round, err);
	return ends ? wait_restart(drill, round->from, err) : CODE_OK;
}

/* --- after --- */

struct found {
	uint8_t *there[DRILL_TARGETS_MAX]; /* by writer: one a write, up to `n` */
	uint64_t n;
	const char **ids; /* of the first node: to be deleted */
	size_t n_ids, cap_ids;
};

static void note_entry(struct drill *drill, struct found *found, const Pb__Entry *entry, bool with_ids)
{
	unsigned writer;
	uint64_t n;

	if (with_ids) {
		if (found->n_ids == found->cap_ids)
			found->ids =
				xrealloc(found->ids, (found->cap_ids = 2 * found->cap_ids + 256) * sizeof *found->ids);
		found->ids[found->n_ids++] = arena_strdup(drill->arena, entry->id);
	}
	if (sscanf(entry->spiffe_id->path, "/drill/%*8[0-9a-f]/%u/%" SCNu64, &writer, &n) == 2 && writer < drill->n &&
	    n < found->n)
		found->there[writer][n] = 1;
}

static enum code list_probe(struct drill *drill, size_t at, struct found *found, bool with_ids, struct err *err)
{
	Pb__SPIFFEID parent = PB__SPIFFEID__INIT;
	Pb__ListEntriesRequest__Filter filter = PB__LIST_ENTRIES_REQUEST__FILTER__INIT;
	Pb__ListEntriesRequest request = PB__LIST_ENTRIES_REQUEST__INIT;

	parent.trust_domain = drill->td;
	parent.path = arena_printf(drill->arena, "/drill/%s", drill->run);
	filter.by_parent_id = &parent;
	request.filter = &filter;
	request.page_size = PAGE;
	request.page_token = "";
	do {
		OWN_STRUCT(arena) arena = arena_new();
		const Pb__ListEntriesResponse *page;
		void *answer = NULL;

		TRY(call_at(drill, at, ENTRY "ListEntries", &request, &pb__list_entries_response__descriptor, arena,
			    &answer, err));
		page = answer;
		for (size_t i = 0; i < page->n_entries; i++)
			note_entry(drill, found, page->entries[i], with_ids);
		request.page_token = arena_strdup(drill->arena, page->next_page_token);
	} while (request.page_token[0] != '\0');
	return CODE_OK;
}

/* Has this node applied what every other one has? */
static enum code catch_up(struct drill *drill, size_t at, uint64_t revision, struct err *err)
{
	Pb__ClusterWaitRequest request = PB__CLUSTER_WAIT_REQUEST__INIT;
	void *answer = NULL;

	request.revision = revision;
	return call_at(drill, at, SERVICE "Wait", &request, &pb__cluster_waited__descriptor, drill->arena, &answer,
		       err);
}

static void compare(struct drill *drill, struct found *found)
{
	const char **unchecked = arena_alloc(drill->arena, drill->n * sizeof *unchecked);
	size_t n_unchecked = 0;
	uint64_t revision = 0;
	struct err err = { 0 };

	for (size_t i = 0; i < drill->n; i++) {
		Pb__ClusterStatus *status;

		if (drill_status_of(drill, i, &status, &err) == CODE_OK && status->revision > revision)
			revision = status->revision;
	}
	for (size_t i = 0; i < drill->n; i++) {
		for (size_t w = 0; w < drill->n; w++) {
			assert(found->there[w] != NULL);
			memset(found->there[w], 0, found->n);
		}
		if (catch_up(drill, i, revision, &err) != CODE_OK ||
		    list_probe(drill, i, found, found->n_ids == 0, &err) != CODE_OK) {
			unchecked[n_unchecked++] =
				arena_printf(drill->arena, "%s (%s)", drill->targets[i].label, err.text);
			continue;
		}
		for (size_t w = 0; w < drill->n; w++) {
			const uint8_t *there = found->there[w];

			assert(there != NULL);
			for (uint64_t n = 0; n < found->n; n++)
				drill->report.missing += drill_load_acknowledged(drill->load, (unsigned)w, n) && !there[n];
		}
	}
	drill->report.unchecked = strings_join(drill->arena, unchecked, n_unchecked, ", ");
}

/* What the probe made goes again; what cannot be deleted is said, and harms nobody. */
static void clean_up(struct drill *drill, const struct found *found)
{
	struct err err = { 0 };

	for (size_t at = 0; at < found->n_ids; at += DELETE_AT_ONCE) {
		Pb__BatchDeleteEntryRequest request = PB__BATCH_DELETE_ENTRY_REQUEST__INIT;
		void *answer = NULL;

		request.ids = found->ids + at;
		request.n_ids = found->n_ids - at < DELETE_AT_ONCE ? found->n_ids - at : DELETE_AT_ONCE;
		if (drill_call_any(drill, ENTRY "BatchDeleteEntry", &request,
				   &pb__batch_delete_entry_response__descriptor, &answer, &err) != CODE_OK) {
			fprintf(stderr, "Warning: could not delete all test entries under /drill/%s: %s\n", drill->run,
				err.text);
			return;
		}
	}
}

/* The load has ended. */
static void dismiss_agents(struct drill *drill)
{
	struct err err = { 0 };
	void *answer;

	for (size_t i = 0; i < drill->n; i++) {
		struct probe_agent *agent = drill->targets[i].agent;
		Pb__SPIFFEID id = PB__SPIFFEID__INIT;
		Pb__DeleteAgentRequest request = PB__DELETE_AGENT_REQUEST__INIT;

		if (agent == NULL)
			continue;
		id.trust_domain = drill->td;
		id.path = probe_agent_path(agent);
		request.id = &id;
		if (drill_call_any(drill, "/spire.api.server.agent.v1.Agent/DeleteAgent", &request,
				   &pb__empty__descriptor, &answer, &err) != CODE_OK)
			fprintf(stderr, "Warning: could not delete the test agent spiffe://%s%s: %s\n", drill->td,
				id.path, err.text);
		probe_agent_free(agent);
	}
}

static void judge(struct drill *drill)
{
	struct found found = { 0 };

	drill_load_result(drill->load, &drill->report.load);
	found.n = drill->report.load.writes + drill->report.load.given_up + 1;
	for (size_t w = 0; w < drill->n; w++)
		found.there[w] = xcalloc(found.n, 1);
	compare(drill, &found);
	clean_up(drill, &found);
	for (size_t w = 0; w < drill->n; w++)
		free(found.there[w]);
	free(found.ids);
	drill_sum_up(&drill->report);
}

/* Before a drill of minutes, not after it. */
static enum code check_report(const char *path, struct err *err)
{
	FILE *file = path[0] == '\0' ? NULL : fopen(path, "ae");

	if (path[0] != '\0' && file == NULL)
		return err_errno(err, CODE_INVALID_ARGUMENT, errno, "open", path);
	if (file != NULL)
		fclose(file);
	return CODE_OK;
}

static enum code write_report(const struct drill *drill, struct err *err)
{
	FILE *file = fopen(drill->options->report, "we");

	if (file == NULL)
		return err_errno(err, CODE_INVALID_ARGUMENT, errno, "open", drill->options->report);
	drill_print_html(file, &drill->report);
	if (fclose(file) != 0)
		return err_errno(err, CODE_INTERNAL, errno, "write", drill->options->report);
	return CODE_OK;
}

static enum code drill_all(struct drill *drill, struct err *err)
{
	struct drill_load_options load = { drill->targets, drill->n, drill->td, drill->run, drill->options->rate };
	struct err why = { 0 };

	TRY(drill_load_start(&load, &drill->load, err));
	terminal_busy("Warming up");
	drill_sleep_ms(WARM_UP_MS);
	while ((int64_t)drill->report.n < drill->options->rounds)
		if (do_round(drill, &why) != CODE_OK) {
			drill->report.ended = arena_strdup(drill->arena, why.text);
			break;
		}
	drill_load_stop(drill->load);
	terminal_idle();
	drill->report.length_ms = drill_load_age_ms(drill->load);
	for (size_t i = 0; i < drill->n; i++)
		drill->report.nodes[i].waits = drill_load_waits(drill->load, (unsigned)i);
	judge(drill);
	return drill->options->report[0] != '\0' ? write_report(drill, err) : CODE_OK;
}

static enum code run_failover(struct cli *cli, const void *options, struct err *err)
{
	const struct failover_options *o = options;
	struct drill drill = { .arena = cli->arena, .options = o };
	char id[37];
	enum code rc;

	TRY(check_options(o, err));
	drill.report = (struct drill_report){ .kind = o->kind, .wanted = o->rounds, .unchecked = "", .ended = "" };
	drill.report.rounds = arena_zalloc(cli->arena, (size_t)o->rounds * sizeof *drill.report.rounds);
	rand_uuid4(id);
	snprintf(drill.run, sizeof drill.run, "%.8s", id);
	rc = find_targets(&drill, cli, err);
	if (rc == CODE_OK)
		rc = check_cluster(&drill, err);
	if (rc == CODE_OK)
		rc = check_local_server(&drill, err);
	if (rc == CODE_OK)
		rc = check_report(o->report, err);
	interrupt_defer();
	if (rc == CODE_OK)
		rc = join_agents(&drill, err);
	if (rc == CODE_OK)
		rc = drill_all(&drill, err);
	if (rc == CODE_OK && cli_json(cli))
		drill_print_json(stdout, &drill.report);
	else if (rc == CODE_OK)
		drill_print_pretty(stdout, &drill.report);
	drill_load_free(drill.load);
	dismiss_agents(&drill);
	for (size_t i = 0; i < drill.n; i++)
		client_close(drill.clients[i]);
	if (rc == CODE_OK && !drill_passed(&drill.report))
		return err_set(err, CODE_INTERNAL, "the drill failed");
	return rc;
}

static const struct flag failover_flags[] = {
	CLI_FLAGS(struct failover_options),
	FLAG_INT(struct failover_options, rounds, "rounds", 5, "Number of failovers to perform"),
	FLAG_STRING(struct failover_options, kind, "kind", "transfer",
		    "Kind of failover: transfer (leadership transfer), step-down (forces an election), stop (SIGTERM), "
		    "kill (SIGKILL) or replace (SIGSTOP until a spare takes over). The last three signal the local "
		    "server, even with -server. The local server is the one at the first -socketPath, "
		    CLI_OWN_SOCKET_VARIABLE " or the default socket. It must be a voter in the cluster under test"),
	FLAG_INT(struct failover_options, rate, "rate", 50, "Writes per second, in total across all nodes"),
	FLAG_STRING(struct failover_options, report, "report", "", "Write an HTML report to this file"),
	FLAG_BOOL(struct failover_options, yes, "yes", "Confirm -kind stop, kill or replace"),
	FLAG_END,
};
const struct cli_command cmd_drill_failover = { { "drill failover", failover_flags },
						sizeof(struct failover_options),
						run_failover };
