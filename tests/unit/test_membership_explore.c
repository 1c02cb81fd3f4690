/* SPDX-License-Identifier: Apache-2.0 */
/* Visits every reachable state of a small cluster, and checks membership_decide in each (docs/design/membership.md).
 *
 * A state is a layout (the members' rows, their seats, and the leader) together with each member's health. Any member
 * can fall sick or recover at any time, so every layout occurs with every combination of health. Any voter can become
 * the leader between two steps. The function remembers nothing, so the search lets every request take a step in every
 * state. That covers all interleavings of concurrent requests, of lost writes, and of repeats after a lost reply.
 * Layouts that differ only in the order of the followers are visited once. */
#include "lib/test.h"
#include "raft/membership/membership.h"

#include <stdlib.h>

enum { MAX = 5, NOBODY = 0, LONG_MS = 3600 * 1000, STEPS_MAX = 50, TABLE_BITS = 20 };

/* --- the model --- */

/* Member i has the ID i + 1, and member 0 leads. A free place is a removed member without a seat. */
struct layout {
	struct row {
		uint8_t role, seat, replaces;
	} rows[MAX];
};

enum sickness {
	WELL,
	UNNOTICED, /* it has failed, and the health model does not know yet */
	STALLED,   /* its disk hangs, or it is frozen */
	DOWN,
	STOPPING,
	ISOLATED, /* it reaches only the leader */
	NARROW,   /* its links to the other followers carry no writes, and the health model does not know yet */
	SICKNESSES
};

enum fault {
	NO_FAULT,
	COUNTS_CONNECTED, /* of release 0.3.0: every connected voter counts toward the quorum */
	TRUSTS_LINKS,     /* of release 0.4.0: a link counts after any small answer */
};

struct search {
	unsigned n;
	enum fault fault;

	struct layout *queue;
	size_t n_layouts;
	uint64_t *seen; /* a hash set of layouts in any order of the followers */
	uint64_t n_states, n_decisions;
	char violation[512];

	enum sickness health[MAX];
	struct membership_state state;
};

static const struct row free_place = { ROLE_REMOVED, SEAT_NONE, NOBODY };

static bool is_free(struct row row)
{
	return row.role == ROLE_REMOVED && row.seat == SEAT_NONE;
}

static unsigned count_rows(const struct layout *layout, enum member_role role)
{
	unsigned n = 0;

	for (unsigned i = 0; i < MAX; i++)
		n += layout->rows[i].role == role;
	return n;
}

static unsigned count_voters(const struct layout *layout)
{
	unsigned n = 0;

	for (unsigned i = 0; i < MAX; i++)
		n += layout->rows[i].seat == SEAT_VOTER;
	return n;
}

static bool are_linked(const struct search *s, unsigned a, unsigned b)
{
	return a == b || a == 0 || b == 0 || (s->health[a] < ISOLATED && s->health[b] < ISOLATED);
}

static bool really_works(const struct search *s, const struct layout *layout, unsigned i)
{
	return layout->rows[i].role != ROLE_REMOVED && (s->health[i] == WELL || s->health[i] >= ISOLATED);
}

/* The truth, without the code under test. `stopped` is the set of members that have exited. */
static bool has_quorum(const struct search *s, const struct layout *layout, unsigned stopped)
{
	unsigned working = 0, majority = count_voters(layout) / 2 + 1;

	for (unsigned i = 0; i < MAX; i++)
		working |= (unsigned)((stopped >> i & 1) == 0 && layout->rows[i].seat == SEAT_VOTER &&
				      really_works(s, layout, i))
			   << i;
	for (unsigned leader = 0; leader < MAX; leader++) {
		unsigned votes = 0;

		for (unsigned i = 0; i < MAX && (working >> leader & 1) != 0; i++)
			votes += (working >> i & 1) != 0 && are_linked(s, leader, i);
		if (votes >= majority)
			return true;
	}
	return false;
}

/* What the leader knows. A free place has an ID that no request names. */
static void show_layout(struct search *s, const struct layout *layout)
{
	for (unsigned i = 0; i < s->n; i++) {
		struct member_state *member = &s->state.members[i];

		member->role = layout->rows[i].role;
		member->seat = layout->rows[i].seat;
		member->replaces = layout->rows[i].replaces;
	}
}

