/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_CALL_FIRST_WRITES_H
#define API_CALL_FIRST_WRITES_H

#include "base/list.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* The first writes of new connections that wait for their outcome on one API loop. Times are by clock_mono_ms.
 *
 * Every agent of a returning fleet brings a write, and all API loops of a cluster together can start handshakes faster
 * than one apply thread applies those writes. So a loop starts no handshakes while its first writes are behind.
 * Older connections do not count, because their writes would continue during the pause, and could make it last. */

struct first_writes;

struct first_write { /* private */
	struct link link;
	int64_t began_ms;
};

struct first_writes *first_writes_new(void);
void first_writes_free(struct first_writes *writes); /* accepts NULL */

/* Counts `write` if the connection is new, and its first write. `*accepted_ms` is the time of the connection's start,
 * or 0 if its writes do not count. This function sets it to 0. */
void first_writes_begin(struct first_writes *writes, struct first_write *write, int64_t *accepted_ms, int64_t now_ms);

/* Call it once after each first_writes_begin. */
void first_writes_end(struct first_writes *writes, struct first_write *write, bool has_outcome, int64_t now_ms);

/* True while many are waiting and the oldest is late. False if writes have stopped altogether: a pause would not help
 * then, and new clients may only need a signature. */
bool first_writes_are_behind(const struct first_writes *writes, int64_t now_ms);

/* How long an agent's renewal should wait before it is proposed, while handshakes wait for `queue_delay_ms`.
 *
 * Every Raft round costs each member several messages, a disk sync and a transaction, however few writes it has. So
 * overloaded members propose their renewals at the same moments of the wall clock. Clock skew only adds rounds. */
int64_t first_writes_batch_delay_ms(int64_t queue_delay_ms, int64_t wall_ms);

#endif
