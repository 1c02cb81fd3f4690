/* SPDX-License-Identifier: Apache-2.0 */
/* The rules of the health model. A stall is judged against a fixed limit. Slowness is judged against the other members,
 * so a cluster that is slow everywhere has no sick member. The limits grow with the election timeout, which is how an
 * operator declares a slow environment. */
#include "raft/health.h"

#include "base/sort.h"

enum { STALL_MS = 2000, MARGIN_MS = 20, SLOW_AFTER_MS = 2000, SLOW_GAP_MS = 3000, SYNC_WAKEUPS = 3 };
enum { WEAK_FOR_MS = 15 * 1000 };
enum { LOSS_PACKETS = 5, LOSS_SECONDS = 3 }; /* less is chance, or a single short outage */

static int64_t larger(int64_t a, int64_t b)
{
	return a > b ? a : b;
}

int64_t health_stall_ms(const struct health *health)
{
	return larger(STALL_MS, 2 * health->election_ms);
}

int64_t health_margin_ms(const struct health *health)
{
	return larger(MARGIN_MS, health->election_ms / 15);
}

/* A sync or a round trip that takes this long is worth a warning. */
static int64_t slow_ms(const struct health *health)
{
	return 5 * health_margin_ms(health);
}

int health_index(const struct health *health, uint64_t member)
{
	for (unsigned i = 0; i < health->n; i++)
		if (health->members[i].id == member)
			return (int)i;
	return -1;
}

/* Is the member's report recent enough to be used? */
static bool answers(const struct health *health, unsigned i)
{
	const struct health_member *member = &health->members[i];

	return member->self || (member->connected && member->silent_ms < health_stall_ms(health));
}

static void diagnose(struct member_health *verdict, bool applies, enum health_problem problem, int64_t measured_ms)
{
	if (!applies || (verdict->problem != HEALTH_OK && verdict->problem < problem))
		return;
	verdict->problem = problem;
	verdict->measured_ms = measured_ms;
}

/* --- links --- */

static const struct health_link *reported_link(const struct health *health, unsigned from, unsigned to)
{
	const struct health_report *report = &health->members[from].report;

	for (unsigned i = 0; i < report->n_links && answers(health, from); i++)
		if (report->links[i].member == health->members[to].id)
			return &report->links[i];
	return NULL;
}

/* Two members connect at different moments after a restart, so a link is silent only if it is silent for both. A link
 * that neither reports is assumed to work, but is never preferred to a measured one. */
static struct link_health merge_ends(const struct health *health, unsigned a, unsigned b)
{
	const struct link_health unknown = { .rtt_peak_ms = HEALTH_NEVER_MS };
	struct link_health link = { .silent_ms = INT64_MAX };
	const unsigned ends[] = { a, b };

	for (unsigned i = 0; i < 2; i++) {
		const struct health_link *end = reported_link(health, ends[i], ends[1 - i]);
		int64_t silent_ms;

		if (end == NULL)
			continue;
		silent_ms = larger(end->silent_ms, health->members[ends[i]].silent_ms); /* a report can be old, too */
		if (silent_ms < link.silent_ms)
			link.silent_ms = silent_ms;
		link.rtt_ms = larger(link.rtt_ms, end->rtt_ms);
		link.rtt_peak_ms = larger(link.rtt_peak_ms, end->rtt_peak_ms);
		link.loss.sent += end->loss.sent;
		link.loss.lost += end->loss.lost;
		link.loss.seconds = (unsigned)larger(link.loss.seconds, end->loss.seconds);
		link.loss.missed_s = (unsigned)larger(link.loss.missed_s, end->loss.missed_s);
	}
	return link.silent_ms == INT64_MAX ? unknown : link;
}

/* Returns the round-trip time of the fastest measured link. */
static int64_t merge_links(struct health *health)
{
	int64_t fastest_ms = HEALTH_NEVER_MS;

	for (unsigned a = 0; a < health->n; a++) {
		health->links[a][a] = (struct link_health){ 0 };
		for (unsigned b = 0; b < a; b++) {
			struct link_health link = merge_ends(health, a, b);

			health->links[a][b] = health->links[b][a] = link;
			if (link.rtt_peak_ms < HEALTH_NEVER_MS && link.silent_ms < health_stall_ms(health) &&
			    link.rtt_ms < fastest_ms)
				fastest_ms = link.rtt_ms;
		}
	}
	return fastest_ms;
}

