/* SPDX-License-Identifier: Apache-2.0 */
/* Explores every order of events around one node, with the real rotation_decide and mirror_decide. The actions, the
 * state and the other members are a model. An absence is any run of events without a step of the node. Times are hours
 * relative to the present, so the exploration covers any length of time. ROTATION_FAULTS sets the number of faults. */
#include "authority/rotation/decide.h"
#include "base/buf.h"
#include "lib/seen_states.h"
#include "lib/test.h"

#include <stdlib.h>
#include <string.h>

enum { HOUR_S = 3600, EPOCH = 1000, LATE_S = 2200, IDS = 8, OLD_ROOT = 1, NEW_ROOT = 2 };
enum { ACTIONS_MAX = 32, FAIR_ROUNDS = 4, FAIR_EVERY = 8, LONG_EVERY = 128 };

static enum source { SELF_SIGNED, DISK, SERVER, SOURCES } source;
static enum planted {
	NO_FAULT,
	FORGETS_REVOCATION,
	IGNORES_SVID,
	IGNORES_REVOKED_ROOT,
	IGNORES_SPLIT,
	IGNORES_LATE_COMMIT,
	IGNORES_TAINT,
	IGNORES_PROPAGATION,
	FORGETS_ORIGIN,
	IGNORES_OTHERS_UPSTREAM,
	IGNORES_OTHERS_ABSENCE,
} planted;
static const char *violation;

struct authority {
	uint8_t id, root, status, ttl, is_spent; /* a self-signed one is its own root */
	int16_t begins;
} __attribute__((packed));

struct stored {
	struct authority slots[2];
	uint8_t has_abandoned;
};

struct world {
	struct authority slots[2];
	uint8_t current, svid_root, has_abandoned, known[2]; /* the newest IDs in the node's journal */
	struct stored journal, late;
	uint8_t has_late, trust[IDS], propagated, revoked;  /* the last two have a bit for each ID */
	uint8_t issuing_root, upstream, polled, has_origin; /* the last three are about OLD_ROOT */
	uint8_t has_leader, ttl, clock, faults;
	uint8_t others_use_upstream; /* all of them, while this node has no UpstreamAuthority */
};

enum clock { RIGHT, AHEAD, BEHIND, SPLIT };
enum outcome { COMMITTED, LOST, LATE };

struct step {
	bool is_due, is_alone;
	enum rotation_request request;
	enum outcome outcome;
};

static void require(bool condition, const char *otherwise)
{
	if (!condition && violation == NULL)
		violation = otherwise;
}

/* The node looks LATE_S into each hour, so three hours have all phases of the schedule. */
static uint8_t long_ttl(void)
{
	return source == SELF_SIGNED ? 9 : 3;
}

static int now(const struct world *w)
{
	return w->clock == RIGHT ? 0 : w->clock == AHEAD ? long_ttl() + 1 : -long_ttl() - 1;
}

static int64_t seconds(int hours)
{
	return (int64_t)(EPOCH + hours) * HOUR_S;
}

static bool signs_at(const struct world *w, int time)
{
	const struct authority *a = &w->slots[w->current];

	return a->status == SLOT_ACTIVE && a->begins <= time && a->begins + a->ttl > time;
}

/* --- the replicated state --- */

static bool is_refused(const struct world *w, int root)
{
	return (w->revoked >> root & 1) && planted != FORGETS_REVOCATION;
}

static void append(struct world *w, int root)
{
	if (w->trust[root] == TRUST_ABSENT && !is_refused(w, root))
		w->trust[root] = TRUST_GOOD;
}

static void retire(struct world *w, int root)
{
	w->trust[root] = w->trust[root] == TRUST_GOOD ? TRUST_TAINTED : TRUST_ABSENT;
	w->revoked |= (w->trust[root] == TRUST_ABSENT) << root;
}

static void commit(struct world *w)
{
	if (!w->has_late)
		return;
	for (int i = 0; i < 2; i++)
		if (source == SELF_SIGNED && w->late.slots[i].id != w->journal.slots[i].id)
			append(w, w->late.slots[i].root);
	w->journal = w->late;
	w->late = (struct stored){ 0 };
	w->has_late = false;
}

