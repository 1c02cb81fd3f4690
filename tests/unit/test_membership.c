/* SPDX-License-Identifier: Apache-2.0 */
/* What membership_decide answers to an operator, and in which words. test_membership_explore.c checks its safety. */
#include "lib/membership.h"
#include "lib/test.h"

/* One letter for each member: well (.), down for long (D), down for a moment (d), with a hung disk (H), not confirmed
 * (?), stopping (X), unhealthy but replicating (U), or cut off from the other members with a C. */
static struct membership_state *sick_cluster(const char *roles, const char *health)
{
	struct membership_state *state = cluster_of(roles, NULL);

	for (unsigned i = 0; i < state->n; i++) {
		struct member_state *member = &state->members[i];

		if (strchr("DdH", health[i]) != NULL)
			take_down(state, i + 1, health[i] == 'd' ? 1 : LONG_MS);
		if (health[i] == 'H') {
			member->condition = CONDITION_STALLED;
			member->problem = "its disk hangs";
		}
		if (health[i] == 'U')
			member->condition = CONDITION_UNHEALTHY;
		member->unconfirmed = health[i] == '?';
		member->stopping = health[i] == 'X';
		for (unsigned other = 0; other < state->n; other++)
			member->cut_from |= (unsigned)(other != i && health[i] == 'C' && health[other] == 'C') << other;
	}
	return state;
}

