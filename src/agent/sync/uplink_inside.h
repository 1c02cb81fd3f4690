/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_SYNC_UPLINK_INSIDE_H
#define AGENT_SYNC_UPLINK_INSIDE_H

#include "agent/sync/uplink.h"
#include "base/condition.h"

struct uplink {
	struct arena *arena;
	struct svid_trust server;
	struct channel_options options;
	struct channel *channel;
	struct fence *fence;            /* may be NULL */
	struct buf servers;             /* the value of METADATA_SERVERS */
	struct identity *next_identity; /* NULL: the channel has the latest one */
	int64_t failovers_paid_ms; /* the rate limit after UNAVAILABLE: all failovers so far are paid off by then */
	struct link streams;

	/* silence.c */
	struct allowance *allowances;
	int64_t ping_interval_ms, long_poll_heard_ms;
	int64_t patience_ms, hurry_until_ms;
	bool is_watching;
	int64_t next_check_ms;
	struct condition check_now;
};

struct uplink_stream {
	struct link link; /* in the uplink's `streams` */
	struct uplink *uplink;
	const struct method *method;
	struct channel_stream *call;
	uint64_t generation; /* of its connection */
	bool abandoned;      /* closed by its caller, and kept to see whether the server answers */

	/* silence.c */
	int64_t waiting_since_ms; /* 0: no answer is due */
	int64_t suspected_ms;     /* when half of the allowance had passed; 0: not yet */
	int64_t pinged_ms;        /* of a long poll: its last PING */
	int64_t longest_wait_ms;
	bool was_answered;
};

static inline bool on_current_connection(const struct uplink_stream *stream)
{
	return stream->generation == channel_generation(stream->uplink->channel);
}

/* --- silence.c --- */

void silence_expect(struct uplink_stream *stream);      /* an answer is due from now on */
void silence_learn(const struct uplink_stream *stream); /* it is about to be freed */
bool silence_keeps(const struct uplink_stream *stream); /* is it worth keeping after its caller has given up? */
int64_t silence_deadline_ms(const struct uplink_stream *stream); /* of its method's timeout, while an answer is due */

#endif