static void show_health(struct search *s, int64_t sick_ms)
{
	static const char *const names[] = { "n1", "n2", "n3", "n4", "n5" };

	s->state.n = s->n;
	s->state.leader = &s->state.members[0];
	for (unsigned i = 0; i < s->n; i++) {
		enum sickness health = s->health[i];
		bool has_failed = health == DOWN || (health == STALLED && s->fault != COUNTS_CONNECTED);
		struct member_state *member = &s->state.members[i];

		*member = (struct member_state){ .id = i + 1, .name = names[i], .zone = "", .problem = "it is sick" };
		member->condition = !has_failed      ? CONDITION_HEALTHY
				    : health == DOWN ? CONDITION_UNREACHABLE
						     : CONDITION_STALLED;
		member->stopping = health == STOPPING;
		member->may_recover = health != DOWN;
		member->unconfirmed = has_failed || (health == UNNOTICED && s->fault != COUNTS_CONNECTED);
		member->timers = has_failed ? (struct member_timers){ .failed_ms = sick_ms, .silent_ms = sick_ms }
					    : (struct member_timers){ .healthy_ms = LONG_MS };
		for (unsigned other = 0; other < s->n; other++) {
			unsigned bad = (unsigned)!are_linked(s, i, other) << other;

			member->cut_from |= health == ISOLATED || s->health[other] == ISOLATED ? bad : 0;
			member->unconfirmed_links |= s->fault == TRUSTS_LINKS ? 0 : bad;
		}
	}
}

static void forget_successor(struct layout *layout, unsigned i)
{
	for (unsigned k = 0; k < MAX; k++)
		if (layout->rows[k].replaces == i + 1) {
			layout->rows[k].replaces = NOBODY;
			return;
		}
}

/* Follows plan_roles in store/apply_cluster.c. */
static bool apply_plan(struct layout *layout, unsigned in, unsigned out, bool rolls_back)
{
	if (layout->rows[in].role >= ROLE_SIGNER)
		return false;
	if (out != MAX && (layout->rows[out].role != ROLE_VOTER || out == in ||
			   (layout->rows[in].role != ROLE_SPARE && count_rows(layout, ROLE_VOTER) <= 2)))
		return false;
	forget_successor(layout, in);
	layout->rows[in].role = ROLE_VOTER;
	layout->rows[in].replaces = rolls_back || out == MAX ? NOBODY : (uint8_t)(out + 1);
	if (out != MAX)
		layout->rows[out] = (struct row){ ROLE_SPARE, layout->rows[out].seat, NOBODY };
	return true;
}

/* Follows apply_member_role. */
static bool apply_role(struct layout *layout, unsigned i, enum member_role role)
{
	if (layout->rows[i].role == ROLE_REMOVED ||
	    (role == ROLE_SIGNER && layout->rows[i].role == ROLE_VOTER && count_rows(layout, ROLE_VOTER) <= 2))
		return false;
	forget_successor(layout, i);
	layout->rows[i] = (struct row){ role, layout->rows[i].seat, NOBODY };
	return true;
}

static void apply_removal(struct layout *layout, unsigned i)
{
	layout->rows[i] = (struct row){ ROLE_REMOVED, layout->rows[i].seat, NOBODY };
	forget_successor(layout, i);
}

/* Follows next_conf in raft/consensus/member.c. R11 is left out, because it only refuses more. */
static bool apply_seat(struct layout *layout, unsigned i, bool is_valid, enum member_seat seat)
{
	layout->rows[i].seat = (uint8_t)seat;
	return is_valid && i != 0 && count_voters(layout) >= 2;
}

static struct layout reorder(const struct layout *layout, const unsigned order[MAX])
{
	uint8_t new_id[MAX + 1] = { NOBODY };
	struct layout out;

	for (unsigned i = 0; i < MAX; i++)
		new_id[order[i] + 1] = (uint8_t)(i + 1);
	for (unsigned i = 0; i < MAX; i++) {
		out.rows[i] = layout->rows[order[i]];
		out.rows[i].replaces = new_id[out.rows[i].replaces];
	}
	return out;
}

static struct layout with_leader(const struct layout *layout, unsigned leader)
{
	unsigned order[MAX] = { leader, 1, 2, 3, 4 };

