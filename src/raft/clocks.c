/* SPDX-License-Identifier: Apache-2.0 */
/* The cluster's time, for log timestamps, new certificates and pruning (V13). It is the median of the voters' clocks,
 * so one wrong clock has no effect. If most clocks jump, nothing is pruned until they are stable. */
#include "raft/clocks.h"

#include "base/sort.h"
#include "raft/member_reports.h"
#include "raft/member_table.h"
#include "raft/status.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

enum { CONTACT_MS = 5 * 1000 };

int64_t clocks_median(int64_t *base_ms, size_t n)
{
	if (n == 0)
		return 0;
	sort_numbers(base_ms, n);
	return base_ms[(n - 1) / 2];
}

bool clocks_are_split(const int64_t *sorted_ms, size_t n)
{
	return n > 1 && sorted_ms[n / 2] - sorted_ms[(n - 1) / 2] > CLOCK_APART_MS;
}

int64_t clocks_apart(const int64_t *base_ms, size_t n)
{
	int64_t least = n > 0 ? base_ms[0] : 0, most = least;

	for (size_t i = 1; i < n; i++) {
		least = base_ms[i] < least ? base_ms[i] : least;
		most = base_ms[i] > most ? base_ms[i] : most;
	}
	return most - least;
}

int64_t clocks_stamp(int64_t last_ms, int64_t now_ms, bool *stepped)
{
	*stepped = last_ms - now_ms > CLOCK_APART_MS;
	return now_ms < last_ms && !*stepped ? last_ms : now_ms;
}

/* --- detecting clock jumps --- */

static int64_t wait_after(int64_t jump_ms)
{
	return llabs(jump_ms) < CLOCK_FAR_MS ? CLOCK_STEADY_MS : CLOCK_STEP_MS;
}

void steady_begin(struct steady *s, int64_t clock_ms, int64_t running_ms, int64_t stamp_ms)
{
	*s = (struct steady){
		.base_ms = clock_ms - running_ms,
		.held_ms = clock_ms - running_ms,
		.since_ms = running_ms,
		.wait_ms = stamp_ms == 0 ? 0 : wait_after(clock_ms - stamp_ms),
		.settled = stamp_ms != 0 && llabs(clock_ms - stamp_ms) <= CLOCK_STEADY_MS,
	};
}

int64_t steady_look(struct steady *s, int64_t clock_ms, int64_t running_ms)
{
	int64_t base_ms = clock_ms - running_ms, jump_ms = base_ms - s->base_ms;

	s->base_ms = base_ms; /* NTP moves it a little all the time */
	if (llabs(jump_ms) > CLOCK_APART_MS) {
		s->since_ms = running_ms;
		s->wait_ms = wait_after(base_ms - s->held_ms);
	} else {
		jump_ms = 0;
	}
	s->settled = s->settled || running_ms - s->since_ms >= CLOCK_STEADY_MS;
	if (llabs(base_ms - s->held_ms) <= CLOCK_APART_MS || steady_left_ms(s, running_ms) == 0)
		s->held_ms = base_ms;
	return jump_ms;
}

int64_t steady_left_ms(const struct steady *s, int64_t running_ms)
{
	int64_t gone_ms = running_ms - s->since_ms;

	return gone_ms < s->wait_ms ? s->wait_ms - gone_ms : 0;
}

/* --- the replica's clocks --- */

struct clocks {
	_Atomic int64_t median_base_ms; /* the voters' median wall clock when clock_boot_ms was 0; 0: none yet */
	atomic_bool is_split;
	int64_t last_stamp_ms;          /* Raft loop */

	/* under the replica's lock */
	int64_t agreed_ms;  /* the last median of several clocks that were not split; 0: none */
	int64_t apart_ms;   /* the largest difference between two members' clocks */
	int64_t stepped_ms; /* clock_mono_ms when an applied timestamp last went back; 0: never */

	pthread_mutex_t steady_lock; /* guards `steady`; the innermost lock */
	struct steady steady;
};

void clocks_init(struct replica *r)
{
	r->clocks = arena_alloc(r->arena, sizeof *r->clocks);
	*r->clocks = (struct clocks){ .steady_lock = PTHREAD_MUTEX_INITIALIZER };
}