TEST(each_request_gets_its_step_and_a_refusal_names_its_cause)
{
	static const struct {
		const char *roles, *health;
		struct membership_request request;
		enum step_kind step;
		const char *text; /* a part of the error, or for an action the name of its member */
	} cases[] = {
		{ "VVV", "...", { REQUEST_REMOVE, 3 }, STEP_TAKE_VOTE, "n3" },
		{ "VVV", "...", { REQUEST_REMOVE, 1 }, STEP_TRANSFER, "n2" },
		{ "VVV", ".H.", { REQUEST_REMOVE, 2 }, STEP_TAKE_VOTE, "n2" },
		{ "VVV", ".H.", { REQUEST_REMOVE, 3 }, STEP_REFUSE, "would have no quorum: its disk hangs" },
		{ "VVV", ".H.", { REQUEST_REMOVE, 1 }, STEP_REFUSE, "would have no quorum: its disk hangs" },
		{ "VVV", ".d.", { REQUEST_REMOVE, 3 }, STEP_WAIT, "would have no quorum: it is down" },
		{ "VVV", ".X.", { REQUEST_REMOVE, 3 }, STEP_WAIT, "would have no quorum: n2 is stopping" },
		{ "VVV", ".?.", { REQUEST_REMOVE, 3 }, STEP_PROBE, "n2 has not confirmed" },
		{ "VVV", ".CC", { REQUEST_REMOVE, 1 }, STEP_WAIT, "no working link between n2 and n3" },
		{ "VVV", ".CC", { REQUEST_REMOVE, 2 }, STEP_TAKE_VOTE, "n2" },
		{ "VVVV", ".HH.", { REQUEST_REMOVE, 2 }, STEP_TAKE_VOTE, "n2" }, /* this restores the quorum */
		{ "VVVVV", ".DH..", { REQUEST_REMOVE, 5 }, STEP_REFUSE, "it is down; its disk hangs" },
		{ "VV", "..", { REQUEST_REMOVE, 2 }, STEP_REFUSE, "two voters cannot shrink to one" },
		{ "VVL", "...", { REQUEST_REMOVE, 2 }, STEP_WAIT, "two voters cannot shrink to one" },
		{ "V", ".", { REQUEST_REMOVE, 1 }, STEP_REFUSE, "it is the only voter" },
		{ "VVVS", "...D", { REQUEST_REMOVE, 4 }, STEP_MARK_REMOVED, "n4" },
		{ "VVVS", ".HH.", { REQUEST_REMOVE, 4 }, STEP_WAIT, "the cluster has no quorum: its disk hangs" },
		{ "VVV", "...", { REQUEST_DEMOTE, 3 }, STEP_TAKE_VOTE, "n3" },
		{ "VVV", "...", { REQUEST_DEMOTE, 1 }, STEP_REFUSE, "'n1' is the leader: transfer leadership first" },
		{ "VVV", ".D.", { REQUEST_DEMOTE, 3 }, STEP_REFUSE, "cannot demote 'n3': the other voters would" },
		{ "VVG", "...", { REQUEST_DEMOTE, 3 }, STEP_DONE, "" },
		{ "VVG", "...", { REQUEST_PROMOTE, 3 }, STEP_MARK_VOTER, "n3" },
		{ "VVG",
		  "..D",
		  { REQUEST_PROMOTE, 3 },
		  STEP_REFUSE,
		  "promote 'n3': it is unreachable; start it first" },
		{ "VVG", "..H", { REQUEST_PROMOTE, 3 }, STEP_REFUSE, "cannot promote 'n3': its disk hangs" },
		{ "VVG", "...", { REQUEST_PROMOTE, 3, .started = true }, STEP_ABORT, "was undone" },
		{ "VVVL", ".H..", { REQUEST_PROMOTE, 4 }, STEP_GIVE_VOTE, "n4" },
		{ "VVVL", ".D..", { REQUEST_PROMOTE, 4 }, STEP_PENDING, "or run `cluster replace n2 n4`" },
		{ "VVVL", ".H..", { REQUEST_ALIGN, 4 }, STEP_PENDING, "reserved as the replacement" },
		{ "VVVS", ".D..", { REQUEST_REPLACE, 2 }, STEP_PLAN, "n4" },
		{ "VVVS", ".D..", { REQUEST_REPLACE, 3 }, STEP_REFUSE, "would have no quorum" },
		{ "VVVS", "...D", { REQUEST_REPLACE, 3, 4 }, STEP_REFUSE, "n4 is unreachable" },
		{ "VVVG", "....", { REQUEST_REPLACE, 3 }, STEP_REFUSE, "no spare is ready" },
		{ "VVVG", "....", { REQUEST_REPLACE, 3, 4 }, STEP_REFUSE, "'n4' is a signer" },
		{ "VVVS", "....", { REQUEST_REPLACE, 3, 2 }, STEP_REFUSE, "'n2' is already a voter" },
		{ "VVVS", "....", { REQUEST_REPLACE, 3, 9 }, STEP_REFUSE, "has been removed" },
		{ "VVS", "...", { REQUEST_REPLACE, 2 }, STEP_REFUSE, "a swap needs three voters" },
		{ "VVV", ".D.", { REQUEST_TRANSFER, 2 }, STEP_REFUSE, "leadership to 'n2': it is unreachable" },
		{ "VVV", ".H.", { REQUEST_TRANSFER, 2 }, STEP_REFUSE, "leadership to 'n2': its disk hangs" },
		{ "VVV", ".?.", { REQUEST_TRANSFER, 2 }, STEP_PROBE, "n2 has not confirmed" },
		{ "VVVS", "....", { REQUEST_TRANSFER, 4 }, STEP_REFUSE, "'n4' is not a voter" },
		{ "VVV", ".U.", { REQUEST_TRANSFER }, STEP_TRANSFER, "n3" },
		{ "VVV", ".U?", { REQUEST_TRANSFER }, STEP_PROBE, "n3 has not confirmed" },
		{ "VVV",
		  ".dX",
		  { REQUEST_TRANSFER },
		  STEP_WAIT,
		  "no other voter can lead: it is down; n3 is stopping" },
		{ "VVV", "XdX", { REQUEST_TRANSFER }, STEP_REFUSE, "no other voter can lead" },
		{ "VV", "X.", { REQUEST_TRANSFER }, STEP_TRANSFER, "n2" },
		{ "VVV", ".HH", { REQUEST_STEP_DOWN }, STEP_REFUSE, "no quorum" },
		{ "VVV", "X..", { REQUEST_STOP, 1 }, STEP_DONE, "" },
		{ "VVV", ".H.", { REQUEST_STOP, 2 }, STEP_DONE, "" },
		{ "VVV", ".H.", { REQUEST_STOP, 1 }, STEP_REFUSE, "cannot stop 'n1': the other voters would have no" },
		{ "VVV", ".XX", { REQUEST_STOP, 2 }, STEP_REFUSE, "n3 is stopping" },
		{ "VVVS", ".DD.", { REQUEST_STOP, 4 }, STEP_DONE, "" },
		{ "VV", "..", { REQUEST_STOP, 2 }, STEP_REFUSE, "fewer than three voters" },
		{ "VV", "..", { REQUEST_STOP, 2, .accepts_outage = true }, STEP_DONE, "" },
		{ "VVL", "...", { REQUEST_STOP, 2, .accepts_outage = true }, STEP_REFUSE, "change is in progress" },
	};

	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
		const struct membership_state *cluster = sick_cluster(cases[i].roles, cases[i].health);
		struct membership_step step = membership_decide(cluster, cases[i].request);
		struct err err = { 0 };

		if (step_is_action(step))
			err_set(&err, CODE_OK, "%s", step.member->name);
		else
			membership_error(cluster, cases[i].request, step, &err);
		if (step.kind != cases[i].step || strstr(err.text, cases[i].text) == NULL)
			fail_msg("case %zu (%s %s): step %d: %s", i, cases[i].roles, cases[i].health, step.kind,
				 err.text);
	}
}