	order[leader] = 0;
	return reorder(layout, order);
}

static unsigned place_of(const struct search *s, const struct member_state *member)
{
	return member == NULL ? MAX : (unsigned)(member - s->state.members);
}

/* False: the member table or the Raft core would refuse the action. */
static bool apply(const struct search *s, struct layout *layout, struct membership_step step)
{
	unsigned i = place_of(s, step.member);
	enum member_seat seat = i < MAX ? layout->rows[i].seat : SEAT_NONE;

	switch (step.kind) {
	case STEP_GROW:
		return apply_seat(layout, i, seat == SEAT_NONE && count_voters(layout) == 1, SEAT_VOTER);
	case STEP_ADD:
		return apply_seat(layout, i, seat == SEAT_NONE, SEAT_NONVOTER);
	case STEP_GIVE_VOTE:
		return apply_seat(layout, i, seat == SEAT_NONVOTER, SEAT_VOTER);
	case STEP_TAKE_VOTE:
		return apply_seat(layout, i, seat == SEAT_VOTER, SEAT_NONVOTER);
	case STEP_DROP:
		return apply_seat(layout, i, seat != SEAT_NONE, SEAT_NONE);
	case STEP_MARK_VOTER:
	case STEP_MARK_SIGNER:
		return apply_role(layout, i, step.kind == STEP_MARK_VOTER ? ROLE_VOTER : ROLE_SIGNER);
	case STEP_MARK_REMOVED:
		apply_removal(layout, i);
		return i != 0;
	case STEP_PLAN:
		return apply_plan(layout, i, place_of(s, step.other), step.cause == CAUSE_ROLL_BACK);
	case STEP_TRANSFER:
		return i != 0 && seat == SEAT_VOTER;
	default:
		return true;
	}
}

/* --- the set of layouts --- */

static uint64_t key_of(const struct layout *layout)
{
	uint64_t key = 1;

	for (unsigned i = 0; i < MAX; i++)
		key = key << 7 |
		      (uint64_t)(layout->rows[i].role << 5 | layout->rows[i].seat << 3 | layout->rows[i].replaces);
	return key;
}

static bool insert(struct search *s, uint64_t key)
{
	size_t at = key * 0x9e3779b97f4a7c15u >> (64 - TABLE_BITS);

	while (s->seen[at] != 0 && s->seen[at] != key)
		at = (at + 1) % (1 << TABLE_BITS);
	if (s->seen[at] == key)
		return false;
	s->seen[at] = key;
	return true;
}

static void insert_orders(struct search *s, const struct layout *layout, unsigned order[MAX], unsigned from)
{
	struct layout other = reorder(layout, order);

	insert(s, key_of(&other));
	for (unsigned i = from; i < s->n; i++) {
		unsigned swapped[MAX];

		memcpy(swapped, order, sizeof swapped);
		swapped[from] = order[i];
		swapped[i] = order[from];
		insert_orders(s, layout, swapped, from + 1);
	}
}

static void reach(struct search *s, const struct layout *layout)
{
	if (!insert(s, key_of(layout)))
		return;
	CHECK(24 * s->n_layouts < (1 << TABLE_BITS) * 3 / 4);
	insert_orders(s, layout, (unsigned[]){ 0, 1, 2, 3, 4 }, 1);
	s->queue[s->n_layouts++] = *layout;
}

/* Joins, elections, and what a leader of release 0.3.0 can leave behind: a voter whose row has changed first. */
static void reach_by_events(struct search *s, const struct layout *layout)
{
	bool is_aligned = true;

	for (unsigned i = 0; i < s->n; i++)
		is_aligned &= (layout->rows[i].role == ROLE_VOTER) == (layout->rows[i].seat == SEAT_VOTER);
	for (unsigned i = 1; i < s->n; i++) {
		struct row row = layout->rows[i];
		struct layout next = *layout;

		for (uint8_t role = ROLE_VOTER; is_free(row) && role < ROLE_REMOVED; role++) {
			next.rows[i].role = role;
			if (role == ROLE_VOTER || count_rows(layout, ROLE_VOTER) >= 2)
				reach(s, &next);
		}
		if (row.seat != SEAT_VOTER || row.role == ROLE_REMOVED)
			continue;
		next = with_leader(layout, i);
		reach(s, &next);
		next = *layout;
		if (!is_aligned || count_voters(layout) <= 2 || !apply_role(&next, i, ROLE_SIGNER))
			continue;
		reach(s, &next);
		apply_removal(&next, i);
		reach(s, &next);
	}
}

