/* SPDX-License-Identifier: Apache-2.0 */
/* A leader hands over only to a healthy voter, so a cluster that is sick everywhere keeps its leader.
 *
 * Leading is work, and under overload any leader looks slow. A leader that finds itself slow just after its
 * predecessor handed over for the same reason therefore stays. An overload costs one transfer, not a series. */
#include "raft/leadership.h"

#include "base/sort.h"

enum {
	HOLD_MS = 700,                /* the reason must last for three more reports */
	RETRY_MS = 3000,              /* after a transfer that failed */
	FUTILE_MS = 10 * 1000,        /* slowness so soon after a handover shows that the handover did not help */
	RECOVERED_MS = 30 * 1000,     /* without slowness for so long, the overload is over */
	CALM_MAX_MS = 10 * 60 * 1000, /* then one more transfer is tried */
};

/* The leader acts sooner than status warns, because writes must resume within 3 s. */
static int64_t urgent_ms(const struct health *health)
{
	return health_stall_ms(health) / 2;
}

static int64_t round_trip_ms(const struct health *health, unsigned a, unsigned b, bool pessimistic)
{
	const struct link_health *link = &health->links[a][b];

	if (link->silent_ms >= (pessimistic ? urgent_ms(health) * 2 / 3 : urgent_ms(health)))
		return HEALTH_NEVER_MS;
	return pessimistic ? link->rtt_peak_ms : link->rtt_ms;
}

/* The network's share of a write at `writer` if `leader` leads: the way to the leader, and the leader's to a quorum. */
static int64_t write_ms(const struct health *health, unsigned leader, unsigned writer, bool pessimistic)
{
	int64_t ms[CONF_MAX], total_ms;
	unsigned n = 0;

	for (unsigned i = 0; i < health->n; i++)
		if (health->members[i].voter)
			ms[n++] = round_trip_ms(health, leader, i, pessimistic);
	if (n <= health->voters / 2)
		return HEALTH_NEVER_MS;
	sort_numbers(ms, n);
	total_ms = ms[health->voters / 2] + round_trip_ms(health, leader, writer, pessimistic);
	return total_ms < HEALTH_NEVER_MS ? total_ms : HEALTH_NEVER_MS;
}

static bool is_much_more(const struct health *health, int64_t ms, int64_t other_ms)
{
	return ms > HEALTH_FACTOR * other_ms + health_margin_ms(health);
}

/* Would some voter write much faster under `candidate`, and none much slower? The gain must hold for the candidate's
 * bad moments too, or a lossy link would move leadership back and forth. The leader's own writes do not count. */
static bool is_much_faster(const struct health *health, unsigned candidate, unsigned leader)
{
	bool gains = false;

	for (unsigned writer = 0; writer < health->n; writer++) {
		int64_t now_ms = write_ms(health, leader, writer, false);

		if (writer == leader || !health->members[writer].voter)
			continue;
		if (is_much_more(health, write_ms(health, candidate, writer, false), now_ms))
			return false;
		if (health->members[writer].slowness.first_ms == 0) /* no leader can help a slow member */
			gains |= is_much_more(health, now_ms, write_ms(health, candidate, writer, true));
	}
	return gains;
}

static bool has_much_faster_disk(const struct health *health, unsigned candidate, unsigned leader)
{
	const struct health_report *own = &health->members[leader].report, *other = &health->members[candidate].report;
	int64_t own_ms = own->disk_wait_ms > own->sync_ms ? own->disk_wait_ms : own->sync_ms;

	return is_much_more(health, own_ms, other->sync_ms) && is_much_more(health, own_ms, other->disk_wait_ms);
}

/* Why `candidate` would be a better leader, or HEALTH_OK. */
static enum health_problem reason_for(const struct health *health, unsigned candidate, unsigned leader)
{
	const struct health_report *own = &health->members[leader].report;
	enum health_problem problem = health->verdicts[leader].problem;

	if (candidate == leader || !health->members[candidate].voter || !health->verdicts[candidate].healthy ||
	    health->suspicions[candidate].problem != HEALTH_OK ||
	    write_ms(health, candidate, candidate, false) == HEALTH_NEVER_MS)
		return HEALTH_OK;
	if (own->disk_wait_ms >= urgent_ms(health) && has_much_faster_disk(health, candidate, leader))
		return HEALTH_DISK_STALLED;
	if (problem == HEALTH_APPLY_STALLED && health->members[candidate].report.apply_wait_ms == 0)
		return problem;
	if (own->out_of_service[0] != '\0')
		return HEALTH_OUT_OF_SERVICE;
	if (problem == HEALTH_SLOW_DISK && has_much_faster_disk(health, candidate, leader))
		return problem;
	if (problem == HEALTH_SLOW_CPU && health->suspicions[leader].problem == problem)
		return problem;
	return is_much_faster(health, candidate, leader) ? HEALTH_SLOW_NETWORK : HEALTH_OK;
}

static int64_t total_write_ms(const struct health *health, unsigned leader)
{
	int64_t total_ms = 0;

	for (unsigned writer = 0; writer < health->n; writer++)
		if (health->members[writer].voter)
			total_ms += write_ms(health, leader, writer, false);
	return total_ms;
}

static struct handover best_handover(const struct health *health, unsigned leader)
{
	struct handover best = { 0 };
	int64_t best_ms = INT64_MAX;

	for (unsigned candidate = 0; candidate < health->n; candidate++) {
		enum health_problem problem = reason_for(health, candidate, leader);

		if (problem == HEALTH_OK || total_write_ms(health, candidate) >= best_ms)
			continue;
		best_ms = total_write_ms(health, candidate);
		best.to = health->members[candidate].id;
		best.problem = problem;
	}
	best.for_slowness = health_is_slowness(best.problem);
	return best;
}

static bool follows_a_slow_leader(const struct health *health)
{
	for (unsigned i = 0; i < health->n; i++) {
		const struct health_member *member = &health->members[i];

		if (!member->self && member->report.handed_over_ms + member->silent_ms < FUTILE_MS)
			return true;
	}
	return false;
}

static bool tolerates_slowness(struct leadership *state, const struct health *health, int64_t now_ms)
{
	if (now_ms - state->slow_ms >= RECOVERED_MS || now_ms - state->calm_since_ms >= CALM_MAX_MS)
		state->calm_since_ms = 0;
	state->slow_ms = now_ms;
	if (state->calm_since_ms == 0 && follows_a_slow_leader(health))
		state->calm_since_ms = now_ms;
	return state->calm_since_ms != 0;
}

struct handover leadership_decide(struct leadership *state, const struct health *health, int64_t now_ms)
{
	const struct handover stay = { 0 };
	struct handover handover = stay;
	int64_t hold_ms = HOLD_MS;

	for (unsigned i = 0; i < health->n; i++)
		if (health->members[i].self)
			handover = best_handover(health, i);
	if (handover.to == 0) {
		state->sick_since_ms = 0;
		return stay;
	}
	if (state->sick_since_ms == 0)
		state->sick_since_ms = now_ms;
	if (handover.problem == HEALTH_DISK_STALLED)
		hold_ms = 0; /* the write has waited long enough */
	else if (handover.problem == HEALTH_OUT_OF_SERVICE)
		hold_ms = health_stall_ms(health); /* a leader that has just started needs a moment */
	if (now_ms - state->sick_since_ms < hold_ms || now_ms < state->retry_ms ||
	    (handover.for_slowness && tolerates_slowness(state, health, now_ms)))
		return stay;
	state->retry_ms = now_ms + RETRY_MS;
	return handover;
}
