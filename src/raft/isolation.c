/* SPDX-License-Identifier: Apache-2.0 */
/* No member dials a member from which it is cut off. So a new connection shows that the other side is no longer
 * isolated, or never was. This member then cancels its own isolation, and so the cancellation spreads to all. */
#include "raft/isolation.h"

#include "base/clock.h"
#include "base/log.h"
#include "raft/replica_inside.h"

#include <stdio.h>

enum {
	SETTLE_MS = 3000,   /* the members do not begin at the same moment */
	ELECTION_MS = 8000, /* a majority has elected a leader by then, and no member has closed its port yet */
};

bool isolation_begin(struct replica *r, uint64_t member, int64_t seconds, const char *author)
{
	struct isolation new = { .member = member, .begin_ms = clock_boot_ms() + ISOLATION_DELAY_MS };
	bool is_free;

	new.end_ms = new.begin_ms + seconds * 1000;
	new.end_s = (clock_wall_ms() + ISOLATION_DELAY_MS) / 1000 + seconds;
	snprintf(new.author, sizeof new.author, "%s", author);
	pthread_mutex_lock(&r->lock);
	is_free = r->isolation.end_ms == 0;
	if (is_free)
		r->isolation = new;
	pthread_mutex_unlock(&r->lock);
	if (is_free)
		log_warn("A drill cuts the connections between members", KV("started_by", new.author),
			 KV_TIME("ends_at", new.end_s), KV("subsystem_name", "cluster"));
	return is_free;
}

void isolation_end(struct replica *r, const char *cause)
{
	bool was_running;

	pthread_mutex_lock(&r->lock);
	was_running = r->isolation.end_ms != 0;
	r->isolation.end_ms = 0;
	pthread_mutex_unlock(&r->lock);
	if (was_running)
		log_info("The drill is over", KV("cause", cause), KV("subsystem_name", "cluster"));
}

bool isolation_get(struct replica *r, struct isolation *out)
{
	bool is_running;

	pthread_mutex_lock(&r->lock);
	is_running = r->isolation.end_ms != 0;
	if (is_running && out != NULL)
		*out = r->isolation;
	pthread_mutex_unlock(&r->lock);
	return is_running;
}

/* NULL: it continues. */
static const char *cause_to_end(struct replica *r, const struct isolation *isolation, bool was_dialed)
{
	int64_t age_ms = clock_boot_ms() - isolation->begin_ms;
	struct replica_view view;

	if (clock_boot_ms() >= isolation->end_ms)
		return "its time is over";
	if (was_dialed && age_ms > SETTLE_MS)
		return "another member has canceled it, or has restarted";
	if (isolation->member == 0 || isolation->member == r->id || age_ms < ELECTION_MS)
		return NULL;
	/* Otherwise a real failure beside the drill would cost the quorum. */
	replica_view(r, &view);
	return clock_mono_ms() - view.leader_heard_ms > ELECTION_MS ? "the other members have no leader" : NULL;
}

bool isolation_cuts(void *replica, uint64_t member, bool has_dialed)
{
	struct replica *r = replica;
	struct isolation isolation;
	const char *cause;
	bool is_apart;

	if (!isolation_get(r, &isolation) || clock_boot_ms() < isolation.begin_ms)
		return false;
	is_apart = isolation.member == 0 || isolation.member == member || isolation.member == r->id;
	cause = cause_to_end(r, &isolation, is_apart && has_dialed);
	if (cause != NULL)
		isolation_end(r, cause);
	return is_apart && cause == NULL;
}