/* --- the invariants --- */

static void require(struct search *s, bool holds, const char *invariant, const struct layout *layout,
		    struct membership_request request)
{
	static const char *const kinds[] = { "remove",    "promote", "demote", "replace", "transfer",
					     "step down", "stop",    "align",  "maintain" };
	static const char *const roles[] = { "voter", "spare", "signer", "removed" };
	static const char *const seats[] = { "no seat", "no vote", "votes" };
	static const char *const health[] = {
		"well", "unnoticed", "stalled", "down", "stopping", "isolated", "narrow"
	};
	int at;

	if (holds || s->violation[0] != '\0')
		return;
	at = sprintf(s->violation, "%s: %s n%u (successor n%u) with", invariant, kinds[request.kind],
		     (unsigned)request.member, (unsigned)request.successor);
	for (unsigned i = 0; i < s->n; i++)
		at += sprintf(s->violation + at, " n%u(%s, %s, %s, replaces n%u)", i + 1, roles[layout->rows[i].role],
			      seats[layout->rows[i].seat], health[s->health[i]], layout->rows[i].replaces);
}

static struct membership_step decide(struct search *s, struct membership_request request)
{
	s->n_decisions++;
	return membership_decide(&s->state, request);
}

/* The Raft core gives a vote only to a member that has stored the log. */
static bool core_gives_up(const struct search *s, struct membership_step step)
{
	unsigned i = place_of(s, step.member);

	return (step.kind == STEP_GROW || step.kind == STEP_GIVE_VOTE) &&
	       (s->health[i] == UNNOTICED || s->health[i] == STALLED || s->health[i] == DOWN);
}

static int tolerance(const struct search *s, const struct layout *layout)
{
	int most = MAX;

	for (unsigned stopped = 0; stopped < 1u << s->n; stopped++)
		if (__builtin_popcount(stopped) <= most && !has_quorum(s, layout, stopped))
			most = __builtin_popcount(stopped) - 1;
	return most < 0 ? 0 : most;
}

/* `after` is the layout after the step. A swap is judged by its result. */
static bool keeps_tolerance(const struct search *s, struct layout after, struct membership_step step)
{
	struct layout before = after;

	if (step.kind == STEP_GIVE_VOTE) {
		before.rows[place_of(s, step.member)].seat = SEAT_NONVOTER;
	} else if (step.kind == STEP_PLAN && step.other != NULL && step.other->seat == SEAT_VOTER) {
		after.rows[place_of(s, step.member)].seat = SEAT_VOTER;
		after.rows[place_of(s, step.other)].seat = SEAT_NONVOTER;
	} else {
		return true;
	}
	return tolerance(s, &after) >= tolerance(s, &before);
}

/* Follows the request for as long as it acts under this leader. */
static void check_request(struct search *s, const struct layout *start, bool had_quorum,
			  struct membership_request request)
{
	struct membership_step step = decide(s, request);
	struct layout layout = *start;

	if (request.kind == REQUEST_STOP && step.kind == STEP_DONE && had_quorum)
		require(s,
			has_quorum(s, start, 1u << (request.member - 1)) ||
				(request.accepts_outage && count_voters(start) <= 2),
			"a stop costs the quorum", start, request);
	while (step_is_action(step) && !core_gives_up(s, step)) {
		require(s, apply(s, &layout, step), "an action is refused", start, request);
		require(s, !had_quorum || has_quorum(s, &layout, 0), "an action costs the quorum", start, request);
		require(s, keeps_tolerance(s, layout, step), "a vote lowers the tolerance", start, request);
		if (step.kind == STEP_TRANSFER && s->fault != COUNTS_CONNECTED)
			require(s, really_works(s, &layout, place_of(s, step.member)), "a sick voter gets leadership",
				start, request);
		if (s->violation[0] != '\0' || step.kind >= STEP_TRANSFER)
			break;
		reach(s, &layout);
		if (request.kind >= REQUEST_ALIGN) /* the search continues from that layout */
			break;
		show_layout(s, &layout);
		request.started = true;
		step = decide(s, request);
		require(s,
			step.kind != STEP_REFUSE && step.kind != STEP_ABORT && (step.kind != STEP_WAIT || !had_quorum),
			"a refusal follows a change", start, request);
	}
	if (request.started)
		show_layout(s, start);
}