/* Of two halves, the one counts that has not jumped. After a start, only the log's last timestamp can show that. */
static int64_t choose_base(struct replica *r, int64_t *voters, size_t n)
{
	int64_t lower_ms = clocks_median(voters, n), upper_ms = voters[n / 2], agreed_ms = r->clocks->agreed_ms;

	r->clocks->is_split = clocks_are_split(voters, n);
	if (!r->clocks->is_split) {
		r->clocks->agreed_ms = n > 1 ? lower_ms : agreed_ms;
		return lower_ms;
	}
	if (agreed_ms != 0)
		return llabs(upper_ms - agreed_ms) < llabs(lower_ms - agreed_ms) ? upper_ms : lower_ms;
	return clock_boot_ms() + lower_ms < r->status.stamp_ms - CLOCK_APART_MS ? upper_ms : lower_ms;
}

bool replica_clocks_are_split(const struct replica *r)
{
	return r != NULL && r->clocks->is_split;
}

void clocks_update(struct replica *r)
{
	int64_t all[CONF_MAX + 1], voters[CONF_MAX + 1], now_ms = clock_mono_ms();
	int64_t own_ms = clock_wall_ms() - clock_boot_ms();
	size_t n = 0, n_voters = 0;

	pthread_mutex_lock(&r->lock);
	all[n++] = own_ms;
	if (conf_is_voter(&status_core(r)->conf, r->id))
		voters[n_voters++] = own_ms;
	for (size_t i = 0; i < r->members->n && n <= CONF_MAX; i++) {
		const Pb__Member *member = r->members->rows[i];
		const struct member_report *report =
			member->removed || member->id == r->id ? NULL : member_reports_get(r, member->id);

		if (report == NULL || report->heard_ms == 0 || now_ms - report->heard_ms > CONTACT_MS)
			continue;
		all[n++] = report->wall_base_ms;
		if (conf_is_voter(&status_core(r)->conf, member->id))
			voters[n_voters++] = report->wall_base_ms;
	}
	r->clocks->apart_ms = clocks_apart(all, n);
	atomic_store(&r->clocks->median_base_ms, n_voters == 0 ? own_ms : choose_base(r, voters, n_voters));
	pthread_mutex_unlock(&r->lock);
}

/* Extrapolated from the last reports with clock_boot_ms, so a jump of this node's wall clock has no effect. */
static int64_t median_now_ms(const struct replica *r)
{
	int64_t base_ms = atomic_load(&r->clocks->median_base_ms);

	return base_ms == 0 ? clock_wall_ms() : clock_boot_ms() + base_ms;
}

/* Every query samples the clock, so a jump is detected before a decision depends on the new time. */
static struct steady sample_clock(struct replica *r, int64_t *running_ms)
{
	struct steady now;
	int64_t jump_ms;

	pthread_mutex_lock(&r->clocks->steady_lock);
	*running_ms = clock_boot_ms();
	jump_ms = steady_look(&r->clocks->steady, median_now_ms(r), *running_ms);
	now = r->clocks->steady;
	pthread_mutex_unlock(&r->clocks->steady_lock);
	if (jump_ms != 0)
		log_warn("The clock jumped; expiration checks and pruning do not rely on the new time until "
			 "the clock is stable",
			 KV("subsystem_name", "clock"), KV_NUM("by_seconds", jump_ms / 1000),
			 KV_NUM("steady_in_seconds", steady_left_ms(&now, *running_ms) / 1000));
	return now;
}

void clocks_begin(struct replica *r, int64_t stamp_ms)
{
	r->clocks->last_stamp_ms = stamp_ms;
	steady_begin(&r->clocks->steady, clock_wall_ms(), clock_boot_ms(), stamp_ms);
}

void clocks_continue_stamps(struct replica *r)
{
	pthread_mutex_lock(&r->lock);
	r->clocks->last_stamp_ms = r->status.stamp_ms;
	pthread_mutex_unlock(&r->lock);
}

void replica_watch_clock(struct replica *r)
{
	int64_t running_ms;

	sample_clock(r, &running_ms);
}

int64_t replica_steady_ms(struct replica *r)
{
	int64_t running_ms, held_ms;

	if (r == NULL)
		return clock_wall_ms();
	held_ms = sample_clock(r, &running_ms).held_ms;
	return running_ms + held_ms;
}

