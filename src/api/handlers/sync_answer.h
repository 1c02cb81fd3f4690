/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_HANDLERS_SYNC_ANSWER_H
#define API_HANDLERS_SYNC_ANSWER_H

#include "api/call/call.h"
#include "store/expiry.h"

/* What SyncAuthorizedEntries answers first: up to a page of entries, else the revisions of all. An agent asks every few seconds and mostly
 * gets the same, so its connection keeps the answer until a change concerns it. On the connection's loop. */

enum { SYNC_PAGE = 500 }; /* entries or revisions in one message: SPIRE's */
enum { SYNC_FIELD_ENTRIES = 2, SYNC_FIELD_MORE = 3 };

struct sync_answer {
	struct buf *pages; /* whole messages */
	size_t n_pages;
	bool has_revisions; /* the entries are too many or too large for one message */

	unsigned refs;
	uint32_t set;
	uint64_t moment; /* topics_now */
	struct period period;
	struct buf topics;
	size_t kept_bytes;
};

/* `set`: of mask_of_entry. */
enum code sync_answer_of(struct call *call, uint32_t set, struct sync_answer **out);
void sync_answer_unref(struct sync_answer *answer); /* NULL is fine */
OWNABLE_STRUCT(sync_answer, sync_answer_unref)

enum code sync_damaged(struct err *err);

#endif