static bool store(struct world *w, enum outcome outcome)
{
	require(!w->has_late, "a write rests on an outdated journal");
	if (outcome == LOST)
		return false;
	w->late = w->journal;
	w->late.has_abandoned = w->has_abandoned;
	for (int i = 0; i < 2; i++) {
		if (w->slots[i].id == w->known[i])
			w->late.slots[i] = w->slots[i];
		else
			w->late.slots[i].status = SLOT_OLD;
		w->late.slots[i].is_spent = false;
	}
	w->has_late = true;
	if (outcome == COMMITTED)
		commit(w);
	return outcome == COMMITTED;
}

static unsigned used_ids(const struct world *w)
{
	unsigned used = 1U | (source == SELF_SIGNED ? 1U << w->svid_root : 0);

	for (int i = 0; i < 2; i++)
		used |= 1U << w->slots[i].id | 1U << w->journal.slots[i].id | 1U << w->late.slots[i].id |
			1U << w->known[i];
	return used;
}

/* Below an upstream CA, an ID only distinguishes authorities. Numbering them in one order merges equal states. */
static void renumber(struct world *w)
{
	uint8_t numbers[IDS] = { 0 }, n = 0, propagated = 0;

	for (int k = 0; k < 8 && source != SELF_SIGNED; k++) {
		uint8_t *const all[] = { &w->slots[k % 2].id, &w->journal.slots[k % 2].id, &w->late.slots[k % 2].id,
					 &w->known[k % 2] },
			       *id = all[k / 2];

		if (*id != 0 && numbers[*id] == 0)
			numbers[*id] = ++n;
		propagated |= (w->propagated >> *id & 1) << numbers[*id];
		*id = numbers[*id];
	}
	w->propagated = source != SELF_SIGNED ? propagated : w->propagated;
}

static void forget_unused(struct world *w)
{
	unsigned used = used_ids(w);

	w->propagated &= used;
	for (int id = 1; id < IDS && source == SELF_SIGNED; id++)
		if (!(used >> id & 1)) {
			w->trust[id] = TRUST_ABSENT;
			w->revoked &= ~(1U << id);
		}
}

/* --- the node --- */

static enum mirror_verb next_mirror_verb(const struct world *w)
{
	const struct authority *a = &w->slots[w->current];
	const struct mirror_facts facts = { w->trust[OLD_ROOT], w->polled, w->has_origin, is_refused(w, OLD_ROOT),
					    a->status == SLOT_ACTIVE && a->root == OLD_ROOT };

	return source == SERVER ? mirror_decide(&facts) : MIRROR_NOTHING;
}

static void mirror(struct world *w)
{
	enum mirror_verb verb = w->has_leader ? next_mirror_verb(w) : MIRROR_NOTHING;

	if (verb == MIRROR_ADD)
		w->trust[OLD_ROOT] = w->polled;
	if (verb == MIRROR_TAINT || verb == MIRROR_REVOKE)
		retire(w, OLD_ROOT);
}

static enum trust trust_of(const struct world *w, int root)
{
	enum trust trust = w->trust[root];

	if ((planted == IGNORES_TAINT && trust == TRUST_TAINTED) ||
	    (planted == IGNORES_REVOKED_ROOT && trust == TRUST_ABSENT))
		return TRUST_GOOD;
	return trust == TRUST_GOOD && root == OLD_ROOT && next_mirror_verb(w) != MIRROR_NOTHING ? TRUST_LEAVING : trust;
}