int64_t clocks_unchanged_ms(struct replica *r)
{
	int64_t running_ms;
	struct steady now = sample_clock(r, &running_ms);

	return running_ms - now.since_ms;
}

/* Join tokens and request IDs expire by the log's timestamps. So timestamps ignore a jump, if there is enough history
 * to recognize it. */
static int64_t time_for_stamp_ms(struct replica *r)
{
	int64_t running_ms;
	struct steady now = sample_clock(r, &running_ms);

	return running_ms + (now.settled ? now.held_ms : now.base_ms);
}

int64_t clocks_next_stamp(struct replica *r)
{
	int64_t last_ms = r->clocks->last_stamp_ms;
	bool stepped;

	r->clocks->last_stamp_ms = clocks_stamp(last_ms, time_for_stamp_ms(r), &stepped);
	if (stepped)
		log_warn("The cluster time was ahead and has been set back; pruning is paused for an hour",
			 KV("subsystem_name", "raft"),
			 KV_NUM("by_seconds", (last_ms - r->clocks->last_stamp_ms) / 1000));
	return r->clocks->last_stamp_ms;
}

void clocks_applied(struct replica *r, int64_t before_ms, int64_t stamp_ms)
{
	if (before_ms - stamp_ms > CLOCK_APART_MS)
		r->clocks->stepped_ms = clock_mono_ms();
}

int64_t replica_median_ms(const struct replica *r)
{
	return r == NULL ? clock_wall_ms() : median_now_ms(r);
}

int64_t replica_now_ms(struct replica *r)
{
	int64_t own_ms = clock_wall_ms(), median_ms = r == NULL ? own_ms : median_now_ms(r);

	if (median_ms < own_ms)
		return median_ms;
	/* This clock is far behind, and the others have not jumped. It would date certificates in the past. */
	if (median_ms - own_ms > CLOCK_APART_MS && replica_steady_ms(r) - own_ms > CLOCK_APART_MS)
		return median_ms;
	return own_ms;
}

enum code replica_may_prune(struct replica *r, struct err *err)
{
	int64_t stepped_ms, apart_ms, since_ms, running_ms;
	struct steady steady = sample_clock(r, &running_ms);

	pthread_mutex_lock(&r->lock);
	stepped_ms = r->clocks->stepped_ms;
	apart_ms = r->clocks->apart_ms;
	pthread_mutex_unlock(&r->lock);
	since_ms = clock_mono_ms() - stepped_ms;
	if (apart_ms > CLOCK_APART_MS)
		return err_set(err, CODE_FAILED_PRECONDITION, "the members' clocks differ by %" PRId64 " s",
			       apart_ms / 1000);
	if (stepped_ms != 0 && since_ms < CLOCK_STEP_MS)
		return err_set(err, CODE_FAILED_PRECONDITION, "the cluster time was set back %" PRId64 " s ago",
			       since_ms / 1000);
	if (steady_left_ms(&steady, running_ms) > 0)
		return err_set(err, CODE_UNAVAILABLE,
			       "the clock has not been stable for long enough (%" PRId64 " s remaining)",
			       steady_left_ms(&steady, running_ms) / 1000);
	return CODE_OK;
}

static const char *span_text(int64_t ms, char out[48])
{
	int64_t s = ms / 1000;

	if (s >= 2 * 86400)
		snprintf(out, 48, "%" PRId64 " days", s / 86400);
	else if (s >= 2 * 3600)
		snprintf(out, 48, "%" PRId64 " hours", s / 3600);
	else
		snprintf(out, 48, "%" PRId64 " s", s);
	return out;
}

enum code clocks_check_joiner(struct replica *r, const char *name, int64_t clock_ms, struct err *err)
{
	int64_t ahead_ms = (clock_ms > 0 ? clock_ms : 0) - median_now_ms(r); /* a negative time could overflow */
	char text[48];

	if (clock_ms == 0 || llabs(ahead_ms) <= CLOCK_APART_MS)
		return CODE_OK;
	return err_set(err, CODE_FAILED_PRECONDITION,
		       "the clock of '%s' is %s %s the cluster time: synchronize the clock (NTP) and join again; the "
		       "cluster token has not been used",
		       name, span_text(llabs(ahead_ms), text), ahead_ms > 0 ? "ahead of" : "behind");
}
