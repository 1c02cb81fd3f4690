/* SPDX-License-Identifier: Apache-2.0 */
#include "api/call/first_writes.h"

#include "base/arena.h"
#include "base/fault.h"

#include <stdlib.h>

enum {
	NEW_MS = 10000,    /* the age up to which a connection is new */
	MANY = 32,         /* on each loop: still enough for large batches */
	LATE_MS = 100,     /* longer than a write takes in a healthy cluster */
	STOPPED_MS = 1000, /* half of the time that trefoil-agent gives its first attempt */
	BATCH_MS = 250,
};

struct first_writes {
	struct link waiting; /* the oldest first */
	size_t n_waiting;
	int64_t outcome_ms; /* of the latest write that had one, counted or not */
};

struct first_writes *first_writes_new(void)
{
	struct first_writes *writes = xcalloc(1, sizeof *writes);

	list_init(&writes->waiting);
	return writes;
}

void first_writes_free(struct first_writes *writes)
{
	free(writes);
}

void first_writes_begin(struct first_writes *writes, struct first_write *write, int64_t *accepted_ms, int64_t now_ms)
{
	list_init(&write->link);
	write->began_ms = now_ms;
	if (*accepted_ms != 0 && now_ms - *accepted_ms < NEW_MS) {
		list_push(&writes->waiting, &write->link);
		writes->n_waiting++;
	}
	*accepted_ms = 0;
}

void first_writes_end(struct first_writes *writes, struct first_write *write, bool has_outcome, int64_t now_ms)
{
	writes->n_waiting -= !list_empty(&write->link);
	list_remove(&write->link);
	if (has_outcome)
		writes->outcome_ms = now_ms;
}

bool first_writes_are_behind(const struct first_writes *writes, int64_t now_ms)
{
	int64_t oldest_ms, progress_ms;

	if (writes->n_waiting < (size_t)fault_number("first_writes.many", MANY))
		return false;
	oldest_ms = LIST_ITEM(writes->waiting.next, struct first_write, link)->began_ms;
	progress_ms = oldest_ms > writes->outcome_ms ? oldest_ms : writes->outcome_ms;
	return now_ms - oldest_ms >= LATE_MS &&
	       now_ms - progress_ms < fault_number("first_writes.stopped_ms", STOPPED_MS);
}

int64_t first_writes_batch_delay_ms(int64_t queue_delay_ms, int64_t wall_ms)
{
	return queue_delay_ms > BATCH_MS ? BATCH_MS - wall_ms % BATCH_MS : 0;
}