static void assess_links(struct health *health, int64_t slow_above_ms)
{
	for (unsigned a = 0; a < health->n; a++) {
		for (unsigned b = 0; b < health->n; b++) {
			struct link_health *link = &health->links[a][b];

			if (link->silent_ms >= health_stall_ms(health))
				link->problem = HEALTH_LINK_DOWN;
			else if (link->rtt_ms > slow_above_ms)
				link->problem = HEALTH_LINK_SLOW;
		}
	}
}

/* The members notice a failure a moment apart. Half the limit keeps a witness from vouching for a dead member. */
static const struct health_link *find_witness(const struct health *health, unsigned i)
{
	for (unsigned witness = 0; witness < health->n; witness++) {
		const struct health_link *link = reported_link(health, witness, i);

		if (link != NULL && link->silent_ms < health_stall_ms(health) / 2)
			return link;
	}
	return NULL;
}

static bool is_poor(const struct health *health, const struct link_health *link, int64_t slow_above_ms)
{
	return link->problem != HEALTH_OK || link->silent_ms >= health_stall_ms(health) / 2 ||
	       (link->rtt_peak_ms > slow_above_ms && link->rtt_peak_ms < HEALTH_NEVER_MS);
}

/* A member's own network is to blame if it has a bad link and no good one, while others have good links. Packet loss
 * makes a link vary, so a link may be merely poor at any moment, or even good once the member counts as slow. But a
 * link that stays good clears the member, or a single cut link would keep the member unhealthy until its repair. */
static void assess_network(struct health *health, unsigned i, int64_t slow_above_ms)
{
	const struct slowness *slowness = &health->members[i].slowness;
	struct member_health *suspicion = &health->suspicions[i];
	int64_t best_ms = HEALTH_NEVER_MS;
	bool has_bad_link = false, has_good_link = false, others_are_fine = false;
	bool was_slow =
		slowness->problem == HEALTH_SLOW_NETWORK && slowness->last_ms - slowness->proven_ms < WEAK_FOR_MS;
	unsigned links = 0;

	for (unsigned other = 0; other < health->n; other++) {
		const struct link_health *link = &health->links[i][other];
		int64_t ms = link->problem == HEALTH_LINK_SLOW ? link->rtt_ms : link->rtt_peak_ms;

		if (other == i || health->verdicts[other].problem == HEALTH_UNREACHABLE)
			continue;
		links++;
		has_bad_link |= link->problem != HEALTH_OK;
		if (!is_poor(health, link, slow_above_ms))
			has_good_link = true;
		else if (ms < best_ms)
			best_ms = ms;
		for (unsigned third = 0; third < other; third++)
			others_are_fine |= third != i && health->links[other][third].problem == HEALTH_OK;
	}
	diagnose(suspicion, links >= 2 && has_bad_link && (was_slow || !has_good_link) && others_are_fine,
		 HEALTH_SLOW_NETWORK, best_ms);
	suspicion->is_weak = suspicion->problem == HEALTH_SLOW_NETWORK && has_good_link;
}

/* --- members --- */

static int64_t sync_ms(const struct health_report *report)
{
	return report->sync_ms;
}

static int64_t cpu_delay_ms(const struct health_report *report)
{
	return report->cpu_delay_ms;
}

/* Compares a member with the upper median of the others. */
static bool is_much_slower(const struct health *health, unsigned i, int64_t (*measure)(const struct health_report *),
			   int64_t at_least_ms)
{
	int64_t own_ms = measure(&health->members[i].report), others_ms[CONF_MAX];
	unsigned n = 0;

	for (unsigned other = 0; other < health->n; other++)
		if (other != i && answers(health, other) && health->members[other].report.n_links > 0)
			others_ms[n++] = measure(&health->members[other].report);
	sort_numbers(others_ms, n);
	return n > 0 && own_ms > at_least_ms && own_ms > HEALTH_FACTOR * others_ms[n / 2];
}

