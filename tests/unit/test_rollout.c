/* SPDX-License-Identifier: Apache-2.0 */
/* Explores every order of events in a rollout of settings among three members. Reports arrive late, and the leader
 * allows every stop, so the invariants rest on the tickets alone. ROLLOUT_FULL=1 combines every outcome with a crash
 * and a second change, which needs 4 GiB of memory. */
#include "base/arena.h"
#include "base/buf.h"
#include "daemon/rollout.h"
#include "lib/seen_states.h"
#include "lib/test.h"

#include <stdlib.h>
#include <string.h>

enum { MEMBERS = 3, ALL = 7, LAST = 4, SLOTS = 1 << 22, FULL_SLOTS = 1 << 29, FAIR_ROUNDS = 60, FAIR_EVERY = 32 };

/* What the new settings do to a member. Text 0 works everywhere. */
enum outcome { WORKS, IS_REFUSED, FAILS_TO_START, CRASHES, NEVER_SERVES, NEVER_RETURNS, OUTCOMES };
enum planted { NO_FAULT, FORGETS_TICKET, FORGETS_REMOVED, FORGETS_ATTEMPTS };
enum life { UP, DOWN, GONE, REMOVED };
enum event { START, SYNC, SERVE, STEP, REPORT, EXEC, FAIR_EVENTS, CRASH = FAIR_EVENTS, REMOVE, CHANGE, EVENTS };

struct report {
	uint8_t is_up, serves, seen, phase, ticket, accepted;
};

struct member {
	uint8_t life, serves, is_confirmed, is_away; /* the last one: it is down because of a setting */
	uint8_t running, saved, seen;                /* texts */
	uint8_t check, phase, ticket, awaited, accepted, tried, attempts;
	struct report report; /* as the others know it */
};

struct world {
	struct member members[MEMBERS];
	uint8_t stored, crashes, removals, changes; /* the last three are what is left */
};

static struct scenario {
	enum outcome outcome;
	unsigned affected; /* a bit for each member */
	enum planted planted;
} scenario;

static enum outcome outcome_of(int i, uint8_t text)
{
	return text != 0 && (scenario.affected >> i & 1) ? scenario.outcome : WORKS;
}

static uint8_t change_of(const struct member *m)
{
	return m->seen != m->running ? m->seen + 1 : 0;
}

/* The smallest number that occurs nowhere keeps the states finite. */
static uint64_t unused_ticket(const struct world *w, int i)
{
	for (int ticket = 10 * i + 1;; ticket++) {
		bool is_used = false;

		for (const struct member *m = w->members; m < w->members + MEMBERS; m++)
			is_used |= m->accepted == ticket || m->report.ticket == ticket || m->report.accepted == ticket;
		if (!is_used)
			return (uint64_t)ticket;
	}
}

/* Leaves only what is on disk. */
static void reset(struct member *m, enum life life, uint8_t text)
{
	m->life = life;
	m->running = m->seen = text;
	m->serves = m->is_confirmed = m->check = m->ticket = 0;
	m->phase = text != m->saved ? ROLLOUT_TRIAL : ROLLOUT_CHECKING;
	m->is_away &= life != UP || m->phase == ROLLOUT_TRIAL;
	if (scenario.planted == FORGETS_TICKET)
		m->awaited = m->accepted = 0;
	if (scenario.planted == FORGETS_ATTEMPTS)
		m->attempts = 0;
}

static void fall_back(struct member *m)
{
	reset(m, UP, m->saved);
	m->attempts = ROLLOUT_ATTEMPTS;
}

static void exec(struct member *m, int i)
{
	uint8_t text = change_of(m) == m->tried ? m->seen : m->saved;

	if (outcome_of(i, text) == FAILS_TO_START)
		fall_back(m);
	else if (outcome_of(i, text) == CRASHES || outcome_of(i, text) == NEVER_RETURNS)
		reset(m, outcome_of(i, text) == CRASHES ? DOWN : GONE, m->saved);
	else
		reset(m, UP, text);
}