static void collect(const struct world *w, struct step step, struct rotation_facts *f)
{
	f->journal = w->has_abandoned != w->journal.has_abandoned ? JOURNAL_UNSTORED : JOURNAL_SAME;
	for (int i = 0; i < 2; i++) {
		const struct authority *a = &w->slots[i], *stored = &w->journal.slots[i];

		f->slots[i] = (struct slot_facts){
			.status = a->status,
			.stored = stored->id == a->id ? stored->status : SLOT_UNKNOWN,
			.trust = trust_of(w, a->root),
			.begins_at_s = seconds(a->begins),
			.issued_at_s = seconds(a->begins),
			.not_after_s = seconds(a->begins + a->ttl),
			.is_propagated = (w->propagated >> a->id & 1) || planted == IGNORES_PROPAGATION,
			.root_is_in_use = source != SELF_SIGNED && a->root == NEW_ROOT,
			.may_fall_back = step.is_alone && !signs_at(w, now(w)),
			.may_revive = source == SELF_SIGNED && !a->is_spent,
		};
		if (stored->id != w->known[i] && planted != IGNORES_LATE_COMMIT)
			f->journal = JOURNAL_NEWER;
		if (stored->id == w->known[i] && stored->id != 0 && stored->status != a->status &&
		    f->journal == JOURNAL_SAME)
			f->journal = JOURNAL_UNSTORED;
	}
	f->issuers = (struct issuer_facts){
		.is_self_signed = source == SELF_SIGNED && (w->known[0] != 0 || w->known[1] != 0),
		.other_is_self_signed = source == SELF_SIGNED && !w->others_use_upstream,
		.other_uses_upstream = w->others_use_upstream && planted != IGNORES_OTHERS_UPSTREAM,
		.upstream_user_signs = w->others_use_upstream && (!step.is_alone || planted == IGNORES_OTHERS_ABSENCE),
	};
	f->current = w->current;
	f->has_abandoned = w->has_abandoned;
	f->svid = w->svid_root == 0 || planted == IGNORES_SVID ? TRUST_GOOD : w->trust[w->svid_root];
	f->now_s = seconds(now(w)) + LATE_S;
	f->steady_s = seconds(0) + LATE_S;
	f->ttl_s = (int64_t)w->ttl * HOUR_S;
	f->clocks_are_split = w->clock == SPLIT && planted != IGNORES_SPLIT;
	f->has_leader = w->has_leader;
}

static void load(struct world *w)
{
	for (int i = 0; i < 2; i++) {
		const struct authority *a = &w->journal.slots[i];

		w->slots[i] = *a;
		w->known[i] = a->id;
	}
	w->has_abandoned = w->journal.has_abandoned;
	w->current = w->slots[1].status == SLOT_ACTIVE ||
		     (w->slots[1].status == SLOT_PREPARED && w->slots[0].status != SLOT_PREPARED &&
		      w->slots[0].status != SLOT_ACTIVE);
}

static bool prepare(struct world *w, int slot, enum outcome outcome)
{
	uint8_t id = (uint8_t)__builtin_ctz(~used_ids(w)), known = w->known[slot];
	struct authority *a = &w->slots[slot];

	assert_true(id < IDS);
	require(!w->others_use_upstream, "a self-signed root joins the upstream CA");
	forget_unused(w);
	w->has_abandoned |= a->status == SLOT_PREPARED;
	*a = (struct authority){
		id, source == SELF_SIGNED ? id : w->issuing_root, SLOT_PREPARED, w->ttl, false, (int16_t)now(w)
	};
	w->known[slot] = id;
	if (source != SELF_SIGNED)
		append(w, a->root);
	if ((source == SELF_SIGNED || w->trust[a->root] == TRUST_GOOD) && store(w, outcome))
		return true;
	w->known[slot] = known;
	a->status = SLOT_OLD;
	a->is_spent = true;
	return false;
}

static void check_activation(const struct world *w, int slot, struct step step)
{
	const struct authority *next = &w->slots[slot], *current = &w->slots[w->current];
	bool is_trusted = trust_of(w, current->root) == TRUST_GOOD;

	if (step.request == WANTS_ACTIVATE || w->journal.slots[slot].status == SLOT_ACTIVE)
		return;
	require((w->propagated >> next->id & 1) || (step.is_alone && !signs_at(w, now(w))) ||
			(source != SELF_SIGNED && !is_trusted && next->root == NEW_ROOT),
		"an authority signs before it has propagated");
	require(!is_trusted || !signs_at(w, now(w)) || next->begins + next->ttl >= current->begins + current->ttl,
		"the successor expires first");
	require(!is_trusted || !signs_at(w, 0) || w->clock != SPLIT, "one wrong clock replaces an authority");
}

static bool activate(struct world *w, int slot, struct step step)
{
	struct authority before[] = { w->slots[0], w->slots[1] }, *former = &w->slots[w->current];

	check_activation(w, slot, step);
	if (slot != w->current && (former->status == SLOT_ACTIVE || former->status == SLOT_PREPARED)) {
		former->is_spent = former->status == SLOT_PREPARED;
		former->status = SLOT_OLD;
	}
	w->slots[slot].status = SLOT_ACTIVE;
	if (w->has_leader && !store(w, step.outcome)) {
		memcpy(w->slots, before, sizeof before);
		return false;
	}
	w->current = (uint8_t)slot;
	return true;
}

