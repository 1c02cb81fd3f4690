/* SPDX-License-Identifier: Apache-2.0 */
/* Gets fresh reports for a status request: asks all connected members at once. A member that does not respond in time
 * is shown with its last report. */
#include "raft/replica.h"

#include "base/cond.h"
#include "raft/capacity.h"
#include "raft/member_reports.h"
#include "raft/member_table.h"
#include "raft/membership/membership.h"
#include "raft/peers.h"
#include "raft/raft_call.h"

enum { ABOUT_MS = 500 };

struct survey {
	int64_t deadline_ms;
	uint64_t answered[CONF_MAX]; /* member IDs */
	unsigned n_answered;
};

static void answered(struct replica *r, const struct peer_call *call, const struct link_answer *answer)
{
	struct survey *survey = call->ctx;

	if (answer->outcome == LINK_ANSWERED && answer->code == CODE_OK)
		survey->answered[survey->n_answered++] = call->member;
	member_reports_receive(r, call, answer);
	raft_call_release(survey);
}

static void ask_all(struct replica *r, void *args)
{
	struct survey *survey = args;

	for (size_t i = 0, asked = 0; i < r->members->n && asked < CONF_MAX; i++) {
		const Pb__Member *member = r->members->rows[i];

		if (member->removed || member->id == r->id || !peers_is_up(r, member->id, NULL))
			continue;
		asked++;
		raft_call_hold(survey);
		peer_rpc_start(r, member->id, METHOD_ABOUT, member_reports_padding(r, member->id, false),
			       survey->deadline_ms,
			       (struct peer_call){ .done = answered, .ctx = survey, .sent_ms = clock_mono_ms() });
	}
}

enum code replica_survey(struct replica *r, int64_t deadline_ms, struct arena *arena, struct replica_cluster *out,
			 struct err *err)
{
	struct survey survey = { .deadline_ms = clock_sooner(deadline_ms, ABOUT_MS) };
	enum code rc;

	TRY(replica_check_cluster(r, err));
	rc = raft_call(r, ask_all, &survey, sizeof survey, survey.deadline_ms + ABOUT_MS);
	if (rc == CODE_CANCELLED)
		return err_set(err, rc, "the call was canceled");
	TRY(replica_cluster(r, arena, out, err));
	for (size_t i = 0; rc == CODE_OK && i < out->n; i++) {
		struct replica_member *member = &out->members[i];

		member->answered = member->self;
		for (unsigned k = 0; k < survey.n_answered; k++)
			member->answered |= survey.answered[k] == member->id;
		if (member->health_index >= 0)
			out->membership->members[member->health_index].unconfirmed = !member->answered;
		if (member->self)
			member->disk_free_mb = capacity_free_mb(r);
	}
	return CODE_OK;
}
