/* SPDX-License-Identifier: Apache-2.0 */
/* `drill failover -kind replace`: freezes the local voter until the autopilot has given its vote to a spare, and then
 * gives the vote back. */
#include "cmd/drill/drill_inside.h"

#include "base/clock.h"
#include "cli/interrupt.h"
#include "cli/terminal.h"
#include "cmd/drill/drill_freeze.h"

#include <inttypes.h>
#include <string.h>

enum code drill_check_spare(const Pb__ClusterStatus *status, struct err *err)
{
	if (status->replace_after_s == 0)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "the autopilot is off, paused or inactive, so it would not replace the voter; "
			       "see `" NAME " cluster status` and cluster { autopilot { replace_after } }");
	for (size_t i = 0; i < status->n_members; i++)
		if (member_role_of(status->members[i]) == CLUSTER_SPARE &&
		    member_state_of(status->members[i]) == STATE_UP)
			return CODE_OK;
	return err_set(err, CODE_FAILED_PRECONDITION,
		       "-kind replace needs a running spare; "
		       "add one with a token from `" NAME " cluster token -spare`");
}

/* Calls to a frozen server would only measure the freeze, so the load uses the other members. */
enum code drill_drop_target(struct drill *drill, const char *name, struct err *err)
{
	size_t n = 0;

	for (size_t i = 0; i < drill->n; i++) {
		struct client *client = TAKE(drill->clients[i]);

		if (strcmp(drill->targets[i].name, name) == 0) {
			client_close(client);
			continue;
		}
		drill->clients[n] = client;
		drill->targets[n++] = drill->targets[i];
	}
	drill->n = n;
	if (n == 0)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "-kind replace freezes %s, so run the drill with a login, "
			       "or list the other members in -server or -socketPath",
			       name);
	return CODE_OK;
}

/* The member that votes `now` and did not vote `before`; NULL if there is none. */
static const char *new_voter(const Pb__ClusterStatus *before, const Pb__ClusterStatus *now)
{
	for (size_t i = 0; i < now->n_members; i++) {
		const Pb__ClusterMember *earlier = drill_find_member(before, now->members[i]->name);

		if (now->members[i]->voter && (earlier == NULL || !earlier->voter))
			return now->members[i]->name;
	}
	return NULL;
}

static enum code wait_repair(struct drill *drill, const Pb__ClusterStatus *before, struct drill_round *round,
			     struct err *err)
{
	int64_t began_ms = clock_mono_ms(), limit_s = before->replace_after_s + RESTART_MS / 1000;

	while (clock_mono_ms() < began_ms + limit_s * 1000) {
		const Pb__ClusterStatus *now;

		drill_sleep_ms(POLL_MS * 5);
		now = drill_survey(drill);
		/* Once the spare votes, only a finished round gives the vote back. */
		if (interrupted() && (now == NULL || new_voter(before, now) == NULL))
			return err_set(err, CODE_CANCELLED, "interrupted");
		if (now == NULL || strcmp(now->leader, before->node) == 0)
			continue;
		if (round->to == NULL)
			round->elected_ms =
				strcmp(now->leader, round->from) == 0 ? round->begin_ms : drill_now_ms(drill);
		round->to = now->leader;
		if (now->survives < before->survives || new_voter(before, now) == NULL)
			continue;
		round->repaired_ms = clock_mono_ms() - began_ms;
		round->term = now->term;
		round->successor = new_voter(before, now);
		return CODE_OK;
	}
	return err_set(err, CODE_UNAVAILABLE, "%s was not replaced within %" PRId64 " s", before->node, limit_s);
}

enum code drill_freeze_local(struct drill *drill, struct drill_round *round, struct err *err)
{
	struct drill_freeze freeze;
	Pb__ClusterStatus *before;
	enum code rc;
	pid_t pid;

	TRY(drill_find_local_server(drill, &pid, &before, err));
	TRY(drill_check_spare(before, err));
	TRY(drill_await_permission(drill, err));
	drill_see_leader(drill, before->leader);
	round->replaced = before->node;
	terminal_say("Freezing process %d (member %s at %s) for about %" PRId64 " s", (int)pid, before->node,
		     drill->socket, before->replace_after_s);
	drill_begin_round(drill, round);
	TRY(drill_freeze(pid, &freeze, err));
	if (strcmp(before->leader, before->node) == 0) {
		drill_period_end(&drill->report, NULL, DRILL_LEADER, round->begin_ms);
		drill->term = before->term + 1; /* the others still name the frozen leader for a moment */
	}
	drill_period_begin(&drill->report, before->node, DRILL_FROZEN, round->begin_ms);
	rc = wait_repair(drill, before, round, err);
	drill_thaw(&freeze);
	drill_period_end(&drill->report, NULL, DRILL_FROZEN, drill_now_ms(drill));
	return rc;
}

/* Restores the roles, and waits until the local server is as it was before the round. */
enum code drill_give_vote_back(struct drill *drill, const struct drill_round *round, struct err *err)
{
	Pb__ClusterReplaceRequest request = PB__CLUSTER_REPLACE_REQUEST__INIT;
	int64_t end_ms = clock_mono_ms() + RESTART_MS;
	bool swapped = false;

	request.name = round->successor;
	request.successor = round->replaced;
	while (clock_mono_ms() < end_ms) {
		const Pb__ClusterMember *self;
		Pb__ClusterStatus *status;

		swapped = swapped || drill_call_any(drill, RPC(Replace, &request, NULL), err) == CODE_OK;
		if (swapped && drill_local_status(drill, &status, err) == CODE_OK &&
		    (self = drill_find_member(status, round->replaced)) != NULL && self->voter &&
		    status->survives >= drill->cluster->survives && drill_check_spare(status, err) == CODE_OK)
			return CODE_OK;
		drill_sleep_ms(POLL_MS * 5);
	}
	return err_set(err, CODE_UNAVAILABLE,
		       "%s did not become a voter again within %d s; once `" NAME " status` is healthy, run `" NAME
		       " cluster replace %s %s`",
		       round->replaced, RESTART_MS / 1000, round->successor, round->replaced);
}