static bool perform(struct world *w, struct step step, struct rotation_facts *f, struct rotation_decision d)
{
	rotation_note_action(f, d.verb);
	switch (d.verb) {
	case DO_CONFIRM:
		if (w->has_leader)
			commit(w);
		return w->has_leader;
	case DO_RELOAD:
		load(w);
		return true;
	case DO_DISCARD:
		w->slots[d.slot].status = SLOT_OLD;
		return true;
	case DO_RETIRE:
		require(!step.is_alone, "the last member that signs gives up its CA");
		w->slots[d.slot].status = SLOT_OLD;
		return true;
	case DO_REVIVE:
		w->slots[d.slot].status = SLOT_PREPARED;
		w->propagated |= 1 << w->slots[d.slot].id; /* it has signed before */
		return true;
	case DO_PREPARE:
		return prepare(w, d.slot, step.outcome);
	case DO_ACTIVATE:
		return activate(w, d.slot, step);
	case DO_RENEW_SVID:
		w->svid_root = 0; /* by this node or by another member */
		return true;
	case DO_WITHDRAW:
		w->has_abandoned = false;
		return true;
	case DO_STORE:
		return store(w, step.outcome);
	default:
		return false;
	}
}

static void reconcile(struct world *w, struct step step)
{
	struct rotation_facts f = { .is_due = step.is_due,
				    .may_prepare = step.is_due && w->has_leader,
				    .request = step.request,
				    .requested = 1 - w->current };
	struct rotation_decision d;
	int actions = 0;

	do {
		collect(w, step, &f);
		d = rotation_decide(&f);
	} while (perform(w, step, &f, d) && !d.answers_request && ++actions < ACTIONS_MAX);
	require(actions < ACTIONS_MAX, "the rotation does not come to rest");
	require(w->slots[1 - w->current].status != SLOT_ACTIVE, "two authorities are active");
	require(w->slots[w->current].status != SLOT_ACTIVE || w->trust[w->slots[w->current].root] == TRUST_GOOD,
		"a distrusted authority signs");
	if (d.verb != DO_NOTHING)
		return;
	require(w->svid_root == 0 || w->trust[w->svid_root] == TRUST_GOOD, "the server's SVID is distrusted");
	for (int i = 0; i < 2 && w->has_leader; i++)
		require(w->journal.slots[i].status == w->slots[i].status || w->journal.slots[i].id == 0,
			"the node and its stored journal disagree");
	if (w->svid_root == 0 && signs_at(w, now(w)))
		w->svid_root = w->slots[w->current].root;
}

/* --- events --- */

static void pass_hour(struct world *w)
{
	struct authority *const all[] = { w->slots, w->journal.slots, w->late.slots };

	for (int k = 0; k < 6; k++) {
		struct authority *a = &all[k / 2][k % 2];

		a->begins = (int16_t)(a->begins + a->ttl > 0 ? a->begins - 1 : -a->ttl);
	}
	w->svid_root = 0;
}

static void propagate(struct world *w)
{
	for (int i = 0; i < 2 && w->has_leader; i++)
		w->propagated |= (w->journal.slots[i].status == SLOT_PREPARED) << w->journal.slots[i].id;
}

enum event {
	LOOK,
	CHECK_SCHEDULE,
	CHECK_ALONE,
	HOUR_PASSES,
	PROPAGATE,
	COMMIT,
	RESTART,
	HEAL,
	REPLACE_ROOT,
	RETIRE_HERE,
	RETIRE_UPSTREAM,
	POLL,
	MIRROR,
	EVENTS
};