TEST(the_leader_may_stop_only_after_the_others_have_reached_each_other)
{
	struct membership_state *cluster = cluster_of("VVV", NULL);

	cluster->members[1].unconfirmed_links = 1 << 2;
	cluster->members[2].unconfirmed_links = 1 << 1;
	CHECK_NUM(membership_decide(cluster, (struct membership_request){ REQUEST_STOP, 1 }).kind, STEP_PROBE);
	CHECK_NUM(membership_decide(cluster, (struct membership_request){ REQUEST_REMOVE, 1 }).kind, STEP_PROBE);
	CHECK_NUM(membership_decide(cluster, (struct membership_request){ REQUEST_STOP, 2 }).kind, STEP_DONE);
}

TEST(nothing_is_decided_without_a_leader_or_during_a_change)
{
	struct membership_state *cluster = cluster_of("VVV", NULL);

	cluster->changing = true;
	CHECK_NUM(membership_decide(cluster, (struct membership_request){ REQUEST_REMOVE, 3 }).kind, STEP_WAIT);
	CHECK_NUM(membership_decide(cluster, (struct membership_request){ REQUEST_STOP, 3 }).kind, STEP_REFUSE);
	cluster->changing = false;
	cluster->leader = NULL;
	CHECK_NUM(membership_decide(cluster, (struct membership_request){ REQUEST_REMOVE, 3 }).kind, STEP_WAIT);
}

TEST(an_action_that_has_failed_does_not_hold_up_the_other_members)
{
	struct membership_state *cluster = cluster_of("VVVLL", NULL);
	const struct membership_request promotion = { REQUEST_PROMOTE, 4 };
	struct err err = { 0 };

	cluster->members[3].error = "it does not catch up";
	CHECK_NUM(membership_decide(cluster, (struct membership_request){ REQUEST_MAINTAIN }).member->id, 5);
	cluster->members[3].unconfirmed = cluster->members[2].unconfirmed = true; /* no probe is due either */
	CHECK_CODE(membership_error(cluster, promotion, membership_decide(cluster, promotion), &err), CODE_UNAVAILABLE);
	CHECK_STR(err.text, "the request to promote 'n4' is accepted, but not complete yet: it does not catch up");
}

TEST(a_remedy_names_a_removal_only_if_the_leader_would_accept_it)
{
	static const struct {
		const char *roles, *health;
		uint64_t reader;
		const char *end; /* of the remedy for n2 */
	} cases[] = {
		{ "VVV", ".D.", 1, "remove n2`." },
		{ "VVV", ".H.", 2, "remove n2` on a healthy voter." },
		{ "VVVG", ".D..", 4, "remove n2` on a healthy voter." },
		{ "VSVV", ".D..", 1, "remove n2`." },
		{ "VVV", ".HH", 1, "Repair it." },
		{ "VSVV", ".DHH", 1, "Repair it." },
		{ "VV", ".H", 1, "Repair it." },
		{ "VVVVV", ".DD.X", 1, "Repair it." },
	};
	OWN_STRUCT(arena) arena = arena_new();

	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
		const char *remedy = membership_advise_removal(sick_cluster(cases[i].roles, cases[i].health), 2,
							       cases[i].reader, "Repair it.", arena);

		CHECK_STR(remedy + strlen(remedy) - strlen(cases[i].end), cases[i].end);
	}
}