static bool is_complete(const struct layout *layout, struct membership_request request)
{
	struct row row = layout->rows[request.member == 0 ? 0 : request.member - 1];

	switch (request.kind) {
	case REQUEST_REMOVE:
		return row.role == ROLE_REMOVED && row.seat != SEAT_VOTER;
	case REQUEST_PROMOTE:
		return row.role == ROLE_VOTER && row.seat == SEAT_VOTER;
	case REQUEST_DEMOTE:
		return row.role == ROLE_SIGNER && row.seat != SEAT_VOTER;
	case REQUEST_REPLACE:
		return row.role == ROLE_SPARE && row.seat != SEAT_VOTER;
	default:
		return true;
	}
}

static uint64_t id_after_transfer(uint64_t id, unsigned leader)
{
	return id == 1 ? leader + 1 : id == leader + 1 ? 1 : id;
}

/* With all members well, runs the request as the leader's task does, and then lets the cluster settle. */
static void check_finishes(struct search *s, const struct layout *start, struct membership_request first)
{
	const struct membership_request maintain = { REQUEST_MAINTAIN };
	struct membership_request request = first;
	struct layout layout = *start;
	bool is_open = request.kind != REQUEST_MAINTAIN, is_accepted = false;
	struct membership_step step;
	unsigned steps = 0;

	for (; steps < STEPS_MAX; steps++) {
		show_layout(s, &layout);
		step = decide(s, is_open ? request : maintain);
		if (is_open && (step.kind == STEP_DONE || step.kind == STEP_REFUSE || step.kind == STEP_ABORT)) {
			require(s, step.kind != STEP_DONE || is_complete(&layout, request), "a success is premature",
				start, first);
			require(s, step.kind == STEP_DONE || !is_accepted || first.started, "an accepted request fails",
				start, first);
			is_open = false;
		}
		request.started |= is_open && (step_is_action(step) || step.kind == STEP_PENDING);
		is_accepted |= request.started;
		if (!step_is_action(step))
			step = decide(s, maintain);
		if (!step_is_action(step))
			break;
		require(s, apply(s, &layout, step), "an action is refused", start, first);
		if (step.kind == STEP_TRANSFER) {
			layout = with_leader(&layout, place_of(s, step.member));
			request.started = false; /* the caller repeats it at the new leader */
			request.member = id_after_transfer(request.member, place_of(s, step.member));
			request.successor = id_after_transfer(request.successor, place_of(s, step.member));
		}
	}
	require(s, steps < STEPS_MAX, "the changes never end", start, first);
	require(s, !is_open || !is_accepted, "an accepted request never finishes", start, first);
	for (unsigned i = 0; i < s->n; i++) /* R10 can leave the vote with a signer that an older leader has demoted */
		require(s,
			(layout.rows[i].role == ROLE_VOTER) == (layout.rows[i].seat == SEAT_VOTER) ||
				(layout.rows[i].role == ROLE_SIGNER && count_voters(&layout) == 2),
			"the votes never match the table", start, first);
}

/* --- the search --- */

enum { REQUESTS_MAX = 80 };

static size_t list_requests(const struct search *s, const struct layout *layout, struct membership_request *out)
{
	size_t n = 0;

	out[n++] = (struct membership_request){ REQUEST_TRANSFER };
	out[n++] = (struct membership_request){ REQUEST_STEP_DOWN };
	for (uint64_t id = 1; id <= s->n; id++) {
		if (is_free(layout->rows[id - 1]))
			continue;
		for (enum request_kind kind = REQUEST_REMOVE; kind <= REQUEST_ALIGN; kind++)
			if (kind != REQUEST_STEP_DOWN)
				out[n++] = (struct membership_request){ kind, id };
		out[n++] = (struct membership_request){ REQUEST_STOP, id, .accepts_outage = true };
		for (uint64_t successor = 1; successor <= s->n; successor++)
			out[n++] = (struct membership_request){ REQUEST_REPLACE, id, successor };
	}
	return n;
}

