/* SPDX-License-Identifier: Apache-2.0 */
#ifndef STORE_EXPIRY_H
#define STORE_EXPIRY_H

#include "store/view.h"

/* Entries and JWT keys stay in the state after they expire, until the leader prunes them. So each read that grants
 * something omits them by its reader's clock: view_authorized_*, view_caller_rights and store/served_bundle.h. Lists
 * still show them. Appliers have no clock, and never use this file.
 *
 * An expiry changes the result of a read without a write, so a cache also keeps the period of the view that it read. */

/* The times from `from_s` to just before `until_s`. 0 means no limit. */
struct period {
	int64_t from_s, until_s;
};

void reader_set_clock(struct reader *reader, int64_t (*now_ms)(void *ctx), void *ctx); /* without one, the time is 0 */
int64_t reader_now_s(const struct reader *reader);

/* An `expires_at_s` of 0 means never. Narrows the period to the times that have the same result. */
bool period_has_expired(struct period *period, int64_t expires_at_s, int64_t now_s);
struct period period_overlap(struct period a, struct period b);
bool period_is_current(struct period period, const struct reader *reader); /* reads the clock only if it has a limit */

int64_t view_now_s(struct view *view);                          /* constant while the view is open */
bool view_has_expired(struct view *view, int64_t expires_at_s); /* narrows the view's period */
struct period view_period(const struct view *view);             /* in which all its reads so far have the same result */

/* A topic (store/topics.h) that no applier publishes. Its watcher must read the clock. */
uint64_t topic_of_second(int64_t time_s);

/* Like view_caller_rights, but includes expired entries. Use it to refuse a privileged ID: an edit can extend such an
 * entry, and the clock of another member may be behind. */
enum code view_stored_rights(struct view *view, const char *spiffe_id, bool *admin, bool *downstream, struct err *err);

#endif