static void take_step(struct world *w, int i)
{
	struct member *m = &w->members[i];
	struct rollout_peer peers[MEMBERS];
	struct rollout_facts facts = { (uint64_t)i + 1,     unused_ticket(w, i),
				       change_of(m),        m->check,
				       m->is_confirmed,     .is_voter = true,
				       .serves = m->serves, .is_returning = !m->serves,
				       .may_stop = true,    .trial_is_over = outcome_of(i, m->running) == NEVER_SERVES,
				       .peers = peers };
	struct rollout_step step;

	for (int k = 0; k < MEMBERS; k++) {
		const struct report *r = &w->members[k].report;

		if (k != i && w->members[k].life != REMOVED)
			peers[facts.n_peers++] =
				(struct rollout_peer){ (uint64_t)k + 1, r->ticket, r->accepted,       r->phase, true,
						       r->is_up,        r->serves, r->seen == m->seen };
	}
	facts.must_retry = scenario.planted == FORGETS_REMOVED && facts.n_peers < MEMBERS - 1;
	step = rollout_step((struct rollout){ m->phase, m->ticket, { m->awaited, m->accepted, m->tried, m->attempts } },
			    &facts);
	m->phase = step.next.phase;
	m->ticket = (uint8_t)step.next.ticket;
	m->awaited = (uint8_t)step.next.record.awaited;
	m->accepted = (uint8_t)step.next.record.accepted;
	m->tried = (uint8_t)step.next.record.tried;
	m->attempts = (uint8_t)step.next.record.attempts;
	if (step.action == ROLLOUT_CHECK)
		m->check = outcome_of(i, m->seen) == IS_REFUSED ? ROLLOUT_REFUSED : ROLLOUT_PASSED;
	if (step.action == ROLLOUT_RESTART || step.action == ROLLOUT_SAVE)
		m->is_away = step.action == ROLLOUT_RESTART;
	if (step.action == ROLLOUT_SAVE)
		m->saved = m->running;
	if (step.action == ROLLOUT_FALL_BACK)
		fall_back(m);
}

/* The rollout is over when no member is left that its settings could harm. */
static void forgive_removed(struct world *w)
{
	for (int i = 0; i < MEMBERS; i++)
		if (w->members[i].life != REMOVED && w->members[i].saved != w->stored && w->members[i].saved != 1)
			return;
	for (int i = 0; i < MEMBERS; i++)
		w->members[i].is_away &= w->members[i].life != REMOVED;
}

static void happen(struct world *w, enum event event, int i)
{
	struct member *m = &w->members[i];
	bool is_up = m->life == UP;

	if (event == START && m->life == DOWN) {
		reset(m, UP, m->saved);
	} else if (event == SYNC && is_up) {
		m->check = m->seen == w->stored ? m->check : ROLLOUT_UNCHECKED;
		m->seen = w->stored;
		m->is_confirmed = true;
	} else if (event == SERVE && is_up && m->is_confirmed) {
		m->serves = outcome_of(i, m->running) != NEVER_SERVES;
	} else if (event == STEP && is_up) {
		take_step(w, i);
	} else if (event == REPORT) {
		uint8_t phase = m->phase == ROLLOUT_APPLIED && change_of(m) != 0 ? ROLLOUT_CHECKING : m->phase;

		m->report = is_up ? (struct report){ true,  m->serves, m->is_confirmed ? m->seen : UINT8_MAX,
						     phase, m->ticket, m->accepted }
				  : (struct report){ 0 };
	} else if (event == EXEC && is_up && m->phase == ROLLOUT_RESTARTING) {
		exec(m, i);
	} else if (event == CRASH && is_up && w->crashes > 0) {
		w->crashes--;
		reset(m, DOWN, m->saved);
	} else if (event == REMOVE && !is_up && w->removals > 0) {
		w->removals--;
		*m = (struct member){ REMOVED, .is_away = m->is_away };
	} else if (event == CHANGE && i != 1 && w->changes > 0) { /* back to text 0, or on to text 2 */
		w->changes--;
		w->stored = (uint8_t)i;
	}
	forgive_removed(w);
}