/* The autopilot decides differently after short and long failures, in a pause, and with zones. */
static void check_autopilot(struct search *s, const struct layout *layout, bool had_quorum)
{
	static const char *const zones[] = { "a", "a", "b", "c", "c" };

	for (unsigned variant = 0; variant < 4; variant++) {
		for (unsigned i = 0; i < s->n; i++) {
			struct member_state *member = &s->state.members[i];

			member->zone = variant == 1 ? zones[i] : "";
			if (variant == 3)
				member->timers.failed_ms = member->timers.silent_ms = 0;
		}
		s->state.settings.voters = variant == 1 ? MAX : 0;
		s->state.paused = variant == 2;
		check_request(s, layout, had_quorum, (struct membership_request){ REQUEST_MAINTAIN });
	}
}

/* The next combination of health; false after the last one. The leader is neither down nor isolated from itself. */
static bool next_health(struct search *s, const struct layout *layout)
{
	for (unsigned i = 0; i < s->n; i++) {
		if (layout->rows[i].role == ROLE_REMOVED)
			continue;
		s->health[i] += i == 0 && s->health[i] == STALLED ? 2 : 1;
		if (s->health[i] < (i == 0 ? ISOLATED : SICKNESSES))
			return true;
		s->health[i] = WELL;
	}
	return false;
}

static void visit(struct search *s, const struct layout *layout)
{
	struct membership_request requests[REQUESTS_MAX];
	size_t n = list_requests(s, layout, requests);

	reach_by_events(s, layout);
	do {
		bool had_quorum = has_quorum(s, layout, 0);

		s->n_states++;
		show_health(s, LONG_MS);
		show_layout(s, layout);
		for (size_t i = 0; i < n; i++)
			check_request(s, layout, had_quorum, requests[i]);
		check_autopilot(s, layout, had_quorum);
	} while (next_health(s, layout));
	show_health(s, LONG_MS);
	for (unsigned variant = 0; variant < 4; variant++) {
		s->state.paused = variant & 1;
		check_finishes(s, layout, (struct membership_request){ REQUEST_MAINTAIN });
		for (size_t i = 0; i < n; i++) {
			requests[i].started = variant & 2;
			if (requests[i].kind <= REQUEST_REPLACE)
				check_finishes(s, layout, requests[i]);
		}
	}
	s->state.paused = false;
}

/* Returns the first violation, or "". */
static const char *explore(unsigned n, enum fault fault)
{
	static struct search s;
	struct layout first = { { { ROLE_VOTER, SEAT_VOTER }, free_place, free_place, free_place, free_place } };

	s = (struct search){ .n = n, .fault = fault };
	s.state.settings = (struct config_autopilot){ .replace_after_ms = 60000, .remove_after_ms = LONG_MS };
	s.seen = calloc(1 << TABLE_BITS, sizeof *s.seen);
	s.queue = calloc((1 << TABLE_BITS) / 24, sizeof *s.queue);
	CHECK(s.seen != NULL && s.queue != NULL);
	reach(&s, &first);
	for (size_t i = 0; i < s.n_layouts && s.violation[0] == '\0'; i++)
		visit(&s, &s.queue[i]);
	printf("up to %u members: %zu layouts, %llu states, %llu decisions\n", n, s.n_layouts,
	       (unsigned long long)s.n_states, (unsigned long long)s.n_decisions);
	free(s.seen);
	free(s.queue);
	return s.violation;
}

/* MEMBERS=5 takes much longer, and tests/tools/tiers.py runs it once, without a sanitizer. */
SLOW_TEST(no_state_violates_an_invariant)
{
	const char *members = getenv("MEMBERS");

	CHECK_STR(explore(members != NULL && strcmp(members, "5") == 0 ? 5 : 4, NO_FAULT), "");
}

TEST(the_search_finds_a_quorum_check_that_counts_every_connected_voter)
{
	const char *violation = explore(3, COUNTS_CONNECTED);

	printf("%s\n", violation);
	CHECK(strstr(violation, "costs the quorum") != NULL);
}

TEST(the_search_finds_a_probe_that_trusts_a_narrow_link)
{
	const char *violation = explore(3, TRUSTS_LINKS);

	CHECK(strstr(violation, "costs the quorum") != NULL && strstr(violation, "narrow") != NULL);
}
