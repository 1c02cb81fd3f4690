/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_CONSOLE_FEED_H
#define CMD_CONSOLE_FEED_H

#include "cmd/console/session.h"

#include <stdatomic.h>

/* A feed keeps the newest copy of one kind of data. It has its own thread and connection, so a slow call delays only
 * its own feed. It calls the server only while a page reads it. Feeds run until the process exits.
 * If a server refuses one feed what it has allowed before, all feeds drop their copies. */
struct feed;

/* Immutable once its feed has published it. */
struct feed_copy {
	atomic_int references;
	struct arena *arena;
	const void *data;
	struct feed_copy *base; /* a reference to another feed's copy that `data` points into, or NULL */
	uint64_t change_count;  /* of Cluster.ChangeCounts before `data` was listed, or a digest of its inputs */
	int64_t listed_ms;
	uint64_t access_version; /* servers_access_version before `data` was fetched */
};

struct feed_source {
	/* Fills `next`, whose arena is also the session's. If `last` is still current, it leaves next->data NULL.
	 * `last` is NULL at first, and after the caller's access has changed. */
	enum code (*fetch)(struct session *session, const struct feed_copy *last, struct feed_copy *next,
			   struct err *err);
	int64_t interval_ms, timeout_ms;
	int64_t rest; /* after a fetch, pause for this multiple of its work_ms, which limits the server's load */
	unsigned permissions; /* a role needs one of them; 0: none */
};

struct feed *feed_start(const struct feed_source *source, const struct console *console);

struct feed_reading {
	struct feed_copy *copy; /* NULL: none is fetched, or the caller may have lost the right to see it */
	int64_t age_ms;         /* since the copy was last known to be current */
	int64_t busy_ms;        /* the duration of the fetch in progress */
	struct err failure;     /* of the last fetch */
	uint64_t access_version;
};

/* Never waits for the server. Any thread may call it. */
void feed_read(struct feed *feed, struct feed_reading *out);
void feed_reading_done(struct feed_reading *reading);
#define OWN_READING __attribute__((cleanup(feed_reading_done))) struct feed_reading

static inline const void *feed_data(const struct feed_reading *reading)
{
	return reading->copy != NULL ? reading->copy->data : NULL;
}

/* Appends the JSON members that tell the page how current the data is. */
void feed_put_state(struct buf *out, const struct feed_reading *reading);

#endif