/* Without further faults, the rollout must come to rest, and complete if it can. */
static const char *check_progress(struct world w)
{
	bool can_complete = true;
	struct world before = { 0 };

	for (int round = 0; memcmp(&before, &w, sizeof w) != 0; round++) {
		if (round == FAIR_ROUNDS)
			return "the members restart forever";
		before = w;
		for (int k = 0; k < FAIR_EVENTS * MEMBERS; k++)
			happen(&w, k % FAIR_EVENTS, k / FAIR_EVENTS);
	}
	for (int i = 0; i < MEMBERS; i++)
		can_complete &= w.members[i].life == UP && outcome_of(i, w.stored) == WORKS;
	for (const struct member *m = w.members; m < w.members + MEMBERS; m++) {
		if (m->life == UP && (!m->serves || m->running != m->saved))
			return "a member stays out of service";
		if (m->life == UP && m->saved == w.stored && m->phase != ROLLOUT_APPLIED)
			return "going back has not cleared a failure";
		if (can_complete && (m->saved != w.stored || m->awaited != 0 || m->attempts != 0))
			return "good settings are not applied";
	}
	return NULL;
}

static const char *check_invariants(const struct world *w)
{
	int away = 0;

	for (int i = 0; i < MEMBERS; i++) {
		away += w->members[i].is_away;
		if (outcome_of(i, w->members[i].saved) != WORKS)
			return "a member has saved bad settings";
	}
	return away > 1 ? "two members are down because of a setting" : NULL;
}

/* Returns the first violation, or "". Adds to *states. */
static const char *explore(struct scenario chosen, uint8_t crashes, uint8_t changes, size_t *states)
{
	size_t slots = crashes > 0 && changes > 0 ? FULL_SLOTS : SLOTS, n = 0;
	struct world w = { .stored = 1, .crashes = crashes, .removals = 1, .changes = changes };
	uint64_t *seen = xcalloc(slots, sizeof *seen);
	const char *violation = NULL;
	OWN_BUF stack = { 0 };

	scenario = chosen;
	for (int i = 0; i < MEMBERS; i++) {
		w.members[i] = (struct member){ UP, true, true, .phase = ROLLOUT_APPLIED };
		happen(&w, REPORT, i);
	}
	for (buf_append(&stack, &w, sizeof w); stack.len > 0 && violation == NULL;) {
		stack.len -= sizeof w;
		memcpy(&w, stack.data + stack.len, sizeof w);
		violation = ++n > slots / 4 * 3 ? "too many states" : check_invariants(&w);
		if (violation == NULL && n % FAIR_EVERY == 1) /* this costs a hundred times more */
			violation = check_progress(w);
		for (int k = 0; k < EVENTS * MEMBERS; k++) {
			struct world next = w;

			happen(&next, k % EVENTS, k / EVENTS);
			if (memcmp(&next, &w, sizeof w) != 0 && state_is_new(seen, slots, &next, sizeof next))
				buf_append(&stack, &next, sizeof next);
		}
	}
	free(seen);
	*states += n;
	return violation ?: "";
}

TEST(no_order_of_events_breaks_an_invariant)
{
	bool is_full = getenv("ROLLOUT_FULL") != NULL;
	size_t states = 0;

	for (int k = 1; k < 2 * OUTCOMES; k++) {
		const struct scenario chosen = { k / 2, k % 2 ? ALL : LAST };

		CHECK_STR(explore(chosen, is_full, is_full, &states), "");
		if (is_full)
			print_message("scenario %d: %zu states so far\n", k, states);
	}
	CHECK_STR(explore((struct scenario){ NEVER_RETURNS, ALL }, 1, 0, &states), "");
	CHECK_STR(explore((struct scenario){ NEVER_RETURNS, ALL }, 0, 1, &states), "");
	CHECK_STR(explore((struct scenario){ WORKS, ALL }, 1, 0, &states), "");
	print_message("%zu states\n", states);
}

TEST(planted_faults_are_found)
{
	static const char two[] = "two members are down because of a setting";
	size_t states = 0;

	CHECK_STR(explore((struct scenario){ NEVER_RETURNS, ALL, FORGETS_TICKET }, 2, 0, &states), two);
	CHECK_STR(explore((struct scenario){ NEVER_RETURNS, ALL, FORGETS_REMOVED }, 0, 0, &states), two);
	CHECK_STR(explore((struct scenario){ CRASHES, ALL, FORGETS_ATTEMPTS }, 0, 0, &states),
		  "the members restart forever");
}