static bool has_slow_cpu(const struct health *health, unsigned i)
{
	return answers(health, i) && is_much_slower(health, i, cpu_delay_ms, health_margin_ms(health));
}

/* A sync is timed across several threads, and a starved CPU delays each of them. */
static bool has_slow_disk(const struct health *health, unsigned i)
{
	int64_t explained_ms = has_slow_cpu(health, i) ? SYNC_WAKEUPS * health->members[i].report.cpu_delay_ms : 0;

	return is_much_slower(health, i, sync_ms, slow_ms(health) + explained_ms);
}

static void assess_report(struct health *health, unsigned i)
{
	const struct health_member *member = &health->members[i];
	const struct health_report *report = &member->report;
	struct member_health *verdict = &health->verdicts[i], *suspicion = &health->suspicions[i];
	int64_t stall_ms = health_stall_ms(health);

	diagnose(verdict, report->disk_wait_ms >= stall_ms, HEALTH_DISK_STALLED, report->disk_wait_ms);
	diagnose(verdict, report->apply_wait_ms >= stall_ms, HEALTH_APPLY_STALLED, report->apply_wait_ms);
	diagnose(verdict, report->sign_wait_ms >= stall_ms, HEALTH_SIGNING_STALLED, report->sign_wait_ms);
	diagnose(verdict, report->recovering, HEALTH_RECOVERING, 0);
	diagnose(suspicion, has_slow_disk(health, i), HEALTH_SLOW_DISK, report->sync_ms);
	diagnose(suspicion, has_slow_cpu(health, i), HEALTH_SLOW_CPU, report->cpu_delay_ms);
	diagnose(verdict, member->unled_ms >= stall_ms, HEALTH_NOT_FOLLOWING, member->unled_ms);
	diagnose(verdict, member->lag_ms >= stall_ms, HEALTH_LAGGING, member->lag_ms);
	diagnose(verdict, report->out_of_service[0] != '\0', HEALTH_OUT_OF_SERVICE, 0);
	diagnose(verdict, report->log_stalled, HEALTH_LOG_STALLED, 0);
	diagnose(verdict, report->log_failure[0] != '\0', HEALTH_LOG_FAILING, 0);
	verdict->replicates = report->disk_wait_ms < stall_ms && !report->recovering && member->unled_ms < stall_ms &&
			      member->store_lag_ms < stall_ms;
}

static void assess_silent(struct health *health, unsigned i)
{
	const struct health_link *witness = find_witness(health, i);

	if (witness == NULL)
		diagnose(&health->verdicts[i], true, HEALTH_UNREACHABLE, health->members[i].silent_ms);
	else if (witness->problem > HEALTH_UNREACHABLE && !health_is_minor(witness->problem))
		diagnose(&health->verdicts[i], true, witness->problem, witness->measured_ms);
}

/* A member that cannot write its state rejects members that have joined since. */
static bool explains_bad_links(enum health_problem problem)
{
	return problem == HEALTH_UNREACHABLE || problem == HEALTH_SLOW_CPU || problem == HEALTH_SLOW_NETWORK ||
	       problem == HEALTH_NOT_FOLLOWING || problem == HEALTH_LAGGING || problem == HEALTH_DISK_STALLED ||
	       problem == HEALTH_APPLY_STALLED;
}

/* If only one end of a bad link suffers, the other end is not named. A slow disk can hide a slow CPU. */
static void clear_explained_links(struct health *health)
{
	for (unsigned i = 0; i < health->n; i++) {
		if (!explains_bad_links(health->verdicts[i].problem) &&
		    !explains_bad_links(health->suspicions[i].problem) && !has_slow_cpu(health, i))
			continue;
		for (unsigned other = 0; other < health->n; other++)
			health->links[i][other].problem = health->links[other][i].problem = HEALTH_OK;
	}
}

/* --- packet loss that is too light to show in the round trips --- */

static bool is_lossy(const struct health_loss *loss)
{
	return loss->lost >= LOSS_PACKETS && loss->seconds >= LOSS_SECONDS && loss->lost * 100 >= loss->sent;
}

/* Does another link of the member lose much less? A quiet link proves that only after enough packets. A link
 * whose count has restarted proves it only if the loss continued after the restart. */