static void happen(struct world *w, enum event event)
{
	if (event <= CHECK_ALONE)
		reconcile(w, (struct step){ event != LOOK, event == CHECK_ALONE });
	if (event == HOUR_PASSES && w->clock == RIGHT)
		pass_hour(w);
	if (event == PROPAGATE)
		propagate(w);
	if (event == COMMIT)
		commit(w);
	if (event == RESTART) {
		load(w);
		w->svid_root = 0;
		w->has_origin = planted != FORGETS_ORIGIN;
	}
	if (event == HEAL) {
		w->has_leader = true;
		w->others_use_upstream = false;
		w->clock = RIGHT;
	}
	if (event == REPLACE_ROOT && source != SELF_SIGNED)
		w->issuing_root = NEW_ROOT;
	for (int root = 1; event == RETIRE_HERE && root < IDS; root++)
		if (w->trust[root] == TRUST_TAINTED || (source != SELF_SIGNED && root == OLD_ROOT))
			retire(w, root);
	if (event == RETIRE_UPSTREAM && source == SERVER && w->issuing_root == NEW_ROOT)
		w->upstream = w->upstream == TRUST_GOOD ? TRUST_TAINTED : TRUST_ABSENT;
	if (event == POLL)
		w->polled = w->upstream;
	if (event == MIRROR)
		mirror(w);
}

/* The first nine are each request with each outcome. */
enum fault {
	LOSE_LEADER = 9,
	CHANGE_TTL,
	OTHERS_USE_UPSTREAM,
	JUMP_AHEAD,
	JUMP_BEHIND,
	SPLIT_CLOCKS,
	TAINT_A,
	TAINT_B,
	FAULTS
};

static void inject(struct world *w, int fault)
{
	const struct world before = *w;

	if (fault > 0 && fault < LOSE_LEADER)
		reconcile(w, (struct step){ fault < 3, false, fault / 3, fault % 3 });
	if (fault == LOSE_LEADER)
		w->has_leader = false;
	if (fault == CHANGE_TTL)
		w->ttl = w->ttl == long_ttl() ? long_ttl() / 2 : long_ttl();
	if (fault == OTHERS_USE_UPSTREAM && source == SELF_SIGNED)
		w->others_use_upstream = true;
	if (fault >= JUMP_AHEAD && fault <= SPLIT_CLOCKS)
		w->clock = (uint8_t)(AHEAD + fault - JUMP_AHEAD);
	if (fault >= TAINT_A && source == SELF_SIGNED && w->journal.slots[fault - TAINT_A].id != 0)
		retire(w, w->journal.slots[fault - TAINT_A].root);
	w->faults -= memcmp(&before, w, sizeof before) != 0;
}

/* Without further faults, the node must sign at once and in every later hour. */
static void check_progress(struct world w, int hours)
{
	static const enum event fair[] = { HEAL, COMMIT, REPLACE_ROOT, POLL, CHECK_SCHEDULE, MIRROR, PROPAGATE };

	for (int hour = 0; hour <= hours; hour++) {
		for (int round = 0; round < FAIR_ROUNDS; round++)
			for (size_t i = 0; i < sizeof fair / sizeof *fair; i++)
				happen(&w, fair[i]);
		require(signs_at(&w, 0), "the node never signs again");
		require(!w.journal.has_abandoned && w.trust[OLD_ROOT] >= w.upstream, "an old authority never leaves");
		pass_hour(&w);
	}
}

/* Returns the first violation, or "". */
static const char *explore(enum source chosen, enum planted fault, int faults)
{
	struct world w = {
		.issuing_root = OLD_ROOT, .has_origin = true, .has_leader = true, .faults = (uint8_t)faults
	};
	size_t slots = faults > 1 ? 1 << 27 : 1 << 22, n = 0;
	uint64_t *seen = xcalloc(slots, sizeof *seen);
	OWN_BUF stack = { 0 };

	source = chosen;
	w.ttl = long_ttl();
	planted = fault;
	violation = NULL;
	memset(w.trust, TRUST_ABSENT, sizeof w.trust);
	w.trust[OLD_ROOT] = source == SELF_SIGNED ? TRUST_ABSENT : TRUST_GOOD;
	for (buf_append(&stack, &w, sizeof w); stack.len > 0 && violation == NULL;) {
		stack.len -= sizeof w;
		memcpy(&w, stack.data + stack.len, sizeof w);
		require(++n + stack.len / sizeof w < slots / 4 * 3, "too many states");
		for (int id = 1; id < IDS; id++)
			require(!(w.revoked >> id & 1) || w.trust[id] == TRUST_ABSENT, "a revoked authority returns");
		if (n % FAIR_EVERY == 0) /* this costs more than all else */
			check_progress(w, n % LONG_EVERY == 0 ? 2 * long_ttl() : 0);
		for (int k = 0; k < EVENTS + (w.faults > 0 ? FAULTS : 0); k++) {
			struct world next = w;

			if (k < EVENTS)
				happen(&next, k);
			else
				inject(&next, k - EVENTS);
			forget_unused(&next);
			renumber(&next);
			if (memcmp(&next, &w, sizeof w) != 0 && state_is_new(seen, slots, &next, sizeof next))
				buf_append(&stack, &next, sizeof next);
		}
	}
	free(seen);
	if (planted == NO_FAULT)
		print_message("source %d: %zu states\n", source, n);
	return violation ?: "";
}

SLOW_TEST(no_order_of_events_breaks_an_invariant)
{
	int faults = (int)strtol(getenv("ROTATION_FAULTS") ?: "1", NULL, 10);

	for (enum source each = SELF_SIGNED; each < SOURCES; each++)
		CHECK_STR(explore(each, NO_FAULT, faults), "");
}

/* Each of them hides one fact from the decision. */
SLOW_TEST(planted_faults_are_found)
{
	CHECK_STR(explore(DISK, FORGETS_REVOCATION, 0), "a revoked authority returns");
	CHECK_STR(explore(DISK, IGNORES_SVID, 0), "the server's SVID is distrusted");
	CHECK_STR(explore(DISK, IGNORES_REVOKED_ROOT, 0), "a distrusted authority signs");
	CHECK_STR(explore(DISK, IGNORES_TAINT, 0), "a distrusted authority signs");
	CHECK_STR(explore(SELF_SIGNED, IGNORES_SPLIT, 1), "one wrong clock replaces an authority");
	CHECK_STR(explore(SELF_SIGNED, IGNORES_LATE_COMMIT, 1), "the node and its stored journal disagree");
	CHECK_STR(explore(SELF_SIGNED, IGNORES_PROPAGATION, 0), "an authority signs before it has propagated");
	CHECK_STR(explore(SELF_SIGNED, IGNORES_OTHERS_UPSTREAM, 1), "a self-signed root joins the upstream CA");
	CHECK_STR(explore(SELF_SIGNED, IGNORES_OTHERS_ABSENCE, 1), "the last member that signs gives up its CA");
	CHECK_STR(explore(SERVER, FORGETS_ORIGIN, 0), "an old authority never leaves");
	CHECK_STR(explore(SERVER, FORGETS_REVOCATION, 0), "a revoked authority returns");
}

static void check_request(const struct request_facts *f)
{
	bool retires = f->op != AUTHORITY_STATE && f->op != AUTHORITY_PREPARE && f->op != AUTHORITY_ACTIVATE;

	if (request_decide(f) != REQUEST_ALLOWED)
		return;
	CHECK(!retires || (f->has_id && !f->is_current && (!f->is_next || f->next == SLOT_OLD)));
	CHECK(!retires || f->is_orphan || f->current == SLOT_ACTIVE);
	CHECK(f->op != AUTHORITY_PREPARE || f->current == SLOT_ACTIVE);
	CHECK(f->op != AUTHORITY_ACTIVATE || (f->is_current && f->current == SLOT_PREPARED) ||
	      (f->is_next && f->next == SLOT_PREPARED));
}

TEST(no_request_retires_an_authority_that_may_sign)
{
	static const enum slot_status statuses[] = { SLOT_UNKNOWN, SLOT_PREPARED, SLOT_ACTIVE, SLOT_OLD };

	for (enum authority_op op = AUTHORITY_STATE; op <= AUTHORITY_REVOKE_ABOVE; op++)
		for (unsigned bits = 0; bits < 1 << 12; bits++)
			check_request(&(struct request_facts){ .kind = bits & 1 ? AUTHORITY_JWT : AUTHORITY_X509,
							       .op = op,
							       .current = statuses[bits >> 1 & 3],
							       .next = statuses[bits >> 3 & 3],
							       .has_upstream = bits >> 5 & 1,
							       .lacks_upstream = bits >> 6 & 1,
							       .has_id = bits >> 7 & 1,
							       .is_current = bits >> 8 & 1,
							       .is_next = bits >> 9 & 1,
							       .is_orphan = bits >> 10 & 1,
							       .is_published = bits >> 11 & 1 });
}