static bool has_cleaner_link(const struct health *health, unsigned i, const struct health_loss *lossy)
{
	for (unsigned other = 0; other < health->n; other++) {
		const struct health_loss *loss = &health->links[i][other].loss;
		double expected = (double)lossy->lost * (double)loss->sent / (double)larger(lossy->sent, 1);
		int64_t overlap_s = (int64_t)lossy->seconds + lossy->missed_s - loss->missed_s;

		if (overlap_s >= LOSS_SECONDS && expected >= (double)(LOSS_PACKETS + HEALTH_FACTOR * loss->lost))
			return true;
	}
	return false;
}

/* A member that has a cleaner link is not to blame. If neither member has one, the network is lossy everywhere. */
static void assess_loss(struct health *health, unsigned a, unsigned b)
{
	struct link_health *link = &health->links[a][b];
	struct member_health *verdict = &health->verdicts[a];

	if (link->problem != HEALTH_OK || !verdict->healthy || !health->verdicts[b].healthy || !is_lossy(&link->loss) ||
	    !has_cleaner_link(health, b, &link->loss))
		return;
	if (has_cleaner_link(health, a, &link->loss)) {
		link->problem = HEALTH_LINK_LOSSY;
	} else {
		diagnose(verdict, true, HEALTH_PACKET_LOSS, 0);
		verdict->loss = link->loss;
	}
}

/* --- the assessment --- */

unsigned health_cut_from(const struct health *health, unsigned i)
{
	unsigned set = 0;

	for (unsigned other = 0; other < health->n; other++)
		set |= (unsigned)(health->links[i][other].silent_ms >= health_stall_ms(health)) << other;
	return set;
}

void health_assess(struct health *health)
{
	int64_t slow_above_ms = larger(slow_ms(health), HEALTH_FACTOR * merge_links(health));

	assess_links(health, slow_above_ms);
	for (unsigned i = 0; i < health->n; i++) {
		const struct health_member *member = &health->members[i];
		struct member_health *verdict = &health->verdicts[i];

		*verdict = (struct member_health){ .silent_ms = member->silent_ms, .lag_ms = member->lag_ms };
		health->suspicions[i] = (struct member_health){ 0 };
		diagnose(verdict, member->slowness.problem != HEALTH_OK, member->slowness.problem,
			 member->slowness.measured_ms);
		if (answers(health, i))
			assess_report(health, i);
		else
			assess_silent(health, i);
	}
	for (unsigned i = 0; i < health->n; i++) {
		enum health_problem problem = health->verdicts[i].problem;

		if (problem != HEALTH_UNREACHABLE)
			assess_network(health, i, slow_above_ms);
		health->verdicts[i].healthy = answers(health, i) && (problem == HEALTH_OK || health_is_minor(problem));
	}
	for (unsigned a = 0; a < health->n; a++)
		for (unsigned b = 0; b < health->n; b++)
			assess_loss(health, a, b);
	clear_explained_links(health);
}

void slowness_update(struct slowness *slowness, const struct member_health *suspicion, int64_t now_ms)
{
	if (now_ms - slowness->last_ms >= SLOW_GAP_MS)
		*slowness = (struct slowness){ 0 };
	if (suspicion->problem == HEALTH_OK)
		return;
	if (slowness->first_ms == 0)
		slowness->first_ms = now_ms;
	slowness->last_ms = now_ms;
	if (!suspicion->is_weak)
		slowness->proven_ms = now_ms;
	if (now_ms - slowness->first_ms < SLOW_AFTER_MS)
		return;
	slowness->problem = suspicion->problem;
	slowness->measured_ms = suspicion->measured_ms;
}

/* Closing a port makes every agent reconnect, so a short stall must not do it. And if no member is better off, it is
 * better that all continue to sign. */
bool health_should_withdraw(const struct health *health, unsigned i)
{
	const struct member_health *verdict = &health->verdicts[i];

	if ((verdict->problem != HEALTH_DISK_STALLED && verdict->problem != HEALTH_APPLY_STALLED) ||
	    verdict->measured_ms < health_stall_ms(health) * 5 / 2)
		return false;
	for (unsigned other = 0; other < health->n; other++)
		if (health->verdicts[other].healthy)
			return true;
	return false;
}
